"""Restart forked workers that hang before they start to work."""

import logging
import multiprocessing.context
import platform
import sys
from collections.abc import Callable
from typing import Any, ClassVar

from vsr.processes import dist

assert sys.platform != "win32", "there is no fork"

log = logging.getLogger(__name__)

PATIENCE = 10.0  # seconds for a worker to start, which takes milliseconds; doubled for each further attempt
TRIES = 4
_POLL = 0.5  # seconds between checks whether a silent worker is alive

_logged = False  # log only once per process


class ForkedWorker(multiprocessing.context.ForkProcess):
    """A forked process that starts to work after a handshake with its parent; one that does not answer is replaced.

    Under CPython before 3.11.10 a child may wait forever for a lock that another thread held during the fork
    (python/cpython#112275). At that point it has taken nothing from any queue, so another process can do its work.
    """

    _heard: Any
    _go: Any

    def answer(self) -> None:
        """Report to the parent that this process runs, and wait for its confirmation."""
        self._heard.release()
        self._go.acquire()

    @staticmethod
    def _Popen(process: Any) -> Any:  # noqa: N802 (multiprocessing's own name)
        for attempt in range(TRIES):
            process._heard, process._go = (multiprocessing.get_context("fork").Semaphore(0) for _ in range(2))
            child: Any = multiprocessing.context.ForkProcess._Popen(process)
            seconds = min(PATIENCE, dist.patience() / 8) * 2**attempt  # other ranks are waiting, too
            if _runs(child, process._heard, seconds) or attempt == TRIES - 1:
                break
            child.kill()
            child.wait()
            child.close()
            _report(child.pid)
        process._go.release()
        return child


class WatchedForkContext(multiprocessing.context.ForkContext):
    """The multiprocessing context 'fork' with ``ForkedWorker`` processes."""

    Process: ClassVar[Callable[..., Any]] = ForkedWorker  # type: ignore[assignment]


def _runs(child: Any, heard: Any, seconds: float) -> bool:
    """Return whether a child has answered in time, or has exited, which its loader will detect."""
    for _ in range(max(1, round(seconds / _POLL))):
        if heard.acquire(timeout=min(_POLL, seconds)) or child.poll() is not None:
            return True
    return False


def _report(pid: int) -> None:
    global _logged
    if _logged:
        return
    _logged = True
    known = ", which is fixed in 3.11.10 and 3.12" if sys.version_info < (3, 11, 10) else ""
    log.error(  # other ranks only log errors
        "loader: a worker (process %d) hung in fork and was restarted: a problem of threads and fork in Python "
        "%s%s. datasets.*.worker_start_method: forkserver avoids it", pid, platform.python_version(), known,
    )  # fmt: skip
