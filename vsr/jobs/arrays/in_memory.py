"""Restore frames in memory as their files would be restored.

The values of NumPy arrays are mapped by the range of the training, and a number for an extra input becomes a map.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

import numpy as np
import torch
from torch import Tensor

from vsr.interfaces import Array
from vsr.media.array_settings import SAMPLED, ArraySettings
from vsr.media.array_writing import from_unit_range, result_type
from vsr.media.arrays import MOST_COLOURS, counting_clipped, to_unit_range
from vsr.utils.frame_indices import spread
from vsr.utils.levels import in_unit_range

OF_ARRAYS = ("range", "lq_range", "axes", "clip")  # the keywords of ``vsr.restore``

Check = Callable[..., None]


def with_file_values(
    restore: Callable[[Any], Any], frames: Any, settings: ArraySettings, count: int | None = None, *, check: Check
) -> Any:
    """Call ``restore``, which takes values in [0, 1] with the channels last; tensors are passed as they are.

    Args:
        count: The frames that it returns; None: one for each frame.
        check: Gets some frames in [0, 1], and their ``dtype``, before any is restored, as ``check_units`` does.
    """
    has_effect = settings.input_rules.range is not None or settings.axes in ("chw", "thw") or settings.clip
    if isinstance(frames, Tensor) or not has_effect:
        return restore(frames)
    if not isinstance(frames, np.ndarray):
        return _each(restore, frames, settings, check)
    if frames.ndim not in (2, 3, 4) or not frames.size:
        return restore(frames)  # which explains the error
    takes_stacks = settings.axes == "thw" or (settings.unbounded and not settings.bands and settings.axes is None)
    is_clip = frames.ndim == 4 or (takes_stacks and frames.ndim == 3 and frames.shape[-1] > MOST_COLOURS)
    clip = frames if is_clip else frames[None]
    restored = np.empty(0)
    for number, frame in enumerate(_each(restore, clip, settings, check)):  # only single frames are held as floats
        if number == 0:
            restored = np.empty((count or len(clip), *frame.shape), frame.dtype)
        restored[number] = frame
    return restored if is_clip else restored[0]


def _each(restore: Callable[[Any], Any], frames: Iterable[Any], settings: ArraySettings, check: Check) -> Iterator[Any]:
    rest = iter(frames)
    first = next(rest, None)
    all_frames = itertools.chain(() if first is None else [first], rest)
    if not isinstance(first, np.ndarray):
        yield from restore(all_frames)
        return
    has_channels_first = settings.axes == "chw"
    dtype = result_type(first.dtype.newbyteorder("="), settings.input_rules, settings.result_rules)

    def to_picture(number: int, values: Array) -> Array:
        if has_channels_first and values.ndim == 3:
            values = values.transpose(1, 2, 0)
        native = values.astype(values.dtype.newbyteorder("="), copy=False)
        mapped = to_unit_range(native, f"frames[{number}]", settings.input_rules)
        return in_unit_range(mapped).astype(np.float32, copy=False)

    with counting_clipped():
        known = frames if isinstance(frames, np.ndarray | list | tuple) else [first]
        check((to_picture(number, known[number]) for number in spread(range(len(known)), SAMPLED)), dtype=first.dtype)
        for picture in restore(itertools.starmap(to_picture, enumerate(all_frames))):
            if not np.isfinite(picture).all():
                raise ValueError("network: expected finite values, got NaN or infinite ones. Use precision float32.")
            values = from_unit_range(picture, dtype, settings.result_rules)
            yield values.transpose(2, 0, 1) if has_channels_first and values.ndim == 3 else values


def with_maps(restore: Callable[..., Any], numbers: Mapping[str, float], channels: int, frames: Any) -> Any:
    """Call ``restore`` on frames in memory, with a map of their size for each number."""
    first = frames
    if not isinstance(frames, Tensor | np.ndarray):
        rest = iter(frames)
        first = next(rest, None)
        frames = itertools.chain(() if first is None else [first], rest)
    shape = getattr(first, "shape", ())  # ``restore`` explains what is no frame
    has_channels_last = isinstance(first, np.ndarray) and first.ndim > 2
    size = shape[-3:-1] if has_channels_last else shape[-2:]
    maps = {name: torch.full((channels, *size), number) for name, number in numbers.items()}
    return restore(frames, **maps)
