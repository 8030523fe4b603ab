"""Pass frames through one network, or through several in one pass (--then).

``Chain.pictures`` takes decoded pictures and yields restored pictures. It moves them to the device, passes them through
a ``Runner`` for each network, and resizes and rounds them. ``GreyRunner`` applies a one-channel network to RGB clips.
"""

import dataclasses
import functools
import logging
import math
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from operator import itemgetter
from pathlib import Path
from typing import Protocol, TypeVar

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from vsr.data.grey import luma
from vsr.inference import AnyNetwork, FrameSource, NetworkDescriptor, Runner, Settings, Tiling
from vsr.inference.chunks import OnFrames
from vsr.inference.inputs import downloaded, upload, upload_aside
from vsr.interfaces import Array
from vsr.interfaces.network_io import Extras
from vsr.jobs.feed import Extra, Feed, Trial
from vsr.jobs.forecast import Meter
from vsr.media.array_settings import ArraySettings
from vsr.media.arrays import to_unit_range
from vsr.media.colour import is_grey
from vsr.media.photo_files import Pixels
from vsr.media.pictures import Picture
from vsr.utils.background import working_ahead
from vsr.utils.levels import check_finite, extremes_sum, in_unit_range, packed_levels

log = logging.getLogger(__name__)
CHANNELS = ("red", "green", "blue")

Item = TypeVar("Item")

AHEAD = 8  # maximum number of frames queued for restoring or writing
FLOAT_BITS = 32  # the ``bits`` of a sink that takes float32 frames with any number of bands
LUMA = (0.299, 0.587, 0.114)  # of red, green and blue


class Frames(Protocol):
    """A video or a folder of frames."""

    @property
    def frames(self) -> int: ...

    def read(self, first: int, stop: int, /) -> Iterator[Pixels]:
        """Yield the frames from number ``first`` up to ``stop``."""


@dataclass
class SomeFrames:
    """``Frames`` that are given by their count and by a function that reads them, such as a crop of a video."""

    frames: int
    read: Callable[[int, int], Iterator[Picture]]


@dataclass(frozen=True)
class VideoRange:
    """Scales a video's values, 0 to ``white``, by an unbounded ``arrays.range`` for the network, and back."""

    arrays: ArraySettings
    white: int

    def to_picture(self, levels: Picture) -> Array:
        return in_unit_range(to_unit_range(levels, "the video", self.arrays.input_rules)).astype(np.float32, copy=False)

    def to_video(self, frame: Tensor) -> Tensor:
        """Scale a restored frame back from the range, so that 0 is the video's black and 1 its white."""
        low, high = self.arrays.range or (0, self.white)
        return (low + (high - low) * frame) / self.white


@dataclass
class _InRange:
    """The frames of a video as floats. ``frames`` is a property, because it grows while a pipe is read."""

    source: Frames
    video_range: VideoRange

    @property
    def frames(self) -> int:
        return self.source.frames

    def read(self, first: int, stop: int) -> Iterator[Picture]:
        return map(self.video_range.to_picture, self.source.read(first, stop))


