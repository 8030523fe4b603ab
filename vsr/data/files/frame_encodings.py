"""Encode a decoded frame of a video for the cache: as a PNG, or for the crops of a training."""

import cv2
import numpy as np

from vsr.data.files.lmdb_encodings import encode
from vsr.media.images import Frame
from vsr.utils.resize import imresize

TILE = 96  # pixels a side; smaller tiles take more space, and are no faster for crops of 256 pixels
BAND = 32  # rows, of which every BANDS-th band shows how large the PNG of a frame would be
BANDS = 8
CERTAIN = 0.8  # share of that estimate which the PNG surely takes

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
    raw, which suits most halved films, then tiles. If neither is, it takes the smaller of tiles and a PNG. Without
    ``compress`` it is raw.
    """
    reduced: Frame = bgr if factor == 1 else imresize(bgr, 1 / factor)
    rgb: Frame = cv2.cvtColor(reduced, cv2.COLOR_BGR2RGB)  # type: ignore[assignment]
    if not compress or (factor > 1 and rgb.nbytes <= CERTAIN * _estimated_png(bgr)):
        return encode(rgb, "raw")
    whole = _png(bgr)
    if rgb.nbytes <= len(whole):
        return encode(rgb, "raw")
    tiles = encode(rgb, "tiles", tile=TILE, small=True)
    if len(tiles) <= len(whole):
        return tiles
    return whole if factor == 1 else min(tiles, _png(reduced), key=len)


def _png(bgr: Frame) -> bytes:
    return cv2.imencode(".png", bgr, PNG)[1].tobytes()


def _estimated_png(bgr: Frame) -> float:
    """Estimate the bytes of a frame's PNG from some of its rows, since all take as long as reducing the frame."""
    rows = np.flatnonzero(np.arange(len(bgr)) // BAND % BANDS == 0)
    return len(_png(bgr[rows])) * len(bgr) / len(rows)
