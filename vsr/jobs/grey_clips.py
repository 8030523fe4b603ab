"""Restore RGB frames with a network for one channel: a grey clip once, and a colour clip channel by channel."""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from operator import itemgetter
from pathlib import Path

import torch
from torch import Tensor

from vsr.data.grey import luma
from vsr.inference import FrameSource, Runner
from vsr.inference.recurrent import OnFrames
from vsr.interfaces.network_io import Extras

CHANNELS = ("red", "green", "blue")


@dataclass(frozen=True)
class GreyRunner:
    """Restores segments of RGB clips as a ``Runner`` does, with a network for one channel.

    Attributes:
        runners: One for a grey clip. For a colour clip one for each channel, as each keeps its features and states.
    """

    runners: Sequence[Runner]

    def segment(
        self, clip: FrameSource, first: int, stop: int, *, states: Path | None, report: OnFrames, extras: Extras
    ) -> Iterator[Tensor]:
        """Yield restored frames (3, h, w); see ``Runner.segment``."""
        runner = self.runners[0]
        if len(self.runners) == 1:
            grey = _Planes(clip, luma)  # as a training with ``color: gray`` computes it
            restored = runner.segment(grey, first, stop, states=states, report=report, extras=extras)
            return (frame.expand(3, -1, -1) for frame in restored)

        # With exact, each runner passes through the whole clip before the next one starts: no memory could hold it.
        if not (runner.settings.exact and runner.temporal == "clip"):
            clip = _SharedClip(clip)
        planes = []
        for number, name in enumerate(CHANNELS):
            plane = self.runners[number].segment(
                _Planes(clip, itemgetter(slice(number, number + 1))),
                first,
                stop,
                states=states and states / name,
                report=report if name == CHANNELS[-1] else None,
                extras=extras,
            )
            planes.append(plane)
        return map(torch.cat, zip(*planes, strict=True))


@dataclass
class _Planes:
    """A clip of one channel, which a function makes of each frame."""

    clip: FrameSource
    plane_of: Callable[[Tensor], Tensor]

    def __len__(self) -> int:
        return len(self.clip)

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        return map(self.plane_of, self.clip.read(first, stop))


class _SharedClip:
    """A clip that is decoded, or restored by the network before, only once for all channels.

    Each of them reads it once, and all read the same frames.
    """

    def __init__(self, clip: FrameSource) -> None:
        self._clip = clip
        self._frames: Iterator[Tensor] | None = None
        self._queues: list[deque[Tensor]] = [deque() for _ in CHANNELS]  # itertools.tee would hold dozens of frames
        self._unused_queues = iter(self._queues)

    def __len__(self) -> int:
        return len(self._clip)

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        if self._frames is None:
            self._frames = self._clip.read(first, stop)
        own = next(self._unused_queues)
        while True:
            if not own:
                frame = next(self._frames, None)
                if frame is None:
                    return
                for queue in self._queues:
                    queue.append(frame)
            yield own.popleft()
