"""On a resume, compare the options, code and data with the run's record. Refuse a conflict, or update the record."""

import contextlib
import functools
import logging
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.data.inventory import compare_inventories
from vsr.engine import checkpoint
from vsr.engine.building import BuiltRun, Launch
from vsr.engine.planning.kept_options import how_to_keep
from vsr.engine.planning.plan import RunPlan, State
from vsr.engine.planning.reference_batch import samples_a_step
from vsr.engine.present import Present
from vsr.engine.records import input_shapes, record_of, record_of_state
from vsr.engine.run_folder import RunFolder
from vsr.engine.states import set_aside
from vsr.optim import build_schedule
from vsr.processes import dist
from vsr.processes.transfer import on_rank_0
from vsr.runs.budget import write_budget
from vsr.runs.conflicts import BUDGET_KEYS, EARLY_STOP, conflicts, described, is_of_length, lines_of, stops_sooner
from vsr.runs.differences import STARTING_WEIGHTS, Difference, differences
from vsr.runs.folder import has_started, newest_weights, run_root
from vsr.runs.own_code import can_run, store_code, way_to_own_code
from vsr.runs.record import TRAINING, Edit, Record, read_record
from vsr.runs.source import changed_lines, read_copy, variables_read
from vsr.runs.status import status_of
from vsr.runs.validations import read_state, write_state
from vsr.runs.weights.noise_output import output_like, output_of
from vsr.utils import names
from vsr.utils.command import with_flag
from vsr.utils.source_files import Files
from vsr.utils.text import and_more

log = logging.getLogger(__name__)


def begin_record(run: BuiltRun, launch: Launch, state: State | None) -> None:
    """Set ``folder.record`` for the new steps, and ``folder.resumed`` for the earlier ones. All processes call it.

    Raises:
        SharedError: The state is that of another experiment, and ``launch.keep`` is not set.
    """
    folder = run.folder
    shared = on_rank_0(lambda: _begin(run, launch, state))
    if not dist.is_main():  # any process may have to save a state
        folder.record, before = map(Record.from_json, shared)
        folder.resumed = (run.plan.start, before) if before else None


def _begin(run: BuiltRun, launch: Launch, state: State | None) -> list[Any]:
    plan = run.plan
    folder = run.folder
    now = replace(
        record_of(plan.stated, folder.files, folder.data).overruling(folder.accepted),
        steps=plan.last_step,
        samples=samples_a_step(plan.options),
        teacher=checkpoint.teacher_digest(run.model),
    )
    if state is None:
        folder.record = replace(now, edits=(), retrained=read_record(folder.root).retrained)
    else:
        _continue(now, state, plan, folder, launch)
    if plan.start < plan.last_step:
        _add_output(run, trained=False)
    return [each and each.to_json() for each in (folder.record, folder.resumed and folder.resumed[1])]


def _continue(now: Record, state: State, plan: RunPlan, folder: RunFolder, launch: Launch) -> None:
    """Set the records of a run that has a state, or refuse it."""
    step = plan.start
    before = _record_until(state, folder.root)
    has_steps = has_steps_left(before, plan.stated, plan.last_step, keep=launch.keep)
    asked = replace(
        now,
        samples=now.samples if has_steps else None,  # a finished run may be validated on any number of processes
        start=Present().start(plan.stated, launch.earlier_stage),
        output=output_like(before, folder.root, plan.stated, device=launch.device),
    )
    changes = conflicts(before, asked, step, finished=status_of(folder.root).finished and not has_steps)
    if step == 0:  # nothing was trained, but the state holds the starting weights
        changes = [change for change in changes if STARTING_WEIGHTS in change.key]
    changes = [_with_files(change, state, folder) for change in changes]
    if changes and not launch.keep:
        raise refusal_of(changes, before, folder, has_steps=has_steps)
    _log_changes(changes, before, now)

    if has_steps:
        folder.record = _continued(before, asked, state, plan, changes)
        folder.resumed = (step, before)
        folder.after_new_steps = functools.partial(_replace_copy, folder.root, plan.stated, folder.files, step)
    else:
        folder.record = now
        folder.resumed = (step, before.keeping(asked, changes) if changes else before)
        if not launch.keep:
            _warn_of_no_training(before, plan.stated)
        if not (changes or before.kept) and before.measuring != now.measuring and can_run(folder.root):
            _replace_copy(folder.root, plan.stated, folder.files, step)  # only the measuring code has changed
    expire_validations(before, now, folder.root)
    if has_steps:  # otherwise this waits until the validation is complete
        take_measuring(folder)


