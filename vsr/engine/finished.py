"""Handle the restart of a finished run, which trains nothing and keeps the run's options and weights.

``validate_from_weights`` validates such a run again if its training states were deleted, or were never copied.
"""

import logging
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from typing import Any

import yaml

from vsr.config import OptionError, Options, dump_options, load_options
from vsr.config.dump import TextDumper, stored_options, to_data
from vsr.config.received import refuse_code
from vsr.data.inventory import inventories
from vsr.engine.building import Launch
from vsr.engine.checks import check_validation
from vsr.engine.evaluation.sets import check_first_samples, validation_sets
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.machines.agreement import check_data, share_weights
from vsr.engine.machines.folders import weights_of_rank_0
from vsr.engine.planning.plan import RunPlan, as_planned, as_planned_on_rank_0
from vsr.engine.present import Present
from vsr.engine.records import record_of
from vsr.engine.run_folder import RunFolder, write_options
from vsr.engine.same_run import expire_validations, has_steps_left, refusal_of, take_measuring
from vsr.engine.validating.validation import Validation
from vsr.models.restoration import RestorationModel
from vsr.optim.schedules import open_ended
from vsr.processes import dist, logs
from vsr.processes.transfer import on_rank_0
from vsr.registry import MODELS
from vsr.reports.tracking.log import TrainLog
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.conflicts import conflicts, described
from vsr.runs.differences import differences
from vsr.runs.folder import by_step, numbered_weights, run_root
from vsr.runs.record import TRAINING, Record, as_trained, read_record, write_record
from vsr.runs.source import files_of_run
from vsr.runs.status import status_of
from vsr.utils.names import FINISH_REQUEST, RECORD, weights_name
from vsr.weights.fill import fill

log = logging.getLogger(__name__)


def as_finished(asked: Options, *, keep: bool) -> Options:
    """Return the options with which a run starts again. These are normally ``asked``. All processes call it.

    A finished run keeps its stored options if --keep, now or at an earlier start, accepts the differences.
    """
    text = on_rank_0(lambda: _trained_text(asked, keep=keep))
    return asked if text is None else _loaded(text)


def _trained_text(asked: Options, *, keep: bool) -> str | None:
    """Return the text of the options that replace ``asked``; None: they stay."""
    root = run_root(asked)
    trained = read_record(root)
    stated = to_data(asked)
    unaccepted = differences(trained, Record(options=stated), TRAINING)
    changes = differences(replace(trained, kept=()), Record(options=stated), TRAINING)
    if not changes or (unaccepted and not keep):
        return None
    if has_steps_left(trained, asked, as_planned(asked).training.total_iter, keep=keep):
        return None
    refuse_code(trained.options, root)
    text = _text(as_trained(trained.options, stated))
    try:
        options = _loaded(text)
    except OptionError:  # the stored options no longer load, as after a class was renamed, so use the new ones
        return None
    # The run also uses the new options if the training data have moved.
    if not Present().data(options, ["train"]):
        return None
    log.info("no step is left, so the run stays as it was trained, although %s", described(changes))
    if unaccepted:
        write_record(root, trained.keeping(replace(trained.versions[0], options=stated), unaccepted))
    return text


def how_to_continue(plan: RunPlan, folder: RunFolder) -> str:
    """Return the advice for training a finished run further, such as 'raise train.total_iter'."""
    scheduler = plan.options.training.scheduler
    if plan.budget.ended_at:
        return f"delete {folder.root / FINISH_REQUEST}"
    if plan.budget.hours:
        return f"give it --hours {2 * plan.budget.hours:g}"
    if plan.budget.fraction or (scheduler and not open_ended(scheduler.as_option())):
        return f"give it --fraction {2 * (plan.budget.fraction or 1):g}"
    return "raise train.total_iter"


def _text(options: Mapping[str, Any]) -> str:
    text: str = yaml.dump(dict(options), Dumper=TextDumper, sort_keys=False)
    return text


def _loaded(text: str) -> Options:
    with logs.muted(logging.INFO):
        return load_options(stored_options({"options": text}))


# ---------------------------------------------------------------- a run without training states


def step_without_state(options: Options, folder: RunFolder) -> int | None:
    """Return the last step of a finished run that has its weights but no training state. Otherwise return None."""
    step: int | None = on_rank_0(lambda: _step_without_state(options, folder))
    return step


def _step_without_state(options: Options, folder: RunFolder) -> int | None:
    step = max(numbered_weights(folder.models), default=None)
    if step is None or by_step(folder.states) or options.path.resume_state or not (folder.root / RECORD).exists():
        return None
    status = status_of(folder.root, options, last_step=as_planned(options).training.total_iter)
    return step if status.stopped_early or step == status.last_step else None


def validate_from_weights(stated: Options, folder: RunFolder, launch: Launch, step: int) -> None:
    """Validate the checkpoints of a run that has finished with ``step``, if its sets or metrics have changed.

    Raises:
        SharedError: It was trained in another way, and ``launch.keep`` is not set.
    """
    folder.files = files_of_run(stated)
    on_rank_0(lambda: _check_run(stated, folder, step, keep=launch.keep))
    _validate(as_planned_on_rank_0(stated), folder, step, launch)
    if dist.is_main():
        folder.record = record_of(stated, folder.files, folder.data)
        take_measuring(folder)
        folder.write_record(step)
        write_options(folder.root, dump_options(stated))
    log.info("this run is already finished. It has no training state, so it can be measured, but not continued")


def _check_run(stated: Options, folder: RunFolder, step: int, *, keep: bool) -> None:
    """Refuse the run if it conflicts with its stored record and ``keep`` is false. Else set ``folder.resumed``."""
    before = read_record(folder.root)
    present = Present()
    now = replace(present.training(stated, before), start=present.start(stated))
    changes = conflicts(before, now, step, finished=True)
    if changes and not keep:
        raise refusal_of(changes, before, folder, has_steps=False)
    folder.resumed = (step, before.keeping(now, changes) if changes else before)
    expire_validations(before, now, folder.root)


def _validate(options: Options, folder: RunFolder, step: int, launch: Launch) -> None:
    """Validate the weights of ``step`` and the best ones, unless their stored results still hold."""
    sets = validation_sets(options)
    datasets = {val_set.key: val_set.dataset for val_set in sets}
    folder.data = inventories(datasets)
    check_data(folder.data, keep=launch.keep)

    model: RestorationModel = MODELS.build({"type": options.model_type}, options=options, device=launch.device)
    model.take_added_layers()
    weights = folder.models / weights_name(step)
    entries = checkpoint_entries(weights_of_rank_0(weights))
    if "params" not in entries:
        raise ValueError(f"{weights}: expected the last weights of the run, got a damaged file. Copy it again.")
    fill(model.network_g, entries["params"], source=str(weights))
    if model.network_ema is not None:
        fill(model.network_ema, entries.get("params_ema") or entries["params"], source=str(weights))
    share_weights(model)
    check_first_samples(model, sets)
    check_validation(model, sets, folder, is_finished=True)

    with StopRequest() as stop, closing(TrainLog(options.logger, folder.root, step, step)) as progress:
        Validation(options, model, sets, folder, progress, stop).catch_up(step)
        if stop.asked():
            stop.leave(folder.root, step)
