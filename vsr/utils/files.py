"""Write files atomically, and link, move, hash and decode files."""

import contextlib
import errno
import hashlib
import json
import os
import secrets
import shutil
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import IO, Any, TypeVar

from vsr.utils.progress import size_text
from vsr.utils.trash import remove, vacated

DISK_FULL = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)  # errno values for a full disk, a quota or a file size limit
_NOT_WRITABLE = (errno.ENOENT, errno.ENOTDIR, errno.EACCES, errno.EPERM, errno.EROFS)
SECONDS_OPEN = 5.0  # how long to retry replacing a file that another program on Windows has open
_NO_INODE = (0, 2**32 - 1, 2**64 - 1)  # what drives and FUSE report for 'unknown'

FileId = tuple[int, int] | str  # device and inode, or the real path
Json = TypeVar("Json", dict[str, Any], list[Any])


def cache_root() -> Path:
    """Return the folder for files that can be created again: $VSR_CACHE, or vsr in the user's cache folder."""
    if own := os.environ.get("VSR_CACHE"):
        return Path(own)
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "vsr"


@contextlib.contextmanager
def replacing(path: Path, *, size: int = 0, durable: bool = True, temporary: Path | None = None) -> Iterator[Path]:
    """Yield a temporary name beside ``path``; that file replaces ``path`` when the block ends without an error.

    After an error ``path`` is unchanged, and the temporary file is removed.

    Args:
        size: Expected number of bytes, if known: without enough free space an error is raised before writing.
        durable: Flush the data and then the folder entry to disk, so that after a power failure ``path`` has either the
            old or the new content. Without it, call ``sync_disks`` after many files.
        temporary: Default: ``temporary_beside(path)``, which only one process may write at a time.

    Raises:
        OSError: The message contains the path, and for a full disk the needed and the free space.
    """
    temporary = temporary or temporary_beside(path)
    try:
        if size and path.parent.is_dir() and size > shutil.disk_usage(path.parent).free:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        yield temporary
        if durable:
            flush_file(temporary)
        take_place(temporary, path)
        if durable:
            _sync_folder(path.parent)
    except Exception as error:
        fault = _write_fault(error, temporary)
        if fault is None:
            raise
        written = temporary.stat().st_size if os.path.isfile(temporary) else 0
        raise OSError(fault.errno, _explained(path, fault, max(size, written))) from error
    finally:
        with contextlib.suppress(OSError):
            remove(temporary)


@contextlib.contextmanager
def atomic_write(path: Path, mode: str = "wb", *, size: int = 0, durable: bool = True) -> Iterator[IO[Any]]:
    """Open a file that replaces ``path`` as in ``replacing``. Several processes may do so at once.

    Args:
        mode: 'wb', or 'w' for UTF-8 text with \\n as the line end on every system.
    """
    name = f".{path.name[:40]}.{secrets.token_hex(4)}.tmp"  # names have up to 255 bytes, characters up to four
    text: dict[str, Any] = {} if "b" in mode else {"encoding": "utf-8", "newline": "\n"}
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
    if sys.platform == "win32":
        flags |= os.O_BINARY
    with (
        replacing(path, size=size, durable=durable, temporary=path.with_name(name)) as temporary,
        os.fdopen(os.open(temporary, flags, 0o666), mode, **text) as file,
    ):
        yield file


def take_place(new: Path, path: Path) -> None:
    """Rename a file to ``path``, replacing an existing file.

    Windows refuses this while another program, such as a virus scanner, has one of the two open: retry for
    SECONDS_OPEN.
    """
    end = time.monotonic() + SECONDS_OPEN
    while True:
        try:
            with vacated(path):
                os.replace(new, path)
            return
        except PermissionError:
            if sys.platform != "win32" or time.monotonic() > end:
                raise
            time.sleep(0.05)


