"""A DataLoader that reports which sample a worker died, hung or failed at, and leaves no worker behind.

The second half of the file starts the workers, by fork, forkserver or spawn.
"""

import bdb
import contextlib
import functools
import itertools
import logging
import multiprocessing.connection
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from multiprocessing.context import BaseContext
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import cv2
import torch
from torch import distributed as torch_dist
from torch.utils.data import DataLoader, Dataset, get_worker_info

from vsr.data import worker_status as activity
from vsr.data.files.video_cache import use_videos, videos_in_use
from vsr.data.worker_status import prefixed
from vsr.processes import logs, orphans
from vsr.processes.errors import IN_A_WORKER, users_error
from vsr.utils import torch_private
from vsr.utils.allocator import keep_freed_memory
from vsr.utils.breakpoints import on_breakpoint
from vsr.utils.progress import note_progress
from vsr.utils.run_snapshot import ForWorker
from vsr.utils.signals import blocked, start_fork_server, start_resource_tracker, unblock

log = logging.getLogger(__name__)

POLL = 1.0  # seconds between checks of workers while waiting for a batch
FEWEST_POLLS = 10  # check the workers at least this often within one timeout
GRACE = 1.0  # seconds for workers to exit by themselves when the loader is closed
LAST_SECONDS = 20  # how long a worker continues after a signal to stop
SHARE = 0.7  # a loader times out at this fraction of dist.timeout, before other ranks, as it can name the sample
# Schedulers and terminals send these to all processes of a job. The workers survive them, because the main process
# still needs batches.
_SIGNALS = [number for number in signal.Signals if number.name in ("SIGINT", "SIGTERM", "SIGUSR1", "SIGHUP")]


class WorkerError(RuntimeError):
    """A worker died, or returned no batch in time."""


