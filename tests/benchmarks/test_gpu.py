"""The command for the first day with a GPU, on a CPU in its reduced form."""

import importlib
import json
from pathlib import Path
from typing import Any

import pytest
import torch
from kit import ROOT

import vsr
from vsr.cli.main import run_command

TRAININGS = ["edvr", "nafnet", "nafssr", "fmanet", "basicvsrpp"]
OTHERS = ["demo", "deform", "syncs", "restore", "resume", "ranks", "compile", "loaded"]
PART_NAMES = ["kernels", "tests", *TRAININGS, *OTHERS]
PARTS = """
def fails(device, *, reduced):
    yield {"what": "before", "value": 1.0}
    raise RuntimeError("no kernel image is available")

def hangs(device, *, reduced):
    import time
    time.sleep(1000)

def works(device, *, reduced):
    yield {"what": "after", "value": 2.5, "unit": "ms"}
"""


@pytest.fixture
def gpu(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.syspath_prepend(str(ROOT / "benchmarks"))
    return importlib.import_module("gpu")


def test_the_table_has_a_line_for_each_row_and_the_last_lines_of_what_failed(gpu: Any) -> None:
    rows = [
        {"part": "deform", "what": "forward", "value": 1.234, "unit": "ms", "ratio": 2.0, "memory": 12.3},
        {"part": "edvr", "what": "a | b", "value": 1234.5, "unit": "steps/s", "more": {"utilisation": "97 %"}},
        {"part": "ranks", "what": "NCCL", "problem": "exit status 1", "lines": ["RuntimeError: no GPU"]},
    ]
    assert gpu.table(rows).splitlines()[2:] == [
        "| deform | forward | 1.23 ms | 2.00 times as fast | 12 |  |",
        "| edvr | a / b | 1234 steps/s |  |  | utilisation 97 % |",
        "| ranks | NCCL | FAILED: exit status 1 |  |  |  |",
        "",
        "Last lines of ranks:",
        "",
        "    RuntimeError: no GPU",
    ]


def test_every_part_has_a_test_and_names_a_function(gpu: Any) -> None:
    assert list(gpu.PARTS) == PART_NAMES
    for part in gpu.PARTS.values():
        module, _, name = part.function.partition(":")
        assert (
            f"\ndef {name}(device: torch.device, *, reduced: bool)"
            in (ROOT / "benchmarks" / f"{module}.py").read_text()
        )


def test_each_batch_has_its_ratios_to_the_authors_as_they_are_and_tuned(gpu, monkeypatch):
    training = importlib.import_module("gpu_training")
    speeds = {training.PEER: 1.0, training.TUNED: 2.0, "vsr --fast": 5.0}
    monkeypatch.setenv("VSR_OFFICIAL", "checkouts")
    monkeypatch.setattr(training, "steps", lambda name, form, *_, **__: (speeds[form], {"more": {}}))
    rows = list(training.measure("NAFNet", torch.device("cpu"), reduced=False, forms=training.COMPILED))
    assert [row["value"] for row in rows] == [4, 8, 20, 32, 64, 160]
    assert [row.get("ratio") for row in rows[3:]] == [None, 2, 5]
    assert rows[-1]["more"] == {"of the tuned authors": "2.50 times as fast"}


def test_doctor_asks_for_a_checkout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(vsr, "__path__", [str(tmp_path / "vsr")])
    assert run_command("doctor", ["--gpu"]) == 1
    assert "which only a checkout has" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.long
def test_a_part_that_fails_or_hangs_costs_only_itself(
    gpu: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "made_parts.py").write_text(PARTS, encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    shares = {"fails": 300, "hangs": 3, "works": 697}  # seconds
    monkeypatch.setattr(gpu, "PARTS", {name: gpu.Part(f"made_parts:{name}", shares[name], name) for name in shares})
    assert gpu.main(["--parts", *shares, "--out", str(tmp_path), "--seconds", "1000"]) == 1
    rows = json.loads((tmp_path / "gpu.json").read_text())["rows"]
    assert [(row["part"], row.get("value")) for row in rows] == [
        ("fails", 1.0), ("fails", None), ("hangs", None), ("works", 2.5)
    ]  # fmt: skip
    assert rows[1]["lines"][-1] == "RuntimeError: no kernel image is available"
    assert "stopped after" in rows[2]["problem"]
    assert "| works | after | 2.5 ms |" in (tmp_path / "gpu.md").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("part", PART_NAMES)
@pytest.mark.long_except("kernels")
def test_the_command_reports_results_in_its_reduced_form(gpu: Any, tmp_path: Path, part: str) -> None:
    assert gpu.main(["--reduced", "--parts", part, "--out", str(tmp_path)]) == 0, (tmp_path / "gpu.md").read_text()
    rows = json.loads((tmp_path / "gpu.json").read_text())["rows"]
    assert {row["part"] for row in rows if "value" in row} == {part}
