"""Helpers for all commands that prepare data: output folders, worker processes, and estimates of disk space.

Repeating a command resumes a killed run, with the same result as an uninterrupted run.
"""

import contextlib
import errno
import functools
import json
import logging
import multiprocessing
import multiprocessing.connection
import os
import shutil
import signal
import statistics
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

import cv2

from vsr.data.files.folders import is_litter
from vsr.data.files.roots import absolute, in_order
from vsr.media.images import IMAGE_SUFFIXES, Frame, read_image
from vsr.media.png_pixels import encode_png
from vsr.utils.disk_space import BLOCK, announce_need, lack_of_files, spread
from vsr.utils.files import DISK_FULL, way_to
from vsr.utils.locks import LockedError, holding
from vsr.utils.parallel_map import map_in
from vsr.utils.progress import Progress, size_text
from vsr.utils.provenance import FOLDER_RECORD, FolderRecord, changed_settings, content_mark
from vsr.utils.signals import start_fork_server
from vsr.utils.text import amount, some
from vsr.utils.trash import remove, remove_tree

log = logging.getLogger(__name__)

LOCK = ".vsr.lock"  # locked by the process that writes into the folder

_METHODS = multiprocessing.get_all_start_methods()

Job = TypeVar("Job")
Result = TypeVar("Result")


# --- the output folder ---------------------------------------------------------------------------


@contextlib.contextmanager
def target_folder(
    folder: str | Path,
    recipe: Mapping[str, Any],
    *,
    sources: Iterable[Path] = (),
    byproducts: Collection[str] = (),
    dry_run: bool = False,
) -> Iterator[Path]:
    """Lock an output folder for the duration of the block, and yield its absolute path.

    The folder is created with its parents. Its ``vsr.json`` stores the recipe, and marks the folder as complete once
    the block has succeeded. An earlier run with the same recipe is resumed. If an earlier run has written no results,
    the folder counts as new.

    Args:
        folder: A new or empty folder, or that of an earlier run.
        recipe: Everything that affects the output, as JSON values.
        sources: The input files. A later run may add files, but must not change any. The exception is a run after a
            ValueError, so that the user can replace a damaged file.
        byproducts: Names in the folder that are not results, such as a report. If a complete run has written nothing
            else, a run with another recipe removes them.
        dry_run: Make the same checks, write nothing.

    Raises:
        ValueError: The folder has other content or another recipe, a source has changed, or another process writes
            into it.
        OSError: It is not writable.
    """
    path = absolute(folder)
    home = os.path.realpath(path)
    way_from_home = functools.cache(lambda parent: way_to(parent, home))
    marks = {f"{way_from_home(file.parent)}/{file.name}": content_mark(file) for file in sources}
    run = _Run(json.loads(json.dumps(dict(recipe))), marks)
    _run_to_continue(path, run, byproducts)
    if dry_run:
        above = next(parent for parent in (path, *path.parents) if parent.exists())
        if not os.access(above, os.W_OK | os.X_OK):
            raise _cannot_write(path, PermissionError(errno.EACCES, f"{above} is not writable"))
        yield path
        return
    with _locked(path):
        earlier = _run_to_continue(path, run, byproducts)  # again: another process may have been faster
        if earlier is None:
            remove_all(path / name for name in byproducts)
            earlier = _Run(run.recipe, {})
            earlier.write(path)
        _warn_of_removed_sources(path, earlier, run)
        begun = replace(earlier, sources=earlier.sources | marks)
        if begun != earlier:
            begun.write(path)
        try:
            yield path
        except ValueError:
            if begun != earlier:
                earlier.write(path)
            raise
        except OSError as error:
            if error.errno in DISK_FULL and error.strerror == os.strerror(error.errno):  # it names no folder yet
                raise OSError(error.errno, _disk_full(path, error)) from error
            raise
        if not begun.complete:
            replace(begun, complete=True).write(path)


@dataclass(frozen=True)
class _Run:
    """The content of ``vsr.json``. ``sources`` maps each input's path, relative to the folder, to its hash."""

    recipe: dict[str, Any]
    sources: dict[str, str]
    complete: bool = False

    @classmethod
    def read(cls, folder: Path) -> "_Run | None":
        entries = FolderRecord(folder).read()
        if not isinstance(entries.get("recipe"), dict):
            return None
        return cls(entries["recipe"], entries.get("sources", {}), bool(entries.get("complete")))

    def write(self, folder: Path) -> None:
        entries: dict[str, Any] = {"recipe": self.recipe, "complete": self.complete}
        if self.sources:
            entries["sources"] = self.sources
        try:
            FolderRecord(folder).write(entries)
        except OSError as error:
            raise _cannot_write(folder, error) from error


def _locked(path: Path) -> contextlib.ExitStack:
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
    return lock


def _run_to_continue(path: Path, run: _Run, byproducts: Collection[str]) -> _Run | None:
    """Return the earlier run in a folder, None if it counts as new; raise ValueError if it has other content."""
    if path.exists() and not path.is_dir():
        raise ValueError(f"{path}: expected a folder, got a file. Choose another name.")
    names = os.listdir(path) if path.is_dir() else []
    content = {name for name in names if name != LOCK and not name.startswith(f".{FOLDER_RECORD}.")}
    content = {name for name in content if not is_litter(name)}
    earlier = _Run.read(path)
    if earlier is None:
        if content:
            raise ValueError(
                f"{path}: expected a new or empty folder, or that of an earlier run, got one with other files "
                f"({some(sorted(content))}). Choose another; nothing was changed."
            )
        return None
    changes = changed_settings(earlier.recipe, run.recipe)
    changed_sources = [name for name, mark in run.sources.items() if earlier.sources.get(name, mark) != mark]
    if not changes and not changed_sources:
        return earlier
    results = content - {FOLDER_RECORD, *(byproducts if earlier.complete else ())}
    if not results:
        return None
    if changes:
        raise ValueError(
            f"{path}: expected a folder that was started with the same arguments, but it has {changes}. "
            "Use these, or choose another folder."
        )
    raise ValueError(
        f"{path}: expected the files that it was made from, but {len(changed_sources)} have changed since: "
        f"{some(_source_paths(path, changed_sources))}. Choose another folder, or remove this one."
    )


