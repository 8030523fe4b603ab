"""The training run. Read ``_train`` from top to bottom."""

import enum
import gc
import logging
import time
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any

import torch

from vsr.config import Options
from vsr.config.dialects.forks import warn_of_left_out
from vsr.config.signatures import arguments
from vsr.data.inventory import inventories
from vsr.data.loading.bad_samples import REPORT, BadSamples
from vsr.data.overlap import shared_frames
from vsr.data.pairing.report import warn_of_faulty_pairs
from vsr.engine import checkpoint
from vsr.engine.building import checked_model, plan_memory
from vsr.engine.guards.diverged import FaultWatch
from vsr.engine.guards.hangs import HangWatch
from vsr.engine.guards.memory import memory_advice
from vsr.engine.guards.sanity_checks import warn_of_idle_steps, warn_of_random_frozen
from vsr.engine.guards.stopping import MARKER, StopRequest
from vsr.engine.guards.unreached import warn_of_early_stop, warn_of_unreached
from vsr.engine.planning.early_finish import REQUEST, FinishRequest, answer_request, drop_open_request, ended_at
from vsr.engine.planning.hours_to_steps import Unplanned, plan_hours, stored_budget
from vsr.engine.planning.scaling import samples_a_step, scale_iterations
from vsr.engine.planning.shortening import apply_budget, budget_by_fraction, check_same_budget, describe_budget
from vsr.engine.rescue import EmergencyCheckpoint
from vsr.engine.resume import find_state, start_from
from vsr.engine.run_folder import RunFolder, write_options
from vsr.engine.stages import starting_weights
from vsr.engine.steps import StepBatches
from vsr.engine.steps import grouped as grouped  # import path of version 0.1.0
from vsr.engine.validating.checks import check_validation
from vsr.engine.validating.evaluate import EvaluationSet
from vsr.engine.validating.validation import Validation, should_validate
from vsr.models.algorithms import deterministic
from vsr.models.corrected_recipes import keep_as_begun
from vsr.models.restoration import RestorationModel
from vsr.optim.schedules import open_ended
from vsr.processes import dist, logs
from vsr.reports.budget import Budget, write_budget
from vsr.reports.ema_lag import warn_of_lagging_average
from vsr.reports.tracking.log import TrainLog
from vsr.utils.precision import set_tf32

log = logging.getLogger(__name__)

SELECTING_KEYS = ("clips", "exclude_clips", "val_partition", "frames", "meta_info_file")  # of data sets


class Outcome(enum.Enum):
    """How the loop has ended."""

    FINISHED = enum.auto()  # at the last step, or by val.early_stop
    STOPPED = enum.auto()  # by a signal; the same command continues
    RESTART = enum.auto()  # the run has to be built again from its newest state, as after a roll-back


@dataclass(frozen=True, kw_only=True)
class Launch:
    """The arguments of ``train`` that decide how a run starts."""

    force: bool
    began: float
    earlier_stage: Options | None


def train(
    options: Options,
    *,
    fresh: bool = False,
    force: bool = False,
    began: float | None = None,
    earlier_stage: Options | None = None,
) -> Outcome:
    """Train with these options; if a run of that name was interrupted, continue it.

    Args:
        options: A checked option file with a ``train`` section.
        fresh: Start over; the earlier run's folder is archived.
        force: Continue the run although its learning rates or its budget have changed.
        began: ``time.monotonic()`` from which train.hours count; None: now.
        earlier_stage: The options of the stage in path.pretrain_network_g, if they differ from those in its file.

    Returns:
        FINISHED, or STOPPED after a signal.
    """
    if options.train is None:
        raise ValueError("train: expected this section in the option file, found none. Add it, or use test.py.")
    launch = Launch(force=force, began=began or time.monotonic(), earlier_stage=earlier_stage)
    device = dist.init(options.dist.timeout)
    with closing(RunFolder(options, fresh=fresh)) as folder, deterministic(options.train.deterministic):
        logs.to_file(folder.root / "train.log")
        log.info("run folder: %s", folder.root)
        warn_of_left_out(options)
        while (outcome := _train(options, folder, device, launch)) is Outcome.RESTART:
            gc.collect()  # free the model before the next one is built
    return outcome


