"""Turn train.hours into steps: once, before the first step, for one run or for several stages together.

``measure_speed`` times steps, a validation and a save, with a model that is discarded afterwards. ``fit_steps`` then
finds the largest fraction of the recipe that fits into the hours.
"""

import contextlib
import gc
import logging
import math
import os
import time
from collections.abc import Iterable, Iterator, Sequence, Sized
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import TypeVar

import numpy as np
import torch

from vsr.config import Options
from vsr.config.effects import chosen_values
from vsr.config.fields import EFFECTS
from vsr.config.steps import step_options
from vsr.engine.building import Launch, checked_model, plan_memory
from vsr.engine.evaluation.evaluate import save_outputs
from vsr.engine.evaluation.frame_pictures import frame_writer
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet, validation_sets
from vsr.engine.given_weights import starting_weights
from vsr.engine.guards.memory import memory_advice
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.planning.plan import State
from vsr.engine.planning.scaling import budget_by_fraction, recipe_steps, scaled
from vsr.engine.planning.size_schedule import Phase
from vsr.engine.steps import StepBatches
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.validation.inference_parts import OnFrame
from vsr.processes import dist, logs
from vsr.processes.transfer import on_rank_0
from vsr.runs.budget import Budget, budget_from, read_budget, write_budget
from vsr.runs.origin import digest_of
from vsr.utils.memory import empty_cache
from vsr.utils.optional import summary_writer_class
from vsr.utils.precision import set_tf32
from vsr.utils.progress import duration_text
from vsr.utils.trash import remove_tree

log = logging.getLogger(__name__)

TRIAL_SHARE = 0.05  # this fraction of the hours is spent on measuring the speed
LONGEST_TRIAL = 120.0  # seconds
MOST_FOR_VALIDATION = 0.1  # validation may take this fraction of the training time; a short run validates less often
MOST_FOR_SAVES = 0.05  # the same for saving checkpoints
NOTICEABLE = 0.1  # a delay above this fraction of the hours is logged
FEWEST_FOR_TRAINING = 0.5  # training gets at least this fraction of the hours, however long the startup took

Item = TypeVar("Item")

# The trial of the speed:
STEPS_UNTIL_REPLAY = 3  # with train.cuda_graph: an eager step, the comparison, and the last captures
FEWEST = 2  # at least this many steps or validation samples are timed after the first one
WARM_UP = 0.25  # this first fraction of a trial is not timed, because it drains the batches that workers prefetched
VALIDATION_SHARE = 0.25  # this fraction of the trial is spent on timing validation
MUCH_WAITING = 0.25  # if more than this fraction of the time is spent waiting for data, the same data are timed again
COLD = 1.3  # the disk cache counts as cold if the first read makes a step this many times slower


@dataclass(frozen=True)
class Unplanned:
    """A run whose steps are not fixed yet.

    Args:
        stated: The options of the run, before scaling.
        root: The run folder, which exists.
        weights: The weights that the run starts from, if they exist yet.
    """

    stated: Options
    root: Path
    weights: str | None = None


def budget_by_hours(stated: Options, root: Path, state: State | None, launch: Launch) -> Budget:
    """Return the budget for train.hours. The speed is measured only once per run, and not again on a resume."""
    stored = stored_budget(stated, root, state)
    if stored is not None:
        return stored

    weights = None
    if state is None:
        with logs.muted(logging.WARNING):  # the run logs this again
            weights = starting_weights(stated, launch.earlier_stage)
    seconds = 3600 * (stated.training.hours or 0)
    (budget,) = plan_hours([Unplanned(stated, root, weights)], seconds, launch.device, began=launch.began)
    if state is None and dist.is_main():  # a run that has begun may still be refused
        write_budget(root, budget)
    return budget


