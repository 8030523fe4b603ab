"""An options.yml belongs to the folder that it lies in."""

import shutil
from pathlib import Path

import pytest
from commands import run_test_main

from vsr.config import load_options
from vsr.engine.train import train
from vsr.runs.folder import run_root


@pytest.fixture
def run(tiny, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    places = ["path.experiments_root=experiments", "path.results_root=results"]
    train(load_options(tiny, [*places, "train.total_iter=1"]))
    return Path("experiments/tiny")


def folders(file, *overrides):
    options = load_options(file, overrides)
    return run_root(options).resolve(), Path(options.path.results_root, options.name).resolve()


def test_each_copy_of_a_run_has_its_own_weights_and_results(run, tmp_path, monkeypatch):
    expected = {
        "experiments/renamed": "results/renamed",
        "backup/tiny": "backup/tiny/results/tiny",
        "copy/experiments/tiny": "copy/results/tiny",
    }
    for folder in expected:
        shutil.copytree(run, folder)
    expected["experiments/tiny"] = "results/tiny"
    for working in (tmp_path, tmp_path / "backup"):
        monkeypatch.chdir(working)
        for folder, results in expected.items():
            assert folders(tmp_path / folder / "options.yml") == (tmp_path / folder, tmp_path / results)

    Path("above.yml").write_text("base: tiny/options.yml\n")
    assert folders("above.yml")[0] == tmp_path / "backup/tiny"


@pytest.mark.parametrize("has_identity", [True, False])
def test_another_name_starts_another_run(run, tmp_path, has_identity):
    file = run.rename("experiments/moved") / "options.yml"
    if not has_identity:
        file.with_name("identity.json").unlink()
        file.with_name("train.log").write_text("10:00:00 run folder: experiments/tiny\n")
    assert folders(file)[0].name == "moved"
    assert folders(file, "name=new")[0] == tmp_path / "experiments/new"
    assert folders(shutil.copy(file, "options.yml"))[0] == tmp_path / "experiments/tiny"
    file.write_text(file.read_text().replace("name: tiny", "name: edited"))
    assert folders(file)[0] == tmp_path / "experiments/edited"


@pytest.mark.slow
def test_a_run_resumes_after_each_move(run):
    for place, steps in (("first", 1), ("experiments/second", 1), ("third", 2)):
        run = run.rename(place)
        train(load_options(run / "options.yml", [f"train.total_iter={steps}"]))
        assert [path.parent for path in Path().rglob("training_states")] == [run]
    assert (run / "models/net_g_2.pth").is_file()
    assert folders(run / "options.yml")[1] == Path("third/results/third").resolve()


@pytest.mark.slow
def test_an_archived_test_does_not_replace_the_newer_one(run, capsys):
    for _ in range(2):
        assert run_test_main(["-opt", str(run / "options.yml")]) == 0
    (archived,) = Path("results").glob("tiny_archived_*")
    assert folders(archived / "options.yml")[1] == archived.resolve()

    train(load_options(run / "options.yml", ["network_g.width=4"]), fresh=True)
    assert run_test_main(["-opt", "results/tiny/options.yml"]) == 1
    assert "network_g.width was 8 and is 4 now" in "".join(capsys.readouterr())