def _warn_of_removed_sources(path: Path, earlier: _Run, run: _Run) -> None:
    unused = _source_paths(path, [name for name in earlier.sources if name not in run.sources])
    if removed := [file for file in unused if not os.path.exists(file)]:
        log.warning(
            "%s: still has what was made from %s that no longer exist: %s. To drop that, remove the folder and run "
            "the command again", path, amount(len(removed), "file"), some(removed),
        )  # fmt: skip


def _source_paths(folder: Path, names: Iterable[str]) -> list[str]:
    home = folder.resolve()
    return [os.path.normpath(home / name) for name in names]


def remove_all(paths: Iterable[Path]) -> None:
    for path in paths:
        if path.is_dir():
            remove_tree(path)
        else:
            remove(path)


def images_in(folder: Path) -> tuple[str, ...]:
    """Return the names with the suffix of an image in a folder, in order, without hidden ones."""
    names = [name for name in os.listdir(folder) if not name.startswith(".")]
    return in_order([name for name in names if os.path.splitext(name)[1].lower() in IMAGE_SUFFIXES])


def _disk_full(path: Path, error: OSError) -> str:
    free = lack_of_files(path, 1) or f"{size_text(shutil.disk_usage(path).free)} are free"
    return (
        f"{path}: no space left on the disk ({error.strerror}), {free}. "
        "Earlier files are complete. Free some space and start the same command again"
    )


def _cannot_write(path: Path, error: OSError) -> OSError:
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return error  # has a complete message
    return OSError(error.errno, f"{path}: not writable: {error.strerror}. Choose another folder")


def run_jobs(
    work: Callable[[Job], Result], jobs: Sequence[Job], *, workers: int, what: str, unit: str = "images"
) -> list[Result]:
    """Return ``work(job)`` for every job, in order, and log the progress.

    The first error stops all jobs. The outputs of completed jobs are kept. A killed job leaves no partial output if it
    writes through ``write_once``.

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
        # If Ctrl-C stopped a worker before ``_start_worker``, the pool would kill the others during their work.
        start_fork_server(["cv2"], {signal.SIGINT})  # safe to preload: its threads start at first use
    pool = ProcessPoolExecutor(workers, mp_context=context, initializer=_start_worker)
    try:
        yield from map_in(pool, work, jobs, ahead=4 * workers)
    except BrokenProcessPool as error:
        raise ChildProcessError(
            errno.ECHILD,
            "a worker process was killed, perhaps for lack of memory. Run the same command again with fewer --workers",
        ) from error


def _start_worker() -> None:
    """Initialise a worker: one thread, ignore Ctrl-C, and exit with the parent."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C: jobs in progress are completed
    cv2.setNumThreads(1)
    parent = multiprocessing.parent_process()
    assert parent is not None

    def watch() -> None:
        multiprocessing.connection.wait([parent.sentinel])
        os._exit(1)

    threading.Thread(target=watch, daemon=True).start()


# --- disk space ---------------------------------------------------------------------------------------

SAMPLES = 6
SIDE = 512  # side in pixels of the centre crop that is encoded for this estimate
RAW_BYTES = 3  # of a pixel


def announce_images(
    target: Path, sources: Sequence[Path], *, images: int, pixels: int, lmdb: str | None = None
) -> None:
    """Log the space for PNG files that are cut or reduced from ``sources``, or for their LMDB in the encoding ``lmdb``.

    Args:
        images: The number of all new images.
        pixels: The pixels of these files, in total.
    """
    per_pixel = RAW_BYTES if lmdb == "raw" else _png_bytes_per_pixel(sources)
    unused_ends = images * BLOCK / 2
    announce_need(target, pixels * per_pixel + unused_ends, f"all its {images:,} images", files=0 if lmdb else images)


def no_room(folder: Path, needed: int, free: int, advice: str, what: str = "") -> OSError:
    """Return the error for a job that cannot fit on its disk."""
    text = f"{folder}: expected room for about {size_text(needed)}{what}, but {size_text(free)} are free. {advice}"
    return OSError(errno.ENOSPC, text)


def middle_of(picture: Frame, height: int, width: int) -> Frame:
    """Return the middle of a picture (h, w, c), of at most this size."""
    top = max(0, picture.shape[0] - height) // 2
    left = max(0, picture.shape[1] - width) // 2
    return picture[top : top + height, left : left + width]


def _png_bytes_per_pixel(sources: Sequence[Path]) -> float:
    ratios = []
    for source in spread(sources, SAMPLES):
        with contextlib.suppress(ValueError, OSError):  # the job itself reports a damaged image later
            middle = middle_of(read_image(source, most_bits=16), SIDE, SIDE)
            ratios.append(len(encode_png(middle)) / (middle.shape[0] * middle.shape[1]))
    return statistics.fmean(ratios or [RAW_BYTES])
