"""Locks between processes. The system releases them when their holder exits, even if it was killed."""

import contextlib
import functools
import logging
import os
import platform
import time
from collections.abc import Iterator
from pathlib import Path

from filelock import FileLock, Timeout

from vsr.utils.files import has_inode

log = logging.getLogger(__name__)

UNPROTECTED = "%s: not protected against a second %s: its file system has no locks (%s)"


class LockedError(RuntimeError):
    """Another process holds the lock.

    Args:
        holder: 'PID on MACHINE'; '': the locked file has been replaced or removed.
    """

    def __init__(self, path: Path, holder: str) -> None:
        self.holder = holder
        super().__init__(f"{path}: is locked by process {holder}")


class NoLocksError(OSError):
    """The file system does not support locks."""


def lock_file(path: Path, *, wait: bool = False) -> contextlib.ExitStack:
    """Lock a file, and return the lock: close it, or use it in a ``with`` statement. Forks do not inherit it.

    Args:
        path: Created if missing.
        wait: Wait until another process releases it.

    Raises:
        LockedError: Another process holds the lock.
        NoLocksError: The file system does not support locks.
        OSError: The file is not writable.
    """
    # Without system locks, filelock would fall back to a marker file, which a killed process leaves behind.
    lock = FileLock(path, thread_local=False, fallback_to_soft=False, on_acquired=functools.partial(_sign, path))
    held = contextlib.ExitStack()
    try:
        held.enter_context(lock.acquire(timeout=-1 if wait else 0))
    except Timeout as error:
        raise LockedError(path, _holder(path)) from error
    except LockedError:
        if not wait:
            raise
        return lock_file(path, wait=True)
    except OSError as error:
        if error.filename is not None:  # from opening the file, not from locking it
            raise
        raise NoLocksError(error.errno, f"{path}: cannot be locked: {error}") from error
    return held


@contextlib.contextmanager
def holding(path: Path, *, wait: bool = False, what: str = "") -> Iterator[contextlib.ExitStack]:
    """Lock a file as ``lock_file`` does for the duration of the block, and remove it afterwards.

    If the file system has no locks, the block runs anyway. If ``what`` is given, a warning then says that the folder is
    not protected against a second ``what``.
    """
    try:
        lock = lock_file(path, wait=wait)
    except NoLocksError as error:
        lock = contextlib.ExitStack()
        if what:
            log.warning(UNPROTECTED, path.parent, what, error)
    with lock:
        try:
            yield lock
        finally:
            with contextlib.suppress(OSError):  # Windows keeps a locked file
                path.unlink()


def _sign(path: Path, descriptor: int) -> None:
    """Write this process's PID and host into the lock file. Skip the first byte, which Windows hides while locked."""
    if not path.exists() or _was_replaced(os.fstat(descriptor), path.stat()):
        raise LockedError(path, "")
    with contextlib.suppress(OSError):  # the lock also holds on a full disk
        os.ftruncate(descriptor, 0)
        os.write(descriptor, f" {os.getpid()} on {platform.node()}".encode())
    os.lseek(descriptor, 0, os.SEEK_SET)


def _was_replaced(opened: os.stat_result, named: os.stat_result) -> bool:
    return has_inode(opened) and has_inode(named) and not os.path.samestat(opened, named)


def _holder(path: Path) -> str:
    """Return the name of the process that holds a lock."""
    for _ in range(20):  # the holder may not have written it yet
        with contextlib.suppress(OSError), path.open("rb", buffering=0) as file:
            file.seek(1)
            if holder := file.read().decode(errors="replace"):
                return holder
        time.sleep(0.05)
    return "unknown"
