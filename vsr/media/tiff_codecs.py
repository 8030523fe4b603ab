"""Decode the strips and tiles that tifffile leaves to imagecodecs, which vsr does not require.

These are LZW, which OpenCV and GDAL write, Zstandard, the predictor for floats (TIFF Technical Note 3), and packed
values such as those of 12 bits.
"""

import math
import struct
from typing import Any

import numpy as np
import tifffile

from vsr.media.array_content import Array
from vsr.media.pillow_formats import pillow_pixels
from vsr.media.tiff_forms import GREY, Tag

_IN_PILLOW = (tifffile.COMPRESSION.LZW, tifffile.COMPRESSION.ZSTD)
_PLAIN = (
    tifffile.COMPRESSION.NONE, tifffile.COMPRESSION.ADOBE_DEFLATE, tifffile.COMPRESSION.DEFLATE,
    tifffile.COMPRESSION.LZMA, tifffile.COMPRESSION.PACKBITS,
)  # fmt: skip
_PREDICTORS = (tifffile.PREDICTOR.NONE, tifffile.PREDICTOR.HORIZONTAL, tifffile.PREDICTOR.FLOATINGPOINT)
_LONG = 4  # TIFF's type of unsigned 32 bits


def can_decode(page: Any) -> bool:
    """Return whether tifffile or ``decode_piece`` has the codec of a page."""
    return needs_own_decoder(page) or page.compression in tifffile.TIFF.DECOMPRESSORS


def needs_own_decoder(page: Any) -> bool:
    """Return whether ``decode_piece`` reads a page that tifffile alone does not."""
    if page.fillorder != 1 or page.is_subsampled or page.compression not in (*_IN_PILLOW, *_PLAIN):
        return False
    if _is_packed(page):
        return bool(page.predictor == tifffile.PREDICTOR.NONE)
    if page.bitspersample != 8 * page.dtype.itemsize or page.predictor not in _PREDICTORS:
        return False
    has_predicted_floats = page.dtype.kind == "f" and page.predictor != tifffile.PREDICTOR.NONE
    return page.compression in _IN_PILLOW or has_predicted_floats


def _is_packed(page: Any) -> bool:
    """Return whether the values are unsigned, and do not fill whole bytes."""
    return page.dtype.kind in "ub" and isinstance(page.bitspersample, int) and page.bitspersample % 8 != 0


def decode_piece(page: Any, data: bytes, shape: tuple[int, int, int], dtype: np.dtype[Any]) -> Array:
    """Return a strip or tile of this shape (h, w, samples); ``dtype`` has the byte order of the file."""
    height, width, samples = shape
    row_bytes = math.ceil(width * samples * page.bitspersample / 8)
    if page.compression in _IN_PILLOW:
        rows = pillow_pixels(_as_grey_tiff(data, page.compression, height, row_bytes))
    else:
        plain = tifffile.TIFF.DECOMPRESSORS[page.compression](data)
        rows = np.frombuffer(plain, np.uint8, height * row_bytes).reshape(height, row_bytes)

    if _is_packed(page):
        return _unpacked(rows, width * samples, page.bitspersample).astype(dtype).reshape(shape)
    if page.predictor == tifffile.PREDICTOR.FLOATINGPOINT:  # a row has the highest bytes of all values first
        planes = rows.reshape(height, -1, samples).cumsum(1, dtype=np.uint8).reshape(height, dtype.itemsize, -1)
        return np.ascontiguousarray(planes.transpose(0, 2, 1)).view(dtype.newbyteorder(">")).reshape(shape)
    if page.predictor == tifffile.PREDICTOR.HORIZONTAL:  # differences of the bit patterns, also of floats
        unsigned = np.dtype(f"u{dtype.itemsize}")
        differences = rows.view(unsigned.newbyteorder(dtype.byteorder)).reshape(shape)
        return differences.cumsum(1, dtype=unsigned).view(dtype.newbyteorder("="))
    return rows.view(dtype).reshape(shape)


def _unpacked(rows: Array, count: int, bits: int) -> Array:
    """Return the ``count`` values in each row of bytes; the highest bit of a value comes first."""
    digits = np.unpackbits(rows, axis=1, count=count * bits).reshape(len(rows), count, bits)
    values = np.zeros((len(rows), count), np.uint32)
    for place in range(bits):
        values <<= 1
        values |= digits[..., place]
    return values


def _as_grey_tiff(data: bytes, compression: int, height: int, width: int) -> bytes:
    """Wrap compressed bytes as the only strip of a picture, which Pillow's libtiff can unpack."""
    header_bytes = 8
    tags = {
        Tag.WIDTH: width, Tag.HEIGHT: height, Tag.BITS: 8, Tag.COMPRESSION: compression, Tag.PHOTOMETRIC: GREY,
        Tag.STRIP_OFFSETS: header_bytes, Tag.STRIP_BYTES: len(data),
    }  # fmt: skip
    entries = b"".join(struct.pack("<HHII", tag, _LONG, 1, value) for tag, value in tags.items())
    directory = struct.pack("<H", len(tags)) + entries + struct.pack("<I", 0)
    return b"II*\0" + struct.pack("<I", header_bytes + len(data)) + data + directory