class WatchedLoader(DataLoader[Any]):
    """A DataLoader that knows what its workers are doing. Supports one iteration at a time.

    Args:
        dataset: Data set to load from.
        key: Key of its section, such as 'train' in datasets.train, for error messages.
        num_workers: Worker processes; 0: none.
        method: Start method, see ``start_method``; None: the fastest one that is safe.
        timeout: Seconds to wait for a batch from the workers.
        prefetch_factor: Number of prefetched batches per worker.
        arguments: Further arguments of DataLoader.
    """

    def __init__(
        self, dataset: Dataset[Any], *, key: str, num_workers: int, timeout: float, prefetch_factor: int,
        method: str | None = None, **arguments: Any,
    ) -> None:  # fmt: skip
        self.items = dataset
        self._key, self._patience = f"datasets.{key}", timeout
        self._asked = method
        self._running: Any = None
        if num_workers:
            context = context_of(start_method(method))
            self._activity = activity.Activity(num_workers, context)
            in_main = threading.current_thread() is threading.main_thread()
            inherited = _Inherited(logs.file_in_use(), videos_in_use())
            arguments |= {
                "num_workers": num_workers,
                "prefetch_factor": prefetch_factor,
                "timeout": min(POLL, timeout / FEWEST_POLLS),
                "worker_init_fn": functools.partial(_start, self._activity, inherited, die_with_parent=in_main),
                "multiprocessing_context": context,
            }
        super().__init__(_Named(dataset, self._key), **arguments)

    def __iter__(self) -> Iterator[Any]:  # type: ignore[override]
        if not self.num_workers:
            yield from super().__iter__()
            return
        batches = self._running = self._started()
        _stop_raising_in_the_middle_of_anything(batches)
        done = False
        count = 0
        try:
            while True:
                try:
                    batch = self._next(batches)
                except StopIteration:
                    done = True
                    return
                except Exception as error:
                    if not isinstance(error, bdb.BdbQuit) and users_error(error) is None:
                        raise
                    of_worker = error
                    break
                count += 1
                yield batch
        finally:
            if not (done and self.persistent_workers):
                self.close()

        rest = self._loaded_here(count)
        if isinstance(of_worker, bdb.BdbQuit):
            log.info("%s: a worker has met a breakpoint, so the samples are now loaded without workers", self._key)
            yield from rest
        else:
            next(rest, None)  # reload here to raise the user's original error; the worker sent only its text
            raise of_worker

    def _loaded_here(self, first: int) -> Iterator[Any]:
        """Yield the batches from the number ``first`` on, loaded in this process."""
        assert self.batch_sampler is not None
        for items in itertools.islice(self.batch_sampler, first, None):
            yield self.collate_fn([self.dataset[item] for item in items])

    def _started(self) -> Any:
        """Start the workers, or the next epoch of persistent ones."""
        try:
            with blocked(_SIGNALS):  # a worker unblocks them in ``_begin``, when it has its handlers
                return super().__iter__()
        except Exception as error:  # objects that cannot be pickled raise many kinds
            method = self.multiprocessing_context.get_start_method()
            if method == "fork" or isinstance(error, OSError | MemoryError):
                raise
            fault = f"{self._key}: its data set cannot be sent to workers by {method} ({type(error).__name__}: {error})"
            forks = "fork" in multiprocessing.get_all_start_methods()
            if self._asked is not None or not forks or sys.platform == "darwin":
                raise ValueError(
                    f"{fault}. Define its classes in a module, remove open files from it, or set "
                    f"{'worker_start_method: fork' if forks else 'num_worker_per_gpu: 0'}."
                ) from error
            log.info("%s; using fork, which may hang with NCCL", fault)
        self.multiprocessing_context = context_of("fork")
        with blocked(_SIGNALS):
            return super().__iter__()

    def close(self) -> None:
        """Stop the workers; kill those that do not exit by themselves."""
        running, self._running, self._iterator = self._running, None, None
        if running is None or not torch_private.knows_workers(running):  # PyTorch then stops the workers itself
            return
        killer = threading.Timer(GRACE, _kill, [running._workers])
        killer.daemon = True
        with contextlib.suppress(RuntimeError):  # threads cannot be started while the interpreter exits
            killer.start()
        try:
            running._shutdown_workers()  # otherwise this would wait up to 10 seconds for each of them
        finally:
            killer.cancel()
            _kill(running._workers)
            for worker in running._workers:
                worker.join(timeout=GRACE)
            _join_feeders(running)

    def _next(self, batches: Any) -> Any:
        waited = 0.0  # a sum of polls, because a clock would also count the time while the job is suspended
        work = self._activity.work_done()
        while True:
            try:
                return next(batches)
            except (RuntimeError, EOFError, OSError) as error:
                if "in DataLoader worker process" in str(error).partition("\n")[0]:  # an error of the data set
                    raise
                late = "DataLoader timed out" in str(error)
                # The error may arrive slightly before the worker's death can be detected.
                if (dead := self._dead(batches, wait=0.0 if late else 0.2)) is not None:
                    raise WorkerError(dead) from error
                if not late:
                    raise
                waited += self.timeout
                if work != self._activity.work_done():  # a heartbeat: a worker is decoding a video again
                    work = self._activity.work_done()
                    waited = 0.0
                    note_progress()
                if waited >= self._patience:
                    raise WorkerError(self._hanging(batches, waited)) from None

    def _dead(self, batches: Any, *, wait: float) -> str | None:
        """Describe which worker has died, and at which sample; None if all are alive, or if that is unknown."""
        if not torch_private.knows_workers(batches):
            return None
        end = time.monotonic() + wait
        while not (dead := [i for i, worker in enumerate(batches._workers) if worker.exitcode is not None]):
            if time.monotonic() > end:
                return None
            time.sleep(0.01)
        number, worker = dead[0], batches._workers[dead[0]]
        how, advice = _death(worker.exitcode)
        doing = self._activity.of(number)
        at = f"at {doing}" if doing else "between two samples"
        return f"{self._key}: {_worker_name(batches, number)} {how} {at}. {advice}"

    def _hanging(self, batches: Any, waited: float) -> str:
        """Describe what the workers are doing, for the error when no batch arrives in time."""
        doing = [(i, self._activity.of(i)) for i in range(self.num_workers)]
        busy = sorted(((i, what) for i, what in doing if what), key=lambda pair: -pair[1].seconds)
        activities = "; ".join(
            f"{_worker_name(batches, i)} has been working on {what} for {what.seconds:.0f} s" for i, what in busy
        )
        return (
            f"{self._key}: expected a batch from the workers within {self._patience:g} s (datasets.*.timeout, and less "
            f"than dist.timeout), got none in {waited:.0f} s: {activities or 'none of them is working on a sample'}. "
            "Check that file and its disk or network, or raise the timeout."
        )


class _Named(Dataset[Any]):
    """Wraps a data set to prefix errors with its key and the worker's number; workers record their current sample."""

    def __init__(self, dataset: Any, key: str) -> None:
        self.dataset, self._key = dataset, key

    def __getstate__(self) -> dict[str, Any]:
        return {"_snapshot": ForWorker(), **vars(self)}  # unpickled first: a worker imports classes from it

    def __len__(self) -> int:
        return len(self.dataset)

    def __getitem__(self, item: Any) -> Any:
        text = "index {}, draw {}".format(*item) if isinstance(item, tuple) else f"item {item}"
        worker = get_worker_info()
        where = self._key if worker is None else f"{self._key} (worker {worker.id})"
        activity.begin(text)
        try:
            with prefixed(where):
                return self.dataset[item]
        except bdb.BdbQuit:
            raise
        except Exception as error:
            if worker is not None and (own := users_error(error)):
                own.add_note(IN_A_WORKER)
                raise own from own.__cause__
            if isinstance(error, ValueError | OSError):
                raise
            # A bug in the data set, or insufficient memory.
            raise RuntimeError(f"{where}: {text}: {type(error).__name__}: {error}") from error
        finally:
            activity.end()


