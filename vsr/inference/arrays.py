"""``vsr.restore``: accepts numpy arrays in addition to the tensors of ``vsr.inference.restore``."""

import functools
from collections.abc import Iterable, Iterator
from typing import Any, TypedDict, Unpack, overload

import numpy as np
import torch
from torch import Tensor

from vsr.inference.calls import Precision
from vsr.inference.fallback import Tiling
from vsr.inference.restore import restore as restore_tensors
from vsr.inference.tiles import Restorer
from vsr.interfaces import Array
from vsr.utils.levels import to_levels

LEVELS = {"uint8": 255, "uint16": 65535}  # value of white


class Settings(TypedDict, total=False):
    """The arguments of ``vsr.inference.restore`` except network and frames, for type checkers."""

    padding: str
    chunk: int
    chunk_overlap: int
    tile: int
    tile_overlap: int
    self_ensemble: bool
    tiling: Tiling | None
    device: torch.device | str | None
    precision: Precision


@overload  # an array is also an iterable
def restore(  # type: ignore[overload-overlap]
    network: Restorer, frames: Array, **settings: Unpack[Settings]
) -> Array: ...
@overload
def restore(network: Restorer, frames: Tensor, **settings: Unpack[Settings]) -> Tensor: ...
@overload
def restore(network: Restorer, frames: Iterable[Array], **settings: Unpack[Settings]) -> Iterator[Array]: ...
@overload
def restore(network: Restorer, frames: Iterable[Tensor], **settings: Unpack[Settings]) -> Iterator[Tensor]: ...
def restore(network: Restorer, frames: Any, **settings: Unpack[Settings]) -> Any:
    if isinstance(frames, np.ndarray):
        return _of_array(network, frames, settings)
    if isinstance(frames, Tensor):
        return restore_tensors(network, frames, **settings)
    return _of_frames(network, frames, settings)


functools.update_wrapper(restore, restore_tensors, assigned=())  # copies the signature
restore.__doc__ = f"""{restore_tensors.__doc__}
    Frames may be numpy arrays, too: (t, h, w, 3), an image (h, w, 3), or an iterable of images; RGB, uint8, uint16, or
    floating point in [0, 1]. Then the result is an array, or an iterator of arrays, of the same type.
    """


def _of_array(network: Restorer, frames: Array, settings: Settings) -> Array:
    """Restore a clip or an image frame by frame, so that only single frames are in memory as floating point."""
    if frames.ndim not in (2, 3, 4) or 0 in frames.shape:
        raise ValueError(f"frames: expected an array (t, h, w, 3) or (h, w, 3), got {_describe(frames)}.")
    clip = frames if frames.ndim == 4 else frames[None]
    restored = np.empty(0)
    for i, frame in enumerate(_of_frames(network, clip, settings)):
        if i == 0:
            restored = np.empty((len(clip), *frame.shape), frame.dtype)
        restored[i] = frame
    return restored if frames.ndim == 4 else restored[0]


def _of_frames(network: Restorer, frames: Iterable[Any], settings: Settings) -> Iterator[Any]:
    """Restore frames lazily; return arrays if the first frame is an array."""
    first: list[Array | None] = []

    def tensors() -> Iterator[Tensor]:
        for frame in frames:
            is_array = isinstance(frame, np.ndarray)
            first.append(frame if is_array else None) if not first else None
            yield _to_tensor(frame) if is_array else frame

    results = restore_tensors(network, tensors(), **settings)
    return (result if first[0] is None else _to_array(result, first[0]) for result in results)


def _to_tensor(frame: Array) -> Tensor:
    """Return an image (h, w, c) or (h, w) as a tensor (c, h, w) with its own memory."""
    white = LEVELS.get(frame.dtype.name)
    if frame.ndim not in (2, 3) or (white is None and frame.dtype.kind != "f"):
        raise ValueError(
            f"frames: expected images (h, w, 3) of uint8, uint16 or floating point in [0, 1], got {_describe(frame)}. "
            "Convert them: frame.astype('uint8')."
        )
    planes = frame[None] if frame.ndim == 2 else frame.transpose(2, 0, 1)
    if frame.dtype == np.uint8:
        return torch.from_numpy(np.array(planes, order="C"))
    return torch.from_numpy(np.array(planes, np.float32, order="C")) / (white or 1)


def _to_array(result: Tensor, like: Array) -> Array:
    """Return a restored image (c, h, w) as an array of the type and number of axes of ``like``."""
    if like.dtype.name in LEVELS:
        array = to_levels(result, 8 * like.dtype.itemsize)
    else:
        array = result.float().permute(1, 2, 0).contiguous().cpu().numpy().astype(like.dtype)
    return array[..., 0] if like.ndim == 2 else array


def _describe(array: Array) -> str:
    return f"{array.dtype} {array.shape}"
