"""Block signals, on systems that support it."""

import contextlib
import signal
import sys
from collections.abc import Collection, Iterator
from multiprocessing import resource_tracker


@contextlib.contextmanager
def blocked(signals: Collection[signal.Signals]) -> Iterator[None]:
    """Delay signals until the end of this block. Processes started in it inherit the signal mask and keep it."""
    if sys.platform == "win32":
        yield
        return
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def start_resource_tracker(signals: Collection[signal.Signals]) -> None:
    """Start the resource tracker of ``multiprocessing`` with these signals blocked, unless it is already running.

    Call this before you start processes by forkserver or spawn inside ``blocked``. Otherwise the first process starts
    the tracker there, which unblocks SIGINT and SIGTERM (python/cpython#127586).
    """
    if sys.platform != "win32":
        with blocked(signals):
            resource_tracker.ensure_running()


def start_fork_server(preload: list[str], signals: Collection[signal.Signals]) -> None:
    """Start the fork server, unless it is running. It imports ``preload`` and has these signals blocked."""
    from multiprocessing import forkserver  # not available on every system

    forkserver.set_forkserver_preload(preload)
    start_resource_tracker(signals)
    with blocked(signals):
        forkserver.ensure_running()


def unblock(signals: Collection[signal.Signals]) -> None:
    """Unblock signals that this process has inherited as blocked."""
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_UNBLOCK, signals)
