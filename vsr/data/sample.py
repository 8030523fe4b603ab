"""Define the format of tensor samples, and collate them into batches. sample_arrays.py has the NumPy stage."""

from collections.abc import Mapping, Sequence
from typing import Any, TypedDict

import numpy as np
import torch
from torch import Tensor
from torch.utils.data import default_collate

WHITE = {torch.uint8: 255, torch.uint16: 65535}


class Sample(TypedDict, total=False):
    """A sample of a data set. Images are RGB, and uint8 or uint16 like their files. s is the scale.

    With `color: gray` there is one channel instead of 3, with `color: bands` any number. Arrays of other types or with
    a stated range become float32, with white at 1. So does lq after `Noise` with `clip: false`.
    Further entries, from the option ``extra`` of a data set or of a degradation, are laid out like lq.

    Args:
        lq: (3, h, w) of an image, (t, 3, h, w) of a window or clip.
        gt: (3, s*h, s*w) of an image or of the window's centre frame, (t, 3, s*h, s*w) of a clip;
            absent if there is no ground truth.
        key: Name of the image, 'clip/frame' or 'clip'.
        frames: Names of the frames of a whole clip, or of several frames to predict, for which gt is (t, 3, h, w).
        interval: The distance in frames from the last frame of lq to gt. Present in sets for prediction.
        flow: float32, (dx, dy) in LQ pixels, cropped and flipped like lq. Present if the data set has flows. A window
            has (t, 2, h, w): the flow from its centre to each frame, which is zero for the centre itself. A clip has
            (2, t - 1, 2, h, w): first the flows from each frame to the next, then the flows in the opposite direction.
        lq_sharp: (t, 3, h, w), what lq would be without its blur. Present in FMA-Net's training sets.
        disparity: float32 (s*h, s*w) of a whole pair's left view, x_left - x_right in GT pixels, 0 where it is unknown.
            Present if the data set has disparities.
    """

    lq: Tensor
    gt: Tensor
    key: str
    frames: list[str]
    interval: int
    flow: Tensor
    lq_sharp: Tensor
    disparity: Tensor


def to_device(batch: Mapping[str, Any], device: torch.device | str = "cpu") -> dict[str, Any]:
    """Convert a loader's batch for networks: move it to a device, and turn integer images into float32 in [0, 1]."""
    moved = dict(batch)
    for name, value in batch.items():
        if isinstance(value, Tensor):
            moved[name] = to_float(value.to(device, non_blocking=True))
    return moved


def to_float(images: Tensor) -> Tensor:
    """Return 8-bit or 16-bit images as float32 in [0, 1], and other tensors unchanged."""
    white = WHITE.get(images.dtype)
    return images if white is None else images.float().div_(white)


def collated(samples: Sequence[Any]) -> Any:
    """Return a batch of samples: tensors, arrays and numbers are stacked, other entries become lists.

    Images of different types are converted to the widest: 255 becomes 65535 or 1.0.

    Raises:
        ValueError: The samples differ in the names or shapes of their entries.
    """
    if not isinstance(samples[0], Mapping):
        return default_collate(list(samples))
    return {name: _collated_entry(name, samples) for name in samples[0]}


def _collated_entry(name: str, samples: Sequence[Mapping[str, Any]]) -> Any:
    _check_entry(name, samples)
    values = [as_tensor(sample[name]) for sample in samples]
    types = {value.dtype for value in values if isinstance(value, Tensor)}
    if types == {torch.uint8, torch.uint16}:
        values = [_to_16_bits(value) for value in values]
    elif any(dtype.is_floating_point for dtype in types):
        values = [to_float(value) if isinstance(value, Tensor) else value for value in values]
    try:
        return default_collate(values)
    except TypeError:  # such as None, paths and arrays of text
        return values


def _check_entry(name: str, samples: Sequence[Mapping[str, Any]]) -> None:
    """Raise ValueError unless all samples have the entry ``name``, with the same shape as in the first sample."""
    first = samples[0]
    has_shape = isinstance(first[name], Tensor | np.ndarray)
    for sample in samples:
        if name not in sample:
            raise ValueError(
                f"sample {sample.get('key')}: expected the entry '{name}' like sample {first.get('key')}, got none. "
                "Give all samples the same entries."
            )
        if has_shape and np.shape(sample[name]) != first[name].shape:
            raise ValueError(
                f"sample {sample.get('key')}: expected {name} of the shape {tuple(first[name].shape)} like sample "
                f"{first.get('key')}, got {tuple(np.shape(sample[name]))}. A batch has one size: crop the samples, "
                "or set batch_size_per_gpu: 1."
            )


def as_tensor(value: Any) -> Any:
    """Return an array of numbers as a tensor, and any other value as it is."""
    if not isinstance(value, np.ndarray) or value.dtype.kind not in "biufc":
        return value
    if not value.dtype.isnative:  # as numpy.load returns big-endian files
        return torch.from_numpy(value.astype(value.dtype.newbyteorder("=")))
    is_shareable = value.flags.writeable and min(value.strides, default=0) >= 0  # a flipped view is not
    return torch.from_numpy(value if is_shareable else value.copy())


def _to_16_bits(images: Tensor) -> Tensor:
    if images.dtype != torch.uint8:
        return images
    return (images.int() * 257).to(torch.uint16)  # 255 * 257 is 65535