class Chain:
    """Networks in series. Each gets the previous network's output, which is clamped unless unbounded, and not rounded.

    Args:
        networks: The networks, at least one.
        bicubic_share: The weight of bicubic upscaling in the first network's result; see ``videos/mixing.py``.
        feed: The source's size, bands and extra inputs. None: RGB without extra inputs.
        is_stored_grey: The source has a grey pixel format, so its frames need not be checked for colour.
        video_range: Scales the frames, if the source is a video with measured values.
    """

    def __init__(
        self,
        networks: Sequence[NetworkDescriptor],
        settings: Settings,
        *,
        bicubic_share: float = 0,
        feed: Feed | None = None,
        is_stored_grey: bool = False,
        video_range: VideoRange | None = None,
    ) -> None:
        self._video_range = video_range
        self.feed = feed or Feed()
        self.networks = list(networks)
        self.settings = settings
        self.bicubic_share = bicubic_share
        self._is_stored_grey = is_stored_grey
        self._has_logged_grey = False
        self._has_colour: dict[range, bool] = {}  # cached for each range of frames that was checked
        self._channel_runners: dict[Runner, GreyRunner] = {}  # for networks with one channel, if the clip has colours
        self.runners: list[Runner] = []
        self._meters: list[Meter] = []
        tiling = settings.tiling or Tiling(shrink=True)
        meter = None
        for network in networks:
            self.runners.append(Runner(network, dataclasses.replace(settings, tiling=tiling)))
            tiling = dataclasses.replace(tiling)  # a copy: the frames of the next network may need smaller tiles
            meter = Meter(before=meter)
            self._meters.append(meter)

    @functools.cached_property
    def scale(self) -> int:
        is_stated = all(network.spec.scale for network in self.networks)
        if not is_stated and (self.feed.bands or self.feed.extras):
            return Trial.of(self.networks, self.feed).scale
        return math.prod(network.spec.scale or _measured_scale(network) for network in self.networks)

    @property
    def takes_grey(self) -> bool:
        """Whether all networks take one channel."""
        return all(network.spec.input_channels == 1 for network in self.networks)

    @property
    def context(self) -> int:
        """The maximum number of frames on each side of a segment that affect its result, unless ``exact`` is set."""
        around = max(self.settings.ahead, self.settings.behind)
        return sum(max(around, network.spec.num_frame or 0) for network in self.networks)

    @property
    def pace(self) -> float | None:
        """Seconds per frame so far, without warming up; None until each network has restored something."""
        if not all(meter.frames for meter in self._meters):
            return None
        return sum(meter.pace for meter in self._meters)

    def pictures(
        self,
        source: Frames,
        segment: range,
        size: tuple[int, int],
        *,
        bits: int = 8,
        features: Path | None = None,
        report: OnFrames | None = None,
    ) -> Iterator[Array]:
        """Yield the restored frames of a segment, (h, w, 3) in RGB; the result of a grey frame is grey.

        Args:
            size: Height and width.
            bits: The bits per channel, 8 or 16; or FLOAT_BITS for all bands of the result, as float32, not clamped.
            features: The folder in which ``exact`` stores the features of recurrent networks.

        Raises:
            ValueError: A network returns values that are not finite, or bands that are neither grey nor RGB.
        """
        if self._video_range:
            source = _InRange(source, self._video_range)
        device = torch.device(self.runners[0].device or "cpu")
        overlaps = self.settings.fast and device.type == "cuda"
        tensors = _Tensors(source, device, is_rgb=self.feed.bands is None, overlaps=overlaps)
        clip: FrameSource = tensors
        stages = []
        extremes: list[Tensor] = []  # min + max of each network's output, kept for the NaN check
        for number, (runner, meter) in enumerate(zip(self.runners, self._meters, strict=True), 1):
            extras = self.feed.extras_of(runner.descriptor)
            fitting = self._fitting_runner(runner, source, segment)
            for each in fitting.runners if isinstance(fitting, GreyRunner) else [fitting]:
                each.keep_bits(bits)
            clip = _Restored(fitting, clip, extras, meter, extremes, features and features / f"network{number}")
            clip.unbounded = self.settings.unbounded
            stages.append(clip)
        stages[0].bicubic_share = self.bicubic_share
        last = stages[-1]
        last.features = features
        last.report = report

        def rounded() -> Iterator[tuple[Tensor, Tensor]]:
            """Yield each frame's pixels and the ``extremes_sum`` of each network's output, both on the device."""
            for number, frame in zip(segment, last.restore(segment), strict=True):
                frame = resize(frame[None], *size)[0]
                if self._video_range:
                    frame = self._video_range.to_video(frame)
                if number in tensors.grey:
                    if number not in tensors.blank:
                        self._log_grey(number)
                    frame = _made_grey(frame)
                if bits == FLOAT_BITS:
                    pixels = (frame[:1] if tensors.has_one_band else frame).permute(1, 2, 0).contiguous()
                else:
                    pixels = packed_levels(_as_rgb(frame) if self.feed.bands else frame, bits)
                yield pixels, torch.stack(extremes)
                extremes.clear()

        def checked() -> Iterator[Array]:
            arrived = downloaded(rounded()) if overlaps else rounded()
            for number, (pixels, its_extremes) in zip(segment, arrived, strict=True):
                picture = pixels.cpu().numpy()
                # Check after the copy to the CPU, so that the check adds no GPU synchronisation.
                check_finite(its_extremes, f"frame {number + 1} of the result")
                yield picture if bits == FLOAT_BITS else picture.view(f"uint{bits}")

        return _timed(checked(), last.meter)

    def _fitting_runner(self, runner: Runner, source: Frames, segment: range) -> "Runner | GreyRunner":
        """Return a runner that takes the frames of a segment, even if they are RGB and its network is grey."""
        if self.feed.bands or runner.spec.input_channels != 1:
            return runner
        if not self._depends_on_colours(source, segment):
            return GreyRunner([runner])
        if not self._channel_runners:
            log.info("the network takes one channel, so it restores each channel of a colour clip separately")
        if runner not in self._channel_runners:
            further = [Runner(runner.descriptor, runner.settings) for _ in CHANNELS[1:]]
            self._channel_runners[runner] = GreyRunner([runner, *further])
        return self._channel_runners[runner]

    def _depends_on_colours(self, source: Frames, segment: range) -> bool:
        """Return whether any frame that affects the result of a segment has colour.

        Only the pixels show this. Most grey videos are stored as YUV, and a colour video may begin with grey frames.
        """
        if self._is_stored_grey:
            return False
        sees_all = self.settings.exact and any(network.spec.temporal == "clip" for network in self.networks)
        context = source.frames if sees_all else self.context
        seen = range(max(0, segment.start - context), min(source.frames, segment.stop + context))
        if seen not in self._has_colour:
            self._has_colour[seen] = not all(map(_has_no_colour, source.read(seen.start, seen.stop)))
        return self._has_colour[seen]

    def _log_grey(self, number: int) -> None:
        if not self._has_logged_grey and not self.takes_grey:
            self._has_logged_grey = True
            log.info("frame %d is grey, so its result is made grey; frames with colours keep them", number + 1)


