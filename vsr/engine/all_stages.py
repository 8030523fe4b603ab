"""``vsr train --all-stages``: train the unfinished stages that an option file names, and then the file itself."""

import contextlib
import gc
import itertools
import json
import logging
import re
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any

import torch

from vsr.config import OptionError, Options, StageOptions, load_options
from vsr.config.dump import to_data
from vsr.config.load import Source
from vsr.config.traits import trait_at
from vsr.engine.machines.checks import check_start
from vsr.engine.machines.folders import check_run_folder
from vsr.engine.machines.restarts import starts_over
from vsr.engine.planning.hours_to_steps import Unplanned, plan_hours, stored_budget
from vsr.engine.planning.plan import check_same_budget
from vsr.engine.planning.stage_changes import BUDGET_KEYS, described, stage_changes
from vsr.engine.planning.stage_shapes import check_next_stage
from vsr.engine.resume import find_state
from vsr.engine.run_folder import RunFolder
from vsr.engine.stages import is_finished
from vsr.engine.train import Outcome, train
from vsr.engine.validating.callback import CallbackFunction
from vsr.models.support.algorithms import deterministic
from vsr.processes import dist, logs
from vsr.processes.failures import MachineLeftError
from vsr.processes.rendezvous import SharedError
from vsr.runs.budget import read_budget, write_budget
from vsr.runs.differences import Difference
from vsr.runs.folder import run_root
from vsr.runs.identity import Identity, read_identity
from vsr.runs.names import PREEMPTED, STATES, state_name
from vsr.utils.devices import describe_device
from vsr.utils.files import atomic_write
from vsr.utils.memory import empty_cache

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class RecipeStage:
    """An option file, and its options with the overrides of the command; an earlier stage lists those that it got."""

    file: str
    options: Options
    overrides: Sequence[str] = ()
    source: Source | None = None  # the options before the overrides, if they come from Python and have no file


def read_stages(
    last: RecipeStage, overrides: Sequence[str], adapt: Callable[[Options], Options] | None = None
) -> list[RecipeStage]:
    """Return the stages of a recipe in the order of their training. All get the budget of the last one.

    Args:
        last: The file of the command.
        overrides: The overrides of the command. An earlier stage gets those that are not specific to the last one.
        adapt: Changes the options of each earlier stage, as ``--debug`` does.

    Raises:
        ValueError: A stage has invalid options, or two have the same run folder.
    """
    stages = [last]
    named = last.options.path.pretrain_network_g
    while isinstance(named, StageOptions):
        try:
            with logs.muted(logging.INFO):
                shared = _shared_overrides(overrides, last.source or last.file, named.stage)
                options = load_options(named.stage, shared, kind="train")
        except OptionError as error:
            raise OptionError([f"--all-stages: in the earlier stage {named.stage}:", *error.problems]) from error
        if adapt is not None:
            options = adapt(options)
        if options.train is None:
            raise ValueError(f"{named.stage}: expected a section train in an earlier stage, found none. Name weights.")
        if any(run_root(options) == run_root(stage.options) for stage in stages):
            raise ValueError(
                f"path.pretrain_network_g.stage: expected a run folder of its own for each stage, got "
                f"{run_root(options)} again in {named.stage}. Give them different names."
            )
        stages.insert(0, RecipeStage(named.stage, _with_budget_of(options, last.options), shared))
        named = options.path.pretrain_network_g
    return stages


def _shared_overrides(overrides: Sequence[str], last_file: Source, file: str) -> list[str]:
    """Return the overrides for an earlier stage; not those that change a part that only the last stage has."""
    last = _as_written(last_file)
    earlier = _as_written(file)
    shared = []
    for override in overrides:
        keys = _keys_of(override)
        lacks_the_part = _has_section(last, keys[:-1]) and not _has_section(earlier, keys[:-1])
        if not _is_per_stage(keys) and not (earlier and lacks_the_part):
            shared.append(override)
    return shared


def _keys_of(override: str) -> list[str]:
    return [key.strip() for key in re.split("[.:]", override.partition("=")[0])]


def _is_per_stage(keys: list[str]) -> bool:
    """Return whether an option belongs to one stage: its name, what it starts from, and its discriminator."""
    is_gan_loss = keys[:2] == ["train", "gan_opt"]  # BasicSR's spelling of train.losses.gan, which has no field
    return is_gan_loss or trait_at(".".join(keys)).per_stage


