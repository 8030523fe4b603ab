"""Detect a file that has its full size, but zeros in place of its end: an unfinished download or copy leaves one.

Sources: ISO/IEC 14496-12 (boxes of MP4); RIFF, for AVI; RFC 8794 and RFC 9559 (EBML, Matroska).
"""

import os
from collections.abc import Callable
from typing import IO, NamedTuple

SLACK = 16  # bytes by which writers may be off, and zeros with which any data may end
_MOST_READ = 1 << 22  # bytes at once
_PARENT_BOXES = (b"moov", b"trak", b"mdia", b"minf", b"stbl")
_OFFSET_TABLES = (b"stco", b"co64", b"idx1")  # no frame lies at offset 0
_PARENT_ELEMENTS = (b"\x18\x53\x80\x67", b"\x1f\x43\xb6\x75", b"\x1c\x53\xbb\x6b")  # Segment, Cluster, Cues


class Part(NamedTuple):
    """A box, chunk or element of a file: the bytes of its header, and of its content."""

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
    """Return whether the parts that have to fill a range of bytes give way to zeros.

    Zeros within the last part do not count: they may be silence, black or padding.

    Args:
        part_of: Reads the first 24 bytes of a part; None: they are not one.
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
