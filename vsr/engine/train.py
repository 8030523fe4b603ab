"""The training run. Read ``_train`` from top to bottom."""

import enum
import gc
import logging
from contextlib import closing
from typing import Any

import torch

from vsr.config import Options
from vsr.data.inventory import inventories
from vsr.data.loading.bad_samples import REPORT, BadSamples
from vsr.data.overlap import shared_frames
from vsr.data.pairing.report import warn_of_faulty_pairs
from vsr.engine import checkpoint
from vsr.engine.evaluate import EvaluationSet
from vsr.engine.guards.diverged import FaultWatch
from vsr.engine.guards.hangs import HangWatch
from vsr.engine.guards.memory import memory_advice, try_largest
from vsr.engine.guards.sanity_checks import warn_of_idle_steps, warn_of_random_frozen
from vsr.engine.guards.stopping import MARKER, StopRequest
from vsr.engine.rescue import EmergencyCheckpoint
from vsr.engine.resume import find_state, start_from
from vsr.engine.run_folder import RunFolder, write_options
from vsr.engine.scaling import samples_a_step, scale_iterations
from vsr.engine.steps import StepBatches
from vsr.engine.steps import grouped as grouped  # import path of version 0.1.0
from vsr.engine.validation import Validation, should_validate
from vsr.models.algorithms import deterministic
from vsr.models.restoration import RestorationModel
from vsr.processes import dist, logs
from vsr.registry import MODELS
from vsr.reports.ema_lag import warn_of_lagging_average
from vsr.reports.log import TrainLog
from vsr.utils.precision import set_tf32

log = logging.getLogger(__name__)


class Outcome(enum.Enum):
    """How the loop has ended."""

    FINISHED = enum.auto()  # at the last step, or by val.early_stop
    STOPPED = enum.auto()  # by a signal; the same command continues
    RESTART = enum.auto()  # the run has to be built again from its newest state, as after a roll-back


def train(options: Options, *, fresh: bool = False, force: bool = False) -> None:
    """Train with these options; if a run of that name was interrupted, continue it.

    Args:
        options: A checked option file with a ``train`` section.
        fresh: Start over; the earlier run's folder is archived.
        force: Continue the run although its learning rates have changed.
    """
    if options.train is None:
        raise ValueError("train: expected this section in the option file, found none. Add it, or use test.py.")
    device = dist.init(options.dist.timeout)
    with closing(RunFolder(options, fresh=fresh)) as folder, deterministic(options.train.deterministic):
        logs.to_file(folder.root / "train.log")
        log.info("run folder: %s", folder.root)
        while _train(options, folder, device, force=force) is Outcome.RESTART:
            gc.collect()  # free the model before the next one is built


def _train(given: Options, folder: RunFolder, device: torch.device, *, force: bool = False) -> Outcome:
    """Build the run, resume it, and train to its last step."""
    options = scale_iterations(given, samples_a_step(given))
    assert options.train is not None
    total = options.train.total_iter
    model, data, val_sets = build(given, options, folder, device, force=force)
    start = data.start
    saver = checkpoint.Saver(folder, model, given)
    with (
        closing(StopRequest()) as stop,
        closing(HangWatch(options.dist.timeout)) as hangs,
        closing(BadSamples(folder.root / REPORT, options.datasets["train"].max_bad_samples)) as bad_samples,
        closing(TrainLog(options.logger, folder.root, start, total)) as progress,
        closing(data.steps(model, bad_samples, progress, hangs)) as steps,
        EmergencyCheckpoint(saver, start, data.draw_after) as checkpoints,
    ):
        validation = Validation(options, model, val_sets, folder, progress, stop)
        validation.catch_up(start)
        if stop.asked():  # the next run repeats an interrupted validation
            return _leave(Outcome.STOPPED, stop, folder, start)
        if validation.stopped_at:
            return finish(options, folder, validation.stopped_at, validated=True)
        faults = FaultWatch(model, folder, data.read_again)
        if faults.needs_state(start):
            checkpoints.save(start, last=False)

        for step, batches in steps:
            with memory_advice(model, batches, step):
                terms = model.train_step(batches, step)

            keys = [key for batch in batches for key in batch["key"]]
            logged = progress.step(step, terms, rate=model.rate(step), keys=keys, groups=model.optimizer.param_groups)
            is_checkpoint_step = should_save(options, step)
            if faults.rolled_back(step, batches, terms, logged=logged, saves=is_checkpoint_step):
                return _leave(Outcome.RESTART, stop, folder, step)
            if is_checkpoint_step:  # before validation, so that a run killed while validating loses nothing
                checkpoints.save(step, last=step == total)
            checkpoints.completed(step)

            hangs.pause()
            if should_validate(options, step) and not stop.asked():
                validation.run(step)
            if is_checkpoint_step or validation.stopped_at:
                validation.with_state(step)

            if validation.stopped_at or stop.asked():
                if not _save_last_state(checkpoints, faults, step):
                    return _leave(Outcome.RESTART, stop, folder, step)
                if stop.asked():
                    return _leave(Outcome.STOPPED, stop, folder, step)
                break
    return finish(options, folder, validation.stopped_at or max(start, total), validated=bool(val_sets))


def _save_last_state(checkpoints: EmergencyCheckpoint, faults: FaultWatch, step: int) -> bool:
    """Save the state with which the loop ends; return False if the weights were not finite, and the run rolled back."""
    if checkpoints.has_saved(step):
        return True
    if faults.check_weights(step):
        return False
    checkpoints.save(step, last=True)
    return True


