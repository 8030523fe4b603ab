"""Encode and decode the pixels of the usual forms of PNG, with libdeflate: it is twice as fast as OpenCV's zlib.

A PNG is one compressed stream of rows, and each value is stored as its difference from values to its left and above
(W3C, Portable Network Graphics, sections 9 and 10). libpng undoes these differences. To decode a crop, it needs neither
the rows below the crop nor the columns to its right.
"""

import struct
from typing import Any

import numpy as np
import numpy.typing as npt
from imagecodecs import DeflateError, PngError, deflate_crc32, deflate_decode, deflate_encode, png_decode

from vsr.media.image_headers import PNG

Rows = npt.NDArray[np.uint8]  # (h, 1 + bytes): the number of a row's filter, then its filtered bytes

_IHDR = struct.Struct(">IIBBBBB")  # width, height, bits, colour type, compression, filter method, interlacing
_IHDR_AT = 16
_CHANNELS = {0: 1, 2: 3, 6: 4}  # by colour type: grey, RGB, and RGB with alpha
_NONE, _SUB = 0, 1  # the filters that do not use the row above
_CHUNK_BYTES = 1 << 20  # some readers refuse much larger chunks


def encode_png(pixels: npt.NDArray[Any]) -> bytes:
    """Return the file of uint8 or uint16 pixels (h, w, c): grey, RGB, or RGB with alpha."""
    height, width, channels = pixels.shape
    values = np.ascontiguousarray(pixels, pixels.dtype.newbyteorder(">")).reshape(height, -1).view(np.uint8)
    pixel_bytes = channels * pixels.itemsize
    rows = np.empty((height, 1 + values.shape[1]), np.uint8)
    rows[:, 0] = _SUB
    rows[:, 1 : 1 + pixel_bytes] = values[:, :pixel_bytes]
    np.subtract(values[:, pixel_bytes:], values[:, :-pixel_bytes], out=rows[:, 1 + pixel_bytes :])
    colour = next(kind for kind, count in _CHANNELS.items() if count == channels)
    return _as_png(rows, width, 8 * pixels.itemsize, colour, level=1)


def decode_png(data: bytes, region: tuple[int, int, int, int] | None = None) -> npt.NDArray[Any] | None:
    """Return the stored pixels (h, w, c) of a PNG whose header was checked, or those in (top, left, height, width).

    The result is None for rare forms and damaged files, which are left to OpenCV.
    """
    width, height, bits, colour, *methods = _IHDR.unpack_from(data, _IHDR_AT)
    top, left, region_height, region_width = region or (0, 0, height, width)
    bottom, right = top + region_height, left + region_width
    if any(methods) or colour not in _CHANNELS or bits not in (8, 16) or bottom > height or right > width:
        return None
    pixel_bytes = _CHANNELS[colour] * bits // 8
    try:
        rows = _rows_of(data, height, 1 + width * pixel_bytes)
        if rows is None:
            return None
        # Begin with the last row, at or above the region, that does not depend on the row above it.
        independent = np.flatnonzero(rows[: top + 1, 0] <= _SUB)
        first = int(independent[-1]) if independent.size else 0
        rows = rows[first:bottom, : 1 + right * pixel_bytes]
        if region and bits == 8 and (rows[:, 0] == _NONE).all():  # the bytes are the pixels, as in the cache of videos
            pixels = rows[:, 1:]
        else:
            pixels = png_decode(_as_png(rows, right, bits, colour, level=0))
    except (struct.error, DeflateError, PngError):
        return None
    return pixels.reshape(len(rows), right, -1)[top - first :, left:]


def _rows_of(data: bytes, count: int, row_bytes: int) -> Rows | None:
    """Decompress the rows; None if a checksum is wrong, or a colour is marked as transparent."""
    view: Any = memoryview(data)  # the types of imagecodecs name only bytes, but it takes any buffer
    stream = []
    chunk_start = len(PNG)
    kind = b""
    while kind != b"IEND":
        # A chunk has 4 bytes of length, 4 of kind, its content, and a checksum of kind and content.
        length, kind = struct.unpack_from(">I4s", data, chunk_start)
        content_start = chunk_start + 8
        content_end = content_start + length
        (checksum,) = struct.unpack_from(">I", data, content_end)
        if kind == b"tRNS" or deflate_crc32(view[content_start - 4 : content_end]) != checksum:
            return None
        if kind == b"IDAT":
            stream.append(view[content_start:content_end])
        chunk_start = content_end + 4
    rows = np.empty((count, row_bytes), np.uint8)
    decompressed = deflate_decode(b"".join(stream), out=rows.reshape(-1).data)
    return rows if len(decompressed) == rows.size else None


def _as_png(rows: Rows, width: int, bits: int, colour: int, *, level: int) -> bytes:
    """Return filtered rows as a PNG; the level 0 does not compress them."""
    stream = memoryview(deflate_encode(rows.ravel(), level=level))  # type: ignore[arg-type]
    chunks: list[tuple[bytes, Any]] = [(b"IHDR", _IHDR.pack(width, len(rows), bits, colour, 0, 0, 0))]
    chunks += [(b"IDAT", stream[start : start + _CHUNK_BYTES]) for start in range(0, len(stream), _CHUNK_BYTES)]
    parts = [PNG]
    for kind, content in [*chunks, (b"IEND", b"")]:
        checksum = deflate_crc32(content, deflate_crc32(kind))
        parts += [struct.pack(">I", len(content)), kind, content, struct.pack(">I", checksum)]
    return b"".join(parts)
