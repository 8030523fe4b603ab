"""Stop the processes that torchrun started if torchrun itself is killed.

This file does not import torch: train.py calls it first of all, seconds before torch is loaded.
"""

import contextlib
import ctypes
import functools
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

MARK = "TORCHELASTIC_RUN_ID"  # set by torchrun for its processes, and inherited by their child processes
POLL = 2.0  # seconds between checks of the parent, on systems without a signal for its death
_SET_PARENT_DEATH_SIGNAL = 1  # PR_SET_PDEATHSIG of sys/prctl.h

_parent = (os.getpid(), os.getppid())  # (pid, parent's pid) at import; a forked process has a different parent


def by_torchrun() -> bool:
    return MARK in os.environ


def die_with_torchrun() -> None:
    """Kill this process when torchrun ends, if torchrun is its direct parent.

    If torchrun runs a script that starts this process in the background, the process survives the script as usual.
    """
    with contextlib.suppress(OSError):  # no /proc, or the parent has exited
        if MARK.encode() in Path(f"/proc/{os.getppid()}/environ").read_bytes():
            return
    if by_torchrun():
        die_with_parent()


def die_with_parent() -> None:
    """Kill this process when its parent ends. A parent that is killed cannot stop its children itself."""
    parent = _parent[1] if _parent[0] == os.getpid() else os.getppid()
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_SET_PARENT_DEATH_SIGNAL, signal.SIGKILL)
        _die_if_orphaned(parent)  # no signal is sent if the parent died before that call
    elif sys.platform != "win32":
        threading.Thread(target=_watch, args=(parent,), name="parent watch", daemon=True).start()


def stop_with_parent() -> Callable[[], object] | None:
    """Return a ``preexec_fn`` with which a child gets SIGTERM when the calling thread ends; None except on Linux."""
    if sys.platform != "linux":
        return None
    return functools.partial(ctypes.CDLL(None).prctl, _SET_PARENT_DEATH_SIGNAL, signal.SIGTERM)


def _watch(parent: int) -> None:
    while True:
        _die_if_orphaned(parent)
        time.sleep(POLL)


def _die_if_orphaned(parent: int) -> None:
    if sys.platform != "win32" and os.getppid() != parent:  # orphans get a new parent
        os.kill(os.getpid(), signal.SIGKILL)
