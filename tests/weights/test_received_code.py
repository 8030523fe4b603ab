"""Options that come with weights import only the user's own modules."""

import json
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import torch
import yaml

import vsr
from vsr.cli.main import main
from vsr.runs.weights.tested import options_for_weights
from vsr.utils import working_folder

NETWORK = {"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": 2}
OPTIONS = {"name": "a", "model_type": "ImageModel", "scale": 2, "network_g": NETWORK}
REFUSAL = "expected imports of your own runs, got extras.*--import extras"


@pytest.fixture(autouse=True)
def _in_a_new_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("vsr.config.received.cache_root", lambda: tmp_path / "cache")
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(working_folder, "_set_aside", [])
    yield
    sys.modules.pop("extras", None)


def write_weights(folder: str, *, is_run: bool, **options: object) -> Path:
    file = Path(folder, "models/net_g_1.pth" if is_run else "model.pth")
    file.parent.mkdir(parents=True)
    torch.save({"params": vsr.build_network(NETWORK).state_dict()}, file)
    Path(folder, "options.yml").write_text(yaml.safe_dump(OPTIONS | (options or {"imports": ["extras"]})))
    return file


def put_module_on_path(folder: str) -> None:
    Path(folder).mkdir(exist_ok=True)
    Path(folder, "extras.py").touch()
    sys.path.insert(0, str(Path(folder).absolute()))


@pytest.mark.parametrize("is_run", [False, True])
def test_a_module_that_came_with_weights_runs_only_with_the_flag(is_run, capsys):
    file = write_weights("received", is_run=is_run)
    put_module_on_path("received")
    with pytest.raises(ValueError, match=REFUSAL):
        vsr.load_network(file)
    with pytest.raises(ValueError, match=REFUSAL):
        options_for_weights(OPTIONS, [], file)
    assert "extras" not in sys.modules
    assert main(["weights", "info", str(file), "--import", "extras"]) == 0
    assert "vsr restore INPUT" in capsys.readouterr().out


def test_a_received_run_imports_nothing_as_an_option_file_a_base_or_a_result():
    write_weights("received", is_run=True)
    Path("received/log.jsonl").touch()
    put_module_on_path("received")
    for source in ("received/options.yml", {"base": "received/options.yml", "name": "mine"}):
        with pytest.raises(ValueError, match=REFUSAL):
            vsr.load_options(source)
    assert vsr.load_run("received").options.imports == []
    assert "extras" not in sys.modules


@pytest.mark.parametrize("naming", [{"base": "../other.yml"}, {"path": {"pretrain_network_g": {"stage": "other.yml"}}}])
def test_the_files_that_received_options_name_import_nothing(naming):
    write_weights("received", is_run=True, **naming)
    Path("other.yml").write_text("imports: [extras]")
    put_module_on_path("received")
    with pytest.raises(ValueError, match=REFUSAL):
        vsr.load_options("received/options.yml")


def test_the_identity_of_a_received_run_imports_nothing():
    file = write_weights("received", is_run=True, imports=[])
    trained = OPTIONS | {"imports": ["extras"], "network_g": NETWORK | {"num_feat": 8}}
    unknown = dict.fromkeys(("start", "edits", "steps", "samples", "teacher"))
    identity = {"options": yaml.safe_dump(trained), "data": {}, "code": {}, **unknown}
    Path("received/identity.json").write_text(json.dumps(identity))
    put_module_on_path("received")
    with pytest.raises(ValueError, match=REFUSAL):
        options_for_weights(OPTIONS, [], file)


def test_a_module_on_the_path_is_imported_for_a_run_and_for_the_published_weights_of_a_local_run():
    published = write_weights("published", is_run=False)
    copied = write_weights("from_the_cluster", is_run=True)
    put_module_on_path("lab")
    with pytest.raises(ValueError, match=REFUSAL):
        vsr.load_network(published)
    vsr.load_network(copied)
    del sys.modules["extras"]
    shutil.copytree("from_the_cluster", "experiments/a")
    vsr.load_network(published)
    assert "extras" in sys.modules


def test_the_working_folder_gives_only_modules_that_the_user_has_run():
    file = write_weights("experiments/a", is_run=True)
    put_module_on_path(".")  # as python -m does
    working_folder.set_aside()
    with pytest.raises(ModuleNotFoundError):
        __import__("extras")
    with pytest.raises(ValueError, match=REFUSAL):
        vsr.load_network(file)

    vsr.load_options(OPTIONS | {"imports": ["extras"]}, kind="test")
    del sys.modules["extras"]
    working_folder.set_aside()
    vsr.load_network(file)
    assert "extras" in sys.modules
