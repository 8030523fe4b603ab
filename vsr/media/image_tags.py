"""Read the numbers in the directories of TIFF, BigTIFF and Exif; raise struct.error if the data end too early."""

import struct

_CODES = {1: "B", 3: "H", 4: "I", 13: "I", 16: "Q", 18: "Q"}  # of struct, by TIFF's types of whole numbers
_MOST_ENTRIES = 4096  # limit for the entries of a directory, and for the directories of a file


class Directory:
    """A directory of a TIFF: numbers by tag."""

    def __init__(self, data: bytes, order: str, big: bool, at: int) -> None:
        self._data, self._order, self._entries = data, order, dict[int, tuple[str, int, int]]()
        count = struct.unpack_from(order + ("Q" if big else "H"), data, at)[0]
        at, step, inline = at + (8 if big else 2), 20 if big else 12, 8 if big else 4
        for entry in range(at, at + step * min(count, _MOST_ENTRIES), step):
            tag, kind, number = struct.unpack_from(order + ("HHQ" if big else "HHI"), data, entry)
            code, value = _CODES.get(kind), entry + step - inline
            if code is None:
                continue
            if number * struct.calcsize(code) > inline:
                value = struct.unpack_from(order + ("Q" if big else "I"), data, value)[0]
            self._entries[tag] = code, number, value
        self.next = struct.unpack_from(order + ("Q" if big else "I"), data, at + step * count)[0]

    def numbers(self, tag: int) -> tuple[int, ...]:
        if tag not in self._entries:
            return ()
        code, number, at = self._entries[tag]
        if number > len(self._data):
            raise struct.error("more numbers than bytes")
        return struct.unpack_from(f"{self._order}{number}{code}", self._data, at)

    def number(self, tag: int, default: int) -> int:
        return (*self.numbers(tag)[:1], default)[0]


def directories(data: bytes) -> list[Directory]:
    """Return the directories of a TIFF, one per page; if the chain is damaged, those before the damage."""
    order = "<" if data[:2] == b"II" else ">"
    big = struct.unpack_from(order + "H", data, 2)[0] == 43
    at = struct.unpack_from(order + ("Q" if big else "I"), data, 8 if big else 4)[0]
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
    try:
        if block[:4] not in (b"II*\0", b"MM\0*"):
            return 1
        order = "<" if block[:2] == b"II" else ">"
        orientation = Directory(block, order, False, struct.unpack_from(order + "I", block, 4)[0]).number(274, 1)
    except struct.error:
        return 1
    return orientation if 1 <= orientation <= 8 else 1
