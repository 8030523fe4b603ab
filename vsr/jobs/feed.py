"""The size, bands and extra inputs of one source (``Feed``), and a test run that finds the scale (``Trial``)."""

import dataclasses
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import torch
from torch import Tensor

from vsr.inference import NetworkDescriptor, Runner, Settings, Tiling

SIDE = 32  # side of the dummy frames of a ``Trial``, in pixels
FRAMES = 5  # number of dummy frames; some clip networks need several

Part = tuple[slice, slice]  # rows and columns of the source


@dataclass(frozen=True)
class ExtraFrames:
    """An extra input with an entry for each frame; a ``FrameSource`` of unknown length.

    Attributes:
        read: ``read(first, stop)`` yields the entries of these frames.
        factor: For maps (c, h, w), their size divided by the source's size. None for other entries.
    """

    read: Callable[[int, int], Iterator[Tensor]]
    factor: int | None = None

    @classmethod
    def repeating(cls, entry: Tensor, factor: int | None) -> "ExtraFrames":
        return cls(lambda first, stop: itertools.repeat(entry, stop - first), factor)

    def starting_at(self, offset: int) -> "ExtraFrames":
        return ExtraFrames(lambda first, stop: self.read(offset + first, offset + stop), self.factor)

    def cropped(self, part: Part) -> "ExtraFrames":
        if self.factor is None:
            return self
        rows, columns = (slice(self.factor * side.start, self.factor * side.stop) for side in part)
        return ExtraFrames(lambda *span: (entry[:, rows, columns] for entry in self.read(*span)), self.factor)


Extra = ExtraFrames | Tensor  # a tensor is a batch of one that serves all frames


def of_pair(views: Sequence[Extra]) -> Extra:
    """Join the extra inputs of a stereo pair's views, as the data sets do. Return a single view's input unchanged."""
    left, right = views[0], views[-1]
    if len(views) == 1 or isinstance(left, Tensor) or isinstance(right, Tensor):
        return left
    join = torch.stack if left.factor is None else torch.cat
    return ExtraFrames(lambda *span: map(join, zip(left.read(*span), right.read(*span), strict=True)), left.factor)


@dataclass(frozen=True)
class Feed:
    """Describes the frames of one source, and holds its extra inputs.

    Attributes:
        size: Height and width of the frames.
        bands: The number of bands, if the frames are taken as they are; None: pictures in grey or RGB.
    """

    size: tuple[int, int] = (SIDE, SIDE)
    bands: int | None = None
    extras: Mapping[str, Extra] = field(default_factory=dict)

    def extras_of(self, network: NetworkDescriptor) -> dict[str, Extra]:
        return {name: extra for name, extra in self.extras.items() if name in network.spec.extra_inputs}

    def starting_at(self, offset: int) -> "Feed":
        """Return the feed of an excerpt that starts with this frame."""
        return dataclasses.replace(self, extras=self._changed(lambda frames: frames.starting_at(offset)))

    def cropped(self, part: Part) -> "Feed":
        rows, columns = part
        size = rows.stop - rows.start, columns.stop - columns.start
        return Feed(size, self.bands, self._changed(lambda frames: frames.cropped(part)))

    def _changed(self, change: Callable[[ExtraFrames], ExtraFrames]) -> dict[str, Extra]:
        return {name: extra if isinstance(extra, Tensor) else change(extra) for name, extra in self.extras.items()}


@dataclass(frozen=True)
class Trial:
    """The scale and the number of output channels of a chain of networks, found by a test run on dummy frames."""

    scale: int
    bands: int

    @classmethod
    def of(cls, networks: Sequence[NetworkDescriptor], feed: Feed, *, in_tiles: bool = False) -> "Trial":
        """Pass a few small black frames through the networks, with a corner of the first frame's extra inputs."""
        first = networks[0].spec
        height, width = first.fixed_size or (min(SIDE, side) for side in feed.size)
        feed = feed.cropped((slice(0, height), slice(0, width)))
        views = 2 if first.is_stereo else 1
        frames = torch.zeros(FRAMES, views * feed.bands if feed.bands else first.input_channels, height, width)
        tile = SIDE // 2 if in_tiles and not first.fixed_size else 0
        for network in networks:
            channels = network.spec.input_channels
            if not feed.bands and 1 in (channels, frames.shape[1]):  # grey and colour networks may follow each other
                frames = torch.zeros(FRAMES, channels, *frames.shape[-2:])
            extras = {
                name: extra if isinstance(extra, Tensor) else [next(extra.read(0, 1))] * FRAMES
                for name, extra in feed.extras_of(network).items()
            }
            runner = Runner(network, Settings(padding="replicate", tiling=Tiling(tile, 0)))
            restored = next(runner.stream(frames, extras))
            frames = torch.zeros(FRAMES, *restored.shape)
        return cls(frames.shape[-1] // width, frames.shape[1] // views)
