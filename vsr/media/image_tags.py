"""Read the numbers in the directories of TIFF, BigTIFF and Exif; raise struct.error if the data end too early."""

import struct
from typing import NamedTuple

_CODES = {1: "B", 3: "H", 4: "I", 13: "I", 16: "Q", 18: "Q"}  # of struct, by TIFF's types of whole numbers
_MOST_ENTRIES = 4096  # limit for the entries of a directory, and for the directories of a file
_BIG_TIFF = 43  # the version in its header
_ORIENTATION = 274  # a tag


class _Entry(NamedTuple):
    code: str  # of struct
    length: int  # in numbers
    at: int


class Directory:
    """A directory of a TIFF: numbers by tag.

    Args:
        order: The order of the bytes, as struct writes it.
        big: The file is a BigTIFF, whose counts and offsets have 64 bits.
        at: The position of the directory in the data.
    """

    def __init__(self, data: bytes, order: str, big: bool, at: int) -> None:
        self._data = data
        self._order = order
        self._entries: dict[int, _Entry] = {}
        offset = struct.Struct(order + ("Q" if big else "I"))
        entry_count = struct.Struct(order + ("Q" if big else "H"))
        head = struct.Struct(order + ("HHQ" if big else "HHI"))  # of an entry: tag, type, and how many numbers
        step = head.size + offset.size

        (count,) = entry_count.unpack_from(data, at)
        first = at + entry_count.size
        for entry in range(first, first + step * min(count, _MOST_ENTRIES), step):
            tag, kind, length = head.unpack_from(data, entry)
            code = _CODES.get(kind)
            if code is None:
                continue
            numbers_at = entry + head.size
            if length * struct.calcsize(code) > offset.size:  # they do not fit into the entry, which points to them
                (numbers_at,) = offset.unpack_from(data, numbers_at)
            self._entries[tag] = _Entry(code, length, numbers_at)
        (self.next,) = offset.unpack_from(data, first + step * count)

    def numbers(self, tag: int) -> tuple[int, ...]:
        entry = self._entries.get(tag)
        if entry is None:
            return ()
        if entry.length > len(self._data):
            raise struct.error("more numbers than bytes")
        return struct.unpack_from(f"{self._order}{entry.length}{entry.code}", self._data, entry.at)

    def number(self, tag: int, default: int) -> int:
        return next(iter(self.numbers(tag)), default)


def directories(data: bytes) -> list[Directory]:
    """Return the directories of a TIFF, one per page; if the chain is damaged, those before the damage."""
    order = _byte_order(data)
    (version,) = struct.unpack_from(order + "H", data, 2)
    big = version == _BIG_TIFF
    if big:
        (at,) = struct.unpack_from(order + "Q", data, 8)
    else:
        (at,) = struct.unpack_from(order + "I", data, 4)
    found: list[Directory] = []
    seen: set[int] = set()
    while at and at not in seen and len(seen) < _MOST_ENTRIES:
        seen.add(at)
        try:
            found.append(Directory(data, order, big, at))
        except struct.error:
            if found:
                break
            raise
        at = found[-1].next
    return found


def exif_orientation(block: bytes) -> int:
    """Return the orientation from an Exif block, 1 to 8; 1 if it has none."""
    block = block.removeprefix(b"Exif\0\0")
    if block[:4] not in (b"II*\0", b"MM\0*"):
        return 1
    order = _byte_order(block)
    try:
        (at,) = struct.unpack_from(order + "I", block, 4)
        orientation = Directory(block, order, False, at).number(_ORIENTATION, 1)
    except struct.error:
        return 1
    return orientation if 1 <= orientation <= 8 else 1


def _byte_order(data: bytes) -> str:
    return "<" if data.startswith(b"II") else ">"
