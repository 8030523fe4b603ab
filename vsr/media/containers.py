"""Detect files that are not videos, and detect truncated videos from the sizes in their headers.

An unfinished download or copy may have its full size, but zeros in place of its end.
Sources: ISO/IEC 14496-12 (boxes of MP4); RIFF, for AVI; RFC 8794 and RFC 9559 (EBML, Matroska).
"""

import functools
import os
import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, NamedTuple

from vsr.utils.files import file_version

_FIRST_BOXES = (b"ftyp", b"moov", b"mdat", b"wide", b"free", b"skip", b"pnot", b"styp")
_EBML, _SEGMENT = b"\x1a\x45\xdf\xa3", b"\x18\x53\x80\x67"
_ASF = bytes.fromhex("3026b2758e66cf11a6d900aa0062ce6c")
_ASF_FILE = bytes.fromhex("a1dcab8c47a9cf118ee400c00c205365")  # the object with the file's properties
_OTHER_FILES = {  # by their first bytes
    (b"PK\3\4", b"Rar!", b"7z\xbc\xaf", b"\x1f\x8b"): "an archive. Unpack it, and name the video in it",
    (b"version https://git-lfs",): "a Git LFS pointer. Fetch the video with: git lfs pull",
    (b"<!doctype", b"<html"): "a web page. Download the video itself",
    (b"dvdvideo-",): "the index of a DVD. Join the title's VOB files, in their order, and name the result",
    (b"#extm3u", b"mpls0"): "a playlist. Name the video itself",
    (b"%pdf",): "a PDF document. Name a video",
}
SLACK = 16  # tolerance in bytes, for slightly wrong sizes in headers and for trailing zeros in valid data
_MOST_READ = 1 << 22  # bytes at once
_PARENT_BOXES = (b"moov", b"trak", b"mdia", b"minf", b"stbl")
_OFFSET_TABLES = (b"stco", b"co64", b"idx1")  # zeros in these tables are damage: no frame lies at offset 0
_PARENT_ELEMENTS = (_SEGMENT, b"\x1f\x43\xb6\x75", b"\x1c\x53\xbb\x6b")  # Segment, Cluster, Cues


def other_kind(path: Path) -> str | None:
    """Return the kind of a file that is clearly not a video, such as an archive, with advice; otherwise None."""
    if path.is_dir():
        return "a folder. Name a video in it"
    if not path.is_file():
        return None
    with path.open("rb") as file:
        head = file.read(0x8006)
    if not head:
        return "an empty file. It was truncated; copy it again"
    if head[0x8001:] in (b"CD001", b"BEA01"):
        return "a disc image. Mount it, and name a video in it"
    start = head.lstrip().lower()
    for marks, kind in _OTHER_FILES.items():
        if any(start.startswith(mark.lower()) for mark in marks):
            return kind
    return None


def lacks_index(path: Path) -> bool:
    """Return whether a file is an MP4 or MOV with frames but without their index, which a camera writes last."""
    with path.open("rb") as file:
        names = _box_names(file, path.stat().st_size)
    return b"mdat" in names and b"moov" not in names


def unread_files(path: Path) -> int:
    """Return how many concatenated files ffmpeg would ignore. It reads only one MP4, or two Matroska files."""
    with path.open("rb") as file:
        if file.read(4) != _EBML:
            return max(0, _box_names(file, path.stat().st_size).count(b"moov") - 1)
        return max(0, len(list(_matroska(file, path.stat().st_size))) - 2)


def _box_names(file: IO[bytes], total: int) -> list[bytes]:
    names = []
    for start in (0, *_boxes(file, total)):
        file.seek(start + 4)
        names.append(file.read(4))
    return names


class Extent(NamedTuple):
    """The sizes of a file, in bytes.

    Args:
        total: Its size.
        written: Its size without the zeros at its end.
        stated: The minimum size according to its headers; 0: no size is stated, as in a recording.
        hollow: Whether parts that the headers announce are zeros, or missing.
    """

    total: int
    written: int
    stated: int = 0
    hollow: bool = False

    @property
    def missing(self) -> int:
        """The least number of bytes that are missing at the end."""
        return self.stated - self.total if self.stated - self.total > SLACK else 0

    @property
    def has_zeros(self) -> bool:
        """Whether the content ends in zeros; padding after the stated size does not count."""
        return (self.stated or self.total) - self.written > SLACK


def extent(path: Path) -> Extent:
    """Return the sizes of a file. They are cached until it changes, since scanning gigabytes of zeros is slow."""
    return _extent(path, file_version(path))


@functools.lru_cache(1 << 12)
def _extent(path: Path, version: tuple[int, ...]) -> Extent:
    with path.open("rb") as file:
        return _extent_of(file)


def _extent_of(file: IO[bytes]) -> Extent:
    """Return the sizes of an open file. MP4, MOV, AVI, Matroska, WebM and WMV state theirs."""
    head = file.read(12)
    size = Extent(file.seek(0, os.SEEK_END), written_bytes(file))
    part_of: Callable[[bytes], Part | None]
    if head[:4] == b"RIFF":
        stated, part_of = max(_riff(file, size.total), default=0), chunk
    elif head[:4] == _EBML:
        stated, part_of = next(_matroska(file, size.total), 0), element
    elif head[4:8] in _FIRST_BOXES and not _is_fragmented(file, size.total):
        stated, part_of = max(_boxes(file, size.total), default=0), box
    elif head == _ASF[:12]:
        stated, packet = _asf(file)
        lacks_packet = stated - size.written > packet  # the last packet may be padded with zeros
        hollow = lacks_packet or lacks_part(file, asf_object, 0, stated, size.written)
        return size._replace(stated=stated, hollow=hollow)
    else:
        return size
    return size._replace(stated=stated, hollow=lacks_part(file, part_of, 0, stated, size.written))


