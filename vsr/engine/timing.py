"""Measure how long the steps, a validation and a save of a run take, with a model that is discarded afterwards."""

import contextlib
import importlib
import logging
import os
import tempfile
import time
from collections.abc import Iterable, Iterator, Sized
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TypeVar

import torch

from vsr.config import Options
from vsr.engine.building import checked_model, plan_memory
from vsr.engine.evaluate import EvaluationSet
from vsr.engine.guards.memory import memory_advice
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.schedule import Stage
from vsr.engine.steps import StepBatches
from vsr.models.restoration import Batch, RestorationModel
from vsr.processes import dist, logs
from vsr.utils.precision import set_tf32

Item = TypeVar("Item")

FEWEST = 2  # steps, or items of a validation set, that are timed after the first one
WARM_UP = 0.25  # share of a trial that is not timed: it empties the queues that the workers have filled in advance
VALIDATION_SHARE = 0.25  # of the trial's time


@dataclass(frozen=True, kw_only=True)
class Timing:
    """Seconds of the slowest process.

    Args:
        step: One step, in the mean over the whole run.
        validation: One validation on all sets.
        save: Saving one training state.
        start: Building the run, and what its first steps take longer than the others.
    """

    step: float
    validation: float
    save: float
    start: float


def measure_speed(options: Options, weights: str | None, device: torch.device, root: Path, seconds: float) -> Timing:
    """Train and validate for about ``seconds``. All processes call it, and get the same result.

    Args:
        options: With the recipe's numbers of steps.
        weights: That the run starts from, if they exist yet.
        device: To train on.
        root: The run folder, whose disk is timed.
    """
    train = options.train
    assert train is not None
    set_tf32(train.tf32)
    if options.logger.use_tb_logger and dist.is_main():
        with contextlib.suppress(Exception):  # the log reports a broken TensorBoard
            importlib.import_module("torch.utils.tensorboard")  # takes seconds, which then count as spent
    began = time.perf_counter()
    with logs.muted(logging.WARNING):  # the run logs all this again
        data = StepBatches(options, 0, 0)
        val_sets = [EvaluationSet(key, options) for key in options.datasets if key != "train"]
        plan_memory(options, data, device)
        model = checked_model(options, data, device)
        for val_set in val_sets:
            model.check_sample(val_set.first_sample(model), f"datasets.{val_set.key}", train=False)
        if weights:
            model.load_pretrained(weights)
        start = time.perf_counter() - began

        step = 0.0
        for stage, sample in data.left:
            with closing(data.trial_batches(model, stage, sample, root)) as batches:
                for steps in _phases(options, stage):
                    share = len(steps) / train.total_iter
                    first, mean = _time_steps(model, batches, steps, share * (1 - VALIDATION_SHARE) * seconds)
                    step += share * mean
                    start += min(max(first - mean, 0), seconds / 4)  # what was compiled is not compiled again
        validation = sum(_time_validation(model, each, VALIDATION_SHARE * seconds / len(val_sets)) for each in val_sets)
    save = _time_save(model, root) if dist.is_main() else 0.0
    if model.compiled:
        torch.compiler.reset()  # its graphs hold memory

    dist.wait_for_all()
    of_ranks = dist.gather_json(asdict(Timing(step=step, validation=validation, save=save, start=start)))
    return Timing(**{name: max(timing[name] for timing in of_ranks) for name in of_ranks[0]})


def _phases(options: Options, stage: Stage) -> list[range]:
    """Divide the steps of a stage where their cost changes: parameters thaw, or network_g joins network_d."""
    train = options.train
    assert train is not None
    changes = {train.net_d_init_iters + 1}
    if train.freeze is not None and train.freeze.until is not None:
        changes.add(train.freeze.until)
    firsts = [stage.first, *sorted(step for step in changes if stage.first < step <= stage.last)]
    return [range(first, end) for first, end in zip(firsts, [*firsts[1:], stage.last + 1], strict=True)]


def _time_steps(
    model: RestorationModel, batches: Iterator[list[Batch]], steps: range, seconds: float
) -> tuple[float, float]:
    """Return the seconds of the first of these steps, and of a later one; the wait for data is included."""
    done = 0

    def mean_time(fewest: int, duration: float) -> float:
        nonlocal done
        began = time.perf_counter()
        count = 0
        while count < fewest or dist.any_process(time.perf_counter() - began < duration):
            step = steps[done % len(steps)]
            group = next(batches)
            with memory_advice(model, group, f"{step}, tried in advance"):
                model.train_step(group, step)
            done += 1
            count += 1
        model.skipped.item()  # wait for the device
        return (time.perf_counter() - began) / max(count, 1)

    first = mean_time(1, 0)
    if dist.any_process(first < WARM_UP * seconds):
        mean_time(1, WARM_UP * seconds)
    return first, mean_time(FEWEST, (1 - WARM_UP) * seconds)


class _Deadline(StopRequest):
    """Ends a validation after some seconds, and forecasts the time of the items that were left."""

    def __init__(self, seconds: float) -> None:  # handles no signals
        self._seconds = seconds
        self._count = 0
        self._left = 0
        self._first_done = 0.0

    def here(self) -> bool:
        return False

    def until(self, items: Iterable[Item]) -> Iterator[Item]:
        assert isinstance(items, Sized)
        self._left = len(items)
        for item in items:
            yield item
            self._count += 1
            self._left -= 1
            if self._count == 1:  # it has included the start of the workers
                self._first_done = time.perf_counter()
            if self._count > FEWEST and time.perf_counter() - self._first_done > self._seconds:
                return

    def seconds_left(self) -> float:
        if self._count < 2:
            return 0.0
        return self._left * (time.perf_counter() - self._first_done) / (self._count - 1)


def _time_validation(model: RestorationModel, val_set: EvaluationSet, seconds: float) -> float:
    deadline = _Deadline(seconds)
    began = time.perf_counter()
    val_set.measure(model, stop=deadline)
    return time.perf_counter() - began + deadline.seconds_left()


def _time_save(model: RestorationModel, root: Path) -> float:
    began = time.perf_counter()
    with contextlib.suppress(OSError, RuntimeError), tempfile.TemporaryFile(dir=root) as file:  # a save reports it
        torch.save(model.state_dict(), file)
        file.flush()
        os.fsync(file.fileno())
    return 2 * (time.perf_counter() - began)  # a save also writes the weights, and reads the state for its digest
