"""Sweeps: the runs that a file defines, which of them are trained, and the arguments for SLURM."""

import os
import re
import shlex
from pathlib import Path

import pytest

from vsr.cli.main import main
from vsr.config import load_options
from vsr.engine.train import train
from vsr.tools.sweep import checking, sweep


@pytest.fixture
def file(tmp_path: Path, tiny: Path) -> Path:
    """Return a sweep of four runs."""
    path = tmp_path / "rates.yml"
    text = f"opt: {tiny}\ngrid: {{train.optim_g.lr: [1e-3, 2e-3]}}\nruns: [{{}}, {{train.ema_decay: 0, scale: 2}}]\n"
    path.write_text(text, encoding="utf-8")
    return path


def test_a_grid_and_a_list_combine(file: Path, tiny: Path, capsys: pytest.CaptureFixture[str]) -> None:
    runs = sweep.read_sweep(file)
    settings = [(run.options.train.optim_g.args["lr"], run.options.train.ema_decay) for run in runs]
    assert settings == [(0.001, 0.9), (0.001, 0), (0.002, 0.9), (0.002, 0)]
    names = [run.options.name for run in runs]
    assert names[:2] == ["tiny_lr=0.001", "tiny_lr=0.001_ema_decay=0_scale=2"]
    assert [load_options(tiny, run.arguments[3:]) for run in runs] == [run.options for run in runs]
    assert main(["sweep", str(file), "--list"]) == 0
    assert [line.rpartition("/")[2] for line in capsys.readouterr().out.splitlines()] == names


