"""Handle the signals that ask a run to stop. All ranks stop at the same step, after the training state is saved."""

import json
import logging
import os
import signal
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import FrameType
from typing import Any, Self, TypeVar

from vsr.processes import dist, machines
from vsr.processes.failures import MachineLeftError
from vsr.processes.orphans import by_torchrun
from vsr.utils.files import atomic_write
from vsr.utils.names import PREEMPTED, TRIAL

log = logging.getLogger(__name__)

Item = TypeVar("Item")
_SIGNALS = ("SIGINT", "SIGTERM", "SIGUSR1", "SIGHUP", "SIGBREAK")


class StopRequest:
    """Records signals that ask the run to stop; the loop checks for them after each step.

    Schedulers send SIGTERM and SIGUSR1 before they take the machine back, a closed terminal sends SIGHUP (on Windows
    SIGBREAK), Ctrl-C sends SIGINT; a second Ctrl-C does not wait for the end of the step. Only the main thread of a
    program can install handlers; in another thread no signal is recorded.

    As a context manager, it never loses a Ctrl-C. After one, the block always ends with KeyboardInterrupt.
    """

    def __init__(self) -> None:
        self._noted: int | None = None
        self._before: dict[int, Any] = {}
        if threading.current_thread() is threading.main_thread():
            for number in (getattr(signal, name) for name in _SIGNALS if hasattr(signal, name)):
                # In a background run, Ctrl-C is meant for another program. A handler that was not set in Python (None:
                # faulthandler.register) could not be restored.
                if signal.getsignal(number) not in (signal.SIG_IGN, None):
                    self._before[number] = signal.signal(number, self._note)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self.close()
        if self._noted != signal.SIGINT or isinstance(error, KeyboardInterrupt):
            return
        if error is not None:  # log it: the caller might have caught this error and started its next training
            log.warning("after Ctrl-C: %s: %s", type(error).__name__, error)
        raise KeyboardInterrupt from error

    def _note(self, number: int, _: FrameType | None) -> None:
        if number == signal.SIGINT and self._noted == signal.SIGINT:
            raise KeyboardInterrupt
        self._noted = number  # do little else, since a handler can run at any point of the program
        dist.sigterm_received = dist.sigterm_received or number == signal.SIGTERM

    def here(self) -> bool:
        """Whether this process was asked to stop."""
        return self._noted is not None

    def asked(self) -> bool:
        """Return whether any process was asked to stop; all call it, and get the same answer."""
        return dist.any_process(self.here())

    def until(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield items as long as this process is not asked to stop."""
        for item in items:
            if self.here():
                return
            yield item

    def leave(self, folder: Path, step: int) -> None:
        """Log that the run was stopped after its state of ``step`` had been saved; call on every process.

        Raises:
            KeyboardInterrupt: This process was stopped by Ctrl-C.
            MachineLeftError: The signal went to another machine, and this one's torchrun has to start the run again.
        """
        if self._noted != signal.SIGINT:
            self._record(folder, step)
        leaving = self._other_machines_that_leave()
        if self._noted == signal.SIGINT:
            raise KeyboardInterrupt(f"stopped after step {step}. The state is saved, and the same call continues")
        if leaving:
            raise MachineLeftError(
                f"{machines.named(leaving)} got a signal, and the run has stopped after step {step}. Its state is "
                "saved: the same command continues, and so does torchrun with --max-restarts"
            )

    def _other_machines_that_leave(self) -> list[machines.Machine]:
        """Return the machines that got the signal; none if this process's torchrun sent it, or without torchrun.

        If the processes exited with status 0, a torchrun that got no signal would consider the run finished. A process
        cannot see who signalled it, but torchrun always signals all of its processes.
        """
        if not machines.are_several():
            return []
        own_torchrun = os.environ.get("GROUP_RANK") if by_torchrun() else None
        answers = machines.gather([own_torchrun, self.here()])
        is_signalled = all(noted for _, (torchrun, noted) in answers if torchrun == own_torchrun)
        if not by_torchrun() or is_signalled:
            return []
        return [machine for machine, (_, noted) in answers if noted]

    def _record(self, folder: Path, step: int) -> None:
        name = "a signal to another process"
        if self._noted:
            name = signal.Signals(self._noted).name
        sequel = "starts again" if (folder / TRIAL).exists() else "continues"
        log.info("stopped by %s after step %d; the state is saved, the same command %s", name, step, sequel)
        if dist.is_main():
            try:
                with atomic_write(folder / PREEMPTED, "w") as file:
                    json.dump({"step": step, "signal": name, "time": time.strftime("%Y-%m-%d %H:%M:%S")}, file)
            except OSError as error:  # the marker is optional; the state is saved
                log.warning("%s", error)

    def close(self) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)