def _train(given: Options, folder: RunFolder, device: torch.device, launch: Launch) -> Outcome:
    """Build the run, resume it, and train to its last step."""
    found = find_state(given, folder)
    given = keep_as_begun(given, found[1] if found else None, force=launch.force)
    options, model, data, val_sets = build(given, folder, found, device, launch)
    del found  # a second copy of the weights and of the optimiser's state
    assert options.train is not None
    total = options.train.total_iter
    start = data.start
    finish_request = FinishRequest(options, folder.root)
    with (
        closing(StopRequest()) as stop,
        closing(HangWatch(options.dist.timeout)) as hangs,
        closing(BadSamples(folder.root / REPORT, options.datasets["train"].max_bad_samples)) as bad_samples,
        closing(TrainLog(options.logger, folder.root, start, total)) as progress,
        closing(data.steps(model, bad_samples, progress, hangs)) as steps,
        EmergencyCheckpoint(checkpoint.Saver(folder, model, given), start, data.draw_after) as checkpoints,
    ):
        validation = Validation(options, model, val_sets, folder, progress, stop)
        validation.catch_up(start)
        if stop.asked():  # the next run repeats an interrupted validation
            return _leave(Outcome.STOPPED, stop, folder, start)
        if validation.stopped_at:
            validation.conclude(data.dataset)
            return finish(options, folder, validation.stopped_at, validated=True)
        faults = FaultWatch(model, folder, data.read_again)
        if faults.needs_state(start):
            checkpoints.save(start, last=False)

        for step, batches in steps:
            with memory_advice(model, batches, step):
                terms = model.train_step(batches, step)
            model.check_step(step, start)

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

            if validation.stopped_at or stop.asked() or finish_request.asked(step):
                is_saved = _save_last_state(checkpoints, faults, step)
                if stop.asked() or not (is_saved and validation.stopped_at):
                    return _leave(Outcome.RESTART, stop, folder, step)  # the decay begins with the restart
                break
        hangs.pause()
        validation.conclude(data.dataset)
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
        drop_open_request(folder.root)
    if not validated or options.val.weights == "raw":  # otherwise validation has warned
        warn_of_lagging_average(options.train.ema_decay, step, "params_ema, which other commands load, is")
    if step < options.train.total_iter:
        warn_of_early_stop(options, step)
    log.info("finished: %d steps. Weights, logs and states: %s", step, folder.root)
    return Outcome.FINISHED


def should_save(options: Options, step: int) -> bool:
    """Return whether a run saves its state after ``step``."""
    assert options.train is not None
    return step % options.logger.save_checkpoint_freq == 0 or step == options.train.total_iter


def plan_steps(
    given: Options, folder: RunFolder, found: tuple[str, Any] | None, device: torch.device, launch: Launch
) -> Options:
    """Set ``folder.budget``, and return the options with the numbers of steps that the run uses."""
    assert given.train is not None
    check_same_budget(given, found, force=launch.force)
    recipe = scale_iterations(given, samples_a_step(given))
    state = found[1] if found else None
    if given.train.hours is None:
        budget = budget_by_fraction(recipe)
    elif stored := stored_budget(recipe, folder.root, state):
        budget = stored
    else:
        with logs.muted(logging.WARNING):
            weights = None if found else starting_weights(given, launch.earlier_stage)
        run = Unplanned(recipe, folder.root, weights)
        (budget,) = plan_hours([run], 3600 * given.train.hours, device, began=launch.began)

    last_step = None
    if dist.is_main():
        answer_request(apply_budget(recipe, budget), folder.root, int(state["step"]) if state else 0)
        last_step = ended_at(recipe, folder.root, budget.steps)
    folder.budget = replace(budget, ended_at=dist.broadcast_json(last_step))
    options = apply_budget(recipe, folder.budget)
    describe_budget(recipe, options, folder.budget)
    return options


