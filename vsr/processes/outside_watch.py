"""End a process that hangs in a call which holds Python's lock, such as one into a stuck driver.

No thread of that process can run, so a small second process watches it. It runs this file, and reads ``Orders`` from a
pipe. Each of them is also a sign of life. The timer of ``faulthandler`` would do without a process, but it would end a
job that was only suspended.

This file imports nothing of vsr: the second process may not find the package.
"""

import contextlib
import faulthandler
import json
import os
import queue
import signal
import subprocess
import sys
import threading
import time
from typing import NamedTuple

import psutil

SHOW_STACKS = getattr(signal, "SIGVTALRM", None)  # a signal that no scheduler sends; Windows has none
PAUSE = 0.5  # seconds between two looks
REPORT_TIME = 5.0  # seconds for the last message: stderr may be a file on the disk that blocks


class Orders(NamedTuple):
    """What to do if no further orders come.

    Attributes:
        show_after, end_after: Seconds until the stacks are printed, and until the process is killed.
        error: The line for stderr and the log file.
    """

    show_after: float
    end_after: float
    error: str
    log_file: str | None


class OutsideWatch:
    """Starts the process that watches this one."""

    def __init__(self) -> None:
        if SHOW_STACKS:
            faulthandler.register(SHOW_STACKS, file=2)  # its handler needs no lock
        self._process = subprocess.Popen(
            [sys.executable, "-P", __file__, str(os.getpid())],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,  # Ctrl-C is not meant for it
        )

    @property
    def pid(self) -> int:
        return self._process.pid

    def spare_this_thread(self) -> None:
        """Let another thread print the stacks: a signal would interrupt a slow call of this one."""
        if sys.platform != "win32":
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGVTALRM})

    def send(self, orders: Orders) -> None:
        assert self._process.stdin
        with contextlib.suppress(OSError):  # a scheduler's signal has ended it
            self._process.stdin.write(f"{json.dumps(orders)}\n".encode())

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()
        if SHOW_STACKS:
            faulthandler.unregister(SHOW_STACKS)


def watch(process: psutil.Process) -> None:
    """Follow the orders on stdin until the process has ended."""
    lines: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    threading.Thread(target=_read_into, args=(lines,), daemon=True).start()
    orders = None
    silence = 0.0  # a sum of pauses, so that a suspension of both processes does not count either
    while process.is_running():  # forked workers may keep the pipe open
        try:
            orders = Orders(*json.loads(lines.get(timeout=PAUSE)))
            silence = 0.0
        except queue.Empty:
            if orders is None or process.status() in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP):
                continue
            if SHOW_STACKS and silence < orders.show_after <= silence + PAUSE:
                process.send_signal(SHOW_STACKS)
            elif silence >= orders.end_after:
                report = threading.Thread(target=_report, args=(orders,), daemon=True)
                report.start()
                report.join(REPORT_TIME)
                process.kill()
                return
            silence += PAUSE


def _read_into(lines: queue.SimpleQueue[bytes]) -> None:
    for line in sys.stdin.buffer:
        lines.put(line)
    os._exit(0)  # at once: whoever reads the stderr of the watched process waits for this one, too


def _report(orders: Orders) -> None:
    with contextlib.suppress(OSError):
        os.write(2, f"{orders.error}\n".encode())
    if orders.log_file and os.path.isfile(orders.log_file):
        with contextlib.suppress(OSError), open(orders.log_file, "a", encoding="utf-8") as file:
            file.write(f"{time.strftime('%Y-%m-%d %H:%M:%S')},000 ERROR vsr.processes.hangs: {orders.error}\n")


if __name__ == "__main__":
    with contextlib.suppress(psutil.NoSuchProcess):
        watch(psutil.Process(int(sys.argv[1])))
    os._exit(0)  # a regular exit would wait for the lock of stdin, which the reading thread holds
