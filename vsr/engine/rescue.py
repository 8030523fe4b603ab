"""Save the training state of the last complete step when a step fails, so that only that step is lost."""

import datetime
import logging
from types import TracebackType
from typing import Any

from torch import distributed as torch_dist
from torch.distributed.distributed_c10d import Store, _get_default_store

from vsr.engine import checkpoint
from vsr.processes import dist

log = logging.getLogger(__name__)

WAIT = 600.0  # seconds that the other processes wait for the one that saves


class Rescue:
    """Saves the state of the last complete step if the block around the loop raises an exception.

    The weights are the same on all processes, and those that did not fail wait for gradients that will not come. So the
    process that fails first saves, without the others' help. Those that fail after it wait until it has finished,
    because the launcher stops all processes as soon as the first one exits.

    Nothing is saved if the last state is up to date, or if no good state can be saved: the optimiser had begun to
    change the weights, the run had diverged, or the disk does not accept the state.

    Args:
        saver: Of the run.
        step: Steps done when the block begins.
        draw: Number of the next sample in the run's stream.
    """

    def __init__(self, saver: checkpoint.Saver, step: int, draw: int) -> None:
        self._saver, self._step, self._draw = saver, step, draw
        self._start, self._whole, self._saving = step, True, False
        model = saver.model
        for optimizer in (model.optimizer, *([model.adversary.optimizer] if model.adversary else [])):
            optimizer.register_step_pre_hook(self._changing)

    def _changing(self, *_: Any) -> None:
        self._whole = False

    def save(self, step: int, draw: int, *, last: bool) -> None:
        """Save a regular state, see ``checkpoint.Saver``. If that raises an error, no second attempt is made."""
        self._saving = True
        self._saver.save(step, draw, last=last)
        self._saving = False

    def completed(self, step: int, draw: int) -> None:
        """Record a step as complete: its values are finite, and its state, if one was due, is saved."""
        self._step, self._draw, self._whole = step, draw, True

    def __enter__(self) -> "Rescue":
        return self

    def __exit__(self, _: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        if not isinstance(error, Exception) or not self._whole or self._saving:
            return
        if self._step in (self._start, self._saver.saved):
            return
        store = _get_default_store() if torch_dist.is_initialized() else None
        if not _is_first(store):
            return
        try:
            self._save()
        finally:
            if store is not None:
                store.set("rescued", "")

    def _save(self) -> None:
        saver, step = self._saver, self._step
        try:
            if not saver.model.finite():
                return
            checkpoint.save(saver.folder, saver.model, saver.options, step=step, draw=self._draw)
        except (OSError, RuntimeError) as fault:  # a full disk, a lost GPU; the original error is reported next
            log.error("step %d failed, and the state of step %d could not be saved: %s", step + 1, step, fault)
        else:
            saver.saved = step
            log.error("the run stops with an error; the state of step %d is saved, the same command continues", step)


def _is_first(store: Store | None) -> bool:
    """Return whether this process is the first to save; if another one is, wait until it has finished."""
    if store is None or dist.world_size() == 1:
        return True
    try:
        if store.add("rescuers", 1) == 1:
            return True
        store.wait(["rescued"], datetime.timedelta(seconds=min(WAIT, dist.patience())))
    except RuntimeError as error:  # the process that hosts the store has exited
        log.debug("no state is saved: %s", error)
    return False
