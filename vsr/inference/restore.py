"""The public functions that restore tensors and arrays in one call. Each builds a ``Runner``."""

from collections.abc import Iterable, Iterator, Sized
from pathlib import Path
from typing import Any, overload

import numpy as np
import torch
from torch import Tensor

from vsr.inference.chunks import OnFrames
from vsr.inference.descriptor import NetworkDescriptor
from vsr.inference.inputs import describe
from vsr.inference.runner import FrameSource, Runner
from vsr.inference.settings import AHEAD, BEHIND, AnyNetwork, Precision, Settings, Tiling, speed_settings
from vsr.interfaces import Array
from vsr.interfaces.network_io import Extras
from vsr.utils.levels import check_finite, to_levels

LEVELS = {"uint8": 255, "uint16": 65535}  # value of white


Describable = AnyNetwork | NetworkDescriptor


@overload  # an array is also an iterable
def restore(network: Describable, frames: Array, **keywords: Any) -> Array: ...  # type: ignore[overload-overlap]
@overload
def restore(network: Describable, frames: Tensor, **keywords: Any) -> Tensor: ...
@overload
def restore(network: Describable, frames: Iterable[Array], **keywords: Any) -> Iterator[Array]: ...
@overload
def restore(network: Describable, frames: Iterable[Tensor], **keywords: Any) -> Iterator[Tensor]: ...
def restore(
    network: Describable,
    frames: Any,
    *,
    padding: str = "reflection_circle",
    chunk: int = 0,
    chunk_overlap: int = 6,
    tile: int = 0,
    tile_overlap: int = 16,
    self_ensemble: bool = False,
    tiling: Tiling | None = None,
    device: torch.device | str | None = None,
    precision: Precision | None = None,
    fast: bool = False,
    **extras: Any,
) -> Any:
    """Restore every frame of a video, in order.

    The network's attribute ``temporal`` determines its input: an 'image' network gets single frames, a 'window' network
    the ``num_frame`` frames around each frame, a 'clip' network all frames at once. A network without this attribute is
    a window network if it has ``num_frame``, else an image network. A copy that shares its weights runs in eval mode,
    so the network is not changed. A float32 network computes in full float32. Within
    ``vsr.utils.precision.tf32(True)``, a GPU is faster and rounds to 10 bits.

    An iterable is read lazily: image and window networks hold at most ``num_frame`` frames, however long the video; a
    clip network holds ``chunk`` frames, or the whole clip. A ``WindowNetwork`` extracts the features of each frame only
    once. With tiles it does not, because the cached features would need more memory.

    Args:
        network: The network, or any function with the same signature.
        frames: (t, 3, h, w), or an iterable of (3, h, w), all of one size for window and clip networks;
            RGB, floating point in [0, 1] or uint8. Networks for other images may need another number of channels.
            Or numpy arrays: (t, h, w, 3), an image (h, w, 3), or an iterable of images; also uint16.
        padding: How to fill windows beyond the clip's ends, see ``generate_frame_indices``. For clips that
            are too short for it, 'replicate' is used, and a line is logged.
        chunk: Frames that a clip network gets at a time; 0: all, as for published results.
        chunk_overlap: Frames that neighbouring chunks share. Each shared frame is taken from the chunk in which it is
            farther from the end, and so has more context. A ``RecurrentNetwork`` passes its state to the next chunk,
            and uses the shared frames as context after the chunk.
        tile, tile_overlap, self_ensemble: See ``vsr.restore``. A stereo network gets strips of this height.
        tiling: Instead of tile and tile_overlap: tiles that shrink if memory is insufficient.
        device: Device to compute on; a module is copied there. None: that of the network's parameters.
        precision: 'float32', 'tf32' (GPUs only), 'bfloat16' or 'float16'; 'auto': the fastest with a loss below 0.01
            dB, see ``vsr.inference.settings.fast_precision``. None: float32.
        fast: On a GPU, replay repeated calls as CUDA graphs. Without ``precision``, also use half precision if a test
            shows that it does not harm an 8-bit result; see ``vsr.inference.fast``.
        extras: The network's ``extra_inputs``. An input that is laid out like ``frames`` has an entry for each frame. A
            single image (c, h, w) is used for all frames. Images of the size of the frames or of the result are padded,
            tiled and flipped with the frames, and uint8 becomes [0, 1]. A number is passed as a tensor (1,), as in
            training. Anything else is passed unchanged.

    Returns:
        (t, 3, s*h, s*w), or an iterator of (3, s*h, s*w); floating point, not clamped, on the frames' device. For
        arrays: an array, or an iterator of arrays, of the same type.

    Raises:
        ValueError: The network does not restore images; a frame has another type or shape, exceeds 2, or changes the
            size (raised at that frame); or an option is invalid.
    """
    if isinstance(frames, Tensor) and (frames.dim() != 4 or 0 in frames.shape[1:]):
        raise ValueError(
            f"frames: expected a tensor (t, 3, h, w) or an iterable of (3, h, w), got {describe(frames)}. "
            "For a single frame, pass frame[None]."
        )
    if isinstance(frames, np.ndarray) and (frames.ndim not in (2, 3, 4) or 0 in frames.shape):
        raise ValueError(f"frames: expected an array (t, h, w, 3) or (h, w, 3), got {frames.dtype} {frames.shape}.")
    settings = Settings(
        padding=padding,
        chunk=chunk,
        chunk_overlap=chunk_overlap,
        tiling=tiling or Tiling(tile, tile_overlap),
        self_ensemble=self_ensemble,
        device=device,
        **speed_settings(precision, fast=fast),
    )
    runner = Runner(network, settings)
    if isinstance(frames, Tensor):
        return stacked(runner, frames, extras)
    if not isinstance(frames, np.ndarray):
        return _like_the_first(runner, frames, extras)
    is_clip = frames.ndim == 4
    clip = frames if is_clip else frames[None]
    restored = np.empty(0)
    for i, frame in enumerate(_like_the_first(runner, clip, extras)):  # only single frames are in memory as floats
        if i == 0:
            restored = np.empty((len(clip), *frame.shape), frame.dtype)
        restored[i] = frame
    return restored if is_clip else restored[0]