def stored_budget(stated: Options, root: Path, state: State | None) -> Budget | None:
    """Return the budget that an earlier start computed from train.hours; None if the speed has to be measured.

    A run with a state keeps its steps, whatever else has changed. All processes call it.
    """
    # On a shared disk the processes might see different files.
    in_folder = budget_from(on_rank_0(lambda: (budget := read_budget(root)) and asdict(budget)))
    candidates = []
    if state is not None:
        candidates = [budget_from(state.get("budget")), in_folder]
    elif in_folder is not None and in_folder.measured_for == speed_digest(stated):
        candidates = [in_folder]
    for budget in candidates:
        if budget is not None and budget.hours == stated.training.hours:
            return replace(budget, recipe_steps=recipe_steps(stated), ended_at=None)
    return None


def speed_digest(stated: Options) -> str:
    """Return a digest of all that the speed of a run may depend on."""
    effects = [effect for effect in EFFECTS if effect != "place"]
    return digest_of([chosen_values(stated, effects), dist.world_size()])


def plan_hours(
    runs: Sequence[Unplanned], seconds: float, device: torch.device, *, began: float, shared_with: Sequence[str] = ()
) -> list[Budget]:
    """Measure the runs, and give all the same fraction of their recipes.

    Args:
        runs: The runs, which train one after another.
        seconds: The time for all runs together.
        began: ``time.monotonic()`` when these seconds began.
        shared_with: The names of all stages that share the hours.
    """
    trial = min(TRIAL_SHARE * seconds, LONGEST_TRIAL)
    log.info("train.hours: measuring the speed for about %s", duration_text(trial))
    timings = []
    for run in runs:
        whole_recipe = scaled(run.stated, budget_by_fraction(run.stated))
        timings.append(measure_speed(whole_recipe, run.weights, device, run.root, trial / len(runs)))
        gc.collect()
        empty_cache()

    spent = dist.broadcast_json(time.monotonic() - began)
    overhead = spent + sum(timing.start for timing in timings)
    available = max(seconds - overhead, FEWEST_FOR_TRAINING * seconds)
    budgets = fit_steps([run.stated for run in runs], timings, available)
    forecast = overhead + sum(budget.seconds for budget in budgets)
    if forecast > 1.1 * seconds:
        log.info(
            "train.hours: expect %s instead of %s, as starting and measuring alone take %s",
            duration_text(forecast), duration_text(seconds), duration_text(overhead),
        )  # fmt: skip

    budgets = [
        replace(budget, shared_with=list(shared_with), measured_for=speed_digest(run.stated))
        for run, budget in zip(runs, budgets, strict=True)
    ]
    for run, timing, budget in zip(runs, timings, budgets, strict=True):
        log.info(
            "train.hours: %s gets %d steps, about %s (a step takes %.3g s, a validation %.3g s)",
            run.stated.name, budget.steps, duration_text(budget.seconds), timing.step, timing.validation,
        )  # fmt: skip
        _note_cold_drive(timing, budget)
    return budgets


@dataclass(frozen=True, kw_only=True)
class Timing:
    """Measured times in seconds, each from the slowest rank.

    Args:
        step: One step, averaged over the whole run.
        validation: One validation on all sets.
        save: Saving one training state.
        start: Building the run, plus the extra time of its first steps.
        cold: The extra time of a step whose samples are not cached yet, as on a network drive.
        cold_steps: The number of such steps, which last until the training set has been read once.
    """

    step: float
    validation: float
    save: float
    start: float
    cold: float = 0.0
    cold_steps: int = 0


def _note_cold_drive(timing: Timing, budget: Budget) -> None:
    """Log it if uncached reads take a large part of the hours, or would if the data do not fit into the cache."""
    if budget.steps * timing.cold < NOTICEABLE * budget.seconds:
        return
    cold_steps = min(timing.cold_steps, budget.steps)
    without_cache = budget.seconds + (budget.steps - cold_steps) * timing.cold
    log.info(
        "train.hours: a step takes %.3g s while it waits for samples that are read for the first time, and %.3g s with "
        "cached ones. The plan has %d such slow steps; if the cache cannot hold the training set, the run takes up to "
        "%s. Copy the data to a local disk",
        timing.step + timing.cold, timing.step, cold_steps, duration_text(without_cache),
    )  # fmt: skip


