"""The set-up of a training: ``open_run`` takes the run folder, and ``start_run`` makes the run ready for a step."""

import logging
import math
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

import torch

from vsr.config import Options
from vsr.config.findings import refusing
from vsr.config.load import check_left_out, without_missing_sets
from vsr.config.model_rules import check_sharpening
from vsr.data.files.listing import quick_start
from vsr.data.loading.bad_samples import with_advice_on_bad_files
from vsr.engine import checkpoint
from vsr.engine.building import BuiltRun, build_run
from vsr.engine.checks.in_order import check_first_step
from vsr.engine.finished import as_finished, how_to_continue
from vsr.engine.machines.checks import check_start, share_weights, starts_over
from vsr.engine.machines.folders import check_run_folder
from vsr.engine.planning.plan import Launch, plan_run
from vsr.engine.resume import find_state, start_from
from vsr.engine.run_folder import RunFolder
from vsr.engine.same_run import begin_record, write_start
from vsr.models.support.algorithms import deterministic
from vsr.ops import library
from vsr.processes import dist, hangs, logs
from vsr.runs.source import files_of_run
from vsr.utils.devices import describe_device
from vsr.utils.names import TRAIN_LOG

log = logging.getLogger(__name__)

LONG_HOURS = 0.04  # a training on the CPU of this length gains by compiling kernels


@contextmanager
def open_run(
    options: Options, *, fresh: bool, keep: bool, trial: str = ""
) -> Iterator[tuple[Options, RunFolder, torch.device]]:
    """Connect the processes and lock the run folder. Yield the options that apply, the folder and the device."""
    with hangs.watching(), library.job(), ExitStack() as opened:
        options = without_missing_sets(options)
        is_deterministic = options.training.deterministic  # options without that section fail before a folder is made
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
    folder.files = files_of_run(options)  # now: the user may edit them while the run lists its data
    found = find_state(options, folder)
    state = found[1] if found else None

    if state is not None:
        library.resume(launch.device, took_kernels=state.get("cpu_kernels"))
    if options.training.hours and library.is_undecided(launch.device):  # before the speed is measured
        library.announce(math.inf if options.training.hours >= LONG_HOURS else 0, settles=True)

    # A trial of the speed in ``plan_run`` builds the data sets, too.
    with quick_start(), with_advice_on_bad_files():
        plan = plan_run(options, folder.root, state, launch)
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


def _describe(run: BuiltRun) -> None:
    """Log network, data and schedule."""
    plan = run.plan
    model = run.model
    parameters = sum(parameter.numel() for parameter in model.network_g.parameters())
    log.info("network_g: %s, %s parameters, on %s", plan.options.network_g.type, f"{parameters:,}", model.device)
    run.data.describe()
    if plan.start >= plan.last_step:
        advice = how_to_continue(plan, run.folder)
        log.info("this run is already finished: %s to continue it, or start over with --fresh", advice)
        return

    if len(run.data.phases) > 1:
        for phase, sample in run.data.remaining:
            log.info("schedule: %s", phase.describe(sample))
    if dist.is_main():
        checkpoint.announce_space(run.folder, model, plan.saves_left)
