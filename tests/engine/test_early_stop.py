"""A run finishes when validation no longer improves; a finished run names its last weights."""

import json
import math
from pathlib import Path

import pytest
from kit import logged_steps
from runs_in_parts import interrupted
from test_best import quick, script

from vsr.config import OptionError, dump_options
from vsr.engine.stages import starting_weights
from vsr.engine.train import train
from vsr.runs.validations import since_improvement
from vsr.tools.sweep.sweep import SweepRun

PATIENT = "val.early_stop={patience: 2, min_delta: 0.1}"
VALUES = [(30.0,), (31.0,), (31.05,), (30.0,), (29.0,), (28.0,)]  # the last improvement is in step 2


@pytest.fixture
def run(tmp_path: Path) -> Path:
    return tmp_path / "experiments" / "tiny"


@pytest.mark.parametrize(
    ("values", "higher", "count"),
    [([1, 2, 2.05, 1], True, 2), ([1, 1.06, 1.12], True, 0), ([3, 2, None], False, 1), ([None, None], True, 2)],
)
def test_small_gains_add_up_and_nan_is_none(values: list[float | None], higher: bool, count: int) -> None:
    assert since_improvement(list(enumerate(values)), 0.1, higher=higher) == count


def test_a_stopped_run_is_finished_until_it_gets_more_patience(
    tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script(monkeypatch, *VALUES)
    options = quick(tiny, 8, PATIENT, "logger.save_checkpoint_freq=3")
    for _ in range(2):
        train(options)
        assert logged_steps(run) == [1, 2, 3, 4]
        assert (run / "models/net_g_latest.pth").read_bytes() == (run / "models/net_g_4.pth").read_bytes()
    assert SweepRun(options, []).finished()
    (first := tiny.with_name("first.yml")).write_text(dump_options(options))
    second = quick(tiny, 1, "name=second", f"path.pretrain_network_g={{stage: '{first}'}}")
    assert starting_weights(second) == str(run / "models/net_g_4.pth")
    train(quick(tiny, 8, PATIENT, "val.early_stop.patience=3"))
    assert logged_steps(run) == [1, 2, 3, 4, 5]


def test_validations_before_a_resume_count_once(tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script(monkeypatch, *VALUES[:3], VALUES[2], (math.nan,))
    options = quick(tiny, 8, PATIENT, "logger.save_checkpoint_freq=2")
    interrupted(monkeypatch, options, before=4)  # after the validation of step 3, with the state of step 2
    assert not SweepRun(options, []).finished()
    train(options)
    assert logged_steps(run) == [1, 2, 3, 3, 4]
    assert json.loads((run / "validation.json").read_text())["stopped_at"] == 4


def test_another_definition_of_the_metric_starts_the_count_again(
    tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script(monkeypatch, *VALUES[:4], *[(20.0,)] * 4)  # steps 4 to 6, and the best weights again
    train(quick(tiny, 8, PATIENT))
    train(quick(tiny, 8, PATIENT, "val.metrics.psnr.crop_border=1"))
    assert logged_steps(run) == [1, 2, 3, 4, 5, 6]


def test_early_stopping_needs_validation_during_the_run(tiny: Path) -> None:
    with pytest.raises(OptionError, match=r"expected a validation set and val\.val_freq"):
        quick(tiny, 8, PATIENT, "val.val_freq=null")


def test_the_latest_weights_exist_only_while_a_run_is_finished_and_replace_no_file_of_the_user(
    tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (latest := run / "models/net_g_latest.pth").parent.mkdir(parents=True)
    latest.write_bytes(b"mine")
    train(quick(tiny, 1, "datasets.val=null"))
    assert [path.read_bytes() for path in latest.parent.glob("net_g_latest_archived_*.pth")] == [b"mine"]
    assert latest.read_bytes() == (run / "models/net_g_1.pth").read_bytes()
    interrupted(monkeypatch, quick(tiny, 3, "datasets.val=null"), before=3)
    assert not latest.exists()