def fit_steps(runs: Sequence[Options], timings: Sequence[Timing], seconds: float) -> list[Budget]:
    """Return the budgets of the largest common fraction whose steps, validations and saves take ``seconds``."""

    def budgets_at(fraction: float) -> list[Budget]:
        return [_budget(stated, timing, fraction) for stated, timing in zip(runs, timings, strict=True)]

    all_steps = sum(recipe_steps(stated) * timing.step for stated, timing in zip(runs, timings, strict=True))
    low = 0.0
    high = seconds / all_steps  # without any validation or save
    for _ in range(40):
        middle = (low + high) / 2
        if sum(budget.seconds for budget in budgets_at(middle)) <= seconds:
            low = middle
        else:
            high = middle
    return budgets_at(low)


def _budget(stated: Options, timing: Timing, fraction: float) -> Budget:
    """Return the budget of a fraction of a recipe, with the forecast of its time."""
    budget = Budget(
        recipe_steps=recipe_steps(stated),
        steps=max(1, round(fraction * recipe_steps(stated))),
        hours=stated.training.hours,
        min_val_freq=max(1, math.ceil(timing.validation / (MOST_FOR_VALIDATION * timing.step))),
        min_save_freq=max(1, math.ceil(timing.save / (MOST_FOR_SAVES * timing.step))),
    )
    return replace(budget, seconds=run_seconds(scaled(stated, budget), timing))


def run_seconds(options: Options, timing: Timing) -> float:
    """Return the time of the steps, validations and saves of a run whose numbers of steps are final."""
    steps = options.training.total_iter
    validations = math.ceil(steps / (options.val.val_freq or steps)) + len(set(options.val.val_at))
    if options.path.pretrain_network_g is not None:
        validations += 1  # of the starting weights, for the verdict
    saves = math.ceil(steps / options.logger.save_checkpoint_freq)
    training = steps * timing.step + min(steps, timing.cold_steps) * timing.cold
    return training + validations * timing.validation + saves * timing.save


@dataclass(frozen=True, kw_only=True)
class _Pace:
    """The timed steps of a phase, or of one of its parts.

    Args:
        step: Seconds of one step, including the wait for data.
        waiting: The part of ``step`` that is spent waiting for data.
        start: The extra seconds of the first step.
        count: The number of steps that were run.
    """

    step: float
    waiting: float
    start: float
    count: int


def measure_speed(options: Options, weights: str | None, device: torch.device, root: Path, seconds: float) -> Timing:
    """Train and validate for about ``seconds``. All processes call it, and get the same result.

    Args:
        options: The options, with the recipe's numbers of steps.
        weights: The weights that the run starts from, if they exist yet.
        root: The run folder, whose disk is timed.
    """
    set_tf32(options.training.tf32)
    if options.logger.use_tb_logger and dist.is_main():
        with contextlib.suppress(Exception):  # the log reports a broken TensorBoard
            summary_writer_class()  # this import takes seconds, which must count against the hours
    began = time.perf_counter()
    with logs.muted(logging.WARNING):  # the run logs all this again
        data = StepBatches(options, 0, 0)
        val_sets = validation_sets(options)
        plan_memory(options, data, device)
        model = checked_model(options, data, device, val_sets)
        for val_set in val_sets:
            network_of(model).check(val_set)
        if weights:
            model.load_pretrained(weights)
        start = time.perf_counter() - began

        steps = _time_training(model, data, root, (1 - VALIDATION_SHARE) * seconds)
        start += steps.start
        validation = save = 0.0
        with _scratch_folder(root) as scratch:
            for val_set in val_sets:
                first, later = _time_validations(model, val_set, scratch, VALIDATION_SHARE * seconds / len(val_sets))
                validation += later
                start += max(first - later, 0)
            if dist.is_main():
                save = _time_save(model, scratch)
    if model.compiled:
        torch.compiler.reset()  # its graphs hold memory

    dist.wait_for_all()
    of_ranks = dist.gather_json(asdict(replace(steps, validation=validation, save=save, start=start)))
    return Timing(**{name: max(timing[name] for timing in of_ranks) for name in of_ranks[0]})


