"""Save the states of a run: the regular ones, and that of the last complete step when a step fails."""

import datetime
import logging
from types import TracebackType
from typing import Any, Self

from torch.distributed.distributed_c10d import Store

from vsr.engine import checkpoint
from vsr.engine.building import BuiltRun
from vsr.engine.machines.folders import sees_folder
from vsr.processes import dist
from vsr.processes.failures import within
from vsr.utils import torch_private

log = logging.getLogger(__name__)

# With on_save_error: stop, the run ends after this many failed saves in a row. One may be a network glitch.
MISSES = 2
WAIT = 600.0  # seconds that the other processes wait for the one that saves
ANSWER_TIME = 10.0  # seconds after which the store of the processes counts as lost


class Saver:
    """Saves the training states. As a context manager around the loop, it saves the last complete step on an error.

    All ranks have the same weights, and the ranks that did not fail are stuck waiting for gradients. So the first rank
    that fails saves the state alone. Ranks that fail later wait until it has finished, because the launcher stops all
    processes as soon as one exits.

    Nothing is saved if the last state is up to date, or if no good state can be saved: the optimiser had begun to
    change the weights, the run had diverged, or the disk does not accept the state.
    """

    def __init__(self, run: BuiltRun) -> None:
        self._run = run
        self._saved = 0  # the step of the last state that was written
        self._in_a_row = self._failed = 0  # the numbers of failed saves, in a row and in total
        self._step = run.plan.start  # the last complete step
        self._updating = False  # an optimiser has begun to change the weights of that step
        self._saving = False
        self._replayed = self._replayed_updates()  # the count at the end of that step
        model = run.model
        self._hooks = [model.optimizer.register_step_pre_hook(self._note_update)]
        if model.adversary:
            self._hooks.append(model.adversary.optimizer.register_step_pre_hook(self._note_update))

    def _replayed_updates(self) -> int:
        """Return the number of optimiser updates that a CUDA graph may have replayed, which triggers no hook."""
        replay = self._run.model.cuda_graphs
        return 0 if replay is None else replay.updates

    def _note_update(self, *_: Any) -> None:
        self._updating = True

    def save(self, step: int, *, last: bool) -> None:
        """Let rank 0 write a regular state, and apply logger.on_save_error if that fails. All processes call it.

        Args:
            last: The run ends here, so the save cannot be repeated later.

        Raises:
            OSError: On all processes: the save failed, and the run has to end. No second attempt is made.
        """
        self._saving = True
        fault = None
        if dist.is_main():
            try:
                self._write(step)
            except OSError as error:
                fault = error.strerror or str(error)
        fault = dist.broadcast_json(fault)
        if fault is None:
            self._saved = step
            self._in_a_row = 0
            if last and self._failed:
                log.info("%d saves of this run failed; this one did not", self._failed)
        else:
            self._note_fault(step, fault, last=last)
        self._saving = False

    def _write(self, step: int) -> None:
        run = self._run
        checkpoint.save(run.folder, run.model, run.plan.stated_text, step=step, draw=run.data.draw_after(step))

    def _note_fault(self, step: int, fault: str, *, last: bool) -> None:
        self._in_a_row += 1
        self._failed += 1
        logger = self._run.plan.options.logger
        if last or (logger.on_save_error == "stop" and self._in_a_row >= MISSES):
            raise OSError(
                f"step {step}: could not save the state, {self._in_a_row} times in a row (logger.on_save_error: "
                f"{logger.on_save_error}). {fault}."
            )
        every = logger.save_checkpoint_freq
        log.warning(
            "step %d: could not save the state (failures: %d in a row, %d in all); the run continues and retries at "
            "step %d. %s.", step, self._in_a_row, self._failed, step - step % every + every, fault,
        )  # fmt: skip

    def has_saved(self, step: int) -> bool:
        """Return whether the newest state that this process has written is that of ``step``."""
        return self._saved == step

    def completed(self, step: int) -> None:
        """Record a step as complete: its values are finite, and its state, if one was due, is saved."""
        self._step = step
        self._updating = False
        self._replayed = self._replayed_updates()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        for hook in self._hooks:  # they keep the model in a reference cycle
            hook.remove()
        is_updating = self._updating or self._replayed != self._replayed_updates()
        if not isinstance(error, Exception) or is_updating or self._saving:
            return
        if self._step == self._run.plan.start or self.has_saved(self._step) or self._run.folder.trial:
            return
        if dist.world_size() == 1:
            self._rescue()
        elif sees_folder(self._run.folder.root):  # no later start would find a state on another machine's disk
            store = torch_private.default_store()
            if store is not None:
                self._rescue_if_first(store)
            elif dist.is_main():
                self._rescue()

    def _rescue_if_first(self, store: Store) -> None:
        """Save, or wait for the process that has failed before this one."""
        answer_time = min(ANSWER_TIME, dist.patience())
        place = within(answer_time, lambda: store.add("rescuers", 1))
        if place is None:  # the store's machine is lost, so the ranks cannot elect one to save
            if dist.is_main():
                self._rescue()
        elif place == 1:
            try:
                self._rescue()
            finally:
                within(answer_time, lambda: store.set("rescued", ""))
        else:
            seconds = min(WAIT, dist.patience())
            within(seconds, lambda: store.wait(["rescued"], datetime.timedelta(seconds=seconds)))

    def _rescue(self) -> None:
        step = self._step
        try:
            if not self._run.model.finite():
                return
            self._write(step)
        except (OSError, RuntimeError) as fault:  # a full disk, a lost GPU; the original error is reported next
            log.error("step %d failed, and the state of step %d could not be saved: %s", step + 1, step, fault)
        else:
            self._saved = step
            log.error(
                "the run stops with an error; the state of step %d is saved, the same command continues once the "
                "cause is mended",
                step,
            )
