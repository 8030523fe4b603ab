"""Pass frames through one network, or through several in one pass."""

import dataclasses
import functools
import itertools
import math
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, TypeVar

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from vsr.inference import AnyNetwork, FrameSource, Runner, Settings, Tiling, device_of, frames_first, infer
from vsr.inference.inputs import upload
from vsr.interfaces import Network, temporal_of, with_defaults
from vsr.media.colour import is_grey
from vsr.media.pictures import Picture
from vsr.reports.comparison import Frames
from vsr.utils.background import working_ahead
from vsr.utils.levels import to_levels

AHEAD = 8  # maximum number of frames queued for restoring or writing
LUMA = (0.299, 0.587, 0.114)  # of red, green and blue

Item = TypeVar("Item")


@dataclasses.dataclass
class SomeFrames:
    """``Frames`` from their number and a function."""

    frames: int
    read: Callable[[int, int], Iterator[Picture]]


class Chain:
    """Networks of which each restores the result of the one before, clamped but not rounded.

    Args:
        networks: At least one.
    """

    def __init__(self, networks: Sequence[AnyNetwork], **how: Any) -> None:
        self.networks = list(networks)
        tiling = how.get("tiling") or Tiling(shrink=True)
        # a copy for each further network, whose frames may need smaller tiles
        tilings = [tiling, *(dataclasses.replace(tiling) for _ in networks[1:])]
        self.runners = [
            Runner(network, Settings(**{**how, "tiling": tiling}))
            for network, tiling in zip(networks, tilings, strict=True)
        ]
        self._meters = list(itertools.accumulate(networks[1:], lambda before, _: _Meter(before), initial=_Meter(None)))

    @functools.cached_property
    def scale(self) -> int:
        return math.prod(map(scale_of, self.networks))

    @property
    def pace(self) -> float | None:
        """Seconds per frame so far, without warming up; None until each network has restored something."""
        return sum(meter.pace for meter in self._meters) if all(meter.frames for meter in self._meters) else None

    def pictures(
        self,
        source: Frames | SomeFrames,
        segment: range,
        size: tuple[int, int],
        *,
        bits: int = 8,
        features: Path | None = None,
        report: Callable[[int], object] | None = None,
    ) -> Iterator[Picture]:
        """Yield the restored frames of a segment, (h, w, 3) in RGB; the result of a grey frame is grey.

        Args:
            size: Height and width.
            bits: Per channel, 8 or 16.
            features: A folder for ``exact``.
            report: Called with the number of newly restored frames.
        """
        tensors = _Tensors(source, self.runners[0].device)
        clip: FrameSource = tensors
        for number, (runner, meter) in enumerate(zip(self.runners[:-1], self._meters, strict=False)):
            clip = _Restored(runner, clip, features and features / f"network{number + 1}", meter)
        meter = self._meters[-1]

        def count(frames: int) -> None:
            meter.count(frames)
            if report:
                report(frames)

        def restored() -> Iterator[Picture]:
            frames = self.runners[-1].segment(clip, segment.start, segment.stop, states=features, report=count)
            for number, frame in zip(segment, frames, strict=True):
                frame = resize(frame[None].float(), *size)[0]
                yield to_levels(_luma(frame) if number in tensors.grey else frame, bits)

        return meter.timed(restored())


class _Meter:
    """Measures the time of one network, without that of the one before, which works while this one reads."""

    def __init__(self, before: "_Meter | None") -> None:
        self.frames, self.seconds = 0, 0.0
        self._before, self._since = before, time.perf_counter()
        self._marks: list[tuple[int, float]] = []  # frames and own seconds at the first and at the last count

    @property
    def pace(self) -> float:
        (first, start), (last, end) = self._marks
        return (end - start) / (last - first) if last > first else end / last

    def count(self, frames: int) -> None:
        if frames:
            self.frames += frames
            own = self.seconds + time.perf_counter() - self._since - (self._before.seconds if self._before else 0)
            self._marks = [self._marks[0] if self._marks else (self.frames, own), (self.frames, own)]

    def timed(self, items: Iterator[Item]) -> Iterator[Item]:
        self._since = time.perf_counter()
        for item in items:
            self.seconds += time.perf_counter() - self._since
            yield item
            self._since = time.perf_counter()


@dataclasses.dataclass
class _Restored:
    """The frames of a clip after a network, restored whenever they are read."""

    runner: Runner
    clip: FrameSource
    features: Path | None
    meter: _Meter

    def __len__(self) -> int:
        return len(self.clip)

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        frames = self.runner.segment(self.clip, first, stop, states=self.features, report=self.meter.count)
        return self.meter.timed(frame.float().clamp(0, 1) for frame in frames)


class _Tensors:
    """Frames as tensors (3, h, w), prefetched by a thread; ``grey`` collects the numbers of those without colour.

    They are on the network's device, so the results stay there until they have been resized and rounded: a GPU sends
    a quarter of the bytes, and does not wait for the CPU to do that.
    """

    def __init__(self, source: Frames | SomeFrames, device: torch.device | str | None) -> None:
        self._source, self._device, self.grey = source, device, set[int]()

    def __len__(self) -> int:
        return self._source.frames

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        tested = ((picture, is_grey(picture)) for picture in self._source.read(first, stop))
        with working_ahead(tested, AHEAD, "reading") as pictures:
            for number, (picture, grey) in enumerate(pictures, first):
                if grey:
                    self.grey.add(number)
                yield upload(to_frame(picture), torch.device(self._device or "cpu"))


def to_frame(picture: Picture) -> Tensor:
    """Convert a picture (h, w, c) to the network's input (c, h, w): uint8, or float32 in [0, 1] for 16 bits."""
    if picture.dtype == np.uint16:
        return torch.from_numpy(picture.transpose(2, 0, 1).astype(np.float32) / 65535)
    return torch.from_numpy(np.ascontiguousarray(picture.transpose(2, 0, 1)))


def resize(images: Tensor, height: int, width: int) -> Tensor:
    """Resize floating point images (b, c, h, w) with the bicubic kernel (a = -0.5), antialiased when shrinking."""
    if images.shape[-2:] == (height, width):
        return images
    return F.interpolate(images, (height, width), mode="bicubic", antialias=True)


def scale_of(network: AnyNetwork) -> int:
    """Return the network's output size / input size, by a test run if it does not state it."""
    scale: int | None = with_defaults(network, Network, scale=None).scale
    if scale is None:
        stated, side = with_defaults(frames_first(network), Network, num_frame=None), 64
        count = stated.num_frame or (5 if temporal_of(network) == "clip" else None)
        frames = torch.zeros(1, count, 3, side, side) if count else torch.zeros(1, 3, side, side)
        scale = infer(network, frames.to(device_of(network, None))).shape[-1] // side
    return scale


def _luma(frame: Tensor) -> Tensor:
    return (frame * upload(torch.tensor(LUMA), frame.device)[:, None, None]).sum(0).expand(3, -1, -1)
