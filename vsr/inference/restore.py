"""Restore images, windows, clips and streams of frames with bounded memory."""

from collections.abc import Iterable, Iterator
from typing import overload

import torch
from torch import Tensor

from vsr.inference.calls import Calls, Precision
from vsr.inference.calls import infer as infer
from vsr.inference.carried import steps
from vsr.inference.fallback import Tiling
from vsr.inference.frames import Moved, describe
from vsr.inference.streams import chunks, separately, windows
from vsr.inference.tiles import Restorer
from vsr.utils.frame_indices import shortest_clip


@overload
def restore(
    network: Restorer,
    frames: Tensor,
    *,
    padding: str = ...,
    chunk: int = ...,
    chunk_overlap: int = ...,
    tile: int = ...,
    tile_overlap: int = ...,
    self_ensemble: bool = ...,
    tiling: Tiling | None = ...,
    device: torch.device | str | None = ...,
    precision: Precision = ...,
) -> Tensor: ...
@overload
def restore(
    network: Restorer,
    frames: Iterable[Tensor],
    *,
    padding: str = ...,
    chunk: int = ...,
    chunk_overlap: int = ...,
    tile: int = ...,
    tile_overlap: int = ...,
    self_ensemble: bool = ...,
    tiling: Tiling | None = ...,
    device: torch.device | str | None = ...,
    precision: Precision = ...,
) -> Iterator[Tensor]: ...
def restore(
    network: Restorer,
    frames: Tensor | Iterable[Tensor],
    *,
    padding: str = "reflection_circle",
    chunk: int = 0,
    chunk_overlap: int = 6,
    tile: int = 0,
    tile_overlap: int = 16,
    self_ensemble: bool = False,
    tiling: Tiling | None = None,
    device: torch.device | str | None = None,
    precision: Precision = "float32",
) -> Tensor | Iterator[Tensor]:
    """Restore every frame of a video, in order.

    The network's attribute ``temporal`` determines its input: an 'image' network gets single frames, a 'window' network
    the ``num_frame`` frames around each frame, a 'clip' network all frames at once. A network without this attribute is
    a window network if it has ``num_frame``, else an image network. It runs in eval mode; its training flags are
    restored afterwards. A float32 network computes in full float32; within ``vsr.utils.precision.tf32(True)`` a GPU is
    faster and rounds to 10 bits.

    An iterable is read lazily: image and window networks hold at most ``num_frame`` frames, however long the video; a
    clip network holds ``chunk`` frames, or the whole clip. If a window network has ``extract`` and ``reconstruct``, the
    features of each frame are computed only once and cached as long as a window needs them, unless tiles are used,
    which are meant for little memory.

    Args:
        network: The network, or any function with the same signature.
        frames: (t, 3, h, w), or an iterable of (3, h, w), all of one size for window and clip networks;
            RGB, floating point in [0, 1] or uint8. Networks for other images may need another number of channels.
        padding: How to fill windows beyond the clip's ends, see ``generate_frame_indices``. For clips that
            are too short for it, 'replicate' is used with a warning.
        chunk: Frames that a clip network gets at a time; 0: all, as for published results.
        chunk_overlap: Frames that neighbouring chunks share. Each shared frame is taken from the chunk in which it is
            farther from the end, and so has more context. A network with ``carry`` (see ``CarryingNetwork``) or
            ``between`` (see ``PassingNetwork``) passes its state to the next chunk, and uses the shared frames as
            context after the chunk.
        tile, tile_overlap, self_ensemble: See ``infer``.
        tiling: Instead of tile and tile_overlap: tiles that shrink if memory is insufficient.
        device: Device to compute on; a module is moved there. None: that of the network's parameters.
        precision: 'float32', 'tf32' (GPUs only), 'bfloat16' or 'float16'; 'auto': the fastest with a loss below 0.01
            dB, see ``vsr.inference.calls.fast_precision``.

    Returns:
        (t, 3, s*h, s*w), or an iterator of (3, s*h, s*w); floating point, not clamped, on the frames' device.

    Raises:
        ValueError: The network does not restore images; a frame has another type or shape, exceeds 2, or changes the
            size (raised at that frame); or an option is invalid.
    """
    if isinstance(frames, Tensor) and (frames.dim() != 4 or 0 in frames.shape[1:]):
        raise ValueError(
            f"frames: expected a tensor (t, 3, h, w) or an iterable of (3, h, w), got {describe(frames)}. "
            "For a single frame, pass frame[None]."
        )
    _check_chunk(chunk, chunk_overlap)
    calls = Calls(
        network,
        tiling=tiling or Tiling(tile, tile_overlap),
        self_ensemble=self_ensemble,
        carry=chunk > 0,
        precision=precision,
    )
    shortest_clip(calls.num_frame, padding)  # checks both
    moved = Moved(frames, calls.network, device, one_size=calls.temporal != "image")
    if calls.temporal == "image":
        found = (calls(frame) for frame in moved)
    elif calls.temporal == "window":
        found = (calls(torch.stack(window)) for window in windows(moved, calls.num_frame, padding))
    elif calls.carried:
        found = (frame for clip, keep in steps(moved, chunk, chunk_overlap) for frame in calls.continued(clip, keep))
    else:
        found = (frame for clip, kept in chunks(moved, chunk, chunk_overlap) for frame in separately(calls(clip)[kept]))
    results = (frame.to(moved.home) for frame in found)
    if not isinstance(frames, Tensor):
        return results
    return _stacked(results, frames, calls.stated.scale)


def _stacked(results: Iterator[Tensor], frames: Tensor, scale: int) -> Tensor:
    """Write the results into one tensor as they arrive, so that they are never in memory twice."""
    stacked = torch.empty(0, frames.shape[1], frames.shape[2] * scale, frames.shape[3] * scale, device=frames.device)
    for i, result in enumerate(results):
        if i == 0:
            stacked = result.new_empty(len(frames), *result.shape)
        stacked[i] = result
    return stacked


def _check_chunk(chunk: int, overlap: int) -> None:
    if chunk < 0 or overlap < 0 or (chunk and overlap >= chunk):
        raise ValueError(
            f"chunk: expected 0 for whole clips, or a number of frames above chunk_overlap, got chunk {chunk} and "
            f"chunk_overlap {overlap}. Use longer chunks or a smaller overlap."
        )
