"""Encode a decoded frame of a video for the cache: as a PNG, or for the crops of a training."""

import cv2
import numpy as np

from vsr.data.files.lmdb_encodings import encode
from vsr.media.images import Frame
from vsr.utils.resize import imresize

TILE = 96  # pixels a side; smaller tiles take more space, and are no faster for crops of 256 pixels
BAND = 32  # rows, of which every BANDS-th band shows how large the PNG of a frame would be
BANDS = 8

# Level 1 with the filter UP is twice as fast as the default filters, for writing and reading.
PNG = [cv2.IMWRITE_PNG_COMPRESSION, 1]
PLAIN_PNG = [cv2.IMWRITE_PNG_COMPRESSION, 0]  # five times as fast again
if hasattr(cv2, "IMWRITE_PNG_FILTER"):  # OpenCV 4.12
    PNG += [cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_UP]
    PLAIN_PNG += [cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_NONE]
if hasattr(cv2, "IMWRITE_PNG_ZLIBBUFFER_SIZE"):  # OpenCV 4.13: a frame has few chunks to check, not hundreds
    PNG += [cv2.IMWRITE_PNG_ZLIBBUFFER_SIZE, 1 << 20]
    PLAIN_PNG += [cv2.IMWRITE_PNG_ZLIBBUFFER_SIZE, 1 << 20]


def for_crops(bgr: Frame, factor: int, *, compress: bool) -> bytes:
    """Reduce a frame as gt_downscale does, and encode it as a value of ``vsr.data.files.lmdb_encodings``.

    It takes the encoding that is quickest to crop among those that are no larger than the PNG of the whole frame:
    raw, which suits most halved films, then tiles, then a PNG. Without ``compress`` it is raw.
    """
    reduced: Frame = bgr if factor == 1 else imresize(bgr, 1 / factor)
    rgb: Frame = cv2.cvtColor(reduced, cv2.COLOR_BGR2RGB)  # type: ignore[assignment]
    if not compress:
        return encode(rgb, "raw")
    room = _size_as_png(bgr)
    if rgb.nbytes <= room:
        return encode(rgb, "raw")
    tiles = encode(rgb, "tiles", tile=TILE, small=True)
    return tiles if len(tiles) <= room else min(tiles, cv2.imencode(".png", reduced, PNG)[1].tobytes(), key=len)


def _size_as_png(bgr: Frame) -> float:
    """Estimate the size of a frame's PNG in bytes."""
    rows = np.flatnonzero(np.arange(len(bgr)) // BAND % BANDS == 0)
    # The first row of a band does not continue the row above it, and takes up to twice the space.
    return len(cv2.imencode(".png", bgr[rows], PNG)[1]) * len(bgr) / len(rows) * BAND / (BAND + 1)