def build(
    given: Options, folder: RunFolder, found: tuple[str, Any] | None, device: torch.device, launch: Launch
) -> tuple[Options, RestorationModel, StepBatches, list[EvaluationSet]]:
    """Fix the numbers of steps, build and check the data sets and the model, and resume."""
    state: dict[str, Any] = found[1] if found else {"step": 0, "draw": 0}
    start = int(state["step"])
    options = plan_steps(given, folder, found, device, launch)
    assert options.train is not None
    set_tf32(options.train.tf32)

    data = StepBatches(options, start, int(state["draw"]))
    val_sets = [EvaluationSet(key, options) for key in options.datasets if key != "train"]
    datasets = {"train": data.dataset, **{part.key: part.dataset for part in val_sets}}
    folder.data = inventories(datasets)
    warn_of_faulty_pairs(datasets)

    folder.fitted = plan_memory(options, data, device, state.get("fit_batch"))
    model = checked_model(options, data, device)
    for val_set in val_sets:
        model.check_sample(val_set.first_sample(model), f"datasets.{val_set.key}", train=False)
        val_set.check_memory(model)
        check_disjoint(data.dataset, val_set, options)
    dist.wait_for_all()
    start_from(model, given, folder, found, force=launch.force, earlier_stage=launch.earlier_stage)
    check_validation(model, val_sets, folder, is_finished=start >= options.train.total_iter)
    record_start(model, given, folder, start)
    describe(model, options, data, folder)
    return options, model, data, val_sets


def record_start(model: RestorationModel, given: Options, folder: RunFolder, start: int) -> None:
    """Write the options into the run folder, after they have been checked against the data and the states."""
    if dist.is_main():
        checkpoint.drop_latest(folder)
        checkpoint.set_aside(folder, start)
        write_options(folder.root, given)
        if folder.budget is not None:
            write_budget(folder.root, folder.budget)
        (folder.root / MARKER).unlink(missing_ok=True)


def check_disjoint(train_set: Any, val_set: EvaluationSet, options: Options) -> None:
    """Raise ValueError if validation and training share frames."""
    shared = shared_frames(train_set, val_set.dataset)
    if not shared:
        return
    advice = "Put them into separate folders"
    known = {name for name, _, _ in arguments("DATASETS", options.datasets["train"].dataset.type)}
    if keys := [key for key in SELECTING_KEYS if key in known]:
        advice += f", or select others in datasets.train by {', '.join(keys)}"
    raise ValueError(
        f"datasets.{val_set.key}: expected frames that datasets.train does not hold, but they share {shared}. {advice}."
    )


def describe(model: RestorationModel, options: Options, data: StepBatches, folder: RunFolder) -> None:
    """Log network, data and schedule at the start."""
    assert options.train is not None
    start = data.start
    total = options.train.total_iter
    parameters = sum(parameter.numel() for parameter in model.network_g.parameters())
    log.info("network_g: %s, %s parameters, on %s", options.network_g.type, f"{parameters:,}", model.device)

    first_stage = data.left[0][0]
    section = first_stage.section
    accumulate = first_stage.batches / dist.world_size()
    times = f" x {accumulate:.4g} (accumulate)" if accumulate > 1 else ""
    epochs = data.draw_after(total) / (len(data.dataset) * section.dataset_enlarge_ratio)
    log.info(
        "data: %d samples x %d; %d processes x batch %d%s = %d samples per step; %.1f epochs in %d steps",
        len(data.dataset), section.dataset_enlarge_ratio, dist.world_size(), section.batch_size_per_gpu, times,
        first_stage.samples, epochs, total,
    )  # fmt: skip
    if start >= total:
        assert folder.budget is not None
        log.info(
            "this run is already finished: %s to continue it, or start over with --fresh",
            _how_to_continue(options, folder.budget, folder),
        )
        return
    for stage, sample in data.left if len(data.stages) > 1 else ():
        log.info("schedule: %s", stage.describe(sample))
    warn_of_unreached(options)
    warn_of_idle_steps(model, start)
    if dist.is_main():
        warn_of_random_frozen(model, start)


def _how_to_continue(options: Options, budget: Budget, folder: RunFolder) -> str:
    assert options.train is not None
    if budget.ended_at:
        return f"delete {folder.root / REQUEST} (and add --force)"
    if budget.option:
        return f"raise {budget.option.partition(':')[0]} (with --force)"
    if options.train.scheduler is None:
        return "raise train.total_iter"
    if open_ended(options.train.scheduler.as_option()):
        return "raise train.total_iter (with --force)"
    return "raise train.total_iter and the steps of train.scheduler (with --force)"
