"""Cut a stream of frames into inputs for a network: chunks, or windows."""

import itertools
import logging
import math
import sys
from collections.abc import Iterable, Iterator
from typing import TypeVar

import torch
from torch import Tensor

from vsr.inference.extras import Inputs
from vsr.utils.frame_indices import generate_frame_indices, shortest_clip

log = logging.getLogger(__name__)

T = TypeVar("T")
Frames = TypeVar("Frames", Tensor, Inputs)  # one frame, or several that are stacked
Cut = tuple[Frames, range, range]  # the frames (n, c, h, w) of a chunk, their numbers, and the numbers to restore


def cut_clip(
    frames: Iterable[Frames], borders: Iterable[int], *, ahead: int, behind: int, start: int = 0, ending: float = 0
) -> Iterator[Cut[Frames]]:
    """Cut a clip at the given frame numbers, and read no more of it than the next chunk needs.

    Args:
        frames: (c, h, w) each.
        borders: Rising; each chunk restores the frames from one border up to the next, or to the end of the clip.
        ahead, behind: Context frames after and before those, as far as the clip has them.
        start: Number of the first of ``frames``.
        ending: The first ``ending`` chunks restore their context frames, too, if the clip ends with these.
    """
    source = iter(frames)
    held: list[Frames] = []
    for number, (first, stop) in enumerate(itertools.pairwise(borders)):
        dropped = max(0, first - behind - start)
        del held[:dropped]
        start += dropped

        may_end = number < ending
        wanted_end = stop + ahead + may_end  # one more frame shows whether the clip ends
        held += itertools.islice(source, wanted_end - start - len(held))
        end = start + len(held)
        if end <= first:
            return

        seen = range(start, min(end, stop + ahead))
        stacked = _stack(held[: len(seen)])
        held[: len(seen)] = stacked.unbind()  # views: no frame is in memory twice
        if may_end and end <= stop + ahead:
            yield stacked, seen, range(first, end)
            return
        yield stacked, seen, range(first, min(stop, end))


def _stack(frames: list[Frames]) -> Frames:
    if isinstance(frames[0], Tensor):
        return torch.stack(frames)
    return Inputs.stack(frames)


def overlapping(frames: Iterable[Frames], chunk: int, overlap: int) -> Iterator[Cut[Frames]]:
    """Cut a clip into chunks, one for 0; a shared frame is taken from the one in which it is farther from the end."""
    behind = overlap // 2
    ahead = overlap - behind
    later = itertools.count(chunk - ahead, chunk - overlap) if chunk else [sys.maxsize // 2]
    return cut_clip(frames, itertools.chain([0], later), ahead=ahead, behind=behind, ending=math.inf)


def even_borders(first: int, stop: int, longest: int) -> list[int]:
    """Return the borders of the fewest ranges of similar length, at most ``longest``, from ``first`` to ``stop``."""
    count = math.ceil((stop - first) / longest)
    return [first, *(first + i * (stop - first) // count for i in range(1, count + 1))]


def windows(frames: Iterable[T], num_frame: int, padding: str, *, first: int = 0, start: int = 0) -> Iterator[list[T]]:
    """Yield the window around each frame from ``first`` on, holding at most ``num_frame`` frames.

    The windows at the start and at the end need the first and the last ``num_frame`` frames, the
    others fewer; so a window is yielded as soon as its last frame, or the end of the clip, has been read.

    Args:
        frames: The frames, in order.
        num_frame, padding: See ``generate_frame_indices``.
        first: Position in the clip of the first frame to yield a window for.
        start: Position in the clip of the first frame in ``frames``.
    """
    source = iter(frames)
    held: dict[int, T] = {}
    read = start  # number of the next frame of the source
    ended = False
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
            log.info(
                "a clip of %d frame(s) is too short for padding '%s' of windows of %d: using 'replicate' instead, "
                "which repeats the end frames",
                read,
                padding,
                num_frame,
            )
            padding = "replicate"
        yield [held[i] for i in generate_frame_indices(index, read, num_frame, padding)]


def separately(frames: Tensor) -> Iterator[Tensor]:
    """Yield copies of frames (t, c, h, w), so that keeping one frame does not keep all in memory."""
    return (frames[i].clone() for i in range(len(frames)))