def has_steps_left(trained: Record, asked: Options, last_step: int, *, keep: bool) -> bool:
    """Return whether starting the run with these options would train any further step. Call it on rank 0."""
    root = run_root(asked)
    status = status_of(root, asked, last_step=last_step)
    resumed_from = (trained.options.get("path") or {}).get("resume_state")
    goes_back = asked.path.resume_state not in (None, resumed_from)
    if not status.step or goes_back or newest_weights(root / names.MODELS) is None:
        return True
    if status.step >= last_step:
        return False
    if status.stopped_by_callback:
        return keep
    return not status.stopped_early or stops_sooner(trained.options, to_data(asked))


def _warn_of_no_training(trained: Record, asked: Options) -> None:
    """Warn that a finished run trains nothing, if train.total_iter was raised or the user's code reads variables."""
    root = run_root(asked)
    status = status_of(root, asked)
    stated_steps = (trained.options.get("train") or {}).get("total_iter", asked.training.total_iter)
    if status.stopped_early and asked.training.total_iter > stated_steps:
        advice = "add --keep, or keep=True in Python" if status.stopped_by_callback else f"change {EARLY_STOP}"
        log.warning(
            "train.total_iter: nothing is trained, as the run has stopped early at step %d. To continue, %s",
            status.step, advice,
        )  # fmt: skip
    if variables := variables_read(asked):
        log.warning(
            "%s: nothing is trained, as this run is finished. vsr cannot see whether a variable that your code reads "
            "has changed (%s). If so, choose another name, or start over with --fresh", root, and_more(variables),
        )  # fmt: skip


def _record_until(state: State, root: Path) -> Record:
    """Return the record in a training state, updated with later additions to the run folder's record."""
    of_state = record_of_state(state)
    stored = read_record(root)
    if (stored.source, stored.edits) != (of_state.source, of_state.edits):
        return of_state
    later = replace(of_state, overruled=stored.overruled, kept=stored.kept, output=stored.output or of_state.output)
    return later.measured_like(stored)


def _with_files(change: Difference, state: State, folder: RunFolder) -> Difference:
    """Name the files of the training set that have changed."""
    before = state["data"].get("train") if change.part == "data" else None
    files = before and compare_inventories(before, folder.data["train"])
    return replace(change, words=f"has changed ({files})") if files else change


def refusal_of(changes: Sequence[Difference], before: Record, folder: RunFolder, *, has_steps: bool) -> ValueError:
    """Return the error for a run that was trained in another way."""
    kind = "finished" if status_of(folder.root).finished else "stopped"
    goes_on = "continue this run with the change" if has_steps else "take it as it is"
    return ValueError(
        f"{folder.root}: expected the experiment that this {kind} run was trained as, but {described(changes)}."
        f"{lines_of(changes, folder.root, folder.files)}\n"
        "Give the new experiment another name (--set name=NAME), or start over with --fresh, which archives this run."
        f"{how_to_keep(changes, before.options)}{way_to_own_code(folder.root, changes)}\n"
        f"To {goes_on}: {with_flag('--keep')}"
    )


def _log_changes(changes: Sequence[Difference], before: Record, now: Record) -> None:
    if changes:
        log.info("--keep: going on, although %s. The record and tables say so", described(changes))
    keys = {change.key for change in changes}
    if others := [each for each in differences(before, now) if each.key not in keys]:
        log.info("since the state: %s", described(others))
    if before.version != now.version:
        log.info("the run was trained with %s, and vsr is %s now", before.version or "an earlier version", now.version)