def _write_fault(error: BaseException, temporary: Path) -> OSError | None:
    """Return the disk or folder error that caused an exception while ``temporary`` was written, or None.

    After a failed write, torch.save tries to close its archive, and raises another error about an 'unexpected pos'.
    """
    seen: BaseException | None = error
    while seen is not None:
        if isinstance(seen, OSError):
            named = temporary.name in f"{seen.filename} {seen.filename2}"
            of_disk = seen.errno in (*DISK_FULL, errno.EIO) and (seen.filename is None or named)
            of_folder = seen.errno in _NOT_WRITABLE and named and seen.filename2 is None
            if of_disk or of_folder:
                return seen
        seen = seen.__context__
    return None


def _explained(path: Path, fault: OSError, need: int) -> str:
    """Return the error message for a failed write of ``path``; ``need``: the required bytes, as far as known."""
    reason = os.strerror(fault.errno or 0)
    if fault.errno in DISK_FULL:
        limit = "" if fault.errno == errno.ENOSPC else f" ({reason})"
        return (
            f"{path}: no space left on the disk{limit}: need {size_text(need)} or more, "
            f"free {size_text(shutil.disk_usage(path.parent).free)} at {path.parent}. "
            "Earlier files are complete. Free some space and start the same command again"
        )
    if not path.parent.is_dir():
        reason = f"the folder {path.parent} no longer exists"
    return f"{path}: could not be written: {reason}. Earlier files are complete. Check the disk"


def temporary_beside(path: Path) -> Path:
    """Return the hidden temporary name under which a file is written before it is renamed to ``path``.

    The name keeps the suffix. It is the same at every call, so a new run overwrites the leftover of a killed run.
    """
    name = f".part.{path.name}"
    if len(os.fsencode(name)) > 255:
        name = f".part.{hashlib.sha256(os.fsencode(path.name)).hexdigest()}{path.suffix}"
    return path.with_name(name)


def write_once(path: Path, make: Callable[[Path], object]) -> bool:
    """Let ``make`` write a file under a temporary name with the same suffix, then rename it to ``path``.

    Returns:
        False if the file already exists, in which case nothing was done.

    Raises:
        OSError: For a full disk, the message contains the free space.
    """
    if path.exists():
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    with replacing(path, durable=False) as temporary:
        make(temporary)
    return True


# --- links, hashes, text -------------------------------------------------------------------------


def way_to(path: str | Path, folder: str | Path) -> str:
    """Return the relative path from a folder to a path, links resolved: it stays valid if both are moved together.

    It has slashes on Windows as well. Between two drives no relative path exists: then the absolute path is returned.
    """
    path, folder = (os.path.realpath(os.path.expanduser(each)) for each in (path, folder))
    try:
        return Path(os.path.relpath(path, folder)).as_posix()
    except ValueError:
        return Path(path).as_posix()


def file_id(path: str | Path, status: os.stat_result | None = None) -> FileId:
    """Return a value that is the same for all names of a file or folder, and for no other one.

    Args:
        status: Its ``os.stat``, if that is known.
    """
    with contextlib.suppress(OSError):  # a missing file has only its name
        status = status or os.stat(path)
        if has_inode(status):
            return status.st_dev, status.st_ino
    return os.path.normcase(os.path.realpath(path))


def same_file(one: str | Path, other: str | Path) -> bool:
    """Return whether two paths name the same file or folder. ``Path.samefile`` is wrong on drives without inodes."""
    return file_id(one) == file_id(other)


def has_inode(status: os.stat_result) -> bool:
    """Return whether a file has a real inode number. Some drives, such as WebDAV, give all files the same number."""
    return status.st_ino not in _NO_INODE


def flush_file(path: Path) -> None:
    """Write the cached content of one file to the disk."""
    with path.open("rb+") as file:
        os.fsync(file.fileno())


def sync_disks() -> None:
    """Flush all cached files to disk, where this is supported. That waits for the files of all users, too."""
    if sys.platform != "win32":
        os.sync()


