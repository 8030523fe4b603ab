"""Record what each worker of a loader is reading, in memory shared with the main process.

A worker that was killed, or hangs, cannot report anything, so it records each sample before reading it.
"""

import contextlib
import ctypes
import multiprocessing.context
import struct
import time
from collections.abc import Iterator
from typing import NamedTuple

from vsr.utils.progress import note_progress

# Maps each field to its (offset, size) in bytes. The first 16 bytes of a record hold _TIME and _WORK.
_FIELDS = {"item": (16, 128), "key": (144, 368), "file": (512, 512)}
_BYTES = 1024  # per worker
_TIME = struct.Struct("<d")  # when the worker started with the sample; 0: it is idle
_WORK = struct.Struct("<Q")  # the counter of ``note_work``, stored after the time

_own: memoryview | None = None  # record of this process, if it is a worker


class Doing(NamedTuple):
    """A worker's current activity: for how many ``seconds``, and with which item, sample and file, as far as known."""

    seconds: float
    item: str
    key: str
    file: str

    def __str__(self) -> str:
        sample = f"sample {self.key} ({self.item})" if self.key else self.item
        return f"{sample}, file {self.file}" if self.file else sample


class Activity:
    """The shared records of a loader's workers."""

    def __init__(self, workers: int, context: multiprocessing.context.BaseContext) -> None:
        self._memory = context.RawArray(ctypes.c_char, workers * _BYTES)

    def of(self, worker: int) -> Doing | None:
        """Return what a worker is doing, or was doing when it died; None if it is idle."""
        row = self._row(worker)
        (began,) = _TIME.unpack_from(row)
        if not began:
            return None
        item, key, file = (
            bytes(row[start : start + size]).partition(b"\0")[0].decode(errors="replace")
            for start, size in _FIELDS.values()
        )
        return Doing(max(0.0, time.monotonic() - began), item, key, file)

    def work_done(self) -> int:
        """Return how often the workers have called ``note_work``."""
        rows = map(self._row, range(len(self._memory) // _BYTES))
        return sum(_WORK.unpack_from(row, _TIME.size)[0] for row in rows)

    def note_as(self, worker: int) -> None:
        """Make this process write its status to the record of ``worker``."""
        global _own
        _own = self._row(worker)

    def _row(self, worker: int) -> memoryview:
        return memoryview(self._memory).cast("B")[worker * _BYTES : (worker + 1) * _BYTES]


def begin(item: str) -> None:
    """Record the start of a sample. Only workers have a record: elsewhere, these functions write nothing."""
    if _own is not None:
        _write("key", "")
        _write("file", "")
        _write("item", item)
        _TIME.pack_into(_own, 0, time.monotonic())


def note_key(key: str) -> None:
    """Record the name of the sample, once it is known."""
    _write("key", key)


def note_file(path: str) -> None:
    """Record the file to be read next."""
    _write("file", path)


def note_work() -> None:
    """Send a heartbeat during a slow sample, so that neither the loader nor the watchdog reports a hang."""
    note_progress()
    if _own is not None:
        (count,) = _WORK.unpack_from(_own, _TIME.size)
        _WORK.pack_into(_own, _TIME.size, count + 1)


def end() -> None:
    """Record that the sample is complete."""
    if _own is not None:
        _TIME.pack_into(_own, 0, 0.0)


def _write(name: str, text: str) -> None:
    if _own is None:
        return
    start, size = _FIELDS[name]
    content = text.encode(errors="replace")
    if len(content) >= size:  # keep the end, which says more than the beginning
        content = b"..." + content[len(content) - size + 4 :]
    _own[start : start + len(content) + 1] = content + b"\0"


@contextlib.contextmanager
def naming(key: str) -> Iterator[None]:
    """Prefix errors from reading a sample with its key, and record it in the worker's status."""
    note_key(key)
    with prefixed(f"sample {key}"):
        yield


@contextlib.contextmanager
def prefixed(text: str) -> Iterator[None]:
    """Prefix errors about a file, a sample or an option with a text."""
    try:
        yield
    except FileNotFoundError as error:
        raise FileNotFoundError(f"{text}: {error}") from error
    except OSError as error:
        raise OSError(f"{text}: {error}") from error
    except ValueError as error:
        raise ValueError(f"{text}: {error}") from error
