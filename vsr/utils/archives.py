"""Unpack untrusted archives: only into the target folder, without overwriting files, each file atomically."""

import contextlib
import errno
import json
import logging
import os
import re
import stat
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import IO, Any

from vsr.utils.disk_space import announce_need, free_bytes
from vsr.utils.files import DISK_FULL, atomic_write, read_json, replacing, sync_disks
from vsr.utils.progress import Progress, size_text

log = logging.getLogger(__name__)

MAX_BYTES = 4 << 40  # limit for the unpacked size of all files together
MAX_MEMBERS = 4_000_000
MAX_RATIO = 100  # unpacked bytes per byte of the archive; images hardly shrink at all
SMALL = 64 << 20  # an archive may always unpack to this many bytes, whatever its ratio
MARKS = ".unpacked.json"  # file in the folder that lists the completely unpacked archives

_BLOCK = 1 << 20


@dataclass(frozen=True)
class _Member:
    """A file or a folder in an archive."""

    name: str  # its path below the folder
    size: int  # bytes when unpacked
    crc: int | None  # CRC-32 of the content, if the archive stores it
    folder: bool
    handle: Any  # its ZipInfo or TarInfo


def safe_unpack(
    archive: str | Path,
    folder: str | Path,
    *,
    wanted: Callable[[str], bool] | None = None,
    max_members: int = MAX_MEMBERS,
    dry_run: bool = False,
    announce: bool = True,
) -> list[str]:
    """Unpack a zip or tar archive (plain, gz, bz2 or xz) into a folder and return the paths of its files.

    All names and sizes are checked before anything is written. Each file is written under a temporary name, and renamed
    after its checksum has been verified. Call this again to continue an interrupted run: existing files are compared,
    not rewritten. An archive that was completely unpacked is skipped the next time.

    Args:
        wanted: Returns whether to unpack a path; None: unpack all.
        dry_run: Check everything, write nothing.
        announce: Log the space that the missing files need.

    Raises:
        FileNotFoundError: The archive does not exist.
        ValueError: The archive is damaged, encrypted or too large, or has links, devices, absolute paths, '..' or
            duplicate names. Also raised if a target file exists with other content.
        OSError: The disk is full or read-only.
    """
    archive, folder = Path(archive), Path(folder)
    if not archive.is_file():
        raise FileNotFoundError(f"{archive}: expected a zip or tar archive, got nothing. Check the path.")
    state = archive.stat()
    identity = [archive.name, state.st_size, state.st_mtime_ns]
    done = [mark for mark in read_json(folder / MARKS, list) if isinstance(mark, list)]
    with _opened(archive) as (members, read):
        chosen = _checked(archive, members, max_members)
        if wanted is not None:
            chosen = [member for member in chosen if wanted(member.name)]
        names = [member.name for member in chosen]
        missing = [member for member in chosen if _size(folder / member.name) != member.size]
        needed = sum(member.size for member in missing)
        if announce and missing:
            announce_need(folder, needed, f"the content of {archive.name}", files=len(missing))
        if dry_run or (identity in done and not missing):
            return names
        if needed > free_bytes(folder):
            raise _no_room(archive, folder, needed)
        progress = Progress(archive.name, len(chosen), unit="files")
        try:
            for member in chosen:
                _unpack(archive, member, read, folder)
                progress.step()
        except OSError as error:
            if error.errno in DISK_FULL:
                raise _no_room(archive, folder, needed) from error
            raise
        if wanted is None:
            sync_disks()  # the mark promises that the files are on disk
            folder.mkdir(parents=True, exist_ok=True)
            with atomic_write(folder / MARKS, "w") as file:
                json.dump([*(mark for mark in done if mark[:1] != identity[:1]), identity], file)
        progress.end()
    return names


# --- zip and tar ---------------------------------------------------------------------------------


@contextlib.contextmanager
def _opened(archive: Path) -> Iterator[tuple[Iterator[_Member], Callable[[Any], IO[bytes]]]]:
    """Open an archive: yield its members, and a function to read one. Any damage raises ValueError."""
    try:
        if zipfile.is_zipfile(archive):
            with zipfile.ZipFile(archive) as file:
                yield _zip_members(archive, file), file.open
        else:
            with tarfile.open(archive) as tar:
                yield _tar_members(archive, tar), tar.extractfile  # type: ignore[misc]  # None only for special files
    except (zipfile.BadZipFile, tarfile.TarError, zlib.error, EOFError, UnicodeDecodeError) as error:
        reason = "; ".join(line.strip(" -:") for line in str(error).splitlines())
        raise ValueError(
            f"{archive}: expected a complete zip or tar archive, got a damaged one ({reason}). Download it again."
        ) from error
    except NotImplementedError as error:
        raise ValueError(f"{archive}: cannot be read here: {error}. Unpack it with another tool.") from error


def _zip_members(archive: Path, file: zipfile.ZipFile) -> Iterator[_Member]:
    for info in file.infolist():
        name = info.filename.replace("\\", "/")  # some Windows tools write backslashes
        kind = stat.S_IFMT(info.external_attr >> 16)
        if kind not in (0, stat.S_IFREG, stat.S_IFDIR):
            raise _refused(archive, name, "is a link or a device")
        if info.flag_bits & 1:
            raise _refused(archive, name, "is encrypted")
        folder = info.is_dir() or name.endswith("/") or kind == stat.S_IFDIR
        yield _Member(_inside(archive, name), info.file_size, info.CRC, folder, info)


