"""Start a run: plan it, build and check its data sets and its model, and resume. Start at ``start_run``."""

import logging
from dataclasses import dataclass

from vsr.config import Options
from vsr.config.sections.datasets import validation_keys
from vsr.data.files.listing import quick_start
from vsr.data.inventory import inventories
from vsr.data.loading.bad_samples import with_advice_on_bad_files
from vsr.engine import checkpoint
from vsr.engine.building import checked_model, plan_memory
from vsr.engine.checks.in_order import Start, check_first_step, check_sets
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.machines.checks import check_data, share_weights
from vsr.engine.planning.plan import Launch, RunPlan, plan_run
from vsr.engine.resume import find_state, start_from
from vsr.engine.run_folder import RunFolder
from vsr.engine.same_run import begin_record
from vsr.engine.states import set_aside
from vsr.engine.steps import StepBatches
from vsr.models.restoration import RestorationModel
from vsr.optim.schedules import open_ended
from vsr.processes import dist
from vsr.runs.budget import write_budget
from vsr.runs.folder import has_started
from vsr.runs.source import files_of_run, write_copy
from vsr.utils.names import DIVERGED, FINISH_REQUEST, PREEMPTED, SOURCE
from vsr.utils.precision import set_tf32
from vsr.utils.text import amount

log = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True)
class StartedRun:
    """A run that is ready for the step after ``plan.start``.

    It does not hold the state that it has resumed from, which is a second copy of the weights and of the optimiser.
    """

    plan: RunPlan
    model: RestorationModel
    data: StepBatches
    val_sets: list[LoadedSet]


def start_run(options: Options, folder: RunFolder, launch: Launch) -> StartedRun:
    """Plan the run of an option file, build it, and load its newest state or its starting weights."""
    folder.files = files_of_run(options)  # now: the user may edit them while the run lists its data
    found = find_state(options, folder)
    state = found[1] if found else None
    # A trial of the speed in ``plan_run`` builds the data sets, too.
    with quick_start(), with_advice_on_bad_files():
        plan = plan_run(options, folder.root, found, launch)
        folder.budget = plan.budget
        if state is not None:
            folder.fitted = state.get("fit_batch")
        run = _build(plan, folder, launch)
    begin_record(run.model, plan, folder, launch, run.data.remaining[-1].sample, state)
    start_from(run.model, plan.stated, folder, found, launch.earlier_stage)
    share_weights(run.model)
    check_first_step(Start(plan=plan, model=run.model, val_sets=run.val_sets, folder=folder))
    _record_start(plan, folder)
    _describe(run, folder)
    return run


def _build(plan: RunPlan, folder: RunFolder, launch: Launch) -> StartedRun:
    """Build the data sets and the model, and check them against each other."""
    options = plan.options
    set_tf32(options.training.tf32)
    data = StepBatches(options, plan.start, plan.draw)
    val_sets = [LoadedSet(key, options) for key in validation_keys(options.datasets)]
    datasets = {"train": data.dataset, **{val_set.key: val_set.dataset for val_set in val_sets}}
    is_first_phase = data.remaining[0].phase == data.phases[0]  # a later one may leave out short clips
    first = data.dataset if is_first_phase else data.phases[0].dataset(options, cached=False)
    folder.data = inventories({**datasets, "train": first})
    folder.accepted += check_data(folder.data, keep=launch.keep)
    check_sets(options, datasets)

    folder.fitted = plan_memory(options, data, launch.device, folder.fitted)
    model = checked_model(options, data, launch.device)
    for val_set in val_sets:
        model.check_sample(val_set.first_sample(model), f"datasets.{val_set.key}", train=False)
    dist.wait_for_all()
    return StartedRun(plan=plan, model=model, data=data, val_sets=val_sets)


def _record_start(plan: RunPlan, folder: RunFolder) -> None:
    """Write the options into the run folder, after they have been checked against the data and the states."""
    if dist.is_main():
        checkpoint.drop_latest(folder)
        set_aside(folder, plan.start)
        folder.unwritten_options = plan.stated
        is_changed = folder.resumed and folder.record and folder.resumed[1].edits != folder.record.edits
        if not (is_changed and plan.start < plan.last_step and has_started(folder.root)):  # else with the next weights
            folder.write_options()
        write_budget(folder.root, plan.budget)
        folder.write_record()
        if plan.start == 0:
            write_copy(folder.root / SOURCE, folder.files)
        for marker in (PREEMPTED, DIVERGED):
            (folder.root / marker).unlink(missing_ok=True)


def _describe(run: StartedRun, folder: RunFolder) -> None:
    """Log network, data and schedule."""
    plan = run.plan
    model = run.model
    parameters = sum(parameter.numel() for parameter in model.network_g.parameters())
    log.info("network_g: %s, %s parameters, on %s", plan.options.network_g.type, f"{parameters:,}", model.device)
    _describe_data(run.data, plan.last_step)
    if plan.start >= plan.last_step:
        advice = _how_to_continue(plan, folder)
        log.info("this run is already finished: %s to continue it, or start over with --fresh", advice)
        return

    if len(run.data.phases) > 1:
        for phase, sample in run.data.remaining:
            log.info("schedule: %s", phase.describe(sample))
    if dist.is_main():
        checkpoint.announce_space(folder, model, plan.saves_left)


def _describe_data(data: StepBatches, last_step: int) -> None:
    phase = data.remaining[0].phase
    section = phase.section
    samples = amount(len(data.dataset), "sample")
    if section.dataset_enlarge_ratio != 1:
        samples += f" x {section.dataset_enlarge_ratio}"
    batch = f"batch {section.batch_size_per_gpu}"
    if dist.world_size() > 1:
        batch = f"{dist.world_size()} processes x {batch}"
    accumulate = phase.batches / dist.world_size()
    if accumulate > 1:
        batch += f" x {accumulate:.4g} (accumulate)"
    if phase.samples != section.batch_size_per_gpu:
        batch += f" = {phase.samples} samples per step"
    epochs = data.draw_after(last_step) / (len(data.dataset) * section.dataset_enlarge_ratio)
    log.info("data: %s; %s; %.1f epochs in %d steps", samples, batch, epochs, last_step)


def _how_to_continue(plan: RunPlan, folder: RunFolder) -> str:
    scheduler = plan.options.training.scheduler
    if plan.budget.ended_at:
        return f"delete {folder.root / FINISH_REQUEST}"
    if plan.budget.hours:
        return f"give it --hours {2 * plan.budget.hours:g}"
    if plan.budget.fraction or (scheduler and not open_ended(scheduler.as_option())):
        return f"give it --fraction {2 * (plan.budget.fraction or 1):g}"
    return "raise train.total_iter"
