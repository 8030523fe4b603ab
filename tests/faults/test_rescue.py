"""Steps that fail: the state of the last whole one is saved once, and the same command continues as if nothing was."""

import os
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import torch
from faultkit import faulty_writes, run_ranks
from kit import assert_same_run, history
from tiny_networks import WindowNet
from torch import Tensor, nn

from vsr.config import load_options
from vsr.data.sets.video import VideoTrainDataset
from vsr.engine.train import train
from vsr.engine.validating.validation import Validation
from vsr.models.restoration import RestorationModel
from vsr.registry import NETWORKS

pytestmark = pytest.mark.fault
FAILS = 7  # the step; states are due at 4 and 8, two samples a step


@pytest.fixture
def root(tmp_path: Path) -> Path:
    return tmp_path / "experiments" / "tiny"


def states(root: Path) -> list[int]:
    return sorted(int(path.stem) for path in (root / "training_states").glob("*.json"))


def failing_data(patch: pytest.MonkeyPatch, fail: Callable[[], None]) -> None:
    """Let the samples of the step fail."""
    original = VideoTrainDataset.__getitem__

    def getitem(self: VideoTrainDataset, item: tuple[int, int]) -> Any:
        if item[1] >= 2 * (FAILS - 1):
            fail()
        return original(self, item)

    patch.setattr(VideoTrainDataset, "__getitem__", getitem)


def failing_pass(patch: pytest.MonkeyPatch, error: Exception) -> None:
    """Let the step fail after its forward and backward passes."""
    original = RestorationModel._backward

    def backward(self: RestorationModel, batch: Any, step: int, count: int, **named: Any) -> Any:
        terms = original(self, batch, step, count, **named)
        if step == FAILS:
            raise error
        return terms

    patch.setattr(RestorationModel, "_backward", backward)


def away() -> None:
    raise FileNotFoundError("/data/0001.png: expected an image file, got nothing")


def killed() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


TROUBLES: dict[str, tuple[Callable[[pytest.MonkeyPatch], None], list[str]]] = {
    "data": (lambda patch: failing_data(patch, away), []),
    "data of a worker": (lambda patch: failing_data(patch, away), ["datasets.train.num_worker_per_gpu=1"]),
    "worker": (lambda patch: failing_data(patch, killed), ["datasets.train.num_worker_per_gpu=1"]),
    "model": (lambda patch: failing_pass(patch, TypeError("a mistake")), []),
    "memory": (lambda patch: failing_pass(patch, torch.OutOfMemoryError("out of memory")), []),
}


@pytest.mark.slow
@pytest.mark.parametrize("trouble", TROUBLES)
def test_a_failed_step_does_not_affect_the_others(
    trouble: str, tiny: Path, tmp_path: Path, root: Path, caplog: pytest.LogCaptureFixture
) -> None:
    breaks, settings = TROUBLES[trouble]
    train(load_options(tiny, ["name=whole"]))
    options = load_options(tiny, settings)
    with pytest.MonkeyPatch.context() as patch:
        breaks(patch)
        with pytest.raises((OSError, RuntimeError, TypeError)):
            train(options)
    last = 5 if trouble == "worker" and 5 in states(root) else 6  # it may take the batch of step 6 with it
    assert states(root) == [4, last]
    assert caplog.text.count(f"the state of step {last} is saved") == 1
    train(options)
    assert_same_run(tmp_path / "experiments" / "whole", root, 8)


@pytest.mark.slow
def test_a_failed_validation_loses_no_step(tiny: Path, tmp_path: Path, root: Path) -> None:
    def run(self: Validation, step: int) -> None:
        raise OSError(f"no data at step {step}")

    options = load_options(tiny, ["val.val_freq=6"])
    train(load_options(tiny, ["val.val_freq=6", "name=whole"]))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Validation, "run", run)
        with pytest.raises(OSError, match="no data at step 6"):
            train(options)
    assert states(root) == [4, 6]
    train(options)
    assert_same_run(tmp_path / "experiments" / "whole", root, 8)


@NETWORKS.register
class NormedNet(WindowNet):
    """With running statistics, which every forward pass changes."""

    def __init__(self) -> None:
        super().__init__(width=4)
        self.norm = nn.BatchNorm2d(3)

    def forward(self, x: Tensor) -> Tensor:
        return super().forward(self.norm(x.flatten(0, 1)).view_as(x))


@pytest.mark.slow
def test_running_statistics_are_those_of_the_last_whole_step(tiny: Path, tmp_path: Path, root: Path) -> None:
    settings = ["network_g={type: NormedNet}"]
    train(load_options(tiny, [*settings, "name=whole"]))
    with pytest.MonkeyPatch.context() as patch:
        failing_pass(patch, TypeError("a mistake"))
        with pytest.raises(TypeError):
            train(load_options(tiny, settings))
    train(load_options(tiny, settings))
    assert_same_run(tmp_path / "experiments" / "whole", root, 8)


def test_a_full_disk_leaves_the_state_that_is_there_and_the_first_error(
    tiny: Path, root: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.MonkeyPatch.context() as patch, faulty_writes(".6.state.*", 1000, "ENOSPC") as met:
        failing_data(patch, away)
        with pytest.raises(FileNotFoundError, match="got nothing"):
            train(load_options(tiny))
    assert len(met) == 1
    assert states(root) == [4]
    assert "step 7 failed, and the state of step 6 could not be saved" in caplog.text
    assert "no space left on the disk" in caplog.text


def test_a_save_that_stopped_the_run_is_not_repeated(tiny: Path, root: Path) -> None:
    settings = ["logger.save_checkpoint_freq=3", "logger.on_save_error=stop", "val.val_freq=null"]
    with (
        faulty_writes(".[368].state.*", 1000, "ENOSPC") as met,
        pytest.raises(OSError, match="could not save"),
    ):
        train(load_options(tiny, settings))
    assert len(met) == 2
    assert states(root) == []


def test_a_run_that_has_diverged_saves_nothing(tiny: Path, root: Path) -> None:
    settings = ["train.max_bad_steps=1", "train.pixel_opt={type: L1Loss, loss_weight: 3e38, reduction: sum}"]
    with pytest.raises(RuntimeError, match="steps in a row had a gradient that is not finite"):
        train(load_options(tiny, settings))
    assert states(root) == []


@pytest.mark.slow
@pytest.mark.parametrize("ranks", [{1: FAILS}, {0: FAILS}, {0: FAILS, 1: FAILS}])
@pytest.mark.long_cases("ranks1", "ranks2")
def test_one_of_several_processes_saves(ranks: dict[int, int], tiny: Path, root: Path) -> None:
    ended = run_ranks(2, "train.py", "-opt", str(tiny), fail=ranks)
    assert ended.status != 0
    assert ended.left == []
    assert ended.output.count("the state of step 6 is saved") == 1
    assert states(root) == [4, 6]
    assert run_ranks(2, "train.py", "-opt", str(tiny)).status == 0
    assert sorted(history(root)) == list(range(1, 9))
