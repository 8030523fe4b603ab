"""Build samples from NumPy arrays, so that a command can read a data set without importing PyTorch.

An ``item`` is the argument in ``dataset[item]``: an ``index``, or ``(index, draw)`` in training. ``draw`` counts the
samples of the run, and selects the random crop and augmentation. A ``sample`` is the dict that the data set returns.
"""

from collections.abc import Sequence
from typing import Any, TypeAlias, cast

import cv2
import numpy as np

from vsr.data.augment import Planes
from vsr.media.images import OPENCV_CHANNELS

Item: TypeAlias = tuple[int, int] | int  # (index, draw), or the index
SampleArrays: TypeAlias = dict[str, Any]  # the entries of a ``Sample``, with arrays instead of tensors

FLOW_BYTES = 8  # bytes per pixel of a flow: dx and dy in float32
QUICK_SIDE = 128  # side in pixels above which OpenCV is faster than numpy in spite of its call overhead
_FLIP_CODES = {(True, False): 0, (False, True): 1, (True, True): -1}  # of cv2.flip, by (vertical, horizontal)


def index_and_draw(item: Item, *, is_train: bool = True) -> tuple[int, int]:
    """Return (index, draw) for an item of a data set. For a test set a single number means draw 0.

    For a training set it means a new draw from PyTorch's generator, so a plain ``DataLoader`` gets new crops.

    Raises:
        TypeError: A test set was given a draw.
    """
    if not is_train:
        if isinstance(item, tuple):
            raise TypeError(f"item: expected a number, got {item!r}")
        return item, 0
    if isinstance(item, tuple):
        return item
    import torch

    return item, int(torch.randint(2**31, ()))


def stacked(images: Sequence[Planes]) -> Planes:
    """Copy images (c, h, w), which may be views, into one array (t, c, h, w), of the widest of their types."""
    types = [image.dtype for image in images]
    widest = max(types, key=lambda dtype: dtype.itemsize)
    result = np.empty((len(images), *images[0].shape), widest)
    for target, image in zip(result, images, strict=True):
        if image.dtype != widest:
            image = _widened(image, widest)
        if image.shape[-1] >= QUICK_SIDE and len(image) <= OPENCV_CHANNELS:
            _copy_with_opencv(image, target)
        else:
            target[...] = image
    return result


def copied(image: Planes) -> Planes:
    """Copy one image (c, h, w), which may be a view."""
    copy: Planes = stacked([image])[0]
    return copy


def joined_views(views: Planes) -> Planes:
    """Turn the views (2, c, h, w) of a stereo pair into (2c, h, w)."""
    return views.reshape(-1, *views.shape[2:])


def without_single_time(frames: Planes) -> Planes:
    """Return frames (t, ...) unchanged, but drop the time axis if t is 1."""
    return frames.squeeze(0) if len(frames) == 1 else frames


def _widened(image: Planes, dtype: np.dtype[Any]) -> Planes:
    """Convert 8 bits to 16, or integers to float32 in [0, 1]."""
    if dtype == np.uint16:
        return image * np.uint16(257)
    return cast(Planes, image / np.float32(np.iinfo(image.dtype).max))


def _copy_with_opencv(image: Planes, target: Planes) -> None:
    """Like ``target[...] = image``, but fast for images that are flipped, transposed or (h, w, c) in memory.

    numpy copies these pixel by pixel; OpenCV processes many at a time.
    """
    # The strides show how the view was made. Undo that, to get the pixels in the order in which they lie in memory.
    transposed = abs(image.strides[1]) < abs(image.strides[2])
    if transposed:
        image = image.swapaxes(1, 2)
    vertical = image.strides[1] < 0
    if vertical:
        image = image[:, ::-1]
    horizontal = image.strides[2] < 0
    if horizontal:
        image = image[:, :, ::-1]
    interleaved = len(image) > 1 and abs(image.strides[0]) < image.strides[2]
    planes = cv2.split(image.transpose(1, 2, 0)) if interleaved else image

    # Redo the flips and the transposition with OpenCV. The last step writes into the target.
    flip_code = _FLIP_CODES.get((vertical, horizontal))
    for plane, target_plane in zip(planes, target, strict=True):
        if transposed:
            flipped = plane if flip_code is None else cv2.flip(plane, flip_code)
            cv2.transpose(flipped, dst=target_plane)
        elif flip_code is not None:
            cv2.flip(plane, flip_code, dst=target_plane)
        else:
            target_plane[...] = plane