def _as_written(source: Source) -> Any:
    """Return the options of a file as plain data; None if they are only complete with the overrides."""
    try:
        with logs.muted(logging.WARNING):
            return to_data(load_options(source, kind="train"))
    except OptionError:
        return None


def _has_section(data: Any, keys: Sequence[str]) -> bool:
    for key in keys:
        if not isinstance(data, dict):
            return False
        data = data.get(key)
    return isinstance(data, dict)


def _with_budget_of(options: Options, last: Options) -> Options:
    of_last = last.training
    section = replace(options.training, fit_batch=options.training.fit_batch or of_last.fit_batch)
    if of_last.hours is not None or of_last.fraction is not None:
        section = replace(section, hours=of_last.hours, fraction=of_last.fraction)
    return replace(options, train=section)


def train_all_stages(
    stages: Sequence[RecipeStage],
    *,
    fresh: bool = False,
    force: bool = False,
    began: float | None = None,
    callback: CallbackFunction | None = None,
) -> Outcome:
    """Train the stages that are not finished, in order. The same call continues after an interruption.

    Args:
        stages: The stages, from ``read_stages``.
        fresh: Start all of them over; their folders are archived.
        force: The argument of ``train``; it also lets a stage build on a finished stage that was trained in another
            way.
        began, callback: The arguments of ``train``.

    Raises:
        ValueError: A finished stage was trained with another budget, other options or other code.
    """
    if began is None:
        began = time.monotonic()
    last = stages[-1].options
    hours = last.training.hours
    device = dist.init(last.dist.timeout)
    if len(stages) > 1:  # measuring their speed comes before the line of the first one
        log.info("--all-stages: %d stages on %s", len(stages), describe_device(device, dist.world_size()))
    _check_stages(stages)
    _open_folders(stages, fresh=starts_over(last.name, fresh=fresh))

    first = dist.broadcast_json(_first_needed(stages) if dist.is_main() else None)
    refusal = dist.broadcast_json(_compare_skipped(stages, first, force=force) if dist.is_main() else None)
    if refusal:
        raise SharedError(refusal)
    for stage in stages[:first]:
        log.info("--all-stages: skipping %s; the stage after it has its weights", stage.file)
    for before, after in itertools.pairwise(stages[first:]):
        check_next_stage(before.options, after.options)
    if hours is not None:
        _share_hours(stages, first, 3600 * hours, device, began=began, force=force)

    for index in range(first, len(stages)):
        stage = stages[index]
        log.info("stage %d of %d: %s", index + 1, len(stages), stage.file)
        earlier = stages[index - 1].options if index else None
        try:
            outcome = train(stage.options, force=force, earlier_stage=earlier, callback=callback)
        except MachineLeftError:
            _mark_as_preempted(last, stage)
            raise
        if outcome is Outcome.STOPPED:
            _mark_as_preempted(last, stage)
            return Outcome.STOPPED
        if stage is not stages[-1]:
            _record_as_shared(stage, stages)
        gc.collect()
        empty_cache()
    return Outcome.FINISHED


def _check_stages(stages: Sequence[RecipeStage]) -> None:
    """Raise SharedError if the processes differ in any stage: now, not after the stages before it."""
    for stage in reversed(stages):
        check_start(stage.options, "train --all-stages")


def _open_folders(stages: Sequence[RecipeStage], *, fresh: bool) -> None:
    """Archive the folders if ``fresh``. Fail now if the last one is locked or not writable, not after other stages."""
    *earlier, last = (stage.options for stage in stages)
    for options in earlier if fresh else ():
        with closing(RunFolder(options, fresh=True)) as folder:
            check_run_folder(folder, fresh=True)
    with closing(RunFolder(last, fresh=fresh)) as folder:
        check_run_folder(folder, fresh=fresh, earlier=[run_root(options) for options in earlier])
    if dist.is_main():
        (folder.root / PREEMPTED).unlink(missing_ok=True)


def _first_needed(stages: Sequence[RecipeStage]) -> int:
    """Return the index of the last stage that can train: it has a state, or the stage before it is finished."""
    for index in range(len(stages) - 1, 0, -1):
        if _has_begun(stages[index].options) or is_finished(stages[index - 1].options):
            return index
    return 0


