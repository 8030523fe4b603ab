"""Shared code for preparing data: output folders, atomic files, work in several processes.

The same command continues a killed run, with the same result as an uninterrupted one.
"""

import contextlib
import errno
import functools
import json
import logging
import multiprocessing
import multiprocessing.connection
import os
import signal
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path
from typing import Any, TypeVar

import cv2
import torch

from vsr.data.files.folders import is_litter
from vsr.data.files.roots import absolute, in_order
from vsr.media.images import IMAGE_SUFFIXES
from vsr.utils.archives import safe_unpack as safe_unpack
from vsr.utils.files import way_to
from vsr.utils.files import write_once as write_once
from vsr.utils.locks import LockedError, holding
from vsr.utils.parallel_map import map_in
from vsr.utils.progress import Progress
from vsr.utils.provenance import FOLDER_RECORD, FolderRecord, changed_settings, content_mark
from vsr.utils.signals import blocked
from vsr.utils.text import some

log = logging.getLogger(__name__)

LOCK = 1 << 14  # bytes that content_mark reads at each place
LOCK = ".vsr.lock"  # locked by the process that writes into the folder

_METHODS = multiprocessing.get_all_start_methods()

Job = TypeVar("Job")
Result = TypeVar("Result")


# --- the output folder ---------------------------------------------------------------------------


@contextlib.contextmanager
def target_folder(
    folder: str | Path, recipe: Mapping[str, Any], *, sources: Iterable[Path] = (), dry_run: bool = False
) -> Iterator[Path]:
    """Lock an output folder for the duration of the block, and yield its absolute path.

    The folder is created with its parents. Its ``vsr.json`` stores the recipe and, after the block has succeeded, that
    the folder is complete. A folder of an earlier run with the same recipe is continued.

    Args:
        folder: A new or empty folder, or that of an earlier run.
        recipe: Everything that affects the output, as JSON values.
        sources: The files that it is made from. After a complete run more may be added, but none may change.
        dry_run: Make the same checks, write nothing.

    Raises:
        ValueError: The folder has other content or another recipe, a source has changed, or another process writes
            into it.
        OSError: It is not writable.
    """
    path = absolute(folder)
    wanted = json.loads(json.dumps(dict(recipe)))
    home = os.path.realpath(path)
    real = functools.cache(lambda parent: way_to(parent, home))
    marks = {f"{real(file.parent)}/{file.name}": content_mark(file) for file in sources}
    _check_ours(path, wanted, marks)
    if dry_run:
        above = next(parent for parent in (path, *path.parents) if parent.exists())
        if not os.access(above, os.W_OK | os.X_OK):
            raise _cannot_write(path, PermissionError(errno.EACCES, f"{above} is not writable"))
        yield path
        return
    lock = contextlib.ExitStack()
    try:
        path.mkdir(parents=True, exist_ok=True)
        lock.enter_context(holding(path / LOCK, what="preparation"))
    except LockedError as error:
        raise ValueError(
            f"{path}: expected exclusive access, but another process is writing into this folder. Wait for it."
        ) from error
    except OSError as error:
        raise _cannot_write(path, error) from error
    with lock:
        found = _check_ours(path, wanted, marks)  # after locking: another process may have been faster
        if not found:
            _write_recipe(path, wanted, {}, complete=False)
        yield path
        known = found.get("sources", {})  # stored after a success only: a damaged file may be replaced until then
        if not found.get("complete") or marks.keys() - known.keys():
            _write_recipe(path, wanted, known | marks, complete=True)


def images_in(folder: Path) -> tuple[str, ...]:
    """Return the names with the suffix of an image in a folder, in order, without hidden ones."""
    names = [name for name in os.listdir(folder) if not name.startswith(".")]
    return in_order([name for name in names if os.path.splitext(name)[1].lower() in IMAGE_SUFFIXES])


