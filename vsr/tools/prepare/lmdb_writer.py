"""Build an LMDB from images and videos, in a folder beside the target that is renamed when it is complete.

    TARGET.lmdb.partial/   data.mdb       committed in batches
                           journal.jsonl  [key, size and date of its file, height, width] of each image
                           vsr.json       the arguments of the build, and at the end a digest of its sources
                           build.lock     locked by the process that builds it

A killed build resumes where it stopped. It keeps the images that are in both the journal and data.mdb, if their source
files have not changed.
"""

import contextlib
import errno
import hashlib
import json
import logging
import mmap
import os
import shutil
import sys
from collections.abc import Container, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, NamedTuple

import lmdb
import numpy as np

from vsr.data.files.lmdb_encodings import ENCODINGS, TILE, encode
from vsr.data.files.lmdb_reader import LmdbStorage, check_whole
from vsr.data.files.names import check_listable
from vsr.data.files.roots import absolute
from vsr.tools.prepare.jobs import no_room
from vsr.tools.prepare.lmdb_sources import ImageToStore, Sources, estimated_bytes, find_sources, read_sources, sample_of
from vsr.utils.files import DISK_FULL, atomic_write, take_place, way_to
from vsr.utils.locks import LockedError, holding
from vsr.utils.parallel_map import map_in
from vsr.utils.progress import Progress, size_text
from vsr.utils.provenance import FOLDER_RECORD, FolderRecord, changed_settings, content_mark
from vsr.utils.resources import processors
from vsr.utils.text import require_known
from vsr.utils.trash import remove

log = logging.getLogger(__name__)

COMPARED = 100  # images whose pixels are compared with their files at the end

_OURS = {"data.mdb", "lock.mdb", "journal.jsonl", FOLDER_RECORD, "build.lock", "meta_info.txt"}
HEADER_BYTES = 2 * mmap.PAGESIZE  # the two pages that LMDB writes when it creates data.mdb


@dataclass(frozen=True)
class Recipe:
    """The arguments of a build.

    Args:
        root: Folder of images, of image folders or of videos, at any depth; or a video file.
        target: The LMDB's folder; its name ends with .lmdb, as BasicSR requires.
        encoding: png (which BasicSR reads), tiles or raw; see ``vsr.data.files.lmdb_encodings``.
        tile: Approximate side of a tile in pixels.
        level: Compression level of PNGs, 0 to 9; None: the fastest to read.
        only: A text file with the clips or images to include.
        cut: The arguments of the cuts, if images are cut into parts.
    """

    root: str
    target: str
    encoding: str = "png"
    tile: int = TILE
    level: int | None = None
    only: str | None = None
    cut: Mapping[str, Any] | None = None

    def __post_init__(self) -> None:
        require_known("encoding", ENCODINGS, self.encoding)
        if self.tile < 16:
            raise ValueError(f"tile: expected 16 pixels or more, got {self.tile}.")
        if self.level is not None and not 0 <= self.level <= 9:
            raise ValueError(f"level: expected 0 to 9, got {self.level}.")
        if not self.target.rstrip("/").endswith(".lmdb"):
            raise ValueError(f"target: expected a name that ends with .lmdb, got '{self.target}'.")

    @property
    def folder(self) -> Path:
        return absolute(self.target)

    def settings(self) -> dict[str, Any]:
        """Return the arguments that must be equal for continuing an unfinished build."""
        settings = {"format": 2, **asdict(self), "target": self.folder.name}
        for name in ("root", "only"):  # relative paths, so that everything may be moved together
            settings[name] = way_to(settings[name], self.folder.parent) if settings[name] is not None else None
        return settings


@dataclass(frozen=True)
class Plan:
    """The plan of ``make_lmdb``: numbers of images and clips, estimated size and free space in bytes."""

    sources: Sources
    images: int
    clips: int
    estimate: int
    free: int


def plan_lmdb(recipe: Recipe, sources: Sources | None = None) -> Plan:
    """Check the images and the target without writing anything; see ``make_lmdb``."""
    target = recipe.folder
    if target.exists() or target.is_symlink():
        raise FileExistsError(
            f"target: expected a new folder, got '{target}', which exists. Choose another name, or remove it first."
        )
    if not target.parent.is_dir():
        raise FileNotFoundError(f"target: expected an existing parent folder, got '{target.parent}'. Create it.")
    if not os.access(target.parent, os.W_OK | os.X_OK):
        raise PermissionError(f"target: expected a writable parent folder, got '{target.parent}'.")
    sources = sources or find_sources(recipe.root, only=recipe.only)
    check_listable(sources.files(), sources.root)  # meta_info.txt has a line for each image
    estimate = estimated_bytes(sources, recipe.encoding, tile=recipe.tile, level=recipe.level)
    return Plan(sources, sources.count(), sources.clips(), estimate, shutil.disk_usage(target.parent).free)


