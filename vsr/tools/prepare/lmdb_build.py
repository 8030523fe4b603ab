"""Write data.mdb image by image, with a journal of its content."""

import contextlib
import errno
import json
import mmap
import os
import shutil
from collections.abc import Container
from pathlib import Path
from typing import NamedTuple

import lmdb

from vsr.data.files.lmdb_reader import check_whole
from vsr.utils.files import DISK_FULL
from vsr.utils.progress import size_text

BATCH_BYTES = 32 << 20  # size of a commit, each of which waits for the disk
HEADER_BYTES = 2 * mmap.PAGESIZE  # the two pages that LMDB writes when it creates data.mdb
FIRST_MAP = 64 << 20  # initial size limit of the LMDB; doubled when it is reached, but by MAP_STEP at most
MAP_STEP = 1 << 30  # on Windows the file is as large as the map while it is open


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
        """Write the batch: first the journal, so that every image has its line."""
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
