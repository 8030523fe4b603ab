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
_GREY, _RGB = 0, 2  # colour types
_CHANNELS = {_GREY: 1, _RGB: 3}
_NONE, _SUB = 0, 1  # the filters that do not use the row above
_ZLIB_HEADER = 2  # bytes
_LARGEST_SHARE = 0.85  # of the pixels; if a crop needs more of them, the usual decoder is faster


def decode_crop(data: bytes, name: str, region: Region) -> Frame:
    """Return a region (h, w, 3) of an image file; the pixels and errors are those of ``decode_image`` with 16 bits."""
    header = checked_header(data, name, most_bits=16) if data.startswith(PNG) else None
    is_plain = header is not None and header.orientation == 1 and not header.alpha
    crop = _png_crop(data, region) if is_plain else None
    if crop is not None:
        return crop
    image = decode_image(data, name, most_bits=16)
    return image[region.top : region.bottom, region.left : region.right]


def _png_crop(data: bytes, region: Region) -> Frame | None:
    """Return a region of a PNG; None for rare forms and damaged files, which are left to the usual decoder."""
    width, height, bits, colour, _, _, interlaced = _IHDR.unpack_from(data, _IHDR_AT)
    top, left, bottom, right = region.top, region.left, region.bottom, region.right
    if interlaced or colour not in _CHANNELS or bits not in (8, 16):
        return None
    is_inside = bottom <= height and right <= width
    saves_time = bottom * right <= _LARGEST_SHARE * height * width
    if not (is_inside and saves_time):
        return None
    pixel_bytes = _CHANNELS[colour] * bits // 8
    rows = _first_rows(data, bottom, 1 + width * pixel_bytes)
    if rows is None:
        return None

    filters = rows[:, 0]
    if bits == 8 and (filters[top:] == _NONE).all():  # the bytes are the pixels, as in the cache of videos
        pixels = rows[top:, 1:].reshape(region.height, width, -1)[:, left:right]
        return pixels.repeat(3, 2) if colour == _GREY else pixels

    # Decode from the last row, at or above the crop, that does not depend on the row above it.
    independent = np.flatnonzero(filters[: top + 1] <= _SUB)
    first = int(independent[-1]) if independent.size else 0
    smaller_png = _as_png(rows[first:, : 1 + right * pixel_bytes], right, bits, colour)
    bgr = cv2.imdecode(np.frombuffer(smaller_png, np.uint8), cv2.IMREAD_COLOR | cv2.IMREAD_ANYDEPTH)
    if bgr is None:
        return None
    return cv2.cvtColor(bgr[top - first :, left:], cv2.COLOR_BGR2RGB)  # type: ignore[return-value]


def _first_rows(data: bytes, count: int, row_bytes: int) -> Rows | None:
    """Decompress the first rows; None if the checksum of any chunk is wrong, also of one that is not needed."""
    view = memoryview(data)
    stream = []
    chunk_start = len(PNG)
    kind = b""
    try:
        while kind != b"IEND":
            # A chunk has 4 bytes of length, 4 of kind, its content, and a checksum of kind and content.
            length, kind = struct.unpack_from(">I4s", data, chunk_start)
            content_start = chunk_start + 8
            content_end = content_start + length
            (checksum,) = struct.unpack_from(">I", data, content_end)
            if zlib.crc32(view[content_start - 4 : content_end]) != checksum:
                return None
            if kind == b"IDAT":
                stream.append(view[content_start:content_end])
            chunk_start = content_end + 4
        # Without its header zlib computes no second checksum, which only the last row could be compared with.
        deflated = memoryview(b"".join(stream))[_ZLIB_HEADER:]
        rows = zlib.decompressobj(-zlib.MAX_WBITS).decompress(deflated, count * row_bytes)
    except (struct.error, zlib.error):
        return None
    if len(rows) != count * row_bytes:
        return None
    return np.frombuffer(rows, np.uint8).reshape(count, row_bytes)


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
