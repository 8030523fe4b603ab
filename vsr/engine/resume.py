"""Resume a run: choose and load its state."""

import logging
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.engine import checkpoint
from vsr.engine.planning.reference_batch import samples_a_step
from vsr.engine.run_folder import LAST_STEP_OF_BASICSR, RunFolder
from vsr.engine.states import choose_state, load
from vsr.models.restoration import RestorationModel
from vsr.processes import dist, machines
from vsr.processes.transfer import broadcast_state
from vsr.runs.checkpoints import start_of
from vsr.runs.folder import by_step
from vsr.utils import names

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
        found = _state_of_basicsr(folder, named) or choose_state(folder, named, checkpoint.finish_save)
        path = str(found) if found else None
    dist.wait_for_all()
    path, folder.resumed_from = dist.broadcast_json((path, folder.resumed_from))  # any process may have to save
    if path is None:
        return None
    if any(LAST_STEP_OF_BASICSR in origin and Path(origin["path"]) == Path(path) for origin in folder.resumed_from):
        from vsr.engine.basicsr_runs import read_state

        return path, read_state(Path(path), samples_a_step(options))
    if not machines.are_several():
        return path, load(Path(path))
    state = load(Path(path)) if dist.is_main() else None  # another machine may not see the file, or not yet
    dist.wait_for_all()
    return path, broadcast_state(state)


def _state_of_basicsr(folder: RunFolder, named: str | None) -> Path | None:
    has_own_state = any(folder.states.glob(f"*{names.DESCRIPTION_SUFFIX}"))
    has_any_state = by_step(folder.states) or by_step(folder.root / names.STATES_OF_2019)
    if has_own_state or (named is None and not has_any_state):
        return None
    from vsr.engine import basicsr_runs

    return basicsr_runs.choose_state(folder, named)


def start_from(
    model: RestorationModel,
    options: Options,
    folder: RunFolder,
    found: tuple[str, Any] | None,
    earlier_stage: Options | None = None,
) -> None:
    """Load the state from ``find_state`` into a model; without one, the weights that the run starts from.

    Args:
        options: The options of the run, unscaled.
        earlier_stage: The argument of ``starting_weights``.

    Raises:
        ValueError: The network or the optimiser differ from the state's.
    """
    if found is None:
        _start_new_run(model, options, folder, earlier_stage)
        return

    path, state = found
    step = int(state["step"])
    if "basicsr" in state:
        from vsr.engine.basicsr_runs import load_state

        load_state(model, state["basicsr"], Path(path))
        log.info("continuing BasicSR's run after step %d, with vsr's order of samples: %s", step, path)
        return
    _load(model, state["model"], path, folder.models / names.weights_name(step))
    if options.path.pretrain_network_g:
        log.info("ignored: path.pretrain_network_g, as the run continues from a state")
    log.info("continuing after step %d: %s", step, path)


def _start_new_run(model: RestorationModel, options: Options, folder: RunFolder, earlier_stage: Options | None) -> None:
    """Load the weights that a new run starts from, if any, and add them to its record."""
    if not folder.trial:  # a trial always starts over
        model.check_new_run(folder.states)
    start = start_of(None)
    if options.path.pretrain_network_g:
        from vsr.engine.given_weights import load_starting_weights

        start = load_starting_weights(model, options, earlier_stage)
    if model.adversary:
        model.adversary.load_pretrained()
    folder.record = folder.record and replace(folder.record, start=start)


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
            f"{path}: network_g: expected the network that the run was trained with, got another one: {report} "
            "Continue it by the options.yml of its folder, start over with --fresh, or start a run of another name "
            f"from the weights: path.pretrain_network_g={weights} path.strict_load_g=false."
        ) from error


def _alike(now: Mapping[str, Any], before: Mapping[str, Any]) -> bool:
    return {name: value.shape for name, value in now.items()} == {n: value.shape for n, value in before.items()}