@dataclass(frozen=True)
class GreyRunner:
    """Restores segments of RGB clips as a ``Runner`` does, with a network for one channel.

    Attributes:
        runners: One runner for a grey clip. A colour clip needs one per channel, since a runner keeps state.
    """

    runners: Sequence[Runner]

    def segment(
        self, clip: FrameSource, first: int, stop: int, *, states: Path | None, report: OnFrames, extras: Extras
    ) -> Iterator[Tensor]:
        """Yield restored frames (3, h, w); see ``Runner.segment``."""
        runner = self.runners[0]
        if len(self.runners) == 1:
            grey = _Planes(clip, luma)  # the same luma as in training with ``color: gray``
            restored = runner.segment(grey, first, stop, states=states, report=report, extras=extras)
            return (frame.expand(3, -1, -1) for frame in restored)

        # With exact, each runner reads the whole clip before the next starts. Sharing would buffer the whole clip.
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
    """A one-channel view of a clip: ``plane_of`` is applied to each frame."""

    clip: FrameSource
    plane_of: Callable[[Tensor], Tensor]

    def __len__(self) -> int:
        return len(self.clip)

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        return map(self.plane_of, self.clip.read(first, stop))


class _SharedClip:
    """A clip that the runners of all channels share, so that each frame is decoded or restored only once.

    Each runner must call ``read`` once, and all must ask for the same frames.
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


@dataclass
class _Restored:
    """A clip as one network restores it. The network runs whenever frames are read."""

    runner: Runner | GreyRunner
    clip: FrameSource
    extras: Mapping[str, Extra]
    meter: Meter
    extremes: list[Tensor]  # gets the ``extremes_sum`` of each frame
    features: Path | None
    bicubic_share: float = 0
    unbounded: bool = False
    report: OnFrames | None = None

    def __len__(self) -> int:
        return len(self.clip)

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        """Yield frames for the next network."""
        frames = self.restore(range(first, stop))
        return _timed((frame if self.unbounded else frame.clamp(0, 1) for frame in frames), self.meter)

    def restore(self, segment: range) -> Iterator[Tensor]:
        """Yield frames in float32, not clamped."""
        clip = _Keeping(self.clip, segment if self.bicubic_share else range(0))
        frames = self.runner.segment(
            clip, segment.start, segment.stop, states=self.features, report=self._count, extras=self.extras
        )
        for frame in frames:
            frame = frame.float()
            self.extremes.append(extremes_sum(frame))
            if self.bicubic_share:
                frame = mix_with_bicubic(frame, clip.kept.popleft(), self.bicubic_share)
            yield frame

    def _count(self, frames: int) -> None:
        self.meter.count(frames)
        if self.report:
            self.report(frames)


class _Keeping:
    """A clip that keeps the frames with the ``wanted`` numbers when they are read."""

    def __init__(self, clip: FrameSource, wanted: range) -> None:
        self.kept: deque[Tensor] = deque()
        self._clip = clip
        self._wanted = wanted

    def __len__(self) -> int:
        return len(self._clip)

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        for number, frame in enumerate(self._clip.read(first, stop), first):
            if number in self._wanted:
                self.kept.append(frame)
            yield frame


class _Tensors:
    """Frames as tensors (3, h, w), prefetched by a thread; ``grey`` collects the numbers of those without colour.

    The tensors are on the network's device, so the results stay there until they are resized and rounded. A GPU then
    sends a quarter of the bytes, and does not wait for the CPU to resize and round.

    Args:
        is_rgb: The network takes RGB, to which arrays of one band are expanded; False: it takes bands as they are.
        overlaps: Upload frames to the GPU while it computes. 16-bit frames are then uploaded as integers, too.
    """

    def __init__(self, source: Frames, device: torch.device, *, is_rgb: bool, overlaps: bool) -> None:
        self.grey: set[int] = set()
        self.blank: set[int] = set()  # the grey frames with only one value, such as black ones
        self.has_one_band = False  # whether one-band frames were expanded to RGB
        self._is_rgb = is_rgb
        self._source = source
        self._device = device
        self._overlaps = overlaps

    def __len__(self) -> int:
        return self._source.frames

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        tested = ((picture, self._is_rgb and _has_no_colour(picture)) for picture in self._source.read(first, stop))
        with working_ahead(tested, AHEAD, "reading") as pictures:
            for number, (picture, grey) in enumerate(pictures, first):
                if grey:
                    self.grey.add(number)
                    if picture.min() == picture.max():
                        self.blank.add(number)
                frame = self._uploaded(picture)
                if self._is_rgb and len(frame) == 1:
                    self.has_one_band = True
                    frame = frame.expand(3, -1, -1)
                yield frame

    def _uploaded(self, picture: Array) -> Tensor:
        if not self._overlaps:
            return upload(to_frame(picture), self._device)
        if picture.dtype != np.uint16:
            return upload_aside(to_frame(picture), self._device)
        signed = upload_aside(to_frame(picture.view(np.int16)), self._device)  # torch has few operators for uint16
        return (signed.int() & 0xFFFF) / 0xFFFF


def _timed(items: Iterator[Item], meter: Meter) -> Iterator[Item]:
    """Yield the items, and time only their computation. The meter pauses while the caller uses an item."""
    meter.resume()
    for item in items:
        meter.pause()
        yield item
        meter.resume()


def _has_no_colour(picture: Array) -> bool:
    return picture.shape[2] == 1 or (picture.dtype.kind != "f" and is_grey(picture))


def _as_rgb(frame: Tensor) -> Tensor:
    if len(frame) not in (1, 3):
        raise ValueError(
            f"output: expected a .npy or TIFF file, or a folder, for results with {len(frame)} bands, got one for grey "
            "or RGB. Name another one; --compare and --preview show three bands."
        )
    return frame.expand(3, -1, -1)


def to_frame(picture: Array) -> Tensor:
    """Convert a picture (h, w, c) to the network's input (c, h, w): uint8, or float32 in [0, 1] for other types."""
    if picture.dtype == np.uint16:
        return torch.from_numpy(picture.transpose(2, 0, 1).astype(np.float32) / 65535)
    return torch.from_numpy(np.ascontiguousarray(picture.transpose(2, 0, 1)))


