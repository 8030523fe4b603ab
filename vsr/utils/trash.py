"""Delete and replace files without filling a trash folder. Google Drive counts deleted files for 30 days.

A file is emptied before it is deleted, but only if nothing else can read it: no hard link, and no open descriptor.
"""

import contextlib
import os
import secrets
import shutil
import signal
import stat
import sys
from collections.abc import Iterator
from pathlib import Path

DRIVE_FOLDERS = frozenset({"MyDrive", "My Drive", "Shareddrives", "Shared drives", ".shortcut-targets-by-id"})
LARGE = 2**20  # a replaced file is emptied only if it has at least this many bytes
ASIDE = ".replaced"  # suffix of the hidden name of a file while another one takes its place


def remove(path: Path) -> None:
    """Empty and delete a file, if it exists; of a symbolic link, only the link is deleted.

    The file gets a hidden name first, so that a killed process leaves no empty file under the real one.

    Raises:
        OSError: It cannot be deleted.
    """
    hidden = path.with_name(f".{path.name[:40]}.{secrets.token_hex(4)}.tmp")
    if _size_of_only_name(path):
        with contextlib.suppress(OSError):  # unlink reports the cause
            path = path.rename(hidden)
            _empty(path)
    path.unlink(missing_ok=True)


def remove_tree(folder: Path, *, ignore_errors: bool = False) -> None:
    """Delete a folder as ``shutil.rmtree`` does. Its files are emptied only on Google Drive, as they may be many."""
    if is_on_drive(folder) and not folder.is_symlink():
        for parent, _, names in os.walk(folder):
            for name in names:
                with contextlib.suppress(OSError):  # rmtree reports the cause
                    remove(Path(parent, name))
    shutil.rmtree(folder, ignore_errors=ignore_errors)


@contextlib.contextmanager
def vacated(path: Path) -> Iterator[None]:
    """On Google Drive, move a large file aside while this block renames another one to ``path``, and then remove it.

    After an error, the old file is moved back. If the process is killed between the renames, ``put_back`` restores it.
    Outside Google Drive this does nothing. A single rename is atomic there, although the old file is not emptied.
    """
    aside = path.with_name(f".{path.name}{ASIDE}")
    if not is_on_drive(path.parent):
        yield
        return
    try:
        if _size_of_only_name(path) >= LARGE:
            with contextlib.suppress(OSError):  # then it is replaced in the ordinary way
                path.rename(aside)
        yield
    finally:
        with contextlib.suppress(OSError):
            _settle(aside, path)


def put_back(folder: Path) -> None:
    """Restore the files of a folder that a killed process has moved aside, or remove them if they were replaced."""
    for aside in folder.glob(f".*{ASIDE}"):
        _settle(aside, folder / aside.name.removeprefix(".").removesuffix(ASIDE))


def _settle(aside: Path, path: Path) -> None:
    if os.path.lexists(path):
        remove(aside)
    else:
        aside.rename(path)


def is_on_drive(folder: Path) -> bool:
    """Return whether a folder is on Google Drive, by the names under which Colab mounts it."""
    return not DRIVE_FOLDERS.isdisjoint(Path(os.path.realpath(folder)).parts)


def _size_of_only_name(path: Path) -> int:
    """Return the size of a regular file without further hard links; 0 for anything else."""
    try:
        status = path.lstat()
    except OSError:
        return 0
    return status.st_size if stat.S_ISREG(status.st_mode) and status.st_nlink == 1 else 0


def _empty(path: Path) -> None:
    """Truncate a file that no process of this machine has open or mapped; only Linux can find that out."""
    if sys.platform != "linux":
        return
    import fcntl

    descriptor = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        try:
            fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # a broken lease would send the fatal SIGIO
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)  # only granted to the file's single user
        except BlockingIOError:
            return
        except OSError:  # no leases here, so there may be a reader
            if not is_on_drive(path.parent):
                return
        if os.fstat(descriptor).st_nlink == 1:
            os.ftruncate(descriptor, 0)
    finally:
        os.close(descriptor)
