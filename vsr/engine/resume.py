"""Resume a run: choose and load its state, and report what has changed since it was written."""

import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.data.inventory import compare_inventories
from vsr.engine import basicsr_runs, checkpoint
from vsr.engine.identities import continued, training_identity, training_start
from vsr.engine.machines.run_files import starting_weights
from vsr.engine.planning.reference_batch import samples_a_step
from vsr.engine.run_folder import RunFolder
from vsr.engine.states import choose_state, load
from vsr.models.restoration import RestorationModel
from vsr.optim import build_schedule
from vsr.optim.schedules import open_ended
from vsr.processes import dist, logs, machines
from vsr.processes.transfer import broadcast_state
from vsr.runs import names
from vsr.runs.differences import Difference, differences
from vsr.runs.identity import identity_of_state
from vsr.weights.find import local_path

log = logging.getLogger(__name__)


def find_state(options: Options, folder: RunFolder) -> tuple[str, dict[str, Any]] | None:
    """Return the path and the content of path.resume_state or of the run's newest valid state; None for a new run.

    A state named in the options is used only once. When the same command is started again, the run has its own later
    states, and continues from the newest of them.

    Raises:
        ValueError: The run had states, and all are damaged; or it is ambiguous which state to use.
        OSError: The newest state cannot be read.
    """
    path = None
    if dist.is_main():  # rank 0 chooses: on a shared disk the others might see different files
        named = options.path.resume_state
        found = basicsr_runs.choose_state(folder, named) or choose_state(folder, named, checkpoint.finish_save)
        path = str(found) if found else None
    dist.wait_for_all()
    path, folder.resumed_from = dist.broadcast_json((path, folder.resumed_from))  # any process may have to save
    if path is None:
        return None
    if basicsr_runs.continues_basicsr(folder, path):
        return path, basicsr_runs.read_state(Path(path), samples_a_step(options))
    if not machines.are_several():
        return path, load(Path(path))
    state = load(Path(path)) if dist.is_main() else None  # another machine may not see the file, or not yet
    dist.wait_for_all()
    return path, broadcast_state(state)


def start_from(
    model: RestorationModel,
    options: Options,
    folder: RunFolder,
    found: tuple[str, Any] | None,
    *,
    force: bool = False,
    earlier_stage: Options | None = None,
) -> None:
    """Load the state from ``find_state`` into a model; without one, the weights that the run starts from.

    Args:
        options: The options of the run, unscaled.
        force: Allow learning rates that differ from the state's.
        earlier_stage: The argument of ``starting_weights``.

    Raises:
        ValueError: The learning rates of future steps, the network or the optimiser differ from the state's.
    """
    identity = training_identity(model, options, folder.data)
    if found is None:
        weights = _load_starting_weights(model, options, folder, earlier_stage)
        folder.identity = replace(identity, start=training_start(model, weights), edits=())
        folder.resumed = None
        return

    path, state = found
    step = int(state["step"])
    before = identity_of_state(state)
    folder.identity = continued(before, identity, step)
    folder.resumed = (step, before)
    if "basicsr" in state:
        basicsr_runs.load_state(model, state["basicsr"], Path(path))
        log.info("continuing BasicSR's run after step %d, with vsr's order of samples: %s", step, path)
        return

    changes = differences(before, identity)
    if state["course"]:
        _compare_course(state["course"], model.options, step, changes, path, force=force)
    _load(model, state["model"], path, folder.models / names.weights_name(step))
    _warn_of(changes)
    if options.path.pretrain_network_g:
        log.info("ignored: path.pretrain_network_g, as the run continues from a state")
    if dist.is_main():
        has_steps = step < model.options.training.total_iter
        _compare_data(state["data"], folder.data, int(state["draw"]), has_steps=has_steps)
    log.info("continuing after step %d: %s", step, path)


def _load_starting_weights(
    model: RestorationModel, options: Options, folder: RunFolder, earlier_stage: Options | None
) -> Path | None:
    """Load the weights that a new run starts from; return the file of network_g's, if there is one."""
    model.check_new_run(folder.states)
    weights = starting_weights(options, earlier_stage)
    if weights:
        model.load_pretrained(weights)
    if model.adversary:
        model.adversary.load_pretrained()
    if not weights:
        return None
    with logs.muted(logging.WARNING):  # loading has logged the same
        return local_path(weights)


def _warn_of(changes: Sequence[Difference]) -> None:
    """Warn of what has changed since the state. Data, code and samples per step have warnings with more detail."""
    for change in changes:
        if change.part == "options":
            log.warning("the options differ from the state's: %s", change)
        elif change.part == "teacher":
            log.warning("train.teacher: its weights differ from those that the run was trained with so far")


