"""Make LQ from GT by a list of degradations, with equal results for crops and whole frames.

Random values only depend on the sample: on (seed, draw, index) in training, and on the names of clip and frame
otherwise, so that a frame has the same LQ in all windows.
"""

import copy
import functools
import hashlib
import logging
import math
import statistics
from collections import OrderedDict
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar, cast

import numpy as np

from vsr.data.augment import Planes, Region
from vsr.data.degradations.base import Image, Rng, Size, Stage, as_floats, build_stage
from vsr.data.degradations.blur import USM, FrameAverage
from vsr.data.degradations.filters import resized, rounded
from vsr.data.degradations.stages import SEED_IN_TRAINING, Shuffle, check_colours, extra_names
from vsr.data.files.pairs import Pair

log = logging.getLogger(__name__)


Frame = TypeVar("Frame", bound=Hashable)  # any ID by which the read function finds a frame

# GT pixels to read around a crop if the receptive field of later degradations is unknown: this keeps most border
# effects out of the crop, at a limited cost.
_MARGIN = 32

ReadGt = Callable[[Pair, Region | None], Planes]  # the GT of a view, within a region that is given in LQ pixels


@dataclass(frozen=True)
class Degraded:
    """An LQ frame (c, h, w). ``drawn`` maps each ``extra`` name to the frame's value, such as its noise level."""

    lq: Planes
    drawn: Mapping[str, float]


DegradedViews = tuple[list[Degraded], list[Planes]]  # LQ and GT, of the left and the right view