def _continued(before: Record, now: Record, state: State, plan: RunPlan, accepted: Sequence[Difference]) -> Record:
    """Return the record for a run that had the record ``before`` up to its state, and continues with ``now``."""
    record = replace(now, start=before.start, edits=before.edits, retrained=before.retrained)
    record = record.overruling(before.overruled)
    if plan.start == 0:
        return record
    found = differences(replace(before, kept=()), now, TRAINING)
    of_length = [each for each in found if is_of_length(each, before, now)]
    changes: list[object] = [*accepted] or [each for each in found if each not in of_length]
    # An extended run equals one that had this length from the start, unless its learning rates so far would differ.
    if any(each.key in BUDGET_KEYS for each in of_length) or _has_other_rates(state.get("course"), plan):
        changes += [each for each in of_length if each not in changes]
    if not changes:
        return record  # unknown edits stay unknown
    edits = [Edit(plan.start, str(change)) for change in changes]
    return replace(record.overruling(accepted), edits=(*(before.edits or ()), *edits))


def _has_other_rates(before: Any, plan: RunPlan) -> bool:
    """Return whether the plan gives other learning rates for the past steps than the state's ``course``."""
    now = checkpoint.course(plan.options)
    if not before or before == now:
        return False
    try:
        was, is_ = (build_schedule(each["scheduler"], each["lr_g"], each["warmup_iter"]) for each in (before, now))
    except ValueError:  # a class of the user's that no longer exists
        return True
    return any(was(step) != is_(step) for step in range(plan.start, 0, -1))


def _replace_copy(root: Path, options: Options, files: Files, step: int) -> None:
    """Replace the run's copy of the source. If the code differs, keep the old copy for the steps up to ``step``."""
    copy = root / names.SOURCE
    earlier = root / f"{names.EARLIER_SOURCE}{step}"
    if changed_lines(read_copy(copy), files) and not earlier.exists():
        shutil.move(copy, earlier)
    store_code(root, options, files)


def expire_validations(before: Record, now: Record, root: Path) -> None:
    """Invalidate the earlier validations if the code of the sets or metrics was edited."""
    if edits := [each for each in differences(before, now, ["measurement"]) if each.part == "source"]:
        log.info("the earlier validations no longer count: %s", described(edits))
        with contextlib.suppress(ValueError):  # a damaged file: the run validates again anyway
            state = read_state(root)
            state.revisions = {name: state.revisions.get(name, 0) + 1 for name in state.definitions}
            write_state(root, state)


def take_measuring(folder: RunFolder) -> None:
    """Update the record of the earlier steps with the validation sets and the metrics of this start."""
    if folder.resumed is not None and folder.record is not None:
        step, before = folder.resumed
        folder.resumed = (step, before.measured_like(folder.record))


def write_start(plan: RunPlan, folder: RunFolder) -> None:
    """Write the options and the record into the run folder, once they fit the data and the states."""
    if dist.is_main():
        checkpoint.drop_latest(folder)
        set_aside(folder, plan.start)
        folder.unwritten_options = plan.stated_text
        is_changed = folder.resumed and folder.record and folder.resumed[1].edits != folder.record.edits
        # Otherwise the record is written with the next checkpoint.
        if not (is_changed and plan.start < plan.last_step and has_started(folder.root)):
            folder.write_options()
        write_budget(folder.root, plan.budget)
        folder.write_record()
        if plan.start == 0:
            store_code(folder.root, plan.stated, folder.files)
        for marker in (names.PREEMPTED, names.DIVERGED):
            (folder.root / marker).unlink(missing_ok=True)


def end_record(run: BuiltRun, step: int) -> None:
    """Complete the record of a run that has finished after ``step``. All processes call it."""
    folder = run.folder
    if dist.is_main():
        if folder.record_at(step) is folder.record:
            _add_output(run, trained=True)
        take_measuring(folder)
        checkpoint.renew_record(folder, step)
    dist.wait_for_all()


def _add_output(run: BuiltRun, *, trained: bool) -> None:
    model = run.model
    folder = run.folder
    sample = run.data.remaining[-1].sample
    assert folder.record is not None
    if "lq" not in sample:  # only a fork's model class knows what its network gets
        return
    network = to_data(model.options.network_g)
    output = output_of(network, input_shapes(model, sample), model.device, folder.root if trained else None)
    folder.record = replace(folder.record, output=output)