@pytest.mark.slow
def test_a_run_is_finished_when_its_state_and_validation_say_so(
    file: Path, tiny: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    text = f"opt: {tiny}\ngrid: {{train.optim_g.lr: [1e-3, 2e-3], train.total_iter: [1], network_g.width: [8]}}\n"
    file.write_text(text, encoding="utf-8")
    first, second = sweep.read_sweep(file)
    started: list[Path] = []

    def train_here(job: sweep.Job) -> sweep.Ended:
        started.append(job.run.root)
        if len(started) > 1:  # the first one exits with status 0, as after SIGTERM
            train(job.run.options)
        return sweep.Ended("", None, 0)

    monkeypatch.setattr(sweep, "_execute", train_here)
    assert [main(["sweep", str(file)]) for _ in range(2)] == [1, 0]
    assert started == [first.root, second.root, first.root]
    assert file.with_suffix(".html").is_file()
    for lost in ("validation.json", "training_states/1.json"):  # killed while validating, or while saving
        (second.root / lost).rename(second.root / "aside")
        assert not second.finished()
        (second.root / "aside").rename(second.root / lost)
    file.write_text(text.replace("[8]", "[4]"), encoding="utf-8")
    capsys.readouterr()
    assert main(["sweep", str(file)]) == main(["sweep", str(file), "--only", "1"]) == 1
    assert "network_g.width was 8 and is 4 now" in capsys.readouterr().err
    checking.check_runs(sweep.read_sweep(file), fresh=True)
    assert len(list(first.root.parent.glob("*_archived_*/models/net_g_1.pth"))) == 2
    assert not first.finished()


def test_long_values_give_distinct_names(file: Path, tiny: Path) -> None:
    steps = [1] * 60
    file.write_text(f"opt: {tiny}\ngrid: {{val.val_at: {[[*steps, 2], [*steps, 3]]}}}\n", encoding="utf-8")
    names = {run.options.name for run in sweep.read_sweep(file)}
    assert len(names) == 2
    assert all(len(name.encode()) <= 200 for name in names)


@pytest.mark.skipif(os.name != "posix", reason="SLURM runs on Linux")
def test_slurm_gets_an_array_and_a_comparison_after_it(
    file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    sbatch = tmp_path / "bin" / "sbatch"
    sbatch.parent.mkdir()
    sbatch.write_text(f'#!/bin/sh\nprintf "%s\\n" "$@" >> {tmp_path}/seen\necho "77;cluster"\n', encoding="utf-8")
    sbatch.chmod(0o755)
    monkeypatch.setenv("PATH", str(sbatch.parent), prepend=os.pathsep)
    assert main(["sweep", str(file), "--slurm=--gres=gpu:1"]) == 0
    assert capsys.readouterr().out == "submitted: jobs 77 77\n"
    seen = (tmp_path / "seen").read_text(encoding="utf-8").splitlines()
    assert seen[:4] == ["--parsable", "--array=1-4", "--job-name=rates", "--gres=gpu:1"]
    assert shlex.split(seen[4])[-4:] == ["sweep", str(file), "--only", "$SLURM_ARRAY_TASK_ID"]
    assert "--dependency=afterany:77" in seen


def test_a_wrong_option_is_found_before_anything_runs(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file.write_text(file.read_text(encoding="utf-8").replace("optim_g.lr", "optim_g.lrr"), encoding="utf-8")
    assert main(["sweep", str(file)]) == 1
    assert "Did you mean 'lr'" in capsys.readouterr().err
    file.write_text("opt: x.yml\n", encoding="utf-8")
    assert main(["sweep", str(file)]) == 1
    assert "expected opt (the option file) and grid or runs" in capsys.readouterr().err


@pytest.mark.parametrize("baseline", ["{train.optim_g.lr: 2e-3}", "tiny_lr=0.002", "lr=0.002", "0.002"])
def test_each_variant_is_trained_with_each_seed(file: Path, tiny: Path, baseline: str) -> None:
    text = f"opt: {tiny}\ngrid: {{train.optim_g.lr: [1e-3, 2e-3]}}\nseeds: [3, 5]\nbaseline: {baseline}\n"
    file.write_text(text, encoding="utf-8")
    runs = sweep.read_sweep(file)
    assert [run.options.name for run in runs[:2]] == ["tiny_lr=0.001_seed=3", "tiny_lr=0.002_seed=3"]
    assert [run.options.manual_seed for run in runs] == [3, 3, 5, 5]
    assert [run.membership.baseline for run in runs] == [False, True, False, True]


def test_the_unchanged_option_file_can_be_the_baseline(file: Path, tiny: Path) -> None:
    file.write_text(
        f"opt: {tiny}\nruns: [{{name: wide, network_g.width: 16}}]\nseeds: [0]\nbaseline: {{}}\n", encoding="utf-8"
    )
    assert [run.options.name for run in sweep.read_sweep(file)] == ["tiny_seed=0", "wide_seed=0"]


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ("seeds: 3", "expected a list of distinct numbers"),
        ("seeds: [1, 1]", "expected a list of distinct numbers"),
        ("baseline: tiny", "expected seeds for a baseline"),
        ("seeds: [0]\nbaseline: other", "which fits 0"),
        ("seeds: [0]\nbaseline: {scale: 2}", "which fits 2"),
    ],
)
def test_wrong_seeds_and_baselines_are_refused(file: Path, lines: str, message: str) -> None:
    file.write_text(f"{file.read_text(encoding='utf-8')}{lines}\n", encoding="utf-8")
    with pytest.raises(ValueError, match=message):
        sweep.read_sweep(file)


@pytest.mark.slow
@pytest.mark.long
def test_the_table_of_a_sweep_has_a_row_for_each_variant(
    file: Path, tiny: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    grid = "{train.total_iter: [2], network_g.width: [4, 8]}"
    file.write_text(f"opt: {tiny}\ngrid: {grid}\nseeds: [0, 1]\nbaseline: width=8\n", encoding="utf-8")

    def train_here(job: sweep.Job) -> sweep.Ended:
        train(job.run.options)
        return sweep.Ended("", None, 0)

    monkeypatch.setattr(sweep, "_execute", train_here)
    assert main(["sweep", str(file)]) == 0
    assert "<h2>Variants</h2>" in file.with_suffix(".html").read_text(encoding="utf-8")
    capsys.readouterr()
    assert main(["table", str(file)]) == 0
    of_file = capsys.readouterr().out
    assert main(["table", *sorted(str(run.root) for run in sweep.read_sweep(file))]) == 0
    assert capsys.readouterr().out == of_file
    assert re.findall(r"^\| (tiny\S+) \|.*\| 2 \|", of_file, re.MULTILINE) == ["tiny_width=8", "tiny_width=4"]