def make_lmdb(
    recipe: Recipe,
    *,
    sources: Sources | None = None,
    workers: int | None = None,
    resume: bool = False,
    fresh: bool = False,
    verify: str = "sample",
) -> Path:
    """Build an LMDB, check it, and return its folder.

    Args:
        sources: The images; None: all in the recipe's root.
        workers: Number of threads that read and encode; None: one per core. OpenCV releases the GIL, so threads are as
            fast as processes.
        resume: Continue an interrupted build, if there is one; a finished one is kept.
        fresh: Discard an interrupted build.
        verify: Which images to compare with their files at the end: 'sample', 'all' or 'none'. The build always checks
            that every image exists and is complete.

    Raises:
        FileNotFoundError, FileExistsError, PermissionError, ValueError: As in ``plan_lmdb``; or there is an
            unfinished build and neither resume nor fresh is set; or it was started with other arguments; or
            another process works on it; or an image is damaged.
        OSError: The disk is full.
    """
    if workers is not None and workers < 1:
        raise ValueError(f"workers: expected 1 or more, got {workers}.")
    if resume and _settings(recipe.folder) == recipe.settings():
        _check_current(recipe, sources)
        log.info("%s: is complete", recipe.folder)
        return recipe.folder
    plan = plan_lmdb(recipe, sources)
    partial = recipe.folder.with_name(f"{recipe.folder.name}.partial")
    with _own(partial, recipe, resume=resume, fresh=fresh) as lock:
        there = (partial / "data.mdb").stat().st_size if (partial / "data.mdb").is_file() else 0
        if plan.estimate > plan.free + there:
            advice = "Free some space, or choose another encoding or folder"
            raise no_room(recipe.folder, plan.estimate, plan.free, advice)
        _build(partial, recipe, plan, workers or processors())
        _verify(partial, plan.sources, verify)
        FolderRecord(partial).write(recipe.settings() | {"content": _mark_of(plan.sources)})
        for name in ("journal.jsonl", "lock.mdb"):
            (partial / name).unlink(missing_ok=True)
        if recipe.folder.exists():  # it did not exist at the start
            raise FileExistsError(f"target: expected a new folder, got '{recipe.folder}', which another process made.")
        # Windows cannot rename a folder with an open file. That rule also keeps another process out.
        if sys.platform == "win32":
            lock.close()
        take_place(partial, recipe.folder)
        (recipe.folder / "build.lock").unlink(missing_ok=True)
    return recipe.folder


# --- the folder ----------------------------------------------------------------------------------


@contextlib.contextmanager
def _own(partial: Path, recipe: Recipe, *, resume: bool, fresh: bool) -> Iterator[contextlib.ExitStack]:
    """Create the temporary folder, or continue that of an interrupted build, and lock it."""
    if partial.is_dir():
        for leftover in partial.glob(".*.tmp"):  # left by a killed atomic_write
            leftover.unlink()
    if partial.exists() and (not partial.is_dir() or {path.name for path in partial.iterdir()} - _OURS):
        raise FileExistsError(
            f"{partial}: expected the folder of an unfinished build, got something else. Move it away."
        )
    try:
        partial.mkdir(exist_ok=True)
    except OSError as error:
        raise OSError(error.errno, f"{partial}: cannot be created: {error.strerror}. Choose another target") from error
    lock = contextlib.ExitStack()
    try:
        lock.enter_context(holding(partial / "build.lock", what="build"))
    except LockedError as error:
        raise FileExistsError(
            f"{partial}: expected exclusive access, but another process is building this LMDB. Wait for it."
        ) from error
    with lock:
        begun = None if fresh else _settings(partial)
        if begun is None:  # a new build, or one that was killed at its start
            for name in _OURS - {"build.lock"}:
                remove(partial / name)
            FolderRecord(partial).write(recipe.settings())
        elif not resume:
            raise FileExistsError(
                f"{partial}: expected no unfinished build, got one. Continue it with --resume, "
                "or start over with --fresh."
            )
        elif changes := changed_settings(begun, recipe.settings()):
            raise ValueError(
                f"{partial}: expected a build with the same arguments, but it was started with {changes}. "
                "Use these, or start over with --fresh."
            )
        yield lock


