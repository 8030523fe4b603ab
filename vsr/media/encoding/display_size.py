"""Store the shape of the pixels in a Matroska or WebM file, which PyAV 18 cannot pass to ffmpeg."""

import io
import zlib
from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path
from typing import IO

from vsr.media.encoding.cropping import element

ROOM = "." * 96  # the end of the video track's title, which reserves bytes in the header

_SEGMENT, _TRACKS, _ENTRY, _VIDEO, _NAME, _CRC, _VOID = "18538067", "1654ae6b", "ae", "e0", "536e", "bf", "ec"
_WIDTH, _HEIGHT, _UNIT = "54b0", "54ba", "54b2"
_RATIO = 3  # a display unit, which WebM lacks


def store_display_size(path: Path, size: tuple[int, int], pixel_aspect: Fraction, *, webm: bool) -> None:
    """Rewrite the header of a file whose first track is the video, with a title that ends in ``ROOM``.

    Args:
        size: The visible (width, height), in pixels.
    """
    ratio = pixel_aspect * size[0] / size[1]
    shown = {_WIDTH: ratio.numerator, _HEIGHT: ratio.denominator, _UNIT: _RATIO}
    if webm:
        shown = {_WIDTH: round(size[0] * pixel_aspect), _HEIGHT: size[1]}
    with path.open("rb+") as file:
        next(name for name, _ in _heads(file) if name == _SEGMENT)
        length = next(length for name, length in _heads(file) if name == _TRACKS)
        start, old = file.tell(), file.read(length)
        tracks = [(name, whole, data) for name, whole, data in _children(old) if name != _CRC]
        new = element(_ENTRY, _entry(tracks[0][2], shown)) + b"".join(whole for _, whole, _ in tracks[1:])
        checked = sum(len(whole) for _, whole, _ in tracks) < length
        new += element(_VOID, bytes(length - 6 * checked - len(new) - len(element(_VOID, b""))))
        file.seek(start)
        file.write(b"\xbf\x84" + zlib.crc32(new).to_bytes(4, "little") + new if checked else new)


def _entry(old: bytes, shown: dict[str, int]) -> bytes:
    """Return the content of a track entry with a display size, and without ``ROOM``."""
    parts = []
    for name, whole, data in _children(old):
        if name == _NAME:
            title = data.removesuffix(ROOM.encode())
            whole = element(name, title) if title else b""
        elif name == _VIDEO:
            kept = [whole for name, whole, _ in _children(data) if name not in (_WIDTH, _HEIGHT, _UNIT)]
            whole = element(name, b"".join([*kept, *(element(key, n.to_bytes(4, "big")) for key, n in shown.items())]))
        parts.append(whole)
    return b"".join(parts)


def _children(data: bytes) -> Iterator[tuple[str, bytes, bytes]]:
    """Yield the ID, all bytes and the content of each element."""
    file, start = io.BytesIO(data), 0
    for name, length in _heads(file):
        end = file.tell() + length
        yield name, data[start:end], data[end - length : end]
        start = end


def _heads(file: IO[bytes]) -> Iterator[tuple[str, int]]:
    """Yield the ID and the length of each element, with the file at its content."""
    while name := _number(file):
        size = _number(file)
        start, length = file.tell(), int.from_bytes(size, "big") & ((1 << 7 * len(size)) - 1)
        yield name.hex(), length
        file.seek(start + length)


def _number(file: IO[bytes]) -> bytes:
    """Read a number whose leading zeros give its length."""
    first = file.read(1)
    return first + file.read(8 - first[0].bit_length()) if first else b""