def _has_begun(options: Options) -> bool:
    return bool(options.path.resume_state) or any((run_root(options) / STATES).glob(state_name("*")))


def _compare_skipped(stages: Sequence[RecipeStage], first: int, *, force: bool) -> str | None:
    """Warn of each stage before ``first`` that was not trained as it is asked for; return why one is refused.

    A stage that has begun has its starting weights already, so nothing is refused then.
    """
    if first == 0:
        return None
    has_begun = _has_begun(stages[first].options)
    if has_begun:
        trained = _started_from(read_identity(run_root(stages[first].options)))
    else:
        trained = read_identity(run_root(stages[first - 1].options))

    for stage in reversed(stages[:first]):
        if trained is None:  # it is not recorded
            break
        changes = stage_changes(trained, stage.options)
        text = f"{stage.file} was trained in another way than this command asks for: {described(changes)}"
        if not (force or has_begun or all(_may_be_meant(change, stage, changes) for change in changes)):
            return (
                f"--all-stages: expected earlier stages that fit, but {text}. Train all stages again with --fresh, "
                "which archives their folders, or in another place with --set path.experiments_root=FOLDER; or build "
                f"on {run_root(stage.options)} as it is with --force."
            )
        if changes:
            log.warning("--all-stages: %s. Building on it; --fresh trains all stages again", text)
        trained = _started_from(trained)
    return None


def _started_from(identity: Identity) -> Identity | None:
    return identity.start.run if identity.start else None


def _may_be_meant(change: Difference, stage: RecipeStage, changes: Sequence[Difference]) -> bool:
    """Return whether a change of a finished stage deserves only a warning."""
    if change.is_unchecked:  # only the text shows it
        return True
    if change.part == "edits":  # the user was warned when the stage was resumed with them
        return True
    if change.key in BUDGET_KEYS:  # a short run may build on the whole recipe
        is_whole = all(each.before is None for each in changes if each.key in BUDGET_KEYS)
        return is_whole and (stage.options.training.fraction or 1) <= 1
    if change.affects != "length":
        return False
    # The user has trained this stage alone, with a length of their choice, and does not set another one now.
    budget = read_budget(run_root(stage.options))
    is_overridden = any(".".join(_keys_of(override)).startswith(change.key) for override in stage.overrides)
    return not is_overridden and not (budget and budget.shared_with)


def _record_as_shared(stage: RecipeStage, stages: Sequence[RecipeStage]) -> None:
    """Record that a stage has its length from a command for all stages, which may have been a trial."""
    root = run_root(stage.options)
    budget = read_budget(root) if dist.is_main() else None
    if budget is not None and not budget.note() and not budget.shared_with:
        write_budget(root, replace(budget, shared_with=[each.options.name for each in stages]))


def _share_hours(
    stages: Sequence[RecipeStage], first: int, seconds: float, device: torch.device, *, began: float, force: bool
) -> None:
    """Fix the steps of all stages from ``first`` on that have none yet, within the time that the others leave."""
    last_name = stages[-1].options.name
    unplanned = []
    sharing = []
    with contextlib.ExitStack() as stack:
        for index, stage in enumerate(stages):
            options = stage.options
            root = run_root(options)
            if index < first:
                budget = read_budget(root)
            else:
                folder = stack.enter_context(closing(RunFolder(options, fresh=False)))
                with logs.muted(logging.WARNING):  # the stage logs this again
                    found = find_state(options, folder)
                check_same_budget(options, found, force=force)
                budget = stored_budget(options, root, found[1] if found else None)
                if budget is None:
                    unplanned.append(Unplanned(options, root))
                    sharing.append(options.name)
            if budget is not None and last_name in budget.shared_with:
                seconds -= budget.seconds
                sharing.append(options.name)
        if unplanned:
            seconds = max(dist.broadcast_json(seconds), 1.0)
            with deterministic(unplanned[0].stated.training.deterministic):
                plan_hours(unplanned, seconds, device, began=began, shared_with=sharing)


def _mark_as_preempted(last: Options, stopped: RecipeStage) -> None:
    """Show in the folder of the last stage, where a batch script looks, that an earlier one was stopped."""
    marker = run_root(last) / PREEMPTED
    if dist.is_main() and not marker.exists():
        with contextlib.suppress(OSError), atomic_write(marker, "w") as file:
            json.dump({"stage": stopped.file}, file)