def _mark_of(sources: Sources) -> str:
    """Return a digest of the names and sizes of all files, and of the content of up to 1000."""
    files = sources.files()
    distinct = list(dict.fromkeys(files.values()))  # the crops of an image share its file
    sizes = [file.stat().st_size for file in distinct]
    sample = [content_mark(file) for file in distinct[:: len(distinct) // 1000 + 1]]
    return hashlib.blake2b(ascii((list(files), sizes, sample)).encode(), digest_size=8).hexdigest()


def _check_current(recipe: Recipe, sources: Sources | None) -> None:
    """Raise ValueError if the source images have changed since the LMDB was built. Deleting all of them is allowed."""
    mark = FolderRecord(recipe.folder).read().get("content")
    if mark is None:
        return
    try:
        sources = sources or find_sources(recipe.root, only=recipe.only)
    except (FileNotFoundError, ValueError):  # the root is gone or empty
        return
    if mark != _mark_of(sources):
        count = sources.count()
        held = (recipe.folder / "meta_info.txt").read_bytes().count(b"\n")
        raise ValueError(
            f"{recipe.folder}: expected the {count} images that are now in {recipe.root}, got "
            f"{held if held != count else 'others'}. It is outdated: remove it and run the same command again."
        )


def _settings(folder: Path) -> dict[str, Any] | None:
    """Return the arguments with which a folder was built; None if they are missing or incomplete."""
    settings = FolderRecord(folder).read()
    settings.pop("content", None)
    return settings or None


# --- writing -------------------------------------------------------------------------------------


def _build(folder: Path, recipe: Recipe, plan: Plan, workers: int) -> None:
    """Encode the missing images in ``folder``, and write meta_info.txt."""
    lines = read_journal(folder / "journal.jsonl")
    with GrowingDatabase(folder) as database:
        files = plan.sources.files()
        known = database.keys()
        done = {key: line for key, line in lines.items() if key in known and _unchanged(files, line)}
        database.keep(done)
        if done:
            log.info("%s: %d images already exist", folder, len(done))
        progress = Progress(recipe.folder.name, plan.images, done=len(done))
        written: list[JournalLine] = []

        def encoded(source: ImageToStore) -> Made:
            return Made(b"", done[source.key]) if source.key in done else _encoded(source, recipe)

        results = map_in(ThreadPoolExecutor(workers), encoded, read_sources(plan.sources), ahead=2 * workers)
        try:
            for made in results:
                if made.line.key not in done:
                    database.put(made)
                    progress.step(more=f", {size_text(database.bytes)}")
                written.append(made.line)
        except (ValueError, OSError, KeyboardInterrupt):
            with contextlib.suppress(OSError):  # report the first error
                database.commit()  # keep the images encoded so far
            raise
        finally:
            results.close()
        database.commit()
        progress.end(f", {size_text(database.bytes)},")
    level = 1 if recipe.level is None else recipe.level
    with atomic_write(folder / "meta_info.txt", "w") as file:
        file.writelines(f"{line.key}.png ({line.height},{line.width},3) {level}\n" for line in written)


class JournalLine(NamedTuple):
    """An image in the journal, with the size and date of the file from which it was made."""

    key: str
    file_bytes: int
    modified_ns: int
    height: int
    width: int


class Made(NamedTuple):
    """An encoded image, with its line for the journal."""

    value: bytes
    line: JournalLine


def _encoded(source: ImageToStore, recipe: Recipe) -> Made:
    state = source.path.stat()
    image = source.read()
    value = encode(image, recipe.encoding, tile=recipe.tile, level=recipe.level)
    height, width = image.shape[:2]
    return Made(value, JournalLine(source.key, state.st_size, state.st_mtime_ns, height, width))


def _unchanged(files: dict[str, Path], line: JournalLine) -> bool:
    """Return whether the image or video of a journal line is unchanged."""
    path = files.get(line.key) or files.get(line.key.rpartition("/")[0])
    if path is None:
        return False
    state = path.stat()
    return (state.st_size, state.st_mtime_ns) == (line.file_bytes, line.modified_ns)


# --- verification --------------------------------------------------------------------------------


def _verify(folder: Path, sources: Sources, mode: str) -> None:
    """Open the LMDB like a data set, check every image, and compare the pixels of some with their files."""
    storage = LmdbStorage()
    names = storage.images(str(folder), "target")
    for name in names:
        storage.size(str(folder / name))
    count = {"none": 0, "sample": COMPARED, "all": sources.still_count()}[mode]
    for source in sample_of(sources, count):
        stored = storage.read(str(folder / f"{source.key}.png"))
        if not np.array_equal(stored, source.read()):
            raise ValueError(
                f"{folder}: expected the pixels of {source.path}, got others. Has the file changed? "
                "Run the same command with --resume, or start over with --fresh."
            )
    if mode != "none" and sources.videos:
        step = 1 if mode == "all" else max(1, len(names) // COMPARED)
        for name in names[::step]:  # videos are not decoded again: only check that their frames can be read
            storage.read(str(folder / name))
    storage.close()
    log.info("%s: checked %d images, the pixels of %d", folder.name, len(names), min(count, sources.still_count()))


# --- data.mdb and its journal -------------------------------------------------------------------------

BATCH_BYTES = 32 << 20  # bytes per commit; each commit waits for the disk
FIRST_MAP = 64 << 20  # initial size limit of the LMDB; doubled when it is reached, but by MAP_STEP at most
MAP_STEP = 1 << 30  # on Windows the file is as large as the map while it is open


class GrowingDatabase:
    """An unfinished data.mdb with its journal."""

    def __init__(self, folder: Path) -> None:
        file = folder / "data.mdb"
        if file.is_file() and file.stat().st_size < HEADER_BYTES:  # killed at its creation, so it holds no image
            file.unlink()
        if file.is_file():
            check_whole(file)
        self._folder = folder
        # The folder exists. On Windows py-lmdb would create another, under a garbled name, if the path is not ASCII.
        self._environment = lmdb.open(str(folder), map_size=FIRST_MAP, create=False)
        self._size = max(FIRST_MAP, self._environment.info()["map_size"])
        self._journal = (folder / "journal.jsonl").open("a", encoding="utf-8")
        self._batch: list[Made] = []
        self._waiting = 0
        self.bytes = 0

    def __enter__(self) -> "GrowingDatabase":
        return self

    def __exit__(self, *_: object) -> None:
        self._journal.close()
        used = (self._environment.info()["last_pgno"] + 1) * self._environment.stat()["psize"]
        self._environment.close()
        if (self._folder / "data.mdb").stat().st_size > used:  # Windows leaves it as large as the map
            os.truncate(self._folder / "data.mdb", used)

    def keep(self, wanted: Container[str]) -> None:
        """Remove all images except those with ``wanted`` keys."""
        self._write([(key.encode(), None) for key in sorted(self.keys()) if key not in wanted])

    def keys(self) -> set[str]:
        with self._environment.begin() as transaction:
            return {key.decode() for key in transaction.cursor().iternext(values=False)}

    def put(self, made: Made) -> None:
        self._batch.append(made)
        self._waiting += len(made.value)
        self.bytes += len(made.value)
        if self._waiting >= BATCH_BYTES:
            self.commit()

    def commit(self) -> None:
        """Write the batch. The journal is written first, so that every stored image has a journal line."""
        try:
            self._journal.writelines(json.dumps(made.line) + "\n" for made in self._batch)
            self._journal.flush()
            os.fsync(self._journal.fileno())
            self._write([(made.line.key.encode(), made.value) for made in self._batch])
        except (OSError, lmdb.Error) as error:
            full = _is_full(error)
            reason = "no space left on the disk" if full else f"the disk did not accept everything ({error})"
            raise OSError(
                errno.ENOSPC if full else errno.EIO,
                f"{self._folder}: {reason}, "
                f"{size_text(shutil.disk_usage(self._folder).free)} are free. The data are kept: free some space and "
                "run the same command with --resume",
            ) from error
        self._batch = []
        self._waiting = 0

    def _write(self, items: list[tuple[bytes, bytes | None]]) -> None:
        """Write, or for None delete, in one transaction; if the map is full, retry with a larger one."""
        while True:
            try:
                with self._environment.begin(write=True) as transaction:
                    for key, value in items:
                        if value is None:
                            transaction.delete(key)
                        else:
                            transaction.put(key, value)
                return
            except lmdb.MapFullError:  # the transaction was rolled back
                self._size += min(self._size, MAP_STEP)
                self._environment.set_mapsize(self._size)


def read_journal(file: Path) -> dict[str, JournalLine]:
    """Return the last line of each key. The last line of the file may be truncated."""
    lines: dict[str, JournalLine] = {}
    if not file.is_file():
        return lines
    text = file.read_bytes()
    whole = text[: text.rfind(b"\n") + 1]
    if len(whole) < len(text):
        os.truncate(file, len(whole))  # so that the next line is not appended to an incomplete one
    for line in whole.splitlines():
        with contextlib.suppress(ValueError):  # damaged by a power failure
            entry = json.loads(line)
            if isinstance(entry, list) and len(entry) == len(JournalLine._fields):
                stored = JournalLine(*entry)
                lines[stored.key] = stored
    return lines


def _is_full(error: BaseException) -> bool:
    if isinstance(error, OSError):
        return error.errno in DISK_FULL
    return any(os.strerror(code) in str(error) for code in DISK_FULL)