def _check_ours(path: Path, recipe: Mapping[str, Any], marks: Mapping[str, str]) -> dict[str, Any]:
    """Return an earlier run's ``vsr.json``, {} for a new folder; raise ValueError if the folder has other content."""
    if path.exists() and not path.is_dir():
        raise ValueError(f"{path}: expected a folder, got a file. Choose another name.")
    names = {entry.name for entry in path.iterdir()} if path.is_dir() else set()
    found = FolderRecord(path).read()
    if not isinstance(begun := found.get("recipe"), dict):
        others = sorted(n for n in names if n != LOCK and not n.startswith(f".{FOLDER_RECORD}.") and not is_litter(n))
        if others:
            raise ValueError(
                f"{path}: expected a new or empty folder, or that of an earlier run, got one with other files "
                f"({some(others)}). Choose another; nothing was changed."
            )
        return {}
    if changes := changed_settings(begun, recipe):
        raise ValueError(
            f"{path}: expected a folder that was started with the same arguments, but it has {changes}. "
            "Use these, or choose another folder."
        )
    if changed := [name for name, mark in marks.items() if found.get("sources", {}).get(name, mark) != mark]:
        files = [os.path.normpath(path.resolve() / name) for name in changed]
        raise ValueError(
            f"{path}: expected the files that it was made from, but {len(changed)} have changed since: "
            f"{some(files)}. Choose another folder, or remove this one."
        )
    return found


def _write_recipe(path: Path, recipe: Mapping[str, Any], marks: Mapping[str, str], *, complete: bool) -> None:
    entries = {"recipe": recipe, "complete": complete}
    if marks:
        entries["sources"] = marks
    try:
        FolderRecord(path).write(entries)
    except OSError as error:
        raise _cannot_write(path, error) from error


def _cannot_write(path: Path, error: OSError) -> OSError:
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return error  # has a complete message
    return OSError(error.errno, f"{path}: not writable: {error.strerror}. Choose another folder")


def run_jobs(
    work: Callable[[Job], Result], jobs: Sequence[Job], *, workers: int, what: str, unit: str = "images"
) -> list[Result]:
    """Return ``work(job)`` for every job, in order, and log the progress.

    The first error stops everything. Outputs of completed jobs are kept; those of killed ones do not exist if the jobs
    write through ``write_once``.

    Args:
        work: A module-level function (not a lambda), because it is sent to other processes.
        workers: Number of processes; 0: use only this one.
        what: Name of the work in the log.
        unit: Name of a job's output, in the plural.

    Raises:
        ChildProcessError: A process was killed from outside.
        Exception: The first one raised by ``work``.
    """
    if workers < 0:
        raise ValueError(f"workers: expected 0 or more, got {workers}.")
    progress = Progress(what, len(jobs), unit=unit)
    results: list[Result] = []
    alone = workers == 0 or len(jobs) < 2
    for result in map(work, jobs) if alone else _in_processes(work, jobs, min(workers, len(jobs))):
        results.append(result)
        progress.step()
    progress.end()
    return results


def _in_processes(work: Callable[[Job], Result], jobs: Sequence[Job], workers: int) -> Iterator[Result]:
    # not forked from this process, because forking a process with threads may hang
    context = multiprocessing.get_context("forkserver" if "forkserver" in _METHODS else "spawn")
    if "forkserver" in _METHODS:
        context.set_forkserver_preload(["cv2", "torch"])  # shared by all workers; their threads start at first use
        _start_server()
    pool = ProcessPoolExecutor(workers, mp_context=context, initializer=_start_worker)
    try:
        yield from map_in(pool, work, jobs, ahead=4 * workers)
    except BrokenProcessPool as error:
        raise ChildProcessError(
            errno.ECHILD,
            "a worker process was killed, perhaps for lack of memory. Run the same command again with fewer --workers",
        ) from error


def _start_server() -> None:
    """Start the process from which workers are forked, unless it runs, protected from Ctrl-C.

    If Ctrl-C stopped a worker before ``_start_worker``, the pool would kill the others in the middle of their work.
    """
    from multiprocessing import forkserver, resource_tracker  # not available on every system

    resource_tracker.ensure_running()  # first, because it unblocks signals when it starts
    with blocked({signal.SIGINT}):  # inherited by the new process
        forkserver.ensure_running()


def _start_worker() -> None:
    """Initialise a worker: one thread, ignore Ctrl-C, and exit with the parent."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C: jobs in progress are completed
    cv2.setNumThreads(1)
    torch.set_num_threads(1)
    parent = multiprocessing.parent_process()
    assert parent is not None

    def watch() -> None:
        multiprocessing.connection.wait([parent.sentinel])
        os._exit(1)

    threading.Thread(target=watch, daemon=True).start()
