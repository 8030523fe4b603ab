"""Save the training state of the last complete step when a step fails, so that only that step is lost."""

import datetime
import logging
from collections.abc import Callable
from types import TracebackType
from typing import Any

from torch.distributed.distributed_c10d import Store

from vsr.engine import checkpoint
from vsr.engine.machines.folders import sees_folder
from vsr.processes import dist
from vsr.processes.failures import within
from vsr.utils import torch_private

log = logging.getLogger(__name__)

WAIT = 600.0  # seconds that the other processes wait for the one that saves
ANSWER_TIME = 10.0  # seconds after which the store of the processes counts as lost


class EmergencyCheckpoint:
    """Saves the state of the last complete step if the block around the loop raises an exception.

    The weights are the same on all processes, and those that did not fail wait for gradients that will not come. So the
    process that fails first saves, without the others' help. Those that fail after it wait until it has finished,
    because the launcher stops all processes as soon as the first one exits.

    Nothing is saved if the last state is up to date, or if no good state can be saved: the optimiser had begun to
    change the weights, the run had diverged, or the disk does not accept the state.

    Args:
        saver: The saver of the run.
        step: Steps done when the block begins.
        draw_after: Returns the number of the first sample after a step, in the run's stream.
    """

    def __init__(self, saver: checkpoint.Saver, step: int, draw_after: Callable[[int], int]) -> None:
        self._saver = saver
        self._draw_after = draw_after
        self._start = step
        self._step = step  # the last complete one
        self._updating = False  # an optimiser has begun to change the weights of that step
        self._saving = False
        model = saver.model
        self._hooks = [model.optimizer.register_step_pre_hook(self._note_update)]
        if model.adversary:
            self._hooks.append(model.adversary.optimizer.register_step_pre_hook(self._note_update))

    def _note_update(self, *_: Any) -> None:
        self._updating = True

    def save(self, step: int, *, last: bool) -> None:
        """Save a regular state, see ``checkpoint.Saver``. If that raises an error, no second attempt is made."""
        self._saving = True
        self._saver.save(step, self._draw_after(step), last=last)
        self._saving = False

    def has_saved(self, step: int) -> bool:
        """Return whether the newest state that this process has written is that of ``step``."""
        return self._saver.saved == step

    def completed(self, step: int) -> None:
        """Record a step as complete: its values are finite, and its state, if one was due, is saved."""
        self._step = step
        self._updating = False

    def __enter__(self) -> "EmergencyCheckpoint":
        return self

    def __exit__(self, _: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        for hook in self._hooks:  # they keep the model in a reference cycle
            hook.remove()
        if not isinstance(error, Exception) or self._updating or self._saving:
            return
        if self._step == self._start or self.has_saved(self._step):
            return
        if dist.world_size() == 1:
            self._save()
        elif sees_folder(self._saver.folder.root):  # no later start would find a state on another machine's disk
            store = torch_private.default_store()
            if store is not None:
                self._save_if_first(store)
            elif dist.is_main():
                self._save()

    def _save_if_first(self, store: Store) -> None:
        """Save, or wait for the process that has failed before this one."""
        answer_time = min(ANSWER_TIME, dist.patience())
        place = within(answer_time, lambda: store.add("rescuers", 1))
        if place is None:  # the machine of the store is lost, so the processes cannot choose one of them
            if dist.is_main():
                self._save()
        elif place == 1:
            try:
                self._save()
            finally:
                within(answer_time, lambda: store.set("rescued", ""))
        else:
            seconds = min(WAIT, dist.patience())
            within(seconds, lambda: store.wait(["rescued"], datetime.timedelta(seconds=seconds)))

    def _save(self) -> None:
        saver = self._saver
        step = self._step
        try:
            if not saver.model.finite():
                return
            checkpoint.save(saver.folder, saver.model, saver.options, step=step, draw=self._draw_after(step))
        except (OSError, RuntimeError) as fault:  # a full disk, a lost GPU; the original error is reported next
            log.error("step %d failed, and the state of step %d could not be saved: %s", step + 1, step, fault)
        else:
            saver.saved = step
            log.error(
                "the run stops with an error; the state of step %d is saved, the same command continues once the "
                "cause is mended",
                step,
            )
