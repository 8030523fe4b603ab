"""Decode a crop of a PNG without decoding all of it.

A PNG is one compressed stream of rows, and each value is stored as its difference from values to its left and above
(W3C, Portable Network Graphics, sections 9 and 10). So a crop needs no row below it and no column to its right.
"""

import struct
import zlib

import cv2
import numpy as np
import numpy.typing as npt

from vsr.data.augment import Region
from vsr.media.image_headers import PNG
from vsr.media.images import Frame, checked_header, decode_image

Rows = npt.NDArray[np.uint8]  # (h, 1 + bytes): the number of a row's filter, then its filtered bytes

_IHDR = struct.Struct(">IIBBBBB")  # width, height, bits, colour type, compression, filter method, interlacing
_IHDR_AT = 16
_CHANNELS = {0: 1, 2: 3}  # by colour type: grey and RGB
_NONE, _SUB = 0, 1  # the filters that do not use the row above
_ZLIB_HEADER = 2  # bytes
_LARGEST_SHARE = 0.85  # of the pixels; if a crop needs more of them, the usual decoder is faster


def decode_crop(data: bytes, name: str, region: Region) -> Frame:
    """Return a region (h, w, 3) of an image file; the pixels and errors are those of ``decode_image`` with 16 bits."""
    header = checked_header(data, name, most_bits=16)
    is_plain = data.startswith(PNG) and header.orientation == 1 and not header.alpha
    crop = _png_crop(data, region) if is_plain else None
    if crop is not None:
        return crop
    image = decode_image(data, name, most_bits=16)
    return image[region.top : region.top + region.height, region.left : region.left + region.width]


def _png_crop(data: bytes, region: Region) -> Frame | None:
    """Return a region of a PNG; None for rare forms and damaged files, which are left to the usual decoder."""
    width, height, bits, colour, _, _, interlaced = _IHDR.unpack_from(data, _IHDR_AT)
    bottom = region.top + region.height
    right = region.left + region.width
    if interlaced or colour not in _CHANNELS or bits not in (8, 16):
        return None
    if bottom > height or right > width or bottom * right > _LARGEST_SHARE * height * width:
        return None
    pixel_bytes = _CHANNELS[colour] * bits // 8
    rows = _first_rows(data, bottom, 1 + width * pixel_bytes)
    if rows is None:
        return None
    if bits == 8 and (rows[region.top :, 0] == _NONE).all():  # as in the cache of videos
        pixels = rows[region.top :, 1:].reshape(region.height, width, -1)[:, region.left : right]
        return pixels if colour else pixels.repeat(3, 2)
    independent = np.flatnonzero(rows[: region.top + 1, 0] <= _SUB)
    first = int(independent[-1]) if independent.size else 0
    part = _as_png(rows[first:, : 1 + right * pixel_bytes], right, bits, colour)
    bgr = cv2.imdecode(np.frombuffer(part, np.uint8), cv2.IMREAD_COLOR | cv2.IMREAD_ANYDEPTH)
    if bgr is None:
        return None
    return cv2.cvtColor(bgr[region.top - first :, region.left :], cv2.COLOR_BGR2RGB)  # type: ignore[return-value]


def _first_rows(data: bytes, count: int, row_bytes: int) -> Rows | None:
    """Decompress the first rows; None if the checksum of any chunk is wrong, also of one that is not needed."""
    view = memoryview(data)
    stream = []
    at, kind = len(PNG), b""
    try:
        while kind != b"IEND":
            length, kind = struct.unpack_from(">I4s", data, at)
            end = at + 8 + length
            if zlib.crc32(view[at + 4 : end]) != struct.unpack_from(">I", data, end)[0]:
                return None
            if kind == b"IDAT":
                stream.append(view[at + 8 : end])
            at = end + 4
        # Without its header zlib computes no second checksum, which only the last row could be compared with.
        deflated = memoryview(b"".join(stream))[_ZLIB_HEADER:]
        rows = zlib.decompressobj(-zlib.MAX_WBITS).decompress(deflated, count * row_bytes)
    except (struct.error, zlib.error):
        return None
    return np.frombuffer(rows, np.uint8).reshape(count, row_bytes) if len(rows) == count * row_bytes else None


def _as_png(rows: Rows, width: int, bits: int, colour: int) -> bytes:
    """Return filtered rows as a PNG without compression, so that OpenCV undoes the filters."""
    chunks = {
        b"IHDR": _IHDR.pack(width, len(rows), bits, colour, 0, 0, 0),
        b"IDAT": zlib.compress(rows.tobytes(), 0),
        b"IEND": b"",
    }
    parts = [PNG]
    for kind, content in chunks.items():
        checksum = zlib.crc32(content, zlib.crc32(kind))
        parts += [struct.pack(">I", len(content)), kind, content, struct.pack(">I", checksum)]
    return b"".join(parts)
