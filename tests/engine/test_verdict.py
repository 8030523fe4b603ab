"""The verdict at the end of a fine-tuning, and runs that began with a recipe which has been corrected since."""

import csv
import logging
import re
import statistics
from pathlib import Path

import pytest
import torch
from idea_lab import OPTIONS
from kit import validations
from runs_in_parts import interrupted

from vsr.config import load_options
from vsr.engine.train import train
from vsr.runs.weights.of_run import run_weights

RECIPES = Path(__file__).parents[2] / "options" / "train"


def tuning(tmp_path: Path, weight: float, *overrides: str):
    """Return the options of a run that starts from this weight; 1 restores exactly."""
    torch.save({"params": {"weight": torch.tensor(weight)}}, tmp_path / "start.pth")
    (tmp_path / "run.yml").write_text(OPTIONS.format(root=tmp_path))
    steps = ["train.total_iter=3", "logger.save_checkpoint_freq=1", "val.val_freq=1", "train.optim_g.lr=1"]
    return load_options(tmp_path / "run.yml", [f"path.pretrain_network_g={tmp_path}/start.pth", *steps, *overrides])


def verdict(caplog: pytest.LogCaptureFixture) -> logging.LogRecord:
    return [record for record in caplog.records if record.getMessage().startswith("verdict")][-1]


@pytest.fixture(autouse=True)
def logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)


def test_the_gain_is_that_over_a_validation_before_the_first_step(tmp_path, caplog) -> None:
    train(tuning(tmp_path, 0.5, "val.val_at=[0]"))
    before, after = (validations(tmp_path / "run")[step, "val"]["l1"] for step in (0, 3))
    assert verdict(caplog).levelname == "INFO"
    assert verdict(caplog).getMessage() == (
        f"verdict: l1 on val (lower is better) is {before:.4f} with the starting weights; "
        f"{after:.4f} ({after - before:+.4f}) with the best weights, of step 3"
    )


def test_a_run_ends_with_the_psnr_of_its_input_beside_its_own(tmp_path, caplog) -> None:
    psnr = "val.metrics.psnr={type: calculate_psnr}"
    train(tuning(tmp_path, 0.5, psnr, "name=compared", "val.compare_bicubic=true"))
    assert "with the last weights, and" not in caplog.text
    with (tmp_path / "compared" / "validation" / "val.csv").open() as file:
        of_input = statistics.fmean(float(row["input psnr"]) for row in csv.DictReader(file))

    train(tuning(tmp_path, 0.5, psnr))
    last = validations(tmp_path / "run")[3, "val"]["psnr"]
    assert (
        f"psnr on val: {last:.2f} dB with the last weights, and {of_input:.2f} dB with the input itself" in caplog.text
    )


def test_a_resumed_run_has_the_same_verdict(tmp_path, caplog, monkeypatch) -> None:
    train(tuning(tmp_path, 0.5, "name=whole"))
    expected = verdict(caplog).getMessage()
    options = tuning(tmp_path, 0.5)
    interrupted(monkeypatch, options, before=3)
    (tmp_path / "start.pth").unlink()
    for _ in ("resumed", "finished"):
        caplog.clear()
        train(options)
        assert verdict(caplog).getMessage() == expected
    assert "measuring the weights" not in caplog.text


def test_a_fine_tuning_that_does_harm_says_so(tmp_path, caplog) -> None:
    train(tuning(tmp_path, 1.0, "train.optim_g.weight_decay=0.1"))
    assert verdict(caplog).levelname == "INFO"
    assert re.search(r"\(\+.*of step 1; .*with the last weights, of step 3", verdict(caplog).getMessage())


def test_sharpened_gt_is_no_failure_and_gives_the_last_weights(tmp_path, caplog) -> None:
    train(tuning(tmp_path, 1.0, "train.optim_g.weight_decay=0.1", "train.batch_augment=[{type: SharpenGT, radius: 3}]"))
    assert verdict(caplog).levelname == "INFO"
    assert "This run trades such metrics for texture" in verdict(caplog).getMessage()
    assert run_weights(tmp_path / "run/models").name == "net_g_3.pth"
