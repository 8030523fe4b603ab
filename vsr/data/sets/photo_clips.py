"""Training clips made of still photos: a camera moves over a photo, and cut-out layers move in front of it."""

import itertools
import math
import os
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vsr.config.findings import found
from vsr.data.augment import Flips, Flow, Planes, Region, draw_flips, draw_region
from vsr.data.checks import check_at_least, check_prob, check_range
from vsr.data.degradations.pipeline import Degradations, named_generator, spread_draws
from vsr.data.files.extra_entries import DRAWN_BYTES, Extra, ExtraOption, check_one_source
from vsr.data.files.pairs import Pair
from vsr.data.sample_arrays import FLOW_BYTES, Item, SampleArrays, copied, index_and_draw, stacked
from vsr.data.sets.base import IndexedSet
from vsr.data.sets.paired_image import PairedImageDataset
from vsr.data.sets.train_clips import check_window
from vsr.data.worker_status import naming
from vsr.media.images import OPENCV_CHANNELS, in_groups
from vsr.registry import DATASETS

Rng = np.random.Generator
Picture = npt.NDArray[Any]  # (h, w, c), of the type of the files; or a mask (h, w)
Points = npt.NDArray[np.complex128]  # see Motion
BLOCK = 8  # side of a codec's blocks, in LQ pixels


class Motion(NamedTuple):
    """A steady movement. Points are complex numbers x + iy: pixels from the centre of the frame."""

    shift: complex  # per frame
    spin: complex  # per frame: the logarithm of the zoom + i * the angle

    @classmethod
    def draw(cls, rng: Rng, speed: float, side: int) -> "Motion":
        """Draw a shift of ``speed`` pixels; zoom and rotation move the border of the frame by a fraction of that."""
        spin = complex(*rng.uniform(-0.3, 0.3, 2)) * min(2 * speed / side, 0.1)
        return cls(speed * np.exp(2j * np.pi * rng.random()), spin)

    def reach(self, side: int, time: float) -> int:
        """Return the distance from a picture's centre that can become visible within ``time`` frames of time 0."""
        return math.ceil(abs(self.shift) * time + side / 2 * math.exp(1.5 * abs(self.spin) * time)) + 2

    def view(self, picture: Picture, side: int, time: float, border: int = cv2.BORDER_REFLECT) -> Picture:
        """Return the square frame at a time; at time 0 it shows the middle of the picture."""
        turn = np.exp(self.spin * time)
        middle = complex(picture.shape[1] - 1, picture.shape[0] - 1) / 2
        corner = middle + self.shift * time - turn * (side - 1) / 2 * (1 + 1j)
        matrix = np.array([[turn.real, -turn.imag, corner.real], [turn.imag, turn.real, corner.imag]])
        flags = cv2.INTER_CUBIC | cv2.WARP_INVERSE_MAP
        warp = partial(cv2.warpAffine, M=matrix, dsize=(side, side), flags=flags, borderMode=border)
        return warp(picture) if picture.ndim == 2 else in_groups(warp, picture)

    def follow(self, points: Points, start: float, end: float) -> Points:
        """Return where the points of the frame at the time ``start`` are at the time ``end``."""
        in_picture = self.shift * start + np.exp(self.spin * start) * points
        moved: Points = (in_picture - self.shift * end) / np.exp(self.spin * end)
        return moved


class Cutout(NamedTuple):
    """A ``region``, in LQ pixels, of the photo with the index ``photo``, downscaled by ``factor`` and flipped."""

    photo: int
    region: Region
    factor: float
    flips: Flips

    def size(self, scale: int) -> tuple[int, int]:
        """Return the height and width after reducing and before flipping, in GT pixels."""
        height, width = (2 * round(scale * length / self.factor / 2) for length in self.region[2:])
        return height, width

    def picture(self, planes: Planes, scale: int) -> Picture:
        """Return the reduced and flipped picture (h, w, c), given the planes (c, h, w) of the region."""
        height, width = self.size(scale)
        interleaved = cv2.merge(list(planes)).reshape(*planes.shape[1:], -1)
        reduced = in_groups(partial(cv2.resize, dsize=(width, height), interpolation=cv2.INTER_AREA), interleaved)
        flipped = self.flips.apply(reduced.transpose(2, 0, 1))
        return np.ascontiguousarray(flipped.transpose(1, 2, 0))