def _is_fragmented(file: IO[bytes], total: int) -> bool:
    """Return whether an MP4 is fragmented, as by a recorder. A download with one index (sidx) does not count."""
    names = _box_names(file, total)
    return b"moof" in names and names.count(b"sidx") != 1


def _boxes(file: IO[bytes], total: int) -> Iterator[int]:
    """Yield the end of each top-level box of an MP4."""
    start = 0
    while start + 8 <= total:
        file.seek(start)
        head = file.read(16)
        part = box(head)
        # Stop at a box that extends to the end of the file, or at bytes that are not a box.
        if part is None or not all(32 <= byte < 127 or byte == 0xA9 for byte in head[4:8]):
            return
        start += part.header + part.content
        yield start


def _riff(file: IO[bytes], total: int) -> Iterator[int]:
    """Yield the end of each RIFF list of an AVI. A file above 1 GB has several lists."""
    start = 0
    while start + 12 <= total:
        file.seek(start)
        head = file.read(12)
        size = int.from_bytes(head[4:8], "little")
        if head[:4] != b"RIFF" or size in (0, 0xFFFFFFFF):  # the writer was killed, or could not seek
            return
        start += 8 + size + size % 2
        yield start


def _matroska(file: IO[bytes], total: int) -> Iterator[int]:
    """Yield the end of each segment of a Matroska file."""
    start = 0
    while start + 12 <= total:
        file.seek(start)
        head = file.read(16)
        part = element(head)
        if part is None:
            return
        start += part.header + part.content
        if head.startswith(_SEGMENT):
            yield start


def _asf(file: IO[bytes]) -> tuple[int, int]:
    """Return the size of a WMV file, and of its packets; 0: unknown."""
    file.seek(0)
    header = file.read(1 << 16)
    start = header.find(_ASF_FILE)
    if not 0 <= start <= len(header) - 100 or header[start + 88] & 1:  # the bit marks a live recording
        return 0, 0
    size, packet = struct.unpack_from("<Q48xI", header, start + 40)
    return size, packet


# --- the parts of a file, and zeros in their place -------------------------------------------------


class Part(NamedTuple):
    """A box, chunk or element of a file. ``header`` and ``content`` are sizes in bytes."""

    header: int
    content: int
    has_parts: bool = False
    is_table: bool = False


def written_bytes(file: IO[bytes]) -> int:
    """Return the size of a file without the zeros at its end."""
    end = file.seek(0, os.SEEK_END)
    step = 1 << 12
    while end:
        start = file.seek(max(0, end - step))
        data = file.read(end - start)
        if data != bytes(len(data)):  # much faster than rstrip
            return start + len(data.rstrip(b"\0"))
        end = start
        step = min(2 * step, _MOST_READ)
    return 0


def lacks_part(file: IO[bytes], part_of: Callable[[bytes], Part | None], start: int, end: int, written: int) -> bool:
    """Return whether the trailing zeros have replaced the header of a part between ``start`` and ``end``.

    Zeros within the last part do not count: they may be silence, black or padding.

    Args:
        part_of: Parses the first 24 bytes of a part. It returns None if they are not a valid header.
        written: See ``written_bytes``.
    """
    while start < written < end - SLACK:
        file.seek(start)
        part = part_of(file.read(24))
        if part is None:
            return False
        content = start + part.header
        start = content + part.content
        if part.is_table and start - written > SLACK:
            return True
        if part.has_parts and start > written and lacks_part(file, part_of, content, start, written):
            return True
    return end - max(start, written) > SLACK


def box(head: bytes) -> Part | None:
    """Read the header of a box of MP4."""
    size, name = int.from_bytes(head[:4], "big"), head[4:8]
    header = 8
    if size == 1:  # a 64-bit size follows the name
        size, header = int.from_bytes(head[8:16], "big"), 16
    return Part(header, size - header, name in _PARENT_BOXES, name in _OFFSET_TABLES) if size >= header else None


def chunk(head: bytes) -> Part:
    """Read the header of a chunk of RIFF."""
    name, size = head[:4], int.from_bytes(head[4:8], "little")
    if name in (b"RIFF", b"LIST"):
        return Part(12, size + size % 2 - 4, has_parts=True)
    return Part(8, size + size % 2, is_table=name in _OFFSET_TABLES)


def asf_object(head: bytes) -> Part | None:
    """Read the header of an object of WMV."""
    size = int.from_bytes(head[16:24], "little")
    return Part(24, size - 24) if size >= 24 else None


def element(head: bytes) -> Part | None:
    """Read the header of an element of Matroska; None also for the unknown size of a live recording."""
    # The leading zero bits of a name, and of a size, give its length.
    name = 9 - head[0].bit_length()
    length = 9 - int.from_bytes(head[name : name + 1], "big").bit_length()
    if name > 4 or length > 8:
        return None
    unknown = (1 << 7 * length) - 1
    size = int.from_bytes(head[name : name + length], "big") & unknown
    return None if size == unknown else Part(name + length, size, head[:name] in _PARENT_ELEMENTS)