def link_or_copy(path: Path, place: str) -> None:
    """Make ``path`` a symbolic link to ``place``, relative to its folder; if links are not possible, a copy.

    On Windows only administrators and developers may create links, and some file systems do not support them. There the
    file, or each file of the folder, becomes a hard link or is copied.
    """
    source = path.parent / place
    try:
        path.symlink_to(Path(place), target_is_directory=source.is_dir())  # Windows follows only backslashes
        if not os.path.lexists(path):  # Wine reports success without making one
            raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    except OSError as error:
        if error.errno not in _NO_LINKS and getattr(error, "winerror", 0) != _NOT_PRIVILEGED:
            raise
        if source.is_dir():
            part = temporary_beside(path)
            shutil.rmtree(part, ignore_errors=True)  # left by a killed run
            shutil.copytree(source, part, copy_function=_second_name)
            part.rename(path)
        else:
            _second_name(source, path)


_NO_LINKS = (errno.EPERM, errno.ENOSYS, errno.EOPNOTSUPP)
_NOT_PRIVILEGED = 1314  # ERROR_PRIVILEGE_NOT_HELD of Windows


def _second_name(source: str | Path, path: str | Path) -> None:
    try:
        os.link(source, path)
    except OSError:
        shutil.copyfile(source, path)


def _sync_folder(folder: Path) -> None:
    if sys.platform == "win32":  # folders cannot be opened there; the file system's journal protects the new name
        return
    try:
        descriptor = os.open(folder, os.O_RDONLY)
    except FileNotFoundError:  # another process has already used the new file, and removed the folder
        return
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP):  # some mounted drives cannot do it
            raise
    finally:
        os.close(descriptor)


def sha256(path: Path) -> str:
    """Return the SHA-256 of a file's content, in hexadecimal."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read_text(path: str | Path) -> str:
    """Return the content of a text file in UTF-8, with or without a byte-order mark; every line ends with \\n.

    Raises:
        ValueError: The encoding is different, or it is not a text file; the message explains how to convert it.
        OSError: The file cannot be read.
    """
    return decode_text(Path(path).read_bytes(), path)


def read_json(path: Path, kind: type[Json]) -> Json:
    """Return the dict or list in a JSON file; an empty one if the file is missing, damaged or has something else."""
    try:
        found = json.loads(path.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return kind()
    return found if isinstance(found, kind) else kind()


def decode_text(data: bytes, name: str | Path) -> str:
    """Decode all bytes of a text file as ``read_text`` does; ``name`` starts the messages."""
    expected = f"{name}: expected a text file in UTF-8, got"
    advice = "Save it as UTF-8: in an editor by 'Save as', in PowerShell by 'Set-Content -Encoding utf8'."
    if b"\0" in data:  # valid in UTF-8, so UTF-16 without a byte-order mark would pass
        raise ValueError(f"{expected} NUL characters, as in UTF-16 or a binary file. {advice}")
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"{expected} the byte 0x{error.object[error.start]:02x} in line {line}. {advice}") from error
    return text.replace("\r\n", "\n").replace("\r", "\n")


def file_version(path: str | Path) -> tuple[int, ...]:
    """Return numbers that change when a file is written or replaced.

    They include ctime, which programs cannot set: this detects a new file with the old size and date.
    """
    status = os.stat(path)
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


# --- format versions of stored records; readers upgrade older formats in memory -------------------


class UnknownFormatError(RuntimeError):
    """A record's format is too new. This is not a ValueError, because callers would replace the record as damaged."""


def format_of(record: Mapping[str, Any], newest: int, source: object) -> int:
    """Return the format of a record, which is 1 if it states none.

    Raises:
        UnknownFormatError: It is above ``newest``. The message begins with ``source``.
    """
    number = record.get("format")
    if not isinstance(number, int):
        return 1
    if number > newest:
        raise UnknownFormatError(f"{source}: expected the format {newest} or lower, got {number}. Update vsr.")
    return number