class Layer(NamedTuple):
    """A moving picture; ``mask`` is its opacity from 0 to 1, float32 (h, w), or None for the background."""

    cutout: Cutout
    mask: Picture | None
    motion: Motion


class Scene(NamedTuple):
    """The layers of one shot, or of two shots with a cut at the time ``cut``. Frames are ``side`` GT pixels square."""

    shots: Sequence[Sequence[Layer]]
    cut: float
    side: int
    scale: int

    def renderer(self, read: Callable[[int, Region], Planes]) -> Callable[[float, Region], Planes]:
        """Return a function that renders a region of the frame at a given time. ``read`` returns a region of a photo.

        Regions are in LQ pixels, and planes are (c, h, w).
        """
        cutouts = [layer.cutout for layers in self.shots for layer in layers]
        pictures = {cutout: cutout.picture(read(cutout.photo, cutout.region), self.scale) for cutout in cutouts}

        def render(time: float, region: Region) -> Planes:
            background, *front = self.shots[0 if time < self.cut else -1]
            frame = background.motion.view(pictures[background.cutout], self.side, time)
            for cutout, mask, motion in front:
                assert mask is not None
                opacity = motion.view(mask, self.side, time, cv2.BORDER_CONSTANT).clip(0, 1)
                near = motion.view(pictures[cutout], self.side, time).astype(np.float32)
                blended = blend(near, frame.astype(np.float32), opacity)
                frame = blended if frame.dtype.kind == "f" else np.rint(blended).astype(frame.dtype)
            return region.scaled(self.scale).of(frame.reshape(self.side, self.side, -1).transpose(2, 0, 1))

        return render

    def flow(self, start: float, end: float, region: Region) -> Flow:
        """Return the true flow (2, h, w) in a region from one time to another, in LQ pixels; zero across a cut."""
        flow = np.zeros(region[2:], np.complex128)
        if start != end and (len(self.shots) == 1 or (start < self.cut) == (end < self.cut)):
            rows, columns = np.indices(region[2:]) + 0.5
            points = self.scale * (columns + region.left + 1j * (rows + region.top)) - self.side / 2 * (1 + 1j)
            for _, mask, motion in self.shots[0 if start < self.cut else -1]:
                of_layer = (motion.follow(points, start, end) - points) / self.scale
                flow = of_layer if mask is None else np.where(self._covers(mask, motion, start, region), of_layer, flow)
        return np.stack((flow.real, flow.imag)).astype(np.float32)

    def _covers(self, mask: Picture, motion: Motion, time: float, region: Region) -> Picture:
        """Return the mask of the LQ pixels in a region at which a layer is more than half opaque."""
        opacity = region.scaled(self.scale).of(motion.view(mask, self.side, time, cv2.BORDER_CONSTANT))
        return cv2.resize(opacity, (region.width, region.height), interpolation=cv2.INTER_AREA) > 0.5


class Photos(PairedImageDataset):
    """The photos from which a data set cuts its layers."""

    other_advice = ""  # such sets have no enlarge_small

    def read_part(self, pair: Pair, region: Region) -> Planes:
        """Return a region, in LQ pixels, of a photo."""
        # The layers read several parts, so decode a picture file once. Read only the region of arrays and LMDBs.
        if os.path.isfile(pair.name) and not self.reader.storage.is_array(pair.name):
            return region.scaled(self.reader.scale).of(self.reader.gt(pair))
        return self.reader.gt(pair, region)


