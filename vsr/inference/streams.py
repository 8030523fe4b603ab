"""Split a stream of frames into inputs for a network: windows, or overlapping chunks."""

import itertools
import logging
from collections.abc import Iterable, Iterator

import torch
from torch import Tensor

from vsr.utils.frame_indices import generate_frame_indices, shortest_clip

log = logging.getLogger(__name__)


def windows(
    frames: Iterable[Tensor], num_frame: int, padding: str, *, first: int = 0, start: int = 0
) -> Iterator[list[Tensor]]:
    """Yield the window around each frame from ``first`` on, holding at most ``num_frame`` frames.

    The windows at the start and at the end need the first and the last ``num_frame`` frames, the
    others fewer; so a window is yielded as soon as its last frame, or the end of the clip, has been read.

    Args:
        frames: (c, h, w) each.
        num_frame, padding: See ``generate_frame_indices``.
        first: Position in the clip of the first frame to yield a window for.
        start: Position in the clip of the first frame in ``frames``.
    """
    source, held, read, ended = iter(frames), dict[int, Tensor](), start, False
    for index in itertools.count(first):
        while not ended and read <= max(index + num_frame // 2, num_frame - 1):
            frame = next(source, None)
            if frame is None:
                ended = True
                break
            held.pop(read - num_frame, None)
            held[read] = frame
            read += 1
        if index == read:
            return
        if read < shortest_clip(num_frame, padding):  # the length is only known here
            log.warning(
                "a clip of %d frame(s) is too short for padding '%s' of windows of %d: using 'replicate' instead, "
                "which repeats the end frames",
                read,
                padding,
                num_frame,
            )
            padding = "replicate"
        yield [held[i] for i in generate_frame_indices(index, read, num_frame, padding)]


def chunks(frames: Iterable[Tensor], chunk: int, overlap: int) -> Iterator[tuple[Tensor, slice]]:
    """Yield parts (n, 3, h, w) of a clip that share ``overlap`` frames, and the slice of each part to keep."""
    source, held, first = iter(frames), list[Tensor](), 0
    while True:
        held.extend(itertools.islice(source, chunk - len(held) if chunk else None))
        after = next(source, None)
        if after is None:
            if held:
                yield torch.stack(held), slice(first, None)
            return
        yield torch.stack(held), slice(first, len(held) - overlap + overlap // 2)
        held, first = [*held[len(held) - overlap :], after], overlap // 2


def separately(frames: Tensor) -> Iterator[Tensor]:
    """Yield copies of frames (t, c, h, w), so that keeping one frame does not keep all in memory."""
    for i in range(len(frames)):
        yield frames[i].clone()
