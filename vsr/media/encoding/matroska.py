"""Write the Matroska elements that PyAV 18 cannot pass to ffmpeg: the cropping and the pixel aspect ratio."""

import io
import zlib
from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path
from typing import IO, NamedTuple

import av
from av.container import InputContainer

ROOM = "." * 96  # appended to the video track's title, to reserve bytes in the header

# IDs of Matroska's elements
_SEGMENT = "18538067"
_TRACKS = "1654ae6b"
_ENTRY = "ae"
_VIDEO = "e0"
_NAME = "536e"
_CRC = "bf"
_VOID = "ec"
_WIDTH = "54b0"
_HEIGHT = "54ba"
_UNIT = "54b2"

_RATIO = 3  # a display unit, which WebM lacks
_CRC_HEAD = b"\xbf\x84"  # its ID, and the length of 4 bytes

# Matroska names of codecs whose encoders only accept even sizes, or corrupt the last column.
EVEN_CODECS = {"h264": "V_MPEG4/ISO/AVC", "hevc": "V_MPEGH/ISO/HEVC", "prores": "V_PRORES"}


def cropped_template(codec: str, width: int, height: int, right: int, bottom: int) -> InputContainer:
    """Return a file whose video stream is a template for a cropped one.

    PyAV cannot set a stream's cropping, but it copies it from a template. The template is an empty Matroska file.

    Args:
        codec: A key of ``EVEN_CODECS``.
        width, height: The size of the stored frames.
        right, bottom: Number of hidden pixels.
    """
    sizes = {"b0": width, "ba": height, "54dd": right, "54aa": bottom}
    picture = b"".join(element(name, value.to_bytes(4, "big")) for name, value in sizes.items())
    number = element("d7", b"\1") + element("73c5", b"\1") + element("83", b"\1")  # track 1, type video
    track = element("ae", number + element("86", EVEN_CODECS[codec].encode()) + element("e0", picture))
    info = element("1549a966", element("2ad7b1", (1_000_000).to_bytes(4, "big")))  # times in milliseconds
    empty = element("1f43b675", element("e7", b"\0"))
    head = element("1a45dfa3", element("4282", b"matroska") + element("4287", b"\4") + element("4285", b"\2"))
    return av.open(io.BytesIO(head + element("18538067", info + element("1654ae6b", track) + empty)), "r")


def element(name: str, data: bytes) -> bytes:
    """Return a Matroska element: its ID, its length in 8 bytes, its data."""
    return bytes.fromhex(name) + (len(data) | 1 << 56).to_bytes(8, "big") + data


class _Element(NamedTuple):
    name: str  # its ID
    whole: bytes  # with ID and length
    content: bytes


def store_display_size(path: Path, size: tuple[int, int], pixel_aspect: Fraction, *, webm: bool) -> None:
    """Rewrite the header of a file whose first track is the video, with a title that ends in ``ROOM``.

    Args:
        size: The visible (width, height), in pixels.
    """
    width, height = size
    if webm:
        shown = {_WIDTH: round(width * pixel_aspect), _HEIGHT: height}
    else:
        ratio = pixel_aspect * width / height
        shown = {_WIDTH: ratio.numerator, _HEIGHT: ratio.denominator, _UNIT: _RATIO}
    with path.open("rb+") as file:
        _enter(file, _SEGMENT)
        length = _enter(file, _TRACKS)
        start = file.tell()
        tracks = _with_display_size(file.read(length), shown)
        file.seek(start)
        file.write(tracks)


def _with_display_size(old: bytes, shown: dict[str, int]) -> bytes:
    """Return the content of the Tracks element with a display size. Its length stays, so no later byte moves."""
    children = list(_children(old))
    has_crc = any(child.name == _CRC for child in children)
    video, *others = (child for child in children if child.name != _CRC)
    new = element(_ENTRY, _entry(video.content, shown)) + b"".join(other.whole for other in others)
    room = len(old) - len(new) - len(element(_VOID, b""))
    if not has_crc:
        return new + element(_VOID, bytes(room))
    new += element(_VOID, bytes(room - len(_CRC_HEAD) - 4))
    return _CRC_HEAD + zlib.crc32(new).to_bytes(4, "little") + new


def _entry(old: bytes, shown: dict[str, int]) -> bytes:
    """Return the content of a track entry with a display size, and without ``ROOM``."""
    parts = []
    for child in _children(old):
        if child.name == _NAME:
            title = child.content.removesuffix(ROOM.encode())
            if title:
                parts.append(element(_NAME, title))
        elif child.name == _VIDEO:
            kept = [each.whole for each in _children(child.content) if each.name not in (_WIDTH, _HEIGHT, _UNIT)]
            added = [element(name, value.to_bytes(4, "big")) for name, value in shown.items()]
            parts.append(element(_VIDEO, b"".join([*kept, *added])))
        else:
            parts.append(child.whole)
    return b"".join(parts)


def _enter(file: IO[bytes], wanted: str) -> int:
    """Move to the content of the next element with this ID, and return its length."""
    return next(length for name, length in _heads(file) if name == wanted)


def _children(data: bytes) -> Iterator[_Element]:
    file = io.BytesIO(data)
    start = 0
    for name, length in _heads(file):
        end = file.tell() + length
        yield _Element(name, data[start:end], data[end - length : end])
        start = end


def _heads(file: IO[bytes]) -> Iterator[tuple[str, int]]:
    """Yield the ID and the length of each element, with the file positioned at the element's content."""
    while name := _number(file):
        size = _number(file)
        value_bits = 7 * len(size)  # the other bits encode the number's length in bytes
        length = int.from_bytes(size, "big") & ((1 << value_bits) - 1)
        start = file.tell()
        yield name.hex(), length
        file.seek(start + length)


def _number(file: IO[bytes]) -> bytes:
    """Read a number whose leading zeros give its length."""
    first = file.read(1)
    if not first:
        return b""
    return first + file.read(8 - first[0].bit_length())
