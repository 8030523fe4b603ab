"""Kill a process that hangs in a call that holds the GIL, such as a call into a stuck driver.

No thread of that process can run, so a small second process watches it. The watcher runs this file, and reads
``Orders`` from a pipe. Each message is also a heartbeat. The timer of ``faulthandler`` needs no second process, but it
would also kill a job that was only suspended.

This file imports nothing of vsr: the second process may not find the package.
"""

import contextlib
import faulthandler
import json
import math
import os
import queue
import signal
import subprocess
import sys
import threading
import time
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING or __name__ == "__main__":  # only the second process needs it, and every command imports this file
    import psutil

if sys.platform != "win32":
    SHOW_STACKS = signal.SIGVTALRM  # a signal that no scheduler sends
PAUSE = 0.5  # seconds between two checks
GRACE = 1.0  # extra seconds before the kill, so that the stacks can arrive
REPORT_TIME = 5.0  # seconds for a message: stderr may be a file on the disk that blocks


class Orders(NamedTuple):
    """A heartbeat message. It tells the watcher what to do if no further message arrives.

    Attributes:
        show_after, end_after: Seconds until the stacks are printed, and until the process is killed.
        error: The line for stderr and the log file.
    """

    show_after: float
    end_after: float
    error: str
    log_file: str | None


class OutsideWatch:
    """Starts the process that watches this one. Start the thread that sends the orders after it."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-P", __file__, str(os.getpid())],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,  # Ctrl-C is not meant for it
        )
        assert self._process.stdin
        self._pipe = self._process.stdin
        self.pid = self._process.pid
        if sys.platform != "win32":
            faulthandler.register(SHOW_STACKS, file=self._pipe)  # its handler does not need the GIL
            # This process may have inherited a mask that blocks the signal, if its parent is watched, too.
            signal.pthread_sigmask(signal.SIG_UNBLOCK, {SHOW_STACKS})

    def spare_this_thread(self) -> None:
        """Block the signal in this thread, where it would interrupt a slow call. Another thread dumps the stacks."""
        if sys.platform != "win32":
            signal.pthread_sigmask(signal.SIG_BLOCK, {SHOW_STACKS})

    def send(self, orders: Orders) -> None:
        with contextlib.suppress(OSError):  # a scheduler's signal may have killed the watcher
            self._pipe.write(f"{json.dumps(orders)}\n".encode())

    def close(self) -> None:
        self._process.kill()
        if sys.platform != "win32":
            signal.pthread_sigmask(signal.SIG_UNBLOCK, {SHOW_STACKS})
            faulthandler.unregister(SHOW_STACKS)
        self._process.communicate()


def watch(process: "psutil.Process") -> None:
    """Follow the orders on stdin until the process has ended. All other lines there are its stacks."""
    lines: queue.SimpleQueue[str] = queue.SimpleQueue()
    threading.Thread(target=_read_into, args=(lines,), daemon=True).start()
    orders = Orders(math.inf, math.inf, "", None)
    stacks = ""
    silence = 0.0  # a sum of short waits, so it does not grow while both processes are suspended
    while process.is_running():  # forked workers may keep the pipe open
        with contextlib.suppress(queue.Empty):
            line = lines.get(timeout=PAUSE)
            if line.startswith("["):
                orders = Orders(*json.loads(line))
                silence = 0.0
            else:
                stacks += line
            continue
        if process.status() in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP):
            continue
        if stacks:
            _report(f"a call holds Python's lock. This process is here:\n{stacks}", orders.log_file)
            stacks = ""
        if silence >= orders.end_after + GRACE:
            _report(orders.error, orders.log_file)
            process.kill()
            return
        if sys.platform != "win32" and silence < orders.show_after <= silence + PAUSE:
            process.send_signal(SHOW_STACKS)
        silence += PAUSE


def _read_into(lines: queue.SimpleQueue[str]) -> None:
    for line in sys.stdin:
        lines.put(line)
    # Exit at once. This process shares the watched process's stderr, whose reader waits until both have closed it.
    os._exit(0)


def _report(text: str, log_file: str | None) -> None:
    def write() -> None:
        with contextlib.suppress(OSError):
            os.write(2, f"{text}\n".encode())
        if log_file and os.path.isfile(log_file):
            with contextlib.suppress(OSError), open(log_file, "a", encoding="utf-8") as file:
                file.write(f"{time.strftime('%Y-%m-%d %H:%M:%S')},000 ERROR vsr.processes.hangs: {text}\n")

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    writer.join(REPORT_TIME)


if __name__ == "__main__":
    with contextlib.suppress(psutil.NoSuchProcess):
        watch(psutil.Process(int(sys.argv[1])))
    os._exit(0)  # a regular exit would wait for the lock of stdin, which the reading thread holds
