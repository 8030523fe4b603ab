"""``vsr train --all-stages``: train the unfinished stages that an option file names, and then the file itself."""

import contextlib
import gc
import itertools
import json
import logging
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any

import torch

from vsr.config import OptionError, Options, StageOptions, load_options
from vsr.config.dump import key_in, to_data
from vsr.config.load import Source
from vsr.config.traits import trait_at
from vsr.engine.checks import check_in_advance
from vsr.engine.hours_to_steps import Unplanned, plan_hours, stored_budget
from vsr.engine.machines.agreement import check_start, starts_over
from vsr.engine.machines.folders import check_run_folder
from vsr.engine.present import Present
from vsr.engine.resume import find_state
from vsr.engine.run_folder import RunFolder
from vsr.engine.stages import check_next_stage, is_finished, with_budget_of
from vsr.engine.train import Outcome, train
from vsr.engine.validating.callback import CallbackFunction
from vsr.models.step.algorithms import deterministic
from vsr.processes import dist, logs
from vsr.processes.failures import MachineLeftError
from vsr.processes.transfer import on_rank_0
from vsr.runs.budget import read_budget, write_budget
from vsr.runs.conflicts import conflicts, described, lines_of
from vsr.runs.differences import differences
from vsr.runs.folder import run_root
from vsr.runs.own_code import way_to_own_code
from vsr.runs.record import TRAINING, Record, read_record, write_record
from vsr.utils.command import with_flag
from vsr.utils.devices import describe_device
from vsr.utils.files import atomic_write
from vsr.utils.memory import empty_cache
from vsr.utils.names import PREEMPTED, STATES, state_name

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class RecipeStage:
    """One stage: its option file and loaded options. An earlier stage also lists the ``overrides`` that it got."""

    file: str
    options: Options
    overrides: Sequence[str] = ()
    source: Source | None = None  # the options before the overrides, if they come from Python and have no file


