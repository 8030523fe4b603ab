"""The set-up of a training, from the option file to the first step.

``open_run`` locks the run folder. ``start_run`` then decides the number of steps (``plan_run``), builds the data sets
and the model, loads a training state or the starting weights, and checks the run.
"""

import logging
import math
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

import torch

from vsr.config import Component, Options, StageOptions
from vsr.config.dump import stored_options
from vsr.config.effects import differences
from vsr.config.findings import refusing
from vsr.config.load import check_left_out, without_missing_sets
from vsr.config.model_rules import check_sharpening
from vsr.data.files.listing import quick_start
from vsr.data.loading.bad_samples import with_advice_on_bad_files
from vsr.engine import checkpoint
from vsr.engine.building import BuiltRun, Launch, build_run
from vsr.engine.checks import check_first_step
from vsr.engine.finished import as_finished, how_to_continue
from vsr.engine.hours_to_steps import budget_by_hours
from vsr.engine.machines.agreement import check_start, share_weights, starts_over
from vsr.engine.machines.folders import check_run_folder
from vsr.engine.planning.early_finish import answer_request, ended_at
from vsr.engine.planning.kept_options import kept_values, with_kept
from vsr.engine.planning.plan import RunPlan, State
from vsr.engine.planning.reference_batch import batch_factor, check_stated_batch, report_batch, samples_a_step
from vsr.engine.planning.scaling import budget_by_fraction, describe_scaling, scaled
from vsr.engine.resume import find_state, start_from
from vsr.engine.run_folder import RunFolder
from vsr.engine.same_run import begin_record, write_start
from vsr.engine.stages import check_stage
from vsr.models.step.algorithms import deterministic, with_chosen_precision
from vsr.ops import library
from vsr.processes import dist, hangs, logs
from vsr.processes.transfer import on_rank_0
from vsr.registry import SCHEDULERS
from vsr.runs.budget import Budget, budget_from
from vsr.runs.source import files_of_run
from vsr.utils.devices import describe_device
from vsr.utils.names import TRAIN_LOG

log = logging.getLogger(__name__)

LONG_HOURS = 0.04  # from this many train.hours on, compiling the CPU kernels pays off


@contextmanager
def open_run(
    options: Options, *, fresh: bool, keep: bool, trial: str = ""
) -> Iterator[tuple[Options, RunFolder, torch.device]]:
    """Connect the processes and lock the run folder. Yield the options that apply, the folder and the device."""
    with hangs.watching(), library.job(), ExitStack() as opened:
        options = without_missing_sets(options)
        is_deterministic = options.training.deterministic  # raises without a train section, before a folder is made
        device = dist.init(options.dist.timeout)
        log.info("training on %s", describe_device(device, dist.world_size()))
        accepted = check_start(options, "train", keep=keep)

        fresh = starts_over(options.name, fresh=fresh)
        folder = opened.enter_context(closing(RunFolder(options, fresh=fresh, trial=trial)))
        opened.enter_context(deterministic(is_deterministic))
        logs.to_file(folder.root / TRAIN_LOG)
        log.info("run folder: %s", folder.root)
        check_run_folder(folder, fresh=fresh or bool(trial))
        folder.accepted = accepted

        options = as_finished(options, keep=keep)
        opened.enter_context(refusing(options.accept, has_begun=folder.has_begun()))
        check_left_out(options)
        check_sharpening(options)
        yield options, folder, device


def start_run(options: Options, folder: RunFolder, launch: Launch) -> BuiltRun:
    """Plan the run of an option file, build it, and load its newest state or its starting weights."""
    folder.files = files_of_run(options)  # read them first, since the user may edit them while the data are scanned
    found = find_state(options, folder)
    state = found[1] if found else None

    if state is not None:
        library.resume(launch.device, took_kernels=state.get("cpu_kernels"))
    if options.training.hours and library.is_undecided(launch.device):  # before the speed is measured
        library.announce(math.inf if options.training.hours >= LONG_HOURS else 0, settles=True)

    # A trial of the speed in ``plan_run`` builds the data sets, too.
    with quick_start(), with_advice_on_bad_files():
        plan = plan_run(options, folder, state, launch)
        folder.budget = plan.budget
        if state is not None:
            folder.fitted = state.get("fit_batch")
        run = build_run(plan, folder, launch)

    begin_record(run, launch, state)  # refuses the state of another experiment
    start_from(run.model, plan.stated, folder, found, launch.earlier_stage)
    share_weights(run.model)
    check_first_step(run)
    write_start(plan, folder)
    _describe(run)
    return run


