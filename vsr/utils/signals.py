"""Block signals, on systems that support it."""

import contextlib
import signal
import sys
from collections.abc import Collection, Iterator


@contextlib.contextmanager
def blocked(signals: Collection[signal.Signals]) -> Iterator[None]:
    """Delay signals until the end of this block; processes started in it inherit the block permanently."""
    if sys.platform == "win32":
        yield
        return
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def unblock(signals: Collection[signal.Signals]) -> None:
    """Unblock signals that this process has inherited as blocked."""
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_UNBLOCK, signals)
