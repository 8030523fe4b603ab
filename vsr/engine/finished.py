"""Start a finished run again: nothing is trained, and it stays as it was."""

import logging
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import yaml

from vsr.config import OptionError, Options, load_options
from vsr.config.dump import TextDumper, stored_options, to_data
from vsr.config.received import refuse_code
from vsr.engine.planning.plan import RunPlan, as_planned
from vsr.engine.run_folder import RunFolder
from vsr.optim.schedules import open_ended
from vsr.processes import logs
from vsr.processes.transfer import on_rank_0
from vsr.runs.conflicts import EARLY_STOP, described, stops_sooner
from vsr.runs.differences import differences
from vsr.runs.folder import by_step, newest_weights, numbered_weights, run_root
from vsr.runs.record import TRAINING, Record, as_trained, read_record, write_record
from vsr.runs.source import variables_read
from vsr.runs.status import status_of
from vsr.utils.names import FINISH_REQUEST, MODELS, RECORD
from vsr.utils.text import and_more

log = logging.getLogger(__name__)


def as_finished(asked: Options, *, keep: bool) -> Options:
    """Return the run's own options if it has no step left, and --keep counts it. All processes call it."""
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
    from vsr.engine.present import Present

    refuse_code(trained.options, root)
    text = _text(as_trained(trained.options, stated))
    try:
        options = _loaded(text)
    except OptionError:  # a class was renamed; then the record accepts the new options
        return None
    if not Present().data(options, ["train"]):  # likewise if the data have moved
        return None
    log.info("no step is left, so the run stays as it was trained, although %s", described(changes))
    if unaccepted:
        write_record(root, trained.keeping(replace(trained.versions[0], options=stated), unaccepted))
    return text


def has_steps_left(trained: Record, asked: Options, last_step: int, *, keep: bool) -> bool:
    """Return whether a start with these options trains the run in their folder; call on rank 0."""
    root = run_root(asked)
    status = status_of(root, asked, last_step=last_step)
    resumed_from = (trained.options.get("path") or {}).get("resume_state")
    goes_back = asked.path.resume_state not in (None, resumed_from)
    if not status.step or goes_back or newest_weights(root / MODELS) is None:
        return True
    if status.step >= last_step:
        return False
    if status.stopped_by_callback:
        return keep
    return not status.stopped_early or stops_sooner(trained.options, to_data(asked))


def step_without_state(options: Options, folder: RunFolder) -> int | None:
    """Return the last step of a run that has no step left, and has its weights but no state; otherwise None."""
    step: int | None = on_rank_0(lambda: _step_without_state(options, folder))
    return step


def _step_without_state(options: Options, folder: RunFolder) -> int | None:
    step = max(numbered_weights(folder.models), default=None)
    if step is None or by_step(folder.states) or options.path.resume_state or not (folder.root / RECORD).exists():
        return None
    status = status_of(folder.root, options, last_step=as_planned(options).training.total_iter)
    return step if status.stopped_early or step == status.last_step else None


def warn_of_no_training(trained: Record, asked: Options) -> None:
    """Warn of what the caller may expect to be trained, although the run counts as the one that is asked for."""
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


def how_to_continue(plan: RunPlan, folder: RunFolder) -> str:
    """Return what makes a finished run take further steps."""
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