def _tar_members(archive: Path, file: tarfile.TarFile) -> Iterator[_Member]:
    end = 0
    for info in file:
        if not info.isdir() and info.type not in (tarfile.REGTYPE, tarfile.AREGTYPE, tarfile.CONTTYPE):
            raise _refused(archive, info.name, "is a link, a device or another special file")
        yield _Member(_inside(archive, info.name), info.size, None, info.isdir(), info)
        end = info.offset_data + -(-info.size // tarfile.BLOCKSIZE) * tarfile.BLOCKSIZE
    assert file.fileobj is not None
    if file.fileobj.tell() < end + tarfile.BLOCKSIZE:  # the final block of zeros is missing
        raise tarfile.ReadError("it has no end mark")


# --- checks --------------------------------------------------------------------------------------


def _refused(archive: Path, name: str, why: str) -> ValueError:
    return ValueError(
        f"{archive}: expected plain files and folders inside the target, but '{name[:200]}' {why}. "
        "Nothing was unpacked; do not trust this archive."
    )


def _inside(archive: Path, name: str) -> str:
    """Return a member's normalised path; raise ValueError unless it stays inside the folder."""
    if re.match(r"/|[A-Za-z]:[/\\]", name):
        raise _refused(archive, name, "is an absolute path")
    parts = PurePosixPath(name).parts
    if ".." in parts:
        raise _refused(archive, name, "leads outside")
    if "\0" in name or any(len(os.fsencode(part)) > 255 for part in parts):
        raise _refused(archive, name, "is not a valid file name")
    return "/".join(parts)


def _checked(archive: Path, members: Iterator[_Member], max_members: int) -> list[_Member]:
    """Return the files among the members; raise ValueError if they are too many, too large or not distinct."""
    allowed = min(MAX_BYTES, max(SMALL, MAX_RATIO * archive.stat().st_size))
    files: dict[str, _Member] = {}
    folders: set[str] = set()
    total = 0
    for count, member in enumerate(members, start=1):
        if count > max_members:
            raise ValueError(f"{archive}: expected at most {max_members} entries, got more. Do not trust this archive.")
        folder = member.name if member.folder else member.name.rpartition("/")[0]
        while folder and folder not in folders:
            folders.add(folder)
            folder = folder.rpartition("/")[0]
        if member.folder:
            continue
        if member.name in files or not member.name or member.name == MARKS or "/.part." in f"/{member.name}":
            raise _refused(archive, member.name, "occurs twice, or collides with another name")
        files[member.name] = member
        total += member.size
        if total > allowed:
            raise ValueError(
                f"{archive}: expected at most {size_text(allowed)} of content in {size_text(archive.stat().st_size)}, "
                f"but it claims {size_text(total)} or more. Nothing was unpacked; do not trust this archive."
            )
    for name in files.keys() & folders:
        raise _refused(archive, name, "is both a file and a folder")
    return list(files.values())


def _no_room(archive: Path, folder: Path, needed: int) -> OSError:
    return OSError(
        errno.ENOSPC,
        f"{folder}: no space left: unpacking {archive.name} needs {size_text(needed)}, "
        f"{size_text(free_bytes(folder))} are free. Free some space and start the same command again",
    )


# --- writing -------------------------------------------------------------------------------------


def _unpack(archive: Path, member: _Member, read: Callable[[Any], IO[bytes]], folder: Path) -> None:
    """Write one file, or compare it with the existing one."""
    target = folder / member.name
    there = _size(target)
    if there == member.size and _equal(member, read, target):
        return
    if there:  # an empty file may be the result of a power failure
        raise ValueError(
            f"{target}: expected no file, or the same as in {archive.name}, got a different one of {there} bytes. "
            "Nothing is overwritten: remove it if it is incomplete, or unpack into another folder."
        )
    if target.is_dir():
        raise ValueError(f"{target}: expected a file as in {archive.name}, got a folder. Move it away.")
    target.parent.mkdir(parents=True, exist_ok=True)
    with replacing(target, durable=False) as temporary:
        with read(member.handle) as source, temporary.open("wb") as copy:
            come = 0
            while block := source.read(_BLOCK):  # the libraries stop at the claimed size, and check the CRC
                copy.write(block)
                come += len(block)
        if come != member.size:
            raise ValueError(
                f"{archive}: expected {member.size} bytes of '{member.name}', got {come}. Download it again."
            )


def _equal(member: _Member, read: Callable[[Any], IO[bytes]], target: Path) -> bool:
    if member.crc is not None:
        with target.open("rb") as file:
            crc = 0
            while block := file.read(_BLOCK):
                crc = zlib.crc32(block, crc)
        return crc == member.crc
    with read(member.handle) as source, target.open("rb") as file:
        while block := source.read(_BLOCK):
            if block != file.read(len(block)):
                return False
    return True


def _size(path: Path) -> int | None:
    """Return a file's size, or None if it does not exist."""
    try:
        state = path.stat()
    except OSError:
        return None
    return state.st_size if stat.S_ISREG(state.st_mode) else None
