"""Write TIFF files in any layout with the codecs of Pillow's libtiff, which tifffile alone lacks."""

import io
import itertools
from pathlib import Path

import numpy as np
import tifffile
from PIL import Image

CODECS = {"raw": 1, "tiff_lzw": 5, "tiff_adobe_deflate": 8, "packbits": 32773, "zstd": 50000}  # by Pillow's names
PIXEL_SCALE, TIE_POINTS, KEYS, NO_DATA = 33550, 33922, 34735, 42113
TILE, ROWS = 16, 8  # the side of a tile, and the rows of a strip


def place(east=500000.0):
    """Return the tags of pixels of 10 m in UTM zone 32."""
    keys = (1, 1, 0, 3, 1024, 0, 1, 1, 1025, 0, 1, 1, 3072, 0, 1, 32632)
    return [
        (PIXEL_SCALE, "d", 3, (10.0, 10.0, 0.0), True),
        (TIE_POINTS, "d", 6, (0.0, 0.0, 0.0, east, 5000000.0, 0.0), True),
        (KEYS, "H", len(keys), keys, True),
        (34737, "s", 0, "WGS 84 / UTM zone 32N|", True),
    ]


def place_of(path):
    """Return the width of a pixel, the eastern coordinate of the corner, and the number of the projection."""
    with tifffile.TiffFile(path) as file:
        tags = file.pages.first.tags
        return tags.valueof(PIXEL_SCALE)[0], tags.valueof(TIE_POINTS)[3], tags.valueof(KEYS)[-1]


def write_tiff(path, pixels, codec="raw", *, planes=False, tiles=False, bits=None, **more):
    """Write a picture (h, w, c) in strips or tiles; ``bits`` packs its values."""
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    height, width, bands = pixels.shape
    in_planes = planes and bands > 1
    stored = pixels.astype(pixels.dtype.newbyteorder(more.get("byteorder", "<")))
    down, across = (TILE, TILE) if tiles else (ROWS, width)
    if tiles:
        stored = np.pad(stored, ((0, -height % TILE), (0, -width % TILE), (0, 0)))
    parts = np.split(stored, bands, 2) if in_planes else [stored]
    corners = itertools.product(parts, range(0, height, down), range(0, width, across))
    pieces = [_encoded(part[top : top + down, left : left + across], codec, bits) for part, top, left in corners]
    tifffile.imwrite(
        path,
        iter(pieces),
        shape=(height, width) if bands == 1 else (bands, height, width) if in_planes else pixels.shape,
        dtype=pixels.dtype,
        compression="zlib",  # replaced below
        photometric="rgb" if bands == 3 else "minisblack",
        planarconfig=None if bands == 1 else "separate" if in_planes else "contig",
        metadata=None,
        **({"tile": (TILE, TILE)} if tiles else {"rowsperstrip": ROWS}),
        **more,
    )
    with tifffile.TiffFile(path, mode="r+") as file:
        file.pages.first.tags["Compression"].overwrite(CODECS[codec])
        if bits:
            file.pages.first.tags["BitsPerSample"].overwrite((bits,) * bands)


def _encoded(piece, codec, bits):
    rows = np.ascontiguousarray(piece).reshape(len(piece), -1)
    if bits:
        digits = (rows[..., None] >> np.arange(bits)[::-1]) & 1
        rows = np.packbits(digits.reshape(len(rows), -1).astype(np.uint8), axis=1)
    content = io.BytesIO()
    Image.fromarray(rows.view(np.uint8)).save(content, "TIFF", compression=codec)
    content.seek(0)
    page = tifffile.TiffFile(content).pages.first
    [offset], [count] = page.dataoffsets, page.databytecounts
    return content.getvalue()[offset : offset + count]
