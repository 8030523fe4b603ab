"""Handle pictures (h, w, c) with any number of channels where OpenCV or the screen need few."""

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from vsr.media.images import Array, Frame, to_8_bits

OPENCV_CHANNELS = 4  # the most that all of OpenCV's functions take


def in_groups(work: Callable[[Array], Any], image: Array) -> Array:
    """Apply an OpenCV function that treats all channels alike; the result has the channels of ``image``."""
    bands = image.shape[2]
    if bands > OPENCV_CHANNELS:
        groups = (image[..., first : first + OPENCV_CHANNELS] for first in range(0, bands, OPENCV_CHANNELS))
        return np.concatenate([in_groups(work, np.ascontiguousarray(group)) for group in groups], 2)
    result: Array = work(image)
    return result if result.ndim == 3 else result[..., None]  # OpenCV drops the axis of a single channel


def as_rgb8(frame: Array, bands: Sequence[int] = ()) -> Frame:
    """Return three bands of a frame as uint8, by default the first; of fewer than three the first, as grey.

    Args:
        frame: uint8, uint16, or floats with white at 1.
    """
    chosen = list(bands) or ([0, 1, 2] if frame.shape[2] >= 3 else [0, 0, 0])
    three = np.ascontiguousarray(frame[..., chosen])
    if three.dtype.kind == "f":
        return np.rint(255 * three.clip(0, 1)).astype(np.uint8)
    return to_8_bits(three)
