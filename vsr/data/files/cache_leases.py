"""Bookkeeping of the video cache: identify videos, lease the ones in use, and evict the least recently used."""

import contextlib
import hashlib
import json
import logging
import os
import re
import shutil
import uuid
from collections.abc import Iterable, Iterator
from pathlib import Path

from filelock import FileLock, Timeout

from vsr.data.worker_status import note_work
from vsr.utils.files import atomic_write, file_version, read_json, temporary_beside
from vsr.utils.own_files import is_cache_folder
from vsr.utils.provenance import content_hash
from vsr.utils.text import amount

log = logging.getLogger(__name__)

RECORD = "video.json"  # description of the frames in a video's folder
_LEASES = ".leases"  # two files per process: NAME.lock is locked while it runs, NAME.txt lists its folders
_REMOVED = ".old."
_NEW = ".new."
_FRAME = re.compile(r"\d{8}\.\w+")
_DISK_MARGIN = 2  # noisy frames take up to twice their estimated size, and a run needs the disk, too
_POLL = 0.1  # seconds between checks while another process decodes

_own: dict[Path, "_Lease"] = {}  # leases of this process, by cache folder


def size_limit(root: Path) -> float:
    """Return the size limit for cached frames in bytes: $VSR_CACHE_GB, or half of the disk."""
    text = os.environ.get("VSR_CACHE_GB")
    if not text:
        return shutil.disk_usage(root).total / 2
    try:
        limit = float(text) * 1e9
    except ValueError:
        limit = -1.0
    if not limit >= 0:
        raise ValueError(f"VSR_CACHE_GB: expected a number of gigabytes, got '{text}'. Correct or remove it.")
    return limit


def lease(root: Path, names: Iterable[str]) -> None:
    """Protect folders of the cache from removal while this process, or a worker that it has forked, is running."""
    own = _own.get(root)
    new = set(names) - (own.names if own else set())
    if own is not None and not new and own.list.exists():
        return
    try:
        with _locked(root):
            if own is None or not own.list.exists():  # first call, or the cache was deleted
                new |= own.names if own else set()
                own = _own[root] = _Lease(root)
            own.add(new)
    except OSError:
        if os.access(root, os.W_OK):
            raise  # otherwise the cache is read-only


class Room:
    """Makes room for the videos of one set, without reading the whole cache for each of them.

    Args:
        root: The cache.
        expected: The total bytes of the frames that are not cached yet; 0: unknown.
    """

    def __init__(self, root: Path, expected: float = 0) -> None:
        self._root = root
        self._expected = expected
        self._taken = 0.0
        self._left = -1.0  # bytes left of the room that was made

    def take(self, needed: float) -> None:
        """Make sure that there is room for the frames of a video."""
        has_room = needed <= self._left and needed <= shutil.disk_usage(self._root).free  # other processes write, too
        if not has_room:
            # Once the set exceeds the expected size, double its room each time, so that a few calls suffice.
            rest = self._expected - self._taken if self._expected > self._taken else self._taken
            asked = max(needed, rest)
            self._left = max(asked, make_room(self._root, asked))
        self._left -= needed
        self._taken += needed


def make_room(root: Path, needed: float) -> float:
    """Remove the least recently used frames until ``needed`` bytes fit below the limit, and on the disk.

    Videos in use by a running process are kept, and so is every folder with a file of the user's.

    Returns:
        The bytes that fit now.
    """
    limit = size_limit(root)
    remove_leftovers(root)
    victims: list[Path] = []
    with _locked(root):
        found = [_entry(path) for path in root.iterdir() if _is_of_a_video(path)]
        below_limit = limit - sum(size for _, size, _ in found)
        free: float = shutil.disk_usage(root).free
        used = _used(root)
        for _, size, path in sorted(found):
            if needed <= min(below_limit, free / _DISK_MARGIN):
                break
            if path.name not in used and _has_only_frames(path):
                victims.append(path.rename(path.with_name(_REMOVED + path.name)))
                below_limit += size
                free += size
    if victims:
        log.info("%s: removed the frames of %s, the least recently used ones", root, amount(len(victims), "video"))
    for path in victims:
        shutil.rmtree(path, ignore_errors=True)
        note_work()
    return min(below_limit, free / _DISK_MARGIN)


def new_frames(folder: Path) -> Path:
    """Return the folder in which the holder of the ``decoding`` lock collects new frames for ``folder``."""
    return folder.with_name(_NEW + folder.name)


@contextlib.contextmanager
def decoding(folder: Path) -> Iterator[None]:
    """Lock a folder for decoding. The wait for the lock is no hang as long as its holder keeps writing frames."""
    lock = _lock_of(folder)
    growing = temporary_beside(new_frames(folder))
    changed = None
    while True:
        with contextlib.suppress(Timeout):
            held = lock.acquire(timeout=_POLL)
            break
        with contextlib.suppress(OSError):
            before = changed
            changed = growing.stat().st_mtime_ns
            if changed != before:
                note_work()
    with held:
        yield