def _load(model: RestorationModel, state: Mapping[str, Any], path: str, weights: Path) -> None:
    """Load a state into the model; if the network has changed, raise an error that explains how to use its weights."""
    changed = not _alike(model.network_g.state_dict(), state["network_g"])
    try:
        model.load_state_dict(state, path)
    except ValueError as error:
        if not changed:
            raise
        report = str(error).removeprefix(f"{path}: ").partition(" Set network_g (options)")[0]
        raise ValueError(
            f"{path}: network_g: expected the network that the run was trained with, got another one: {report} Undo "
            "the change of network_g, start over with --fresh, or start a run of another name from the weights: "
            f"path.pretrain_network_g={weights} path.strict_load_g=false."
        ) from error


def _alike(now: Mapping[str, Any], before: Mapping[str, Any]) -> bool:
    return {name: value.shape for name, value in now.items()} == {n: value.shape for n, value in before.items()}


def _compare_data(before: Mapping[str, Any], now: Mapping[str, Any], draw: int, *, has_steps: bool) -> None:
    """Warn if data sets have changed since the state."""
    for key in now.keys() & before.keys():
        change = compare_inventories(before[key], now[key])
        if change is None:
            continue
        if key != "train":
            effect = "Its results are not comparable with earlier ones, by which the best weights so far were chosen"
        elif not has_steps:
            effect = "Nothing is trained, as the run is finished. To train on them, choose another name, or --fresh"
        elif change.resized:
            effect = (
                f"The run continues with sample {draw} of a new order, that of the changed set: in this epoch "
                "some samples may be repeated and others missing. It no longer equals a run that was not interrupted"
            )
        else:
            effect = "The order of the samples is unchanged, but the run no longer equals one that was not interrupted"
        log.warning("the data of datasets.%s differ from the state's: %s. %s", key, change.text, effect)


def _compare_course(
    before: Mapping[str, Any], options: Options, step: int, changes: Sequence[Difference], path: str, *, force: bool
) -> None:
    """Raise an error if learning rates have changed, and warn if the samples per step have.

    Args:
        before: The ``checkpoint.course`` of the state at ``path``, which has done ``step``.
        options: The options, with the numbers of steps of the run.
        changes: Since that state.
    """
    now = checkpoint.course(options)
    if _is_open_ended(before, step) and _is_open_ended(now, step):  # its end may move
        before = {**before, "scheduler": {**before["scheduler"], "total_iter": options.training.total_iter}}
    changed = changed_rates(before, now, range(step + 1, options.training.total_iter + 1))
    if changed and not force:
        causes = [change.key for change in changes if change.affects == "rates"]
        if options.training.scale_iterations and before["samples"] != now["samples"]:
            causes.append("with scale_iterations the number of processes, batch_size_per_gpu or accumulate")
        named = f" ({', '.join(causes)})" if causes else ""
        raise ValueError(
            f"{path}: expected the learning rates that the run has begun with, but {changed}. Undo the change{named}, "
            "or continue with the new rates by --force. For a new experiment, choose another name, or --fresh."
        )
    if changed:
        log.warning("--force: %s", changed)
    if before["samples"] != now["samples"]:
        log.warning(
            "a step takes %d samples now, and took %d before: no sample is repeated or skipped, "
            "but the run no longer equals one that was not interrupted", now["samples"], before["samples"],
        )  # fmt: skip


def _is_open_ended(course: Mapping[str, Any], step: int) -> bool:
    """Return whether a run has a WarmupStableDecayLR whose decay has not begun by ``step``."""
    schedule = open_ended(course["scheduler"])
    if schedule is None or schedule.total_iter is None:
        return False
    return step <= schedule.stable_steps(schedule.total_iter)


def changed_rates(before: Mapping[str, Any], now: Mapping[str, Any], steps: Iterable[int]) -> str | None:
    """Describe the first of ``steps`` whose learning rate has changed, with both values; None if all are equal.

    Args:
        before, now: The two courses, as ``checkpoint.course`` returns them.
        steps: Future steps.
    """
    if before == now:
        return None
    for name, key in (("network_g", "lr_g"), ("network_d", "lr_d")):
        if before[key] is None or now[key] is None:
            continue
        try:
            was = build_schedule(before["scheduler"], before[key], before["warmup_iter"])
        except ValueError as error:  # the schedule is a class of the user's that no longer exists
            return f"its schedule can no longer be built ({error})"
        is_ = build_schedule(now["scheduler"], now[key], now["warmup_iter"])
        for step in steps:
            if was(step) != is_(step):
                return f"the rate of {name} in step {step} was {was(step):.6g} and is {is_(step):.6g} now"
    if _factors(before) != _factors(now):
        return f"train.lr_mul was {before['lr_mul']} and is {now['lr_mul']} now"
    return None


def _factors(course: Mapping[str, Any]) -> Mapping[str, float]:
    """Return the factors of train.lr_mul; empty if all are 1, as they then only name groups."""
    factors: Mapping[str, float] = course["lr_mul"]
    return factors if any(factor != 1 for factor in factors.values()) else {}