def read_stages(last: RecipeStage, overrides: Sequence[str]) -> list[RecipeStage]:
    """Return the stages of a recipe in the order of their training. All get the budget of the last one.

    Args:
        last: The file of the command.
        overrides: The overrides of the command. An earlier stage gets those that are not specific to the last one.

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
        if options.train is None:
            raise ValueError(f"{named.stage}: expected a section train in an earlier stage, found none. Name weights.")
        if any(run_root(options) == run_root(stage.options) for stage in stages):
            raise ValueError(
                f"path.pretrain_network_g.stage: expected a run folder of its own for each stage, got "
                f"{run_root(options)} again in {named.stage}. Give them different names."
            )
        stages.insert(0, RecipeStage(named.stage, with_budget_of(options, last.options), shared))
        named = options.path.pretrain_network_g
    return stages


def _shared_overrides(overrides: Sequence[str], last_file: Source, file: str) -> list[str]:
    """Return the overrides that also apply to an earlier stage. Those for a section that it lacks are dropped."""
    last = _as_written(last_file)
    earlier = _as_written(file)
    shared = []
    for override in overrides:
        keys = key_in(override).split(".")
        lacks_the_part = _has_section(last, keys[:-1]) and not _has_section(earlier, keys[:-1])
        if not _is_per_stage(keys) and not (earlier and lacks_the_part):
            shared.append(override)
    return shared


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


def train_all_stages(
    stages: Sequence[RecipeStage],
    *,
    fresh: bool = False,
    keep: bool = False,
    began: float | None = None,
    callback: CallbackFunction | None = None,
) -> Outcome:
    """Train the stages that are not finished, in order. The same call continues after an interruption.

    Args:
        stages: The stages, from ``read_stages``.
        fresh: Start all of them over; their folders are archived.
        keep: As for ``train``. It also lets a stage start from a finished stage that had other options or code.
        began, callback: The arguments of ``train``.

    Raises:
        ValueError: A finished stage was trained with another budget, other options or other code.
    """
    if began is None:
        began = time.monotonic()
    last = stages[-1].options
    hours = last.training.hours
    device = dist.init(last.dist.timeout)
    if len(stages) > 1:  # log now, because measuring their speed delays the first stage's log line
        log.info("--all-stages: %d stages on %s", len(stages), describe_device(device, dist.world_size()))
    for stage in reversed(stages):  # fail now instead of after training the earlier stages
        check_start(stage.options, "train --all-stages", keep=keep)
    _open_folders(stages, fresh=starts_over(last.name, fresh=fresh))

    first = dist.broadcast_json(_first_needed(stages) if dist.is_main() else None)
    on_rank_0(lambda: _compare_skipped(stages, first, keep=keep))
    for stage in stages[:first]:
        log.info("--all-stages: skipping %s; the stage after it has its weights", stage.file)
    for before, after in itertools.pairwise(stages[first:]):
        check_in_advance(after.options)
        check_next_stage(before.options, after.options)
    if hours is not None:
        _share_hours(stages, first, 3600 * hours, device, began=began)

    for index in range(first, len(stages)):
        stage = stages[index]
        log.info("stage %d of %d: %s", index + 1, len(stages), stage.file)
        earlier = stages[index - 1].options if index else None
        try:
            outcome = train(stage.options, keep=keep, earlier_stage=earlier, callback=callback)
        except MachineLeftError:
            _mark_as_preempted(last, stage)
            raise
        if outcome is Outcome.STOPPED:
            _mark_as_preempted(last, stage)
            return Outcome.STOPPED
        gc.collect()
        empty_cache()
    return Outcome.FINISHED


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


def _compare_skipped(stages: Sequence[RecipeStage], first: int, *, keep: bool) -> None:
    """Compare the records of the stages before ``first`` with their current options. Raise ValueError on a conflict.

    If stage ``first`` has begun, it already has its initial weights, so a longer budget applies only to that stage.
    """
    if first == 0:
        return
    present = Present()
    has_begun = _has_begun(stages[first].options)
    if has_begun:
        trained = _started_from(read_record(run_root(stages[first].options)))
    else:
        trained = read_record(run_root(stages[first - 1].options))

    for stage in reversed(stages[:first]):
        if trained is None:  # it is not recorded
            break
        root = run_root(stage.options)
        asked = present.training(stage.options, trained)
        trained = replace(trained, kept=read_record(root).kept or trained.kept)
        changes = conflicts(trained, asked, 0, finished=False) if has_begun else differences(trained, asked, TRAINING)
        text = f"{stage.file} was trained in another way than this command asks for: {described(changes)}"
        if changes and not keep:
            raise ValueError(
                f"--all-stages: expected earlier stages that fit, but {text}."
                f"{lines_of(changes, root, present.files(stage.options))}\n"
                "Train all stages again with --fresh, which archives their folders, or in another place with "
                f"--set path.experiments_root=FOLDER.{way_to_own_code(run_root(stages[first].options), changes)}\n"
                f"To build on {root} as it is: {with_flag('--keep')}"
            )
        if changes:
            log.info("--keep: building on it, although %s", text)
        if changes and root.is_dir():
            write_record(root, read_record(root).keeping(asked, changes))
        trained = _started_from(trained)


def _started_from(record: Record) -> Record | None:
    return record.start.run if record.start else None


def _share_hours(
    stages: Sequence[RecipeStage], first: int, seconds: float, device: torch.device, *, began: float
) -> None:
    """Plan the steps of the stages from ``first`` on that have no budget yet, in the time left by the rest."""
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
                budgets = plan_hours(unplanned, seconds, device, began=began, shared_with=sharing)
            for run, budget in zip(unplanned, budgets, strict=True) if dist.is_main() else ():
                write_budget(run.root, budget)


def _mark_as_preempted(last: Options, stopped: RecipeStage) -> None:
    """Write the preemption marker of a stopped stage into the last stage's folder, where a batch script looks."""
    marker = run_root(last) / PREEMPTED
    if dist.is_main() and not marker.exists():
        with contextlib.suppress(OSError), atomic_write(marker, "w") as file:
            json.dump({"stage": stopped.file}, file)