def remove_leftovers(root: Path) -> None:
    """Remove the hidden folders of processes that were killed while they decoded or removed frames."""
    for path in root.glob(".*"):
        _, is_new, name = path.name.partition(_NEW)
        if path.name.startswith(_REMOVED):
            shutil.rmtree(path, ignore_errors=True)
        elif is_new and path.is_dir():
            with contextlib.suppress(OSError), _lock_of(root / name).acquire(timeout=0):  # Timeout is an OSError
                shutil.rmtree(path, ignore_errors=True)


def _lock_of(folder: Path) -> FileLock:
    return FileLock(f"{folder}.lock")


def write_record(folder: Path, **facts: object) -> None:
    """Add facts to the record of a folder of frames."""
    with atomic_write(folder / RECORD, "w", durable=False) as file:  # lost facts can be recomputed
        json.dump(read_record(folder) | facts, file)


def read_record(folder: Path) -> dict[str, object]:
    """Return the record of a folder of frames; empty if it is missing or unreadable."""
    return read_json(folder / RECORD, dict)


class _Lease:
    """The folders used by this process. The operating system releases the lock when the process exits."""

    def __init__(self, root: Path) -> None:
        (root / _LEASES).mkdir(parents=True, exist_ok=True)
        name = f"{os.getpid()}-{uuid.uuid4().hex[:8]}"
        self.list = root / _LEASES / f"{name}.txt"
        self._lock = FileLock(root / _LEASES / f"{name}.lock", thread_local=False)
        self._lock.acquire()
        self.names: set[str] = set()

    def add(self, names: set[str]) -> None:
        with self.list.open("a", encoding="utf-8") as file:
            file.write("".join(f"{name}\n" for name in sorted(names)))
        self.names |= names


def _locked(root: Path) -> FileLock:
    root.mkdir(parents=True, exist_ok=True)
    return FileLock(root / ".lock")


def _used(root: Path) -> set[str]:
    """Return the folders in use by running processes, and remove the leases of processes that have exited."""
    used: set[str] = set()
    own = _own.get(root)
    for path in (root / _LEASES).glob("*.txt"):
        guard = path.with_suffix(".lock")
        if own is None or path != own.list:
            lock = FileLock(guard, thread_local=False)
            try:
                lock.acquire(timeout=0)
            except Timeout:  # the process is running
                pass
            else:
                lock.release()
                path.unlink(missing_ok=True)
                guard.unlink(missing_ok=True)
                continue
        used |= set(path.read_text(encoding="utf-8").split("\n"))
    return used


def _is_of_a_video(path: Path) -> bool:
    """Return whether vsr has made a folder: $VSR_CACHE/frames may also hold the user's own folders."""
    if path.name.startswith(".") or not path.is_dir():
        return False
    return is_cache_folder(path) or "bytes" in read_record(path)  # the record may be lost


def _has_only_frames(folder: Path) -> bool:
    return all(name == RECORD or name[0] == "." or _FRAME.fullmatch(name) for name in os.listdir(folder))


def _entry(folder: Path) -> tuple[float, float, Path]:
    """Return when a folder of frames was last used, its size, and its path."""
    size = read_record(folder).get("bytes")
    if not isinstance(size, int | float):  # the record is lost
        with os.scandir(folder) as entries:
            size = sum(entry.stat().st_size for entry in entries)
    return folder.stat().st_mtime, size, folder


# --- the identity of a video -----------------------------------------------------------------------


def identity(path: Path, memory: Path) -> str:
    """Return ``content_hash`` of a file, cached in a folder until the file changes.

    Args:
        memory: The folder that caches the hashes, in one small file per video.
    """
    facts = (os.path.realpath(path), *file_version(path))
    known = memory / hashlib.sha256("\0".join(map(str, facts)).encode(errors="surrogateescape")).hexdigest()[:32]
    try:
        found = known.read_text(encoding="ascii")
    except (OSError, ValueError):
        found = ""
    if len(found) != 64:
        found = content_hash(path)
        with contextlib.suppress(OSError):  # the cache may be read-only
            memory.mkdir(parents=True, exist_ok=True)
            with atomic_write(known, "w", durable=False) as file:
                file.write(found)
    return found


def first_name(file: Path, proposal: str) -> str:
    """Return the name stored in ``file``. The first process to call this stores its ``proposal`` there."""
    if name := _stored_name(file):
        return name
    with contextlib.suppress(OSError):  # the cache may be read-only
        file.parent.mkdir(parents=True, exist_ok=True)
        with FileLock(file.parent / ".lock"):
            if name := _stored_name(file):
                return name
            with atomic_write(file, "w", durable=False) as out:
                out.write(proposal)
    return proposal


def _stored_name(file: Path) -> str:
    """Return the name in a file; '' if it is missing, or a power failure has emptied it."""
    try:
        return file.read_text(encoding="utf-8").strip("\0")
    except OSError:
        return ""
