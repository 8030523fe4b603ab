"""Keep a finished run from being passed off as another experiment. Start at ``as_finished``."""

import logging
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from vsr.config import OptionError, Options, StageOptions, load_options
from vsr.config.dump import TextDumper, stored_options, to_data
from vsr.config.effects import chosen_values
from vsr.config.received import refuse_code
from vsr.data.build import dataset_of
from vsr.data.inventory import inventories
from vsr.engine.identities import data_record
from vsr.engine.planning.kept_options import how_to_keep, kept_values, with_kept
from vsr.engine.planning.plan import Launch, as_planned
from vsr.engine.planning.stage_changes import BUDGET_KEYS, is_the_same
from vsr.engine.stages import starting_weights
from vsr.processes import dist, logs
from vsr.processes.rendezvous import SharedError
from vsr.runs.checks import last_good_sources, read_checks
from vsr.runs.code import all_sources, changed_lines, reached_code, user_sources
from vsr.runs.differences import STARTING_WEIGHTS, Difference, changed_code, code_difference, differences
from vsr.runs.folder import newest_weights, read_options, run_root
from vsr.runs.identity import TRAINING, Identity, as_trained, read_identity, start_of
from vsr.runs.names import MODELS
from vsr.runs.probe import NETWORK
from vsr.runs.status import Status, status_of
from vsr.utils.text import and_more
from vsr.weights.find import is_download, local_path
from vsr.weights.load import build_network
from vsr.weights.network_probe import is_kept_for, network_agrees, unseen_edits

log = logging.getLogger(__name__)

EARLY_STOP = "val.early_stop"


def as_finished(asked: Options, launch: Launch) -> Options:
    """Return the options to start with: ``asked``, unless the run has no step left and was trained in another way.

    Then ``launch.force`` takes the run as it is: the result has its options of training. All processes call it.

    Raises:
        SharedError: The run was trained in another way, and ``launch.force`` is not set.
    """
    refusal = forced = None
    if dist.is_main() and not launch.of_sweep:
        try:
            forced = _judge(asked, launch)
        except SharedError as error:
            refusal = str(error)
    dist.wait_for_all()
    refusal, forced = dist.broadcast_json([refusal, forced])
    if refusal:
        raise SharedError(refusal)
    return asked if forced is None else _loaded(forced)


def options_of_finished(asked: Options) -> Options:
    """Return the options of a run that has ended: ``launch.force`` may have kept other ones. All processes call it."""
    text = None
    if dist.is_main():
        stored = read_options(run_root(asked))
        text = (
            _text(stored) if differences(Identity(options=stored), Identity(options=to_data(asked)), TRAINING) else None
        )
    text = dist.broadcast_json(text)
    return asked if text is None else _loaded(text)


def _judge(asked: Options, launch: Launch) -> str | None:
    """Return the text of the options that replace ``asked``; None: they stay."""
    root = run_root(asked)
    if newest_weights(root / MODELS) is None:
        return None
    trained = read_identity(root)
    status = status_of(root, asked, last_step=as_planned(asked).training.total_iter)
    if not trained.options or not _has_no_step_left(status, trained, asked, force=launch.force):
        return None
    begun = with_kept(asked, kept_values(asked, trained.options))
    with logs.muted(logging.WARNING):  # the start logs the same
        # A sweep may have found that the run also counts for later options or code.
        found = [list(_changes(each, begun, status, launch)) for each in read_checks(root).versions(trained)]
    changes = [*min(found, key=len), *_of_code(root, trained, begun)]
    if not changes:
        _warn_of_unused(root, trained, asked, status)
        return None
    if not launch.force and any(change.key in BUDGET_KEYS for change in changes):
        return None  # the plan refuses another budget

    described = "; ".join(map(str, changes))
    if not launch.force:
        has_edits = any(change.of_code for change in changes)
        lines = changed_lines(last_good_sources(root), all_sources(asked)) if has_edits else ""
        raise SharedError(
            f"{root}: expected the experiment that this finished run was trained as, but {described}. Give the new "
            f"experiment another name (--set name=NAME), or start over with --fresh, which archives this run. If the "
            f"change does not matter, --force takes the run as it is.{lines}"
            f"{how_to_keep(changes, trained.options)}"
        )
    log.warning(
        "--force: no step is left, so the run stays as it was trained, although %s. To train that, choose another "
        "name, or start over with --fresh", described,
    )  # fmt: skip
    refuse_code(trained.options, root)
    data = to_data(asked)
    text = _text(as_trained(trained.options, data))
    try:
        _loaded(text)
    except OptionError as error:
        raise SharedError(
            f"{root}: expected that the run can still be built as it was trained, got: {error}\nUndo the edit, or "
            "start over with --fresh."
        ) from error
    return text


