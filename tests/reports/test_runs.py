"""Run folders are read as they are: finished, resumed, cut, copied."""

import json
from pathlib import Path

import pytest
from run_folders import write_run

from vsr.tools.comparing.runs import different_options, distinct_names, read_compared, read_runs
from vsr.tools.pages.terminal import compare_text


def test_a_resumed_run_continues_its_curve(tmp_path: Path) -> None:
    root = write_run(tmp_path / "a", [20.0, 22.0, 21.0])
    with (root / "log.jsonl").open("a", encoding="utf-8") as file:  # back at step 20, and cut within a line
        file.write(json.dumps({"step": 20, "val": "Set", "psnr": 25.0}) + '\n{"step": 30, "va')
    run = read_compared(root)
    curve = run.validation["Set", "psnr"]
    assert (curve.steps, curve.values) == ([10, 20], [20.0, 25.0])
    assert run.best("Set", "psnr") == (25.0, 20)
    assert run.hours.values == [pytest.approx(hours) for hours in (0.01, 0.02, 0.03)]  # 3.6 s a step


def test_the_text_has_best_values_definitions_and_options_that_differ(tmp_path: Path) -> None:
    frames = {"clip/0": 21.0, "clip/1": 23.0}
    runs = read_runs(
        [write_run(tmp_path / "a", [20.0, 22.0], frames=frames), write_run(tmp_path / "b", [23.5], loss="MSELoss")]
    )
    lines = compare_text(runs).splitlines()
    assert [line.split() for line in lines[1:3]] == [
        ["a", "20/30", "22.000", "at", "20"],
        ["b", "10/30", "23.500", "at", "10"],
    ]
    assert "psnr: PSNR, RGB, crop 2" in lines
    assert different_options(runs) == [("train.losses.pixel.type", ["L1Loss", "MSELoss"])]


def test_folders_are_distinguished_by_name() -> None:
    paths = [Path("/x/experiments/a"), Path("/x/results/a"), Path("/x/results/b")]
    assert distinct_names(paths) == ["experiments/a", "results/a", "b"]
    assert distinct_names([paths[0], paths[0]]) == ["a", "a (2)"]


def test_other_folders_are_refused(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError, match="expected the folder of a run"):
        read_runs([tmp_path / "none"])
    (tmp_path / "numbers.csv").write_text("a,b\n1,2\n", encoding="utf-8")
    with pytest.raises(ValueError, match="found none of them"):
        read_runs([tmp_path])
