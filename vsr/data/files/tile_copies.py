"""Read crops of PNG files from their copies in tiles: ROOT.tiles/000/00000000.png.tiles for ROOT/000/00000000.png.

A data set still lists the PNG files, and reads whole pictures from them. A copy is used only if it still matches its
file. If it is missing, outdated or damaged, the file is decoded, so the copies affect nothing but the speed.

A copy holds the file's stamp (``file_version``), the file's checksums, and the tiles from lmdb_encodings.py. Copies are
not in an LMDB, because py-lmdb reads every page of a value. That is a whole frame per crop, unless the set fits in RAM.
"""

import contextlib
import functools
import logging
import os
import struct
from pathlib import Path
from typing import BinaryIO

from imagecodecs import deflate_adler32, deflate_crc32

from vsr.data.augment import Region
from vsr.data.files.listing import once
from vsr.data.files.lmdb_encodings import Picture, encode
from vsr.media.images import Frame, decode_image, read_bytes
from vsr.utils.files import file_version, replacing

log = logging.getLogger(__name__)

SUFFIX = ".tiles"

_FORMAT = 1  # copies in any other format are outdated
_HEAD = struct.Struct("<I32s16s")  # the format, the stamp, the checksums


class TileCopies:
    """The copies of the roots of a data set."""

    def __init__(self) -> None:
        self._folders: dict[str, str] = {}  # by root; both with a separator at the end

    def add(self, root: Path, example: str) -> None:
        """Use the copies of a root, if it has any. ``example`` is one of its files."""
        folder = folder_of_copies(root)
        if not os.path.isdir(folder):
            return
        self._folders[os.path.join(root, "")] = os.path.join(folder, "")
        if self.size(example) is None:
            text = "%s: is incomplete, or older than its files, which slows the loader. Repeat `vsr data prepare`"
            once(folder, lambda: log.info(text, folder))

    def size(self, path: str) -> tuple[int, int] | None:
        """Return (height, width) of a file; None: its header has to be read."""
        copy = self._copy_of(path)
        if copy is None:
            return None
        with contextlib.suppress(OSError, ValueError):
            return _size_in(copy, _stamp(path))
        return None

    def crop(self, path: str, region: Region) -> Frame | None:
        """Return a region (h, w, 3) of a file; None: the file has to be decoded."""
        copy = self._copy_of(path)
        if copy is None:
            return None
        with contextlib.suppress(OSError, ValueError), open(copy, "rb") as file:
            picture = _picture_in(file, _stamp(path), path)
            if Region(0, 0, *picture.size).contains(region):
                return picture.read(region)
        return None

    def _copy_of(self, path: str) -> str | None:
        for root, folder in self._folders.items():
            if path.startswith(root):
                return folder + path.removeprefix(root) + SUFFIX
        return None


def folder_of_copies(root: str | Path) -> Path:
    """Return where the copies of a root belong: beside it, also if it is reached through a link."""
    return Path(os.path.realpath(root) + SUFFIX)


def is_current(path: Path, copy: Path) -> bool:
    """Return whether a copy has its full length, and its file is untouched since it was made."""
    with contextlib.suppress(OSError, ValueError), copy.open("rb") as file:
        _picture_in(file, _stamp(path))
        return True
    return False


def write_copy(path: Path, copy: Path) -> None:
    """Write or replace the copy of a picture; raise ValueError if that cannot be decoded."""
    stamp = _stamp(path)  # before reading, so that a concurrent change outdates the copy
    content = read_bytes(path)
    value = encode(decode_image(content, path, most_bits=16), "tiles")
    copy.parent.mkdir(parents=True, exist_ok=True)
    with replacing(copy, durable=False) as temporary:  # the checksums detect damage from a power failure
        temporary.write_bytes(_HEAD.pack(_FORMAT, stamp, _checksums(content)) + value)


def _picture_in(file: BinaryIO, stamp: bytes, path: str | None = None) -> Picture:
    """Return the picture in an open copy. Raise ValueError unless the copy was made from the file with this stamp.

    Args:
        path: The file, to compare its bytes if the stamp differs. A set that was moved to another disk has new stamps,
            and reading a PNG is much faster than decoding it.
    """
    version, stored_stamp, checksums = _HEAD.unpack(file.read(_HEAD.size).ljust(_HEAD.size, b"\0"))
    is_same = stored_stamp == stamp or (path is not None and checksums == _checksums(read_bytes(path)))
    if version != _FORMAT or not is_same:
        raise ValueError(f"{file.name}: expected a copy of the file as it is now, got another.")
    value = _ValueInFile(file)
    return Picture(value, file.name, prefetch=value.prefetch)


@functools.lru_cache(8)  # a sample asks twice for the size of each of its pictures
def _size_in(copy: str, stamp: bytes) -> tuple[int, int]:
    with open(copy, "rb") as file:
        return _picture_in(file, stamp).size


def _stamp(path: str | Path) -> bytes:
    """Pack a file's ``file_version`` into 64-bit numbers, modulo 2**64: times may be negative, and inodes longer."""
    return struct.pack("<4Q", *(number % 2**64 for number in file_version(path)))


def _checksums(content: bytes) -> bytes:
    # CRC-32 alone is weak here, as a PNG contains the CRCs of its parts. A SHA would take longer than the crop.
    return struct.pack("<QII", len(content), deflate_crc32(content), deflate_adler32(content))


class _ValueInFile:
    """The encoded picture in an open copy. Slicing it reads only the sliced bytes from the disk."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._length = os.fstat(file.fileno()).st_size - _HEAD.size

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, part: slice) -> memoryview:
        start, stop, _ = part.indices(self._length)
        self._file.seek(_HEAD.size + start)
        return memoryview(self._file.read(max(0, stop - start)))

    def prefetch(self, slices: list[slice]) -> None:
        """Ask the disk for all slices at once, so that a crop waits for it only once."""
        if hasattr(os, "posix_fadvise"):  # not on Windows and macOS
            for part in slices:
                os.posix_fadvise(
                    self._file.fileno(), _HEAD.size + part.start, part.stop - part.start, os.POSIX_FADV_WILLNEED
                )