def _time_training(model: RestorationModel, data: StepBatches, root: Path, seconds: float) -> Timing:
    """Time the steps of all phases. If they wait for data, time them again on the same, now cached, samples."""
    total = model.options.training.total_iter
    step = start = cold = 0.0
    cold_steps = 0
    for phase, sample in data.remaining:
        share = (phase.last - phase.first + 1) / total
        with closing(data.trial_batches(model, phase, sample, root)) as batches:
            pace = _time_phase(model, phase, batches, share * seconds)
        start += min(pace.start, seconds / 3)  # the real run reuses the compile cache

        unread_steps = math.ceil(len(data.dataset) / phase.samples) - pace.count
        if dist.any_process(pace.waiting > MUCH_WAITING * pace.step):
            with closing(data.trial_batches(model, phase, sample, root, period=pace.count)) as batches:
                again = _time_phase(model, phase, batches, share * seconds / 2)
            if pace.step > COLD * again.step:
                cold = max(cold, pace.step - again.step)
                cold_steps = max(cold_steps, unread_steps)
                pace = again
        step += share * pace.step
    return Timing(step=step, validation=0.0, save=0.0, start=start, cold=cold, cold_steps=cold_steps)


def _time_phase(model: RestorationModel, phase: Phase, batches: Iterator[list[Batch]], seconds: float) -> _Pace:
    """Time each part of a phase, and return the mean over its steps."""
    step = waiting = start = 0.0
    count = 0
    for steps in _parts(model.options, phase):
        share = len(steps) / (phase.last - phase.first + 1)
        pace = _time_steps(model, batches, steps, share * seconds)
        step += share * pace.step
        waiting += share * pace.waiting
        start += pace.start
        count += pace.count
    return _Pace(step=step, waiting=waiting, start=start, count=count)


def _parts(options: Options, phase: Phase) -> list[range]:
    """Split the steps of a phase where their cost may change, as when parameters are unfrozen."""
    changes = set()
    for setting in step_options(options):
        if setting.trait.affects != "result" or setting.path[0] == "datasets":  # these already define the phases
            continue
        if setting.trait.steps in ("first", "next"):
            changes.add(int(setting.value))
        elif setting.trait.steps == "count":
            changes.add(int(setting.value) + 1)
    firsts = [phase.first, *sorted(step for step in changes if phase.first < step <= phase.last)]
    return [range(first, end) for first, end in zip(firsts, [*firsts[1:], phase.last + 1], strict=True)]


def _time_steps(model: RestorationModel, batches: Iterator[list[Batch]], steps: range, seconds: float) -> _Pace:
    """Take these steps for about ``seconds``."""
    done = 0

    def mean_times(fewest: int, duration: float) -> tuple[float, float]:
        """Return the seconds of a step, and of its wait for data."""
        nonlocal done
        began = time.perf_counter()
        count = 0
        waited = 0.0
        while count < fewest or dist.any_process(time.perf_counter() - began < duration):
            step = steps[done % len(steps)]
            asked = time.perf_counter()
            group = next(batches)
            waited += time.perf_counter() - asked
            with memory_advice(model, group, f"{step}, tried in advance"):
                model.train_step(group, step)
            done += 1
            count += 1
        model.skipped.item()  # wait for the device
        return (time.perf_counter() - began) / count, waited / count

    first_steps = 1 if model.cuda_graphs is None else STEPS_UNTIL_REPLAY
    first, _ = mean_times(first_steps, 0)
    if dist.any_process(first < WARM_UP * seconds):
        mean_times(1, WARM_UP * seconds)
    mean, waiting = mean_times(FEWEST, (1 - WARM_UP) * seconds)
    return _Pace(step=mean, waiting=waiting, start=first_steps * max(first - mean, 0), count=done)