def plan_run(stated: Options, folder: RunFolder, state: State | None, launch: Launch) -> RunPlan:
    """Plan a run, and log how it differs from its recipe. All processes call it.

    Args:
        folder: This process has locked it. It may hold a measured budget, and a request of --finish.
        state: The state to resume from; None for a new run.
    """
    start = draw = 0
    if state is not None:
        start = int(state["step"])
        draw = int(state["draw"])
        stated = with_kept(stated, kept_values(stated, stored_options(state)))
    elif launch.earlier_stage is None and isinstance(stated.path.pretrain_network_g, StageOptions):
        # --all-stages compares its stages itself. Here, as there, --keep accepts a stage that differs from its file.
        with refusing(["stale_stage"] if launch.keep else stated.accept):
            on_rank_0(lambda: check_stage(stated, launch.overrides))
    check_stated_batch(stated, stored_options(state) if state is not None and start else None)
    stated = with_chosen_precision(stated, launch.device)
    report_batch(stated)
    if stated.training.hours is None:
        budget = budget_by_fraction(stated)
    else:
        budget = budget_by_hours(stated, folder.root, state, launch)
    budget = _end_on_request(stated, budget, folder.root, start)

    begun_with = budget_from(state.get("budget")) if start and state else None
    may_limit = not start or bool(begun_with and begun_with.limits_average)  # a run continues as it began
    budget = replace(budget, limits_average=may_limit and "long_average" not in stated.accept)
    options = scaled(stated, budget)
    with _only_warnings_in_trial(folder):
        describe_scaling(stated, options, budget)
    if state is not None:
        options = _with_stored_schedule(options, stated, state)
    return RunPlan(options=options, stated=stated, budget=budget, start=start, draw=draw)


def _only_warnings_in_trial(folder: RunFolder) -> AbstractContextManager[None]:
    """In a trial run, drop the info lines of this block, which matter only for a real run."""
    return logs.muted(logging.INFO if folder.trial else logging.NOTSET)


def _end_on_request(stated: Options, budget: Budget, root: Path, start: int) -> Budget:
    """Return the budget with the last step that ``vsr train --finish`` has asked for, now or in an earlier start."""
    last_step = None
    if dist.is_main():  # on a shared disk the other processes might not see the request yet
        answer_request(scaled(stated, budget), root, start)
        last_step = ended_at(stated, root, budget.steps)
    return replace(budget, ended_at=dist.broadcast_json(last_step))


def _with_stored_schedule(options: Options, stated: Options, state: State) -> Options:
    """Keep the stored arguments of a user's schedule, if only their scaling by train.scale_iterations differs."""
    scheduler = options.training.scheduler
    if scheduler is None or scheduler.type in SCHEDULERS.table or batch_factor(stated) == 1:
        return options
    course = state.get("course", {})
    stored = course.get("scheduler")
    if stored is None or stored == scheduler.as_option():
        return options

    # If the user has changed the schedule or its factor, the resume reports that.
    before = stored_options(state)
    same_reference = before.get("train", {}).get("reference_batch") == stated.training.reference_batch
    if not same_reference or course["samples"] != samples_a_step(stated) or differences(before, stated, ["rates"]):
        return options
    log.info("train.scheduler: keeps the rates that the run began with; in new runs it follows train.scale_iterations")
    arguments = {key: value for key, value in stored.items() if key != "type"}
    return replace(options, train=replace(options.training, scheduler=Component(type=stored["type"], args=arguments)))


def _describe(run: BuiltRun) -> None:
    """Log network, data and schedule."""
    plan = run.plan
    model = run.model
    parameters = sum(parameter.numel() for parameter in model.network_g.parameters())
    log.info("network_g: %s, %s parameters, on %s", plan.options.network_g.type, f"{parameters:,}", model.device)
    run.data.describe(with_epochs=not run.folder.trial)
    if plan.start >= plan.last_step:
        advice = how_to_continue(plan, run.folder)
        log.info("this run is already finished: %s to continue it, or start over with --fresh", advice)
        return

    if len(run.data.phases) > 1:
        for phase, sample in run.data.remaining:
            log.info("schedule: %s", phase.describe(sample))
    if dist.is_main():
        with _only_warnings_in_trial(run.folder):
            checkpoint.announce_space(run.folder, model, plan.saves_left)