class MadeOfPhotos(IndexedSet):
    """A data set that renders its samples from photos; ``of_photos`` are further arguments of ``Photos``."""

    def __init__(
        self, *, dataroot_gt: str | list[str], scale: int, is_degraded: bool, seed: int, **of_photos: Any
    ) -> None:
        if scale == 1 and not is_degraded:
            found("identical_pairs", "degradations: expected at least one at scale 1, got none. LQ would equal GT")
        dataroot_lq = dataroot_gt if scale == 1 else None
        self.photos = Photos(dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, scale=scale, seed=seed, **of_photos)
        if self.photos.crop is None:
            raise ValueError("gt_size: expected a side or [height, width] for views of photos, got whole. Set a size.")
        self.scale, self.crop, self.seed = scale, self.photos.crop, seed
        self.file_index, self.reader = self.photos.file_index, self.photos.reader
        self._named = list(zip(self.photos.keys, self.file_index.all_pairs(), strict=True))


@DATASETS.register
class PhotoClipDataset(MadeOfPhotos):
    """Windows of frames made of photos, with the GT of the centre frame, for window networks such as EDVR.

    The camera pans, and zooms and turns a little. Layers, which are cut from other places of the photo, move in front
    of the photo and occlude parts of it. An item is ``dataset[index, draw]``, where index is the number of a photo. All
    random choices depend only on (seed, draw, index).

    Args:
        dataroot_gt: Folder of the photos, or a list of folders.
        extra: Further entries of each sample, such as {mask: datasets/masks}. Each name maps to a folder or LMDB that
            has a picture or an array (.npy) for each photo. Maps are moved and interpolated with their photo.
        with_flow: Add the true optical flow to samples, as dataroot_flow does in sets of clips. It is zero at a cut.
        scale: GT size / LQ size.
        num_frame: Number of frames in a sample. It must be odd if a sample is a window.
        gt_size: Side of the frames, or [height, width], in GT pixels; multiples of scale.
        speed_range: [min, max] speed of the camera and of each layer, in GT pixels per frame. The speed is drawn
            log-uniformly.
        still_prob: Probability that the camera stands still. Layers move anyway.
        layer_range: [min, max] number of layers.
        cut_prob: Probability of a cut to another photo, which teaches a network to ignore frames that do not fit.
        downscale_range: [min, max] factor by which the photo is reduced, which hides its noise and compression. Small
            photos are reduced less.
        use_hflip: Random horizontal flips.
        use_rot: Random vertical flips and transpositions (rotations by 90 degrees).
        meta_info_file: List of the photos to use, as for PairedImageDataset.
        cache_data: Keep the decoded photos in memory.
        io_backend: Where the photos are: {type: disk} in files, {type: lmdb} in LMDBs at the dataroots.
        degradations: Degradations that make LQ from GT, instead of bicubic downscaling.
        spread_degradations: For PhotoClipTestDataset: spread the degradations over the clips, as in VideoTestDataset.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError: a root or list is missing.
        ValueError: an argument or the data is not as described.
    """

    is_train = True
    window = True

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str],
        extra: ExtraOption | None = None,
        with_flow: bool = False,
        scale: int,
        num_frame: int,
        gt_size: int | list[int],
        speed_range: Sequence[float] = (0.1, 16.0),
        still_prob: float = 0.15,
        layer_range: Sequence[int] = (0, 2),
        cut_prob: float = 0.0,
        downscale_range: Sequence[float] = (1.0, 3.0),
        use_hflip: bool = True,
        use_rot: bool = True,
        meta_info_file: str | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        spread_degradations: bool = False,
        seed: int = 0,
    ) -> None:
        if self.window:
            check_window(num_frame)
        check_at_least(1, num_frame=num_frame)
        self.speeds = check_range("speed_range", speed_range, above=0, most=256)
        self.layers = check_range("layer_range", layer_range, least=0, most=16)
        self.factors = check_range("downscale_range", downscale_range, least=1)
        self.still_prob, self.cut_prob = check_prob(still_prob, "still_prob"), check_prob(cut_prob, "cut_prob")
        super().__init__(
            dataroot_gt=dataroot_gt, scale=scale, is_degraded=bool(degradations), seed=seed, gt_size=gt_size,
            extra=extra, meta_info_file=meta_info_file, cache_data=cache_data, io_backend=io_backend,
        )  # fmt: skip
        self.degradations = Degradations(degradations, scale=scale)
        self._draws: dict[str, str] = {}
        if spread_degradations:
            self._draws = spread_draws(self.degradations, self.photos.keys, is_train=self.is_train)
        check_one_source(extra or {}, self.degradations.extra_names)
        self.num_frame, self.use_hflip, self.use_rot = num_frame, use_hflip, use_rot
        self.extras, self.with_flow = self.photos.extras, with_flow
        self.extras.refuse_flows("type", "a data set of real clips", "a photo has no motion. Set with_flow instead")
        gt_frames = 1 if self.window else num_frame
        pixel_bytes = self.reader.gt_bytes
        lq_bytes = pixel_bytes + self.extras.bytes_per_lq_pixel + DRAWN_BYTES * len(self.degradations.extra_names)
        lq_bytes += FLOW_BYTES * with_flow * (1 if self.window else 2)
        self.sample_bytes = math.prod(self.crop) * (num_frame * lq_bytes + pixel_bytes * gt_frames * scale**2)

    def sample_arrays(self, item: Item) -> SampleArrays:
        index, draw = index_and_draw(item, is_train=self.is_train)
        rng = np.random.default_rng((self.seed, draw, index))
        # Offset the crop randomly against the codec's block grid, as for a crop of a real frame.
        region = draw_region(rng, (self.crop[0] + BLOCK - 1, self.crop[1] + BLOCK - 1), self.crop)
        side = max(self.crop) + max(region.top, region.left)
        around = self.degradations.neighbours
        times = (np.arange(-around, self.num_frame + around) - (self.num_frame - 1) / 2).tolist()
        sources = [times[i : i + 2 * around + 1] for i in range(self.num_frame)]
        photos = [index, int(rng.integers(len(self)))] if rng.random() < self.cut_prob else [index]
        key, _ = self._named[index]
        with naming(key):
            shots = [self._shot(photo, self.scale * side, times[-1], rng) for photo in photos]
            scene = Scene(shots, rng.uniform(times[0], times[-1]), self.scale * side, self.scale)
            of_damage = named_generator(self._draws[key]) if self._draws else rng
            degraded, gt = self.degradations.degrade_crop(
                scene.renderer(self._read), sources, (side, side), region, of_damage
            )
            shown = times[around : around + self.num_frame]
            extras = {extra.name: self._moved(extra, index, scene, shown, region) for extra in self.extras}
        target = copied(gt[self.num_frame // 2]) if self.window else stacked(gt)
        sample: SampleArrays = {"lq": stacked([frame.lq for frame in degraded]), "gt": target, "key": key}
        if self.with_flow:
            sample["flow"] = self._flows(scene, shown, region)
        return sample | self.degradations.drawn_maps(degraded) | extras

    def _flows(self, scene: Scene, times: Sequence[float], region: Region) -> Planes:
        """Return the flows from a window's centre to each frame, or forward and backward flows of a sequence."""
        forward = list(itertools.pairwise(times))
        pairs = forward + [(after, before) for before, after in forward]
        if self.window:
            pairs = [(times[len(times) // 2], time) for time in times]
        flows = np.zeros((len(pairs), 2, region.height, region.width), np.float32)
        for number, (start, end) in enumerate(pairs):
            flows[number] = scene.flow(start, end, region)
        return flows if self.window else flows.reshape(2, len(forward), *flows.shape[1:])

    def _read(self, photo: int, region: Region) -> Planes:
        return self.photos.read_part(self._named[photo][1], region)

    def _moved(self, extra: Extra, index: int, scene: Scene, times: Sequence[float], region: Region) -> Planes:
        """Return a further entry for the frames at these times: a map is rendered like the photo, at GT's size."""
        if extra.factor is None:
            return extra.of_image(index)
        repeats = self.scale // extra.factor
        height, width = region.scaled(extra.factor)[2:]

        def of_channel(channel: int) -> list[Picture]:
            def read(photo: int, part: Region) -> Planes:
                return extra.read(photo, 0, part)[channel : channel + 1].repeat(repeats, 1).repeat(repeats, 2)

            render = scene.renderer(read)
            return [
                cv2.resize(render(time, region)[0], (width, height), interpolation=cv2.INTER_AREA) for time in times
            ]

        channels = [of_channel(channel) for channel in range(extra.channels)]
        return extra.stack([np.stack(planes) for planes in zip(*channels, strict=True)])

    def _shot(self, photo: int, side: int, time: float, rng: Rng) -> list[Layer]:
        """Draw a background and layers for square frames from ``-time`` to ``time``."""
        layers = []
        for number in range(1 + int(rng.integers(int(self.layers[0]), int(self.layers[1]) + 1))):
            moves = rng.random() >= self.still_prob or number > 0
            motion = Motion.draw(rng, moves * log_uniform(rng, self.speeds), side)
            cutout = self._cutout(photo, 2 * motion.reach(side, time), rng)
            size = cutout.size(self.scale)
            mask = draw_mask(size[::-1] if cutout.flips.transposed else size, (side, side), rng) if number else None
            layers.append(Layer(cutout, mask, motion))
        return layers

    def _cutout(self, photo: int, side: int, rng: Rng) -> Cutout:
        """Draw a square cutout of the downscaled photo. It is smaller than ``side`` if the photo is too small."""
        size = self._named[photo][1].size
        factor = min(log_uniform(rng, self.factors), max(1.0, self.scale * min(size) / side))
        height, width = (min(length, math.ceil(side * factor / self.scale)) for length in size)  # in LQ pixels
        region = draw_region(rng, size, (height, width))
        return Cutout(photo, region, factor, draw_flips(rng, use_hflip=self.use_hflip, use_rot=self.use_rot))


@DATASETS.register
class PhotoClipRecurrentDataset(PhotoClipDataset):
    """Sequences of any number of frames made of photos, each with its GT, for recurrent networks."""

    window = False


@DATASETS.register
class PhotoClipTestDataset(PhotoClipRecurrentDataset):
    """Test set with one clip per photo, to validate video networks without videos. ``manual_seed`` fixes the clips."""

    is_train = False

    @property
    def keys(self) -> list[str]:
        """The key of every item: the photo's relative path, without suffix."""
        return self.photos.keys

    def sample_arrays(self, item: Item) -> SampleArrays:
        return {**super().sample_arrays(item), "frames": [f"{number:08d}" for number in range(self.num_frame)]}


def blend(near: Picture, far: Picture, opacity: Picture) -> Picture:
    """Blend the float32 picture ``near`` (h, w, c) over ``far``, with ``opacity`` as its alpha."""
    if near.shape[2] > OPENCV_CHANNELS:
        blended: Picture = far + opacity[..., None] * (near - far)
        return blended
    return cv2.blendLinear(near, far, opacity, 1 - opacity).reshape(near.shape)


def log_uniform(rng: Rng, within: tuple[float, float]) -> float:
    """Draw a number between two others; each factor of two is equally likely."""
    return math.exp(rng.uniform(math.log(within[0]), math.log(within[1])))


def draw_mask(size: tuple[int, ...], frame: tuple[int, int], rng: Rng) -> Picture:
    """Return a mask of ``size`` with a random round or angular shape that overlaps the central ``frame`` (h, w)."""
    angles = np.sort(rng.uniform(0, 2 * np.pi, rng.choice([4, 6, 200])))
    waves = sum(rng.uniform(0, 0.4 / n) * np.cos(n * angles + rng.uniform(0, 2 * np.pi)) for n in range(2, 7))
    centre = complex(size[1], size[0]) / 2 + complex(*rng.uniform(-0.4, 0.4, 2) * frame[::-1])
    side = math.sqrt(frame[0] * frame[1])
    outline = centre + side * rng.uniform(0.15, 0.5) * (1 + waves) * np.exp(1j * angles)
    mask = np.zeros(size, np.uint8)
    points = np.rint(16 * np.stack((outline.real, outline.imag), 1)).astype(np.int32)
    cv2.fillPoly(mask, [points], [255], cv2.LINE_AA, shift=4)
    return mask / np.float32(255)