def restore_segment(
    network: Describable,
    clip: FrameSource,
    first: int,
    stop: int,
    *,
    padding: str = "reflection_circle",
    chunk: int = 0,
    ahead: int = AHEAD,
    behind: int = BEHIND,
    tiling: Tiling | None = None,
    self_ensemble: bool = False,
    device: torch.device | str | None = None,
    precision: Precision = "float32",
    exact: str | Path | None = None,
    report: OnFrames | None = None,
) -> Iterator[Tensor]:
    """Restore the frames ``first`` to ``stop - 1`` of a clip.

    Segments can be restored in any order, in any process, and repeatedly. For an image or window network they equal the
    frames of the whole clip, up to rounding: the neighbouring frames are read, too. A recurrent network starts
    ``behind`` frames before the segment and gets ``ahead`` frames after each chunk. Without ``exact`` it runs in its
    ``stabilized`` form if the clip has more than 15 frames.

    Args:
        network, padding, self_ensemble, device, precision: See ``restore``, also for the results and the errors.
        clip: The whole clip; only the frames needed for the segment are read, once and in order.
        chunk: Frames that a clip network gets at a time; 0: 60, or 80 if it is not recurrent; fewer if memory is short.
        ahead, behind: Context frames after and before each chunk; for a recurrent network only before the segment.
        tiling: Size of the tiles; None: whole frames, or tiles if memory is short.
        exact: A folder for a recurrent network's states at the chunk borders. Use it only for this clip and these
            weights. The result then equals whole-clip inference, up to rounding. The first segment reads all frames.
        report: Called with the number of newly restored frames; within a chunk, in proportion to the work done.
    """
    settings = Settings(
        padding=padding,
        chunk=chunk,
        ahead=ahead,
        behind=behind,
        tiling=tiling or Tiling(shrink=True),
        self_ensemble=self_ensemble,
        device=device,
        precision=precision,
        exact=exact is not None,
    )
    return Runner(network, settings).segment(clip, first, stop, states=exact, report=report)


def stacked(runner: Runner, frames: Tensor, extras: Extras | None = None, *, name: str = "") -> Tensor:
    """Restore frames (t, c, h, w) into one tensor as they arrive, so that they are never in memory twice."""
    height, width = (side * (runner.spec.scale or 1) for side in frames.shape[2:])
    results = torch.empty(0, frames.shape[1], height, width, device=frames.device)
    for i, result in enumerate(runner.stream(frames, extras, name=name)):
        if i == 0:
            results = result.new_empty(len(frames), *result.shape)
        results[i] = result
    return results


def _like_the_first(runner: Runner, frames: Iterable[Any], extras: Extras) -> Iterator[Any]:
    """Restore frames lazily; return arrays if the first frame is an array."""
    first: list[Array | None] = []

    def tensors() -> Iterator[Tensor]:
        for frame in frames:
            is_array = isinstance(frame, np.ndarray)
            if not first:
                first.append(frame if is_array else None)
                runner.keep_bits(16 if is_array and frame.dtype == np.uint16 else 8)
            yield to_tensor(frame) if is_array else frame

    count = len(frames) if isinstance(frames, Sized) else None
    restored = runner.stream(tensors(), extras, count=count)
    return map(lambda result: to_array(result, first[0]), restored)  # noqa: C417  (a generator would hold the result)


def to_tensor(frame: Array) -> Tensor:
    """Return an image (h, w, c) or (h, w) as a tensor (c, h, w) with its own memory."""
    white = LEVELS.get(frame.dtype.name)
    if frame.ndim not in (2, 3) or (white is None and frame.dtype.kind != "f"):
        raise ValueError(
            f"frames: expected images (h, w, 3) of uint8, uint16 or floating point in [0, 1], got {frame.dtype} "
            f"{frame.shape}. Convert them: frame.astype('uint8')."
        )
    planes = frame[None] if frame.ndim == 2 else frame.transpose(2, 0, 1)
    if frame.dtype == np.uint8:
        return torch.from_numpy(np.array(planes, order="C"))
    return torch.from_numpy(np.array(planes, np.float32, order="C")) / (white or 1)


def to_array(result: Tensor, like: Array | None) -> Tensor | Array:
    """Return a restored image (c, h, w) as an array of the type and number of axes of ``like``, if there is one."""
    if like is None:
        return result
    if like.dtype.name in LEVELS:
        check_finite(result)  # integers cannot hold NaN, so the frame would turn black
        array = to_levels(result, 8 * like.dtype.itemsize)
    else:
        array = result.float().permute(1, 2, 0).contiguous().cpu().numpy().astype(like.dtype)
    is_plain_grey = like.ndim == 2 and array.shape[-1] == 1
    return array[..., 0] if is_plain_grey else array
