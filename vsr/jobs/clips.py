"""Restore a long clip in segments: an interrupted job continues, and several processes share the work."""

import bisect
import itertools
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Protocol

import numpy as np
import numpy.typing as npt
import torch
from torch import Tensor

from vsr.engine.reports.comparison import Frames
from vsr.inference import AnyNetwork
from vsr.inference.frames import device_of
from vsr.inference.parts import restore_part
from vsr.jobs.photo_channels import resize
from vsr.utils.background import handing_over, working_ahead
from vsr.utils.levels import to_levels
from vsr.utils.progress import Progress

Picture = npt.NDArray[Any]  # uint8 or uint16 (h, w, 3), RGB

SEGMENT = 120  # frames; the most that an interrupted job loses
AHEAD = 8  # maximum number of frames queued for restoring or writing


class Sink(Protocol):
    """Receives restored frames, one segment at a time."""

    def has(self, segment: range) -> bool:
        """Return whether a segment is complete, written by this job or an earlier one."""

    def free(self, segments: Sequence[range]) -> Iterator[range]:
        """Yield the segments that this process has to write."""

    def write(self, segment: range, frames: Iterator[Picture]) -> object:
        """Write the frames of a segment atomically."""


def segments_of(frames: int) -> list[range]:
    """Return the segments in which a clip is restored; they only depend on its length."""
    return [range(first, min(first + SEGMENT, frames)) for first in range(0, frames, SEGMENT)]


parts_of = segments_of


def restore_clip(
    network: AnyNetwork,
    source: Frames,
    target: Sink,
    *,
    name: str,
    bits: int = 8,
    size: tuple[int, int],
    **how: Any,
) -> list[range]:
    """Restore the segments of a clip that the target assigns to this process; return all segments.

    Reading, restoring and writing run concurrently.

    Args:
        network: See ``restore``.
        source, target: Of the frames.
        name: Name of the clip in the progress log.
        bits: Bits per channel of the output, 8 or 16.
        size: Height and width of the output.
        how: See ``restore_part``.
    """
    clip, segments = _Tensors(source, device_of(network, how.get("device"))), segments_of(source.frames)

    had = [each for each in segments if target.has(each)]
    before = list(itertools.accumulate(map(len, had), initial=0))  # frames of the first 0, 1, 2 ... of these
    progress = Progress(name, source.frames, unit="frames" if source.frames != 1 else "frame", done=before[-1])
    for each in target.free(segments):
        # all earlier segments are complete, or other processes work on them
        progress.others(each.start + before[-1] - before[bisect.bisect(had, each.start, key=min)])
        with handing_over(partial(target.write, each), AHEAD, "writing") as write:
            for frame in restore_part(network, clip, each.start, each.stop, report=progress.step, **how):
                write(to_levels(resize(frame[None].float(), *size)[0], bits))
    if all(map(target.has, segments)):
        progress.others(source.frames)
        progress.end()
    return segments


class _Tensors:
    """Frames as tensors (3, h, w), prefetched by a thread.

    They are on the network's device, so the results stay there until they have been resized and rounded: a GPU sends
    a quarter of the bytes, and does not wait for the CPU to do that.
    """

    def __init__(self, source: Frames, device: torch.device | str | None) -> None:
        self._source, self._device = source, device

    def __len__(self) -> int:
        return self._source.frames

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        with working_ahead(self._source.read(first, stop), AHEAD, "reading") as pictures:
            for picture in pictures:
                yield to_frame(picture).to(self._device)


def to_frame(picture: Picture) -> Tensor:
    """Convert a picture (h, w, c) to the network's input (c, h, w): uint8, or float32 in [0, 1] for 16 bits."""
    if picture.dtype == np.uint16:
        return torch.from_numpy(picture.transpose(2, 0, 1).astype(np.float32) / 65535)
    return torch.from_numpy(np.ascontiguousarray(picture.transpose(2, 0, 1)))