def _warn_of_unused(root: Path, trained: Identity, asked: Options, status: Status) -> None:
    """Warn of what the caller may expect to be trained, although the run counts as the one that is asked for."""
    stated_steps = (trained.options.get("train") or {}).get("total_iter", asked.training.total_iter)
    if status.stopped_early and asked.training.total_iter > stated_steps:
        advice = "add --force, or force=True in Python" if status.stopped_by_callback else f"change {EARLY_STOP}"
        log.warning(
            "train.total_iter: nothing is trained, as the run has stopped early at step %d. To continue, %s",
            status.step, advice,
        )  # fmt: skip
    if user_sources(asked):
        log.warning(
            "%s: nothing is trained, as this run is finished. vsr cannot see a changed value that your code reads "
            "from a variable or a file. If you have changed one, choose another name, or start over with --fresh", root,
        )  # fmt: skip


def _text(options: Mapping[str, Any]) -> str:
    text: str = yaml.dump(dict(options), Dumper=TextDumper, sort_keys=False)
    return text


def _loaded(text: str) -> Options:
    with logs.muted(logging.INFO):
        return load_options(stored_options({"options": text}))


def _has_no_step_left(status: Status, trained: Identity, asked: Options, *, force: bool) -> bool:
    resumed_from = (trained.options.get("path") or {}).get("resume_state")
    if not status.step or asked.path.resume_state not in (None, resumed_from):  # the run may go back to that state
        return False
    if status.step >= (status.last_step or 0):
        return True
    if status.stopped_by_callback:
        return not force
    return status.stopped_early and not _stops_sooner(_early_stop(trained.options), _early_stop(to_data(asked)))


def _early_stop(options: Mapping[str, Any]) -> Mapping[str, float] | None:
    rule: Mapping[str, float] | None = (options.get("val") or {}).get("early_stop")
    return rule


def _stops_sooner(rule: Mapping[str, float] | None, other: Mapping[str, float] | None) -> bool:
    """Return whether one val.early_stop may end a run that the other lets continue."""
    if rule is None or other is None:
        return rule is not None
    return rule["patience"] < other["patience"] or rule["min_delta"] > other["min_delta"]


def _changes(trained: Identity, asked: Options, status: Status, launch: Launch) -> Iterator[Difference]:
    """Yield the options and the starting weights that would give the run that is asked for other weights."""
    for change in differences(trained, Identity(options=to_data(asked)), TRAINING):
        if change.affects == "length":
            matters = _ends_sooner(change, trained, asked, status)
        else:
            matters = not (is_the_same(change) or change.key.startswith(STARTING_WEIGHTS))
        if matters and not _is_moved(change, trained, asked):
            yield change
    yield from _of_starting_weights(trained, asked, launch)


def _ends_sooner(change: Difference, trained: Identity, asked: Options, status: Status) -> bool:
    """Return whether an option of the length would have ended the run before the step that it has reached."""
    if change.key.startswith(EARLY_STOP):
        return _stops_sooner(_early_stop(to_data(asked)), _early_stop(trained.options))
    return (status.step or 0) > (status.last_step or 0)


def _is_moved(change: Difference, trained: Identity, asked: Options) -> bool:
    """Return whether a path of the training set has changed only because its files have moved."""
    record = trained.data.get("train")
    is_path = change.key.startswith("datasets.train.") and all(type(v) is str for v in (change.before, change.now))
    if record is None or not is_path or os.path.exists(change.before) or not os.path.exists(change.now):
        return False
    now = data_record(inventories({"train": dataset_of(asked, "train")})["train"])
    return record.has_same_content(now)


def _of_starting_weights(trained: Identity, asked: Options, launch: Launch) -> Iterator[Difference]:
    """Yield how the starting weights differ: by their content if it is known, and else by their path."""
    changes = differences(trained, Identity(options=to_data(asked)), TRAINING)
    changes = [change for change in changes if change.key.startswith(STARTING_WEIGHTS)]
    if isinstance(asked.path.pretrain_network_g, StageOptions) and not changes:
        return  # ``stages`` warns of an earlier stage that has changed
    digest = _digest_of_start(asked, launch)
    if digest is None or trained.start is None:
        yield from (change for change in changes if not is_the_same(change))
    elif digest != trained.start.digest:
        replaced = Difference(
            part="start", key=STARTING_WEIGHTS, before=None, now=None, affects="result", words="has other weights now"
        )
        yield from changes or [replaced]


def _digest_of_start(asked: Options, launch: Launch) -> str | None:
    """Return the digest of the starting weights; None if they are not at hand, or are the run's own."""
    try:
        named = starting_weights(asked, launch.earlier_stage)
    except (FileNotFoundError, ValueError):
        return None
    if named and (is_download(named) or Path(named).resolve().is_relative_to(run_root(asked).resolve())):
        return None
    start = start_of(local_path(named) if named else None)
    return start.digest if start else None


def _of_code(root: Path, trained: Identity, asked: Options) -> list[Difference]:
    """Return the edits of the code that the training has used. Where no text shows one, the network's output may."""
    edited = unseen_edits(root, trained, asked, same_options=True)
    if edited and trained.code is not None and not asked.basicsr:  # a fork also runs code that no option names
        used = reached_code(asked, list(chosen_values(asked, TRAINING).values()))
        edited = [label for label in edited if label in used]
    if edited:
        return [code_difference(f"the code of {and_more(edited, 4)}", "was edited")]
    agrees = network_agrees(root, trained, asked, build_network)
    return [changed_code(NETWORK)] if agrees is False and not is_kept_for(root, asked) else []