class _Deadline(StopRequest):
    """Ends each pass over a validation set after some seconds or items, and forecasts the time of the rest.

    Attributes:
        fewest_items: The fewest items that a pass has taken.
        seconds_left: The forecast for the items that all passes have skipped.
        has_waited: Whether a pass has spent much of its time waiting for data.
    """

    def __init__(self, seconds: float, most_items: float = math.inf) -> None:  # handles no signals
        self._seconds = seconds
        self._most_items = most_items
        self.fewest_items = math.inf
        self.seconds_left = 0.0
        self.has_waited = False

    def here(self) -> bool:
        return False

    def until(self, items: Iterable[Item]) -> Iterator[Item]:
        assert isinstance(items, Sized)
        count = 0
        first_done = last_done = waited = 0.0
        for item in items:
            if count:
                waited += time.perf_counter() - last_done
            yield item
            count += 1
            last_done = time.perf_counter()
            if count == 1:  # the first item includes the startup of the workers
                first_done = last_done
            if count >= self._most_items or (count > FEWEST and last_done - first_done > self._seconds):
                break
        self.fewest_items = min(self.fewest_items, count)
        if count > 1:
            self.seconds_left += (len(items) - count) * (last_done - first_done) / (count - 1)
            self.has_waited |= waited > MUCH_WAITING * (last_done - first_done)


def _time_validations(model: RestorationModel, val_set: LoadedSet, folder: Path, seconds: float) -> tuple[float, float]:
    """Return the seconds of the first validation on a set, and of a later one, which may find its files in a cache."""
    seconds /= 1 + len(model.options.val.save_outputs)  # each output takes another pass
    deadline = _Deadline(seconds)
    first = _time_validation(model, val_set, folder, deadline)
    if not dist.any_process(deadline.has_waited):
        return first, first
    return first, _time_validation(model, val_set, folder, _Deadline(seconds, deadline.fewest_items))


def _time_validation(model: RestorationModel, val_set: LoadedSet, folder: Path, deadline: _Deadline) -> float:
    """Return the seconds of a whole validation on a set, with the pictures that it saves; these go into ``folder``."""

    def writer_of(name: str) -> OnFrame:
        write = frame_writer(folder / name, model.options.val.suffix)

        def on_frame(key: str, picture: np.ndarray) -> None:
            with contextlib.suppress(Exception):  # a validation reports it, and continues
                write(key, picture)

        return on_frame

    began = time.perf_counter()
    on_frame = None
    if model.options.val.save_img:
        on_frame = writer_of(val_set.name)
    network_of(model).validate_on(val_set, on_frame, deadline)
    save_outputs(model, val_set, writer_of, stop=deadline)
    return time.perf_counter() - began + deadline.seconds_left


def _time_save(model: RestorationModel, folder: Path) -> float:
    began = time.perf_counter()
    with contextlib.suppress(OSError, RuntimeError), (folder / "state").open("wb") as file:  # a save reports it
        torch.save(model.state_dict(), file)
        file.flush()
        os.fsync(file.fileno())
    seconds = time.perf_counter() - began
    return 2 * seconds  # a save also writes the weights, and reads the state for its digest


@contextlib.contextmanager
def _scratch_folder(root: Path) -> Iterator[Path]:
    """Yield a folder on the run's disk. Its name is fixed, so that the next trial removes what a killed one left."""
    folder = root / f".trial_{dist.rank()}"
    with contextlib.suppress(OSError):  # the run reports a faulty disk
        folder.mkdir(exist_ok=True)
    try:
        yield folder
    finally:
        remove_tree(folder, ignore_errors=True)