def _leave(outcome: Outcome, stop: StopRequest, folder: RunFolder, step: int) -> Outcome:
    """Leave the loop of an unfinished run, whose state is saved. A signal takes precedence over a restart."""
    if stop.asked():
        stop.leave(folder.root, step)
        return Outcome.STOPPED
    return outcome


def finish(options: Options, folder: RunFolder, step: int, *, validated: bool) -> Outcome:
    """Name the last weights of a run that has ended with ``step``, and log its end."""
    assert options.train is not None
    if dist.is_main():
        checkpoint.name_latest(folder, step)
    if not validated or options.val.weights == "raw":  # otherwise validation has warned
        warn_of_lagging_average(options.train.ema_decay, step, "params_ema, which other commands load, is")
    log.info("finished: %d steps. Weights, logs and states: %s", step, folder.root)
    return Outcome.FINISHED


def should_save(options: Options, step: int) -> bool:
    """Return whether a run saves its state after ``step``."""
    assert options.train is not None
    return step % options.logger.save_checkpoint_freq == 0 or step == options.train.total_iter


def build(
    given: Options, options: Options, folder: RunFolder, device: torch.device, *, force: bool
) -> tuple[RestorationModel, StepBatches, list[EvaluationSet]]:
    """Build and check the data sets and the model, and resume; ``options`` are the ``given`` ones, scaled."""
    assert options.train is not None
    set_tf32(options.train.tf32)
    found = find_state(given, folder)
    start, draw = (int(found[1]["step"]), int(found[1]["draw"])) if found else (0, 0)
    data = StepBatches(options, start, draw)
    val_sets = [EvaluationSet(key, options) for key in options.datasets if key != "train"]
    datasets = {"train": data.dataset, **{part.key: part.dataset for part in val_sets}}
    folder.data = inventories(datasets)
    warn_of_faulty_pairs(datasets)

    def checked_model() -> RestorationModel:
        dist.wait_for_all()  # scanning the data may take one process much longer than another
        model: RestorationModel = MODELS.build({"type": options.model_type}, options=options, device=device)
        for stage, sample in data.left:
            with data.naming(stage):
                if model.frozen_teacher and "lq" in sample:
                    sample["gt"] = model.frozen_teacher.gt_of(sample)
                model.check_sample(sample, "datasets.train", train=True)
        return model

    try_largest(data.left, checked_model)
    model = checked_model()
    for val_set in val_sets:
        model.check_sample(val_set.first_sample(model), f"datasets.{val_set.key}", train=False)
        val_set.check_memory(model)
        check_disjoint(data.dataset, val_set)
    dist.wait_for_all()
    start_from(model, given, folder, found, force=force)
    own_code = options.imports or options.basicsr
    untried = own_code or any(entry.metric.type == "calculate_loss" for entry in options.val.metrics.values())
    for val_set in val_sets if untried and start < options.train.total_iter else ():
        val_set.try_one(model)
    record_start(model, given, folder, start)
    describe(model, options, data)
    return model, data, val_sets


def record_start(model: RestorationModel, given: Options, folder: RunFolder, start: int) -> None:
    """Write the options into the run folder, after they have been checked against the data and the states."""
    if dist.is_main():
        checkpoint.drop_latest(folder)
        checkpoint.set_aside(folder, start)
        write_options(folder.root, given)
        (folder.root / MARKER).unlink(missing_ok=True)


def check_disjoint(train_set: Any, val_set: EvaluationSet) -> None:
    """Raise ValueError if validation and training share frames."""
    if shared := shared_frames(train_set, val_set.dataset):
        raise ValueError(
            f"datasets.{val_set.key}: expected frames that datasets.train does not hold, but they share {shared}. "
            "Separate them by clips, exclude_clips, val_partition or frames."
        )


def describe(model: RestorationModel, options: Options, data: StepBatches) -> None:
    """Log network, data and schedule at the start."""
    assert options.train is not None
    section, count = data.left[0][0].section, sum(p.numel() for p in model.network_g.parameters())
    accumulate, samples, start = options.train.accumulate, len(data.dataset), data.start
    batch = section.batch_size_per_gpu * accumulate * dist.world_size()
    epochs = data.draw_after(options.train.total_iter) / (samples * section.dataset_enlarge_ratio)
    times = f" x {accumulate} (accumulate)" if accumulate > 1 else ""
    log.info("network_g: %s, %s parameters, on %s", options.network_g.type, f"{count:,}", model.device)
    log.info(
        "data: %d samples x %d; %d processes x batch %d%s = %d samples per step; %.1f epochs in %d steps",
        samples, section.dataset_enlarge_ratio, dist.world_size(), section.batch_size_per_gpu, times, batch,
        epochs, options.train.total_iter,
    )  # fmt: skip
    if start >= options.train.total_iter:
        more = " and the steps of train.scheduler (with --force)" if options.train.scheduler else ""
        log.info(
            "this run is already finished: raise train.total_iter%s to continue it, or start over with --fresh", more
        )
        return
    for stage, sample in data.left if len(data.stages) > 1 else ():
        log.info("schedule: %s", stage.describe(sample))
    if late := [step for step in options.val.val_at if step > options.train.total_iter]:
        log.warning("val.val_at: ignored %s, after train.total_iter", ", ".join(map(str, late)))
    warn_of_idle_steps(model, start)
    if dist.is_main():
        warn_of_random_frozen(model, start)
