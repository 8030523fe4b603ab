"""Start the workers of a loader by fork, forkserver or spawn."""

import multiprocessing
import os
import signal
import sys
import threading
from contextlib import AbstractContextManager
from multiprocessing.connection import wait
from multiprocessing.context import BaseContext
from pathlib import Path
from typing import Any, NamedTuple

from torch import distributed as torch_dist

from vsr.data.files.video_cache import use_videos, videos_in_use
from vsr.processes import logs
from vsr.utils.signals import blocked, start_fork_server, start_resource_tracker, unblock

# Schedulers and terminals send these to all processes of a job. The workers survive them, because the main process
# still needs batches.
_SIGNALS = [number for number in signal.Signals if number.name in ("SIGINT", "SIGTERM", "SIGUSR1", "SIGHUP")]


def start_method(asked: str | None) -> str:
    """Return the start method for workers: ``asked``, or the fastest one that is safe here.

    fork shares all memory and takes milliseconds, but also copies locks that threads of NCCL may hold. So with NCCL,
    workers are forked from a server process without such threads (forkserver). Windows cannot fork, and on macOS
    libraries may crash after a fork: there workers are spawned.
    """
    known = multiprocessing.get_all_start_methods()
    if asked is not None and asked not in known:
        raise ValueError(f"worker_start_method: expected {' or '.join(known)} on this system, got {asked}.")
    if asked is not None:
        return asked
    on_gpus = torch_dist.is_initialized() and "nccl" in torch_dist.get_backend()
    wanted = "forkserver" if on_gpus else "fork"
    return wanted if wanted in known and sys.platform != "darwin" else "spawn"


def context_of(method: str) -> BaseContext:
    """Return the multiprocessing context for a start method."""
    if sys.platform != "win32" and method == "fork":
        from vsr.data.loading.forked_worker import WatchedForkContext

        return WatchedForkContext()
    if method == "forkserver":
        start_fork_server(["vsr.data.loading.workers", "cv2"], _SIGNALS)
    else:
        start_resource_tracker(_SIGNALS)
    return multiprocessing.get_context(method)


def shielded() -> AbstractContextManager[None]:
    """Start workers in this block. Their signals stay blocked until they have their handlers, and call ``begin``."""
    return blocked(_SIGNALS)


class Inherited(NamedTuple):
    """State that a forked worker shares with its parent, and that other workers must be given.

    Args:
        log_file: Log file of the parent; None: it only logs to the screen.
        videos: Videos opened by the parent.
    """

    log_file: Path | None
    videos: dict[str, Any]

    @classmethod
    def of_here(cls) -> "Inherited":
        """Return the state of this process."""
        return cls(logs.file_in_use(), videos_in_use())


def begin(inherited: Inherited) -> None:
    """Initialise a worker, so that with any start method it logs, exits and handles signals like a forked one."""
    unblock(_SIGNALS)
    # The system does not end this worker with the run if the fork server is its parent, or if the run is already dead.
    parent = multiprocessing.parent_process()
    if parent is not None and parent.pid != os.getppid():
        threading.Thread(target=_end_after, args=(parent.sentinel,), daemon=True).start()
    worker: Any = multiprocessing.current_process()
    if hasattr(worker, "answer"):
        worker.answer()
        return
    use_videos(inherited.videos)
    logs.setup()
    if inherited.log_file:
        logs.to_file(inherited.log_file)


def _end_after(sentinel: int) -> None:
    wait([sentinel])
    os._exit(1)
