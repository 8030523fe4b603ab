"""Detect a lost rank by a heartbeat, abort the calls that wait for it, and wait for slow ranks without a time limit.

A machine that loses power or its network link closes no connection. It differs from a slow machine only in that it no
longer answers. So a thread in each process all-reduces three numbers about once a second. The numbers also show the
hang watchdog whether any rank makes progress.

gloo can abort a collective call only by its timeout, which a suspended job would exceed, too. But the call fails as
soon as its connection closes. So ``Connections`` closes them, and the process can save its state and report the error.
"""

import atexit
import contextlib
import datetime
import os
import socket
import stat
import threading
from collections.abc import Callable, Iterator
from typing import NamedTuple

import torch
from torch import distributed as torch_dist

from vsr.processes import hangs

LONGEST_PAUSE = 1.0  # seconds between two exchanges

_DESCRIPTORS = "/dev/fd"  # lists the open files of a process, on Linux and macOS


class LostProcessError(RuntimeError):
    """Another process of the run has exited, or has not answered within dist.timeout."""


class Heartbeat:
    """The heartbeat thread, which also implements the barrier ``wait_for_all``.

    Args:
        group: A gloo group of all processes, which nothing else uses.
        timeout: Seconds after which a process that does not answer is lost. Time in which this one is suspended does
            not count.
        on_loss: The thread calls it with ``timeout`` when it has lost another process.
    """

    def __init__(
        self, group: torch_dist.ProcessGroup, timeout: float, on_loss: Callable[[float], None] | None = None
    ) -> None:
        self._timeout = timeout
        self._on_loss = on_loss
        self._pause = min(LONGEST_PAUSE, timeout / 10)
        self._changed = threading.Condition()
        self._entered = 0  # barriers that this process has entered
        self._passed = 0  # barriers that all processes have entered
        self._is_closing = False
        self._has_ended = False
        self._loss = ""  # the error of the exchange that failed
        self._thread = threading.Thread(target=self._beat, args=(group,), name="heartbeat", daemon=True)
        self._thread.start()
        atexit.register(self.close)  # a thread that is inside PyTorch aborts the process when the interpreter exits

    def wait_for_all(self) -> None:
        """Wait until every process has called this, as long as all of them answer.

        Raises:
            LostProcessError: One does not answer, or has ended without this call.
        """
        with self._changed:
            self._entered += 1
            self._changed.notify_all()
            while not self._changed.wait_for(lambda: not self._is_waiting() or self._has_ended, self._pause):
                hangs.excuse()  # the late rank has its own watchdog
            if self._is_waiting():
                raise LostProcessError(self._loss or "it has left the run while this process waited for it")

    def check(self) -> None:
        """Raise LostProcessError if another process was lost."""
        if self._loss:
            raise LostProcessError(self._loss)

    def close(self) -> None:
        """Stop the heartbeat thread. The threads of the other ranks then stop, too."""
        atexit.unregister(self.close)
        with self._changed:
            self._is_closing = True
            self._changed.notify_all()
        self._thread.join()

    def _is_waiting(self) -> bool:
        return self._passed < self._entered

    def _beat(self, group: torch_dist.ProcessGroup) -> None:
        reported = hangs.own_progress()
        while not self._has_ended:
            with self._changed:
                self._changed.wait_for(lambda: self._is_waiting() or self._is_closing, self._pause)
                progress = hangs.own_progress()
                is_idle = progress == reported
                reported = progress
                numbers = torch.tensor([self._entered, int(not self._is_closing), int(is_idle)], device="cpu")
            try:
                # The group's own method: vsr.compat replaces torch.distributed.all_reduce while a fork validates.
                self._wait_for_answers(group.allreduce(numbers, torch_dist.ReduceOp.MIN))
                passed, all_stay, all_are_idle = numbers.tolist()
                if not all_are_idle:
                    hangs.excuse()
            except RuntimeError as error:
                passed, all_stay = self._passed, False
                self._loss = str(error)
            with self._changed:
                self._passed = passed
                self._has_ended = not all_stay
                self._changed.notify_all()
        if self._loss and self._on_loss and not self._is_closing:
            self._on_loss(self._timeout)

    def _wait_for_answers(self, exchange: torch_dist.Work) -> None:
        """Wait for the all-reduce in short intervals, so that a suspension of the job counts as only one interval."""
        pause = datetime.timedelta(seconds=max(self._pause, 0.001))  # for PyTorch, 0 ms means no limit
        waited = 0.0
        while waited < self._timeout:
            with contextlib.suppress(RuntimeError):  # the pause has passed, or the exchange has failed
                exchange.wait(pause)
            if exchange.is_completed():
                exchange.wait()  # raises its error
                return
            waited += self._pause
        self._loss = f"it has not answered within dist.timeout ({self._timeout:g} s)"
        hangs.give_up_waiting()
        raise LostProcessError(self._loss)


class _Socket(NamedTuple):
    """An open socket. The inode distinguishes it from a later socket that reuses the descriptor."""

    descriptor: int
    inode: int


class Connections:
    """The sockets that this process has opened in ``recording``."""

    def __init__(self) -> None:
        self._sockets: set[_Socket] = set()

    @property
    def can_end(self) -> bool:
        """Whether any connection was found. Windows lists no sockets, and gloo can be set to connect later."""
        return any(True for _ in self._connected())

    @contextlib.contextmanager
    def recording(self) -> Iterator[None]:
        """Record the sockets that are opened in this block."""
        before = _open_sockets()
        yield
        self._sockets = _open_sockets() - before

    def end(self) -> None:
        """End the connections, from any thread. gloo still owns their descriptors."""
        for connection in self._connected():
            with contextlib.suppress(OSError):  # the other side has just ended it
                connection.shutdown(socket.SHUT_RDWR)

    def _connected(self) -> Iterator[socket.socket]:
        for found in self._sockets & _open_sockets():
            with contextlib.suppress(OSError), socket.socket(fileno=os.dup(found.descriptor)) as connection:
                connection.getpeername()  # fails for a socket that only listens
                yield connection


def _open_sockets() -> set[_Socket]:
    found = set()
    for name in os.listdir(_DESCRIPTORS) if os.path.isdir(_DESCRIPTORS) else ():
        with contextlib.suppress(OSError):  # the descriptor that listdir used is closed by now
            status = os.fstat(int(name))
            if stat.S_ISSOCK(status.st_mode):
                found.add(_Socket(int(name), status.st_ino))
    return found
