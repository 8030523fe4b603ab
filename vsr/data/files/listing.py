"""Cache the listings of folders and the sizes of files. On a network drive, each look-up takes a millisecond.

The start of a run builds several data sets of one root, and checks them against each other. In ``quick_start`` they
share what they have found, and large sets check only a sample of their files.
"""

import contextlib
import gc
import os
from collections.abc import Callable, Hashable, Iterator
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import Any, NamedTuple, TypeVar

from vsr.utils.files import FileId, file_id

Found = TypeVar("Found")

_memory: ContextVar[dict[Hashable, Any] | None] = ContextVar("memory", default=None)
_takes_own_files = ContextVar("takes_own_files", default=False)


@contextlib.contextmanager
def setting(variable: ContextVar[Any], value: Found) -> Iterator[Found]:
    """Give a context variable a value in this block."""
    token = variable.set(value)
    try:
        yield value
    finally:
        variable.reset(token)


def quick_start() -> AbstractContextManager[object]:
    """Assume in this block that no file changes, and leave checks of every file to `vsr data check`."""
    return setting(_memory, {} if (known := _memory.get()) is None else known)


def is_quick_start() -> bool:
    return _memory.get() is not None


def once(key: Hashable, find: Callable[[], Found]) -> Found:
    """Return ``find()``. Inside ``quick_start``, cache the result by ``key``, so the caller must not modify it."""
    memory = _memory.get()
    if memory is None:
        return find()
    key = key, takes_own_files()
    if key not in memory:
        memory[key] = find()
    found: Found = memory[key]
    return found


def takes_own_files() -> bool:
    """Return whether searches include the files that vsr has written; see ``even_if_own``."""
    return _takes_own_files.get()


def even_if_own(select: Callable[[], Found], *, by_name: bool) -> Found:
    """Return ``select()``, which searches roots. If that fails, search again, now with the files that vsr has written.

    Searches usually skip vsr's own outputs, because a run writes many pictures that are not data. But a user may name
    such a file in meta_info_file or in clips. The second search happens only in that case, when ``by_name`` is true.
    """
    try:
        return select()
    except ValueError:
        if by_name:
            # If this fails too, raise the first error, which is about the user's own files.
            with setting(_takes_own_files, True), contextlib.suppress(ValueError):
                return select()
        raise


@contextlib.contextmanager
def without_garbage_collection() -> Iterator[None]:
    """Pause the garbage collector while a listing grows. It would scan all the listing's objects again and again."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


class Facts(NamedTuple):
    """The size of a file or folder in bytes, and its ``file_id``."""

    size: int
    identity: FileId


def facts_of(path: str, entry: os.DirEntry[str] | None = None) -> Facts | None:
    """Return the size and ID of a path, following symlinks. None: there is no such file, as for an image in an LMDB.

    Args:
        entry: The path's entry from ``os.scandir``, which may have cached its stat result.
    """

    def find() -> Facts | None:
        try:
            state = entry.stat() if entry and os.name != "nt" else os.stat(path)  # entries have no inode on Windows
        except OSError:
            return None
        return Facts(state.st_size, file_id(path, state))

    return once(path, find)