def resize(images: Tensor, height: int, width: int) -> Tensor:
    """Resize floating point images (b, c, h, w) with the bicubic kernel (a = -0.5), antialiased when shrinking."""
    if images.shape[-2:] == (height, width):
        return images
    return F.interpolate(images, (height, width), mode="bicubic", antialias=True)


def _measured_scale(network: AnyNetwork | NetworkDescriptor) -> int:
    runner = Runner(network, Settings(padding="replicate"))
    side = 64
    restored = next(runner.stream(torch.zeros(5, runner.spec.input_channels, side, side)))
    return restored.shape[-1] // side


def _made_grey(frame: Tensor) -> Tensor:
    weights = upload(torch.tensor(LUMA), frame.device)
    return (frame * weights[:, None, None]).sum(0).expand(3, -1, -1)


def mix_with_bicubic(restored: Tensor, frame: Tensor, share: float) -> Tensor:
    """Mix a restored frame (c, s*h, s*w) with the enlarged input (c, h, w), which is uint8 or in [0, 1]."""
    if frame.dtype == torch.uint8:
        frame = frame / 255
    enlarged = F.interpolate(frame[None].to(restored), restored.shape[-2:], mode="bicubic")[0]
    return (1 - share) * restored.clamp(0, 1) + share * enlarged.clamp(0, 1)