class Degradations:
    """A list of degradations that makes LQ frames from GT frames.

    If the last degradation returns another size than LQ's, the result is resized by antialiased bicubic interpolation.

    Args:
        options: The degradations, each with ``type`` and arguments.
        scale: GT size / LQ size.
        keep: Number of whole LQ frames to cache, for overlapping windows.

    Attributes:
        exact: A crop's LQ equals the crop of the whole frame's LQ, up to rounding and noise.
        neighbours: Number of frames before and after each frame that affect it.
        of_lines: Name of a degradation whose result must not be transposed, or '' if there is no such degradation.
        extra_names: Names of the entries that the degradations add to samples.

    Raises:
        ValueError: A degradation is unknown, has an invalid argument, or is at an invalid position.
    """

    def __init__(self, options: Sequence[Mapping[str, Any]], *, scale: int, keep: int = 1) -> None:
        self.scale = scale
        self.stages: list[Stage] = []
        for number, option in enumerate(options):
            try:
                self.stages.append(build_stage(option))
            except ValueError as error:
                raise ValueError(f"degradations[{number}]: {error}") from error
        # These two kinds of degradations process the frames as they are read, before all others.
        self.sharpen = next((stage for stage in self.stages if isinstance(stage, USM) and stage.gt), None)
        self.average = next((stage for stage in self.stages if isinstance(stage, FrameAverage)), None)
        self._check_order()
        check_colours(self.stages, "degradations")
        self.of_lines = next((type(stage).__name__ for stage in self.stages if stage.of_lines), "")
        self.neighbours = self.average.num_frame // 2 if self.average else 0
        self.extra_names = extra_names(self.stages)
        self._margin, self._align, self.exact = self._surroundings()
        self._recent: OrderedDict[str, Degraded] = OrderedDict()
        self._keep = keep if not any(stage.of_clip for stage in self.stages) else 0

    def _check_order(self) -> None:
        for number, stage in enumerate(self.stages):
            name = type(stage).__name__
            if isinstance(stage, FrameAverage) and number != (0 if self.sharpen is None else 1):
                raise ValueError(
                    f"degradations[{number}]: expected {name} as the first degradation, or after USM. Move it up."
                )
            if isinstance(stage, USM) and stage.gt and number > 0:
                raise ValueError(
                    f"degradations[{number}]: expected {name} as the first degradation. Move it up, or set gt: false."
                )

    def _surroundings(self) -> tuple[int, int, bool]:
        """Return the margin to read around a crop, the grid to align it to (both in LQ pixels), and ``exact``."""
        margin = 0  # in GT pixels, like align
        align = 1
        is_at_lq_size = False
        for stage in self.stages:
            if stage.resizes == "free" or not stage.local:
                return math.ceil(_MARGIN / self.scale), 1, False
            unit = self.scale if is_at_lq_size else 1  # GT pixels per pixel of this degradation's input
            align = math.lcm(align, unit * stage.align())
            margin += unit * stage.reach(self.scale)
            is_at_lq_size = is_at_lq_size or stage.resizes == "lq"
        if not is_at_lq_size and self.scale > 1:
            margin += 3 * self.scale  # for the final bicubic resizing
        return math.ceil(margin / self.scale), math.lcm(align, self.scale) // self.scale, True

    def around(self, region: Region, size: Size) -> Region:
        """Return the region to read for a part of an LQ frame: with its margin, aligned to the grid of blocks."""
        ends = []
        for first, length, side in zip(region[:2], region[2:], size, strict=True):
            start = max(0, (first - self._margin) // self._align * self._align)
            end = -(-(first + length + self._margin) // self._align) * self._align
            ends.append((start, min(side, end)))
        (top, bottom), (left, right) = ends
        return Region(top, left, bottom - top, right - left)

    def degrade_crop(
        self,
        read: Callable[[Frame, Region], Planes],
        frames: Sequence[Sequence[Frame]],
        size: Size,
        region: Region,
        rng: Rng,
    ) -> tuple[list[Degraded], list[Planes]]:
        """Return the LQ crops and the GT crops of a training sample.

        Args:
            read: Returns the GT (c, s*h, s*w) of a frame within a region that is given in LQ pixels.
            frames: For each output frame, the GT frames that affect it, centred on that frame; see ``neighbours``.
            size: Height and width of a whole LQ frame.
            region: The crop in LQ pixels.
            rng: Generator of the sample. It seeds a separate one for every degradation and frame.
        """
        if any(stage.seed is not None for stage in self.stages):
            raise ValueError(f"degradations: {SEED_IN_TRAINING}")
        streams = rng.spawn(len(self.stages))
        noises = [stream.spawn(len(frames)) for stream in streams]
        part = self.around(region, size)
        inner = region.within(part)
        gt = self._read_all(read, frames, part)
        degraded = self._degrade(gt, streams, noises, part[2:])
        crops = [Degraded(inner.of(frame.lq), frame.drawn) for frame in degraded]
        return crops, [inner.scaled(self.scale).of(_middle(sources)) for sources in gt]

    def degrade_whole(
        self,
        read: Callable[[Frame, None], Planes],
        frames: Sequence[Sequence[Frame]],
        size: Size,
        clip: str,
        keys: Sequence[str],
    ) -> list[Degraded]:
        """Return whole LQ frames for tests, which only depend on the name of the clip and the ``keys`` of the frames.

        The other arguments are those of ``degrade_crop``; ``read`` gets None as the region.
        """
        missing = [i for i, key in enumerate(keys) if key not in self._recent]
        made: dict[str, Degraded] = {}
        if missing:
            streams = named_generator(clip).spawn(len(self.stages))
            by_frame = [named_generator(keys[i]).spawn(len(self.stages)) for i in missing]
            by_stage = list(zip(*by_frame, strict=True))
            gt = self._read_all(read, [frames[i] for i in missing], None)
            made = dict(zip([keys[i] for i in missing], self._degrade(gt, streams, by_stage, size), strict=True))
        result = [made[key] if key in made else self._recent[key] for key in keys]
        self._recent.update(made)
        while len(self._recent) > self._keep:
            self._recent.popitem(last=False)
        return result

    def neighbours_of(self, position: int, total: int) -> list[int]:
        """Return the positions of the frames that affect a frame, clamped to its clip of ``total`` frames."""
        around = range(position - self.neighbours, position + self.neighbours + 1)
        return [min(max(neighbour, 0), total - 1) for neighbour in around]

    @staticmethod
    def drawn_maps(frames: Sequence[Degraded]) -> dict[str, Planes]:
        """Return the frames' ``extra`` values, by name, as constant maps of LQ's size: float32 (t, 1, h, w)."""
        height, width = frames[0].lq.shape[-2:]
        maps = {}
        for name in frames[0].drawn:
            values = np.array([frame.drawn[name] for frame in frames], np.float32)
            maps[name] = np.tile(values.reshape(-1, 1, 1, 1), (height, width))
        return maps

    def ground_truth(self, gt: Planes) -> Planes:
        """Return a GT frame, or a part of one, after the list's USM."""
        return _planes(self.sharpen.sharpened(as_floats(_image(gt))), gt.dtype) if self.sharpen else gt

    def _lq(self, image: Image, depth: np.dtype[Any]) -> Planes:
        """Return a degraded image as (c, h, w): with the type of GT, or unclipped as float32 with white at 1."""
        return _planes(image, depth if all(stage.clip for stage in self.stages) else np.dtype(np.float32))

    def _first_image(self, sources: Sequence[Planes]) -> Image:
        """Return the image for the first degradation, given the GT of the frames that affect it."""
        if self.average is None:
            return _image(_middle(sources))
        return np.ascontiguousarray(self.average.average(sources).transpose(1, 2, 0), np.float32)

    def _read_all(
        self, read: Callable[[Frame, Any], Planes], frames: Sequence[Sequence[Frame]], region: Region | None
    ) -> list[list[Planes]]:
        """Return a part of the GT of all frames, reading and sharpening each only once."""
        distinct = dict.fromkeys(frame for sources in frames for frame in sources)
        pixels = {frame: self.ground_truth(read(frame, region)) for frame in distinct}
        return [[pixels[frame] for frame in sources] for sources in frames]

    def _degrade(
        self, gt: Sequence[Sequence[Planes]], streams: Sequence[Rng], noises: Sequence[Sequence[Rng]], size: Size
    ) -> list[Degraded]:
        """Apply all degradations.

        Args:
            gt: The GT of the frames that affect each frame.
            streams: One generator per degradation, for the parameters that are constant in the clip.
            noises: Each degradation's generators, one for each frame.
            size: Size of LQ.
        """
        images = [self._first_image(sources) for sources in gt]
        drawn = [dict.fromkeys(self.extra_names, 0.0) for _ in images]
        for stage, stream, rngs in zip(self.stages, streams, noises, strict=True):
            if stage is self.average or stage is self.sharpen:
                continue  # already applied while reading
            if not stage.vary:
                images = _run_stage(stage, stream, images, rngs, size, drawn)
                continue
            for i, rng in enumerate(rngs):
                [images[i]] = _run_stage(stage, rng, [images[i]], [rng], size, [drawn[i]])
        return [
            Degraded(self._lq(resized(image, size, "antialiased"), _middle(sources).dtype), values)
            for image, sources, values in zip(images, gt, drawn, strict=True)
        ]


class StereoDegradations(Degradations):
    """Degrades both views of a stereo pair alike, each with its own noise. ``vary`` and ``drift`` have no effect."""

    def __init__(self, options: Sequence[Mapping[str, Any]], *, scale: int) -> None:
        super().__init__(options, scale=scale, keep=0)
        if self.neighbours:
            raise ValueError("degradations: expected degradations of single images, got FrameAverage. Remove it.")
        for stage in self.stages:
            if stage.vary:
                log.info("degradations: ignored vary of %s, as both views get the same values", type(stage).__name__)
            stage.vary = False

    def crop_views(self, read: ReadGt, pair: Sequence[Pair], regions: Sequence[Region], rng: Rng) -> DegradedViews:
        """Return the crops of a training sample, which have the same rows; ``rng`` is the sample's generator."""
        first, last = sorted(regions, key=lambda region: region.left)
        both = first._replace(width=last.left + last.width - first.left)
        degraded, gt = self.degrade_crop(read, [[view] for view in pair], pair[0].size, both, rng)
        parts = [region.within(both) for region in regions]
        return (
            [Degraded(part.of(view.lq), view.drawn) for part, view in zip(parts, degraded, strict=True)],
            [part.scaled(self.scale).of(view) for part, view in zip(parts, gt, strict=True)],
        )

    def whole_views(self, read: ReadGt, pair: Sequence[Pair], key: str) -> DegradedViews:
        """Return the views of a test sample, whose LQ only depends on its ``key``."""
        gt = {view: read(view, None) for view in pair}
        keys = [f"{key}/left", f"{key}/right"]
        degraded = self.degrade_whole(lambda view, _: gt[view], [[view] for view in pair], pair[0].size, key, keys)
        return degraded, [self.ground_truth(gt[view]) for view in pair]

    def _degrade(
        self, gt: Sequence[Sequence[Planes]], streams: Sequence[Rng], noises: Sequence[Sequence[Rng]], size: Size
    ) -> list[Degraded]:
        # Degrade each view as a separate clip. Otherwise a codec would predict the right view from the left view.
        views = []
        for side, view in enumerate(gt):
            own_noises = [[of_stage[side]] for of_stage in noises]
            views += super()._degrade([view], copy.deepcopy(streams), own_noises, size)
        return views


def _run_stage(
    stage: Stage, stream: Rng, images: list[Image], rngs: Sequence[Rng], size: Size, drawn: Sequence[dict[str, float]]
) -> list[Image]:
    """Apply a degradation with its probability and parameters from ``stream``. Store extra values in ``drawn``."""
    applies = stream.random() < stage.prob
    parameters = stage.draw(stream)  # always drawn, so that prob does not affect the other draws
    if not applies:
        return images
    steps = parameters if isinstance(stage, Shuffle) else [(stage, parameters)]
    for step, first in steps:
        if step.extra_name:
            # apply_all draws the drift of each frame first, so copies of the generators give the same values.
            current = first
            for i, rng in enumerate(copy.deepcopy(rngs)):
                current = step.drifted(current, rng) if i else current
                drawn[i][step.extra_name] = step.extra_value(current)
        images = step.apply_all(step.taken(images), first, rngs, size)
    return images


def _middle(sources: Sequence[Planes]) -> Planes:
    return sources[len(sources) // 2]


def named_generator(name: str) -> Rng:
    """Return a generator that only depends on a name."""
    digest = hashlib.sha256(name.encode("utf-8", "surrogateescape")).digest()
    return np.random.default_rng(int.from_bytes(digest[:16], "little"))


def _image(planes: Planes) -> Image:
    """Convert (c, h, w) to a new contiguous float32 (h, w, c) in [0, 255]. For uint8, return a uint8 view."""
    if planes.dtype == np.uint8:
        return planes.transpose(1, 2, 0)
    image = np.ascontiguousarray(planes.transpose(1, 2, 0), np.float32)
    return image * np.float32(255) if planes.dtype.kind == "f" else image / np.float32(257)


def _planes(image: Image, depth: np.dtype[Any]) -> Planes:
    """Convert (h, w, c) to (c, h, w) of the dtype ``depth``. Only integers are clipped and rounded (half to even)."""
    if depth.kind == "f":
        return cast(Planes, (image / np.float32(255)).transpose(2, 0, 1))
    if depth == np.uint8:
        return rounded(image).transpose(2, 0, 1)
    return np.rint(image * np.float32(257)).clip(0, 65535).astype(depth).transpose(2, 0, 1)


# --- spread_degradations ------------------------------------------------------------------------------

DRAWS = 32  # the number of random parameter sets to try; a larger data set reuses them
MILDEST = 0.2  # a draw is dropped if its MSE is below this fraction of the mean MSE of all draws
FRAMES = 2  # the length of the synthetic clip on which the draws are tried
SIDE = 48  # the side of that clip's frames, in LQ pixels
RECTANGLES = 150


def spread_draws(degradations: Degradations | None, names: Sequence[str], *, is_train: bool = False) -> dict[str, str]:
    """Map each clip or image to the name that seeds its degradations. They are ordered from mild to strong.

    A clip that happens to get almost no damage has a far higher PSNR than the others. In a small test set it dominates
    the mean, and rewards a network that does nothing. So the draws are spread from mild to strong.

    The strength of a draw is measured as MSE on a synthetic clip, so this works for any list of degradations.

    Raises:
        ValueError: The set has no degradations, or is a training set.
    """
    if is_train or degradations is None or not degradations.stages:
        got = "a training set" if is_train else "no degradations"
        raise ValueError(f"spread_degradations: expected a test set with degradations, got {got}. Remove it.")
    clean = _degraded(Degradations([], scale=degradations.scale), "")
    tried = [f"draw {number}" for number in range(DRAWS)]
    errors = {draw: float(np.square(_degraded(degradations, draw) - clean).mean()) for draw in tried}
    least = MILDEST * statistics.fmean(errors.values())
    draws = sorted((draw for draw in tried if errors[draw] >= least), key=errors.__getitem__)
    draws_per_name = len(draws) / len(names)
    return {name: draws[int((number + 0.5) * draws_per_name)] for number, name in enumerate(names)}


def _degraded(degradations: Degradations, draw: str) -> Planes:
    """Return the LQ (t, 3, SIDE, SIDE) of a pan over rectangles, with white at 1."""

    def read(position: int, _: None) -> Planes:
        return np.roll(_rectangles(SIDE * degradations.scale), position, axis=2)

    sources = [degradations.neighbours_of(position, FRAMES) for position in range(FRAMES)]
    keys = [f"/{draw}/{position}" for position in range(FRAMES)]  # unlike real keys, so no cache entry matches
    return np.stack([frame.lq for frame in degradations.degrade_whole(read, sources, (SIDE, SIDE), draw, keys)])


@functools.cache
def _rectangles(side: int) -> Planes:
    """Return a picture (3, side, side) with edges and flat areas, so that blur and noise both show."""
    rng = np.random.default_rng(0)
    picture = np.full((3, side, side), 0.5, np.float32)
    for _ in range(RECTANGLES):
        top, left = rng.integers(side, size=2)
        height, width = rng.integers(1, side // 3, size=2)
        colour = rng.uniform(0.2, 0.8) + rng.uniform(-0.03, 0.03, (3, 1, 1))  # pale, as codecs distort vivid colours
        picture[:, top : top + height, left : left + width] = colour
    return picture