def _stop_raising_in_the_middle_of_anything(batches: Any) -> None:
    """Keep PyTorch from raising an error at an arbitrary moment when a worker dies: ``_next`` detects it soon."""
    if torch_private.knows_workers(batches) and batches._worker_pids_set:
        torch_private.remove_worker_pids(id(batches))
        batches._worker_pids_set = False


def _worker_name(batches: Any, number: int) -> str:
    if not torch_private.knows_workers(batches):
        return f"worker {number}"
    return f"worker {number} (process {batches._workers[number].pid})"


def _kill(workers: list[Any]) -> None:
    for worker in workers:
        if worker.is_alive():
            worker.kill()


def _join_feeders(batches: Any) -> None:
    """Wait for the threads that have fed the closed queues, which PyTorch leaves running.

    Such a thread may be the last owner of a semaphore. If the process exits while the thread removes it, Python warns
    of a leak.
    """
    for queue in (*batches._index_queues, batches._worker_result_queue):
        if queue._closed and queue._thread is not None:
            queue._thread.join(timeout=GRACE)


def _death(code: int) -> tuple[str, str]:
    """Describe how a worker ended, by its exit code, with advice."""
    less = "lower num_worker_per_gpu, num_prefetch_queue or batch_size_per_gpu"
    if code >= 0:
        return f"exited by itself (exit status {code})", "See its output."
    name = signal.Signals(-code).name if -code in set(signal.Signals) else f"signal {-code}"
    if name == "SIGKILL":
        return "was killed (SIGKILL)", f"The system does this when memory runs out: {less}."
    if name == "SIGBUS":
        advice = f"Shared memory ran out ({less}, or give the container more), or a file was truncated while open."
        return "was killed (SIGBUS)", advice
    if name == "SIGALRM":  # see _start
        advice = "The run's step took longer than that: request the stop earlier, before the system's own limit."
        return f"had been asked to stop {LAST_SECONDS} s before", advice
    return f"was killed ({name})", "A damaged file may cause this: check it, or exclude it."


# --- starting a worker --------------------------------------------------------------------------------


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
        start_fork_server(["vsr.data.loading.workers"], _SIGNALS)
    else:
        start_resource_tracker(_SIGNALS)
    return multiprocessing.get_context(method)


class _Inherited(NamedTuple):
    """State that a forked worker shares with its parent, and that other workers must be given.

    Args:
        log_file: Log file of the parent; None: it only logs to the screen.
        videos: Videos opened by the parent.
    """

    log_file: Path | None
    videos: dict[str, Any]


def _start(notes: activity.Activity, inherited: _Inherited, worker: int, *, die_with_parent: bool) -> None:
    """Initialise a worker: restrict it to one core, and ignore signals that the main process handles."""
    try:
        _prepare(notes, worker, die_with_parent=die_with_parent)
    finally:
        _begin(inherited)


def _prepare(notes: activity.Activity, worker: int, *, die_with_parent: bool) -> None:
    notes.note_as(worker)
    if die_with_parent:
        orphans.die_with_parent()
    cv2.setNumThreads(0)
    torch.set_num_threads(1)
    keep_freed_memory()
    on_breakpoint(_leave_to_main_process)
    # Ctrl-C reaches all processes of a terminal, but the main one still needs batches.
    for number in signal.Signals:
        if number.name in ("SIGINT", "SIGUSR1", "SIGHUP", "SIGBREAK"):
            signal.signal(number, signal.SIG_IGN)
    # A scheduler may signal all processes of a job at once; the main one needs batches to complete its step.
    if sys.platform != "win32":  # Windows terminates processes without a signal
        signal.signal(signal.SIGTERM, lambda *_: signal.alarm(LAST_SECONDS))


def _leave_to_main_process() -> NoReturn:
    """Raise BdbQuit, as pdb does without a terminal. The main process then loads the sample itself."""
    raise bdb.BdbQuit


def _begin(inherited: _Inherited) -> None:
    """Let a worker log, exit and handle signals like a forked one, whatever its start method."""
    unblock(_SIGNALS)
    # The OS does not kill this worker with the run if its parent is the fork server, or if the run is already dead.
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
    multiprocessing.connection.wait([sentinel])
    os._exit(1)
