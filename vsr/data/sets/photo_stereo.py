"""Stereo pairs made of single photos: cut-outs of a photo stand at several depths in front of two cameras."""

import math
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import cv2
import numpy as np

from vsr.data.augment import Planes, Region, draw_flips, draw_region
from vsr.data.checks import check_prob, check_range
from vsr.data.degradations.pipeline import StereoDegradations
from vsr.data.files.extra_entries import DRAWN_BYTES
from vsr.data.files.reading import require_rgb
from vsr.data.sample_arrays import Item, SampleArrays, index_and_draw, joined_views, stacked
from vsr.data.sets.photo_clips import BLOCK, Cutout, MadeOfPhotos, Picture, Rng, blend, draw_mask, log_uniform
from vsr.data.worker_status import naming
from vsr.registry import DATASETS

Size = tuple[int, int]  # height and width
LEFT, RIGHT = 0.5, -0.5  # a view shifts each point to the right by this fraction of its disparity
STEEPEST = (0.25, 0.5)  # the largest change of a plane's disparity per column, and per row
MARGIN = 3  # columns at each side of a picture that interpolation needs
LARGEST_ROW_OFFSET = 4  # GT pixels; the views of a rectified pair agree far better


class Camera(NamedTuple):
    """The LEFT or the RIGHT camera. ``down`` is its vertical offset in pixels. ``gains`` (3,) scale its colours."""

    side: float
    down: float
    gains: Picture


class Plane(NamedTuple):
    """A flat surface. Its disparity at x, y pixels from the centre of the scene is centre + slope_x x + slope_y y."""

    centre: float
    slope_x: float = 0.0
    slope_y: float = 0.0

    @classmethod
    def draw_slanted(cls, rng: Rng, far: float, near: float, size: Size) -> "Plane":
        """Draw a plane like a road or a wall, whose disparities in a scene of this size are between far and near."""
        angle = rng.uniform(0, 2 * np.pi)
        direction = np.array([math.cos(angle), math.sin(angle)])
        changes = (near - far) * direction / np.abs(direction).sum()  # over the width, and over the height
        slope_x, slope_y = np.clip(changes / size[::-1], np.negative(STEEPEST), STEEPEST)
        return cls((far + near) / 2, slope_x, slope_y)

    def width_seen(self, size: Size) -> int:
        """Return how wide a picture on the plane must be to fill both views."""
        largest = abs(self.centre) + abs(self.slope_y) * size[0] / 2
        return math.ceil((size[1] + largest) / (1 - abs(self.slope_x) / 2)) + 2 * MARGIN

    def view(self, picture: Picture, size: Size, camera: Camera, phase: float) -> Picture:
        """Return a camera's view of a picture on the plane, whose middle is ``phase`` pixels off centre."""
        height, width = size
        side = camera.side
        stretch = 1 / (1 + side * self.slope_x)
        shear = -side * self.slope_y * stretch
        middle = (picture.shape[1] - 1) / 2 + phase - side * self.centre * stretch  # the column at the view's centre
        left = middle - stretch * (width - 1) / 2 - shear * (height - 1) / 2
        top = (len(picture) - height) // 2  # a whole number, so that a level camera interpolates only columns
        matrix = np.array([[stretch, shear, left], [0, 1, top + camera.down]])
        flags = cv2.INTER_CUBIC | cv2.WARP_INVERSE_MAP
        return cv2.warpAffine(picture, matrix, (width, height), flags=flags, borderMode=cv2.BORDER_REFLECT)


class Layer(NamedTuple):
    """A picture (h, w, 3) on a plane; ``mask`` is its opacity from 0 to 1, or None for the background."""

    picture: Picture
    mask: Picture | None
    plane: Plane
    phase: float


def render(layers: Sequence[Layer], size: Size, camera: Camera) -> Planes:
    """Return a camera's view (3, h, w) of layers, which are ordered from far to near."""
    background, *front = layers
    frame = background.plane.view(background.picture, size, camera, background.phase).astype(np.float32)
    for picture, mask, plane, phase in front:
        assert mask is not None
        near = plane.view(picture, size, camera, phase).astype(np.float32)
        frame = blend(near, frame, plane.view(mask, size, camera, phase).clip(0, 1))
    planes: Planes = np.stack(cv2.split(frame)) * camera.gains.reshape(3, 1, 1)
    depth = background.picture.dtype
    if depth.kind == "f":
        return planes.clip(0, 1)
    return np.rint(planes).clip(0, np.iinfo(depth).max).astype(depth)


@DATASETS.register
class PhotoStereoDataset(MadeOfPhotos):
    """Rectified stereo pairs made of single photos, to train stereo networks without many real pairs.

    A background and layers, which are cut from other places of the photo, lie on planes at different depths. Nearer
    layers occlude different parts in each view. Samples are like those of PairedStereoImageDataset. An item is
    ``dataset[index, draw]``, where index is the number of a photo. Random choices depend only on (seed, draw, index).

    Args:
        dataroot_gt: Folder of the photos, or a list of folders.
        scale: GT size / LQ size.
        gt_size: Side of the views, or [height, width], in GT pixels; multiples of scale.
        disparity_range: [min, max] of x_left - x_right in GT pixels; max must be below the width of the views.
        layer_range: [min, max] number of layers in front of the background.
        slant_prob: Probability that a plane is slanted, as a road or a wall is; else it has one disparity.
        gain_range: [min, max] factor on each colour of each view, as two cameras differ a little.
        row_offset: Standard deviation of the vertical offset between the views, in GT pixels, as no rectification is
            exact; at most 4.
        downscale_range: [min, max] factor by which the photo is reduced, which hides its noise and compression. Small
            photos are reduced less.
        use_hflip: Random horizontal flips of the photo.
        use_rot: Random vertical flips and transpositions of the photo. Disparities stay horizontal.
        flip_RGB: Permute the colour channels at random.
        meta_info_file: List of the photos to use, as for PairedImageDataset.
        cache_data: Keep the decoded photos in memory.
        io_backend: Where the photos are: {type: disk} in files, {type: lmdb} in LMDBs at the dataroots.
        degradations: Degradations that make LQ from GT, instead of bicubic downscaling. Both views get the same
            kernels, qualities and strengths, but each its own noise.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError: a root or list is missing.
        ValueError: an argument or the data is not as described.
    """

    is_train = True

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str],
        scale: int,
        gt_size: int | list[int],
        disparity_range: Sequence[float] = (0.0, 48.0),
        layer_range: Sequence[int] = (0, 2),
        slant_prob: float = 0.7,
        gain_range: Sequence[float] = (0.98, 1.02),
        row_offset: float = 0.0,
        downscale_range: Sequence[float] = (1.0, 2.0),
        use_hflip: bool = True,
        use_rot: bool = True,
        flip_RGB: bool = False,  # noqa: N803 (NAFNet's option)
        meta_info_file: str | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        seed: int = 0,
    ) -> None:
        require_rgb("type", "set of stereo pairs", "Restore each view by itself, with PairedImageDataset")
        self.disparities = check_range("disparity_range", disparity_range)
        self.layers = check_range("layer_range", layer_range, least=0, most=16)
        self.gains = check_range("gain_range", gain_range, above=0)
        self.factors = check_range("downscale_range", downscale_range, least=1)
        self.slant_prob = check_prob(slant_prob, "slant_prob")
        if not 0 <= row_offset <= LARGEST_ROW_OFFSET:
            raise ValueError(f"row_offset: expected 0 to {LARGEST_ROW_OFFSET} pixels of GT, got {row_offset}.")
        self.row_offset = row_offset
        super().__init__(
            dataroot_gt=dataroot_gt, scale=scale, is_degraded=bool(degradations), seed=seed, gt_size=gt_size,
            meta_info_file=meta_info_file, cache_data=cache_data, io_backend=io_backend,
        )  # fmt: skip
        if max(map(abs, self.disparities)) >= scale * self.crop[1]:
            raise ValueError(
                f"disparity_range: expected disparities below the width of the views, {scale * self.crop[1]}, got "
                f"{list(disparity_range)}: the views would have nothing in common. Lower it, or widen gt_size."
            )
        self.degradations = StereoDegradations(degradations, scale=scale)
        self.use_hflip, self.use_rot, self.flip_RGB = use_hflip, use_rot, flip_RGB
        pixel_bytes = self.reader.gt_bytes * (1 + scale**2) + DRAWN_BYTES * len(self.degradations.extra_names)
        self.sample_bytes = 2 * math.prod(self.crop) * pixel_bytes

    def sample_arrays(self, item: Item) -> SampleArrays:
        index, draw = index_and_draw(item, is_train=self.is_train)
        rng = np.random.default_rng((self.seed, draw, index))
        region = Region(0, 0, *self.crop)
        if self.degradations.stages:  # offset the crop against the codec's block grid, as for a real crop
            region = draw_region(rng, (self.crop[0] + BLOCK - 1, self.crop[1] + BLOCK - 1), self.crop)
        lq_size = region.top + region.height, region.left + region.width
        size = self.scale * lq_size[0], self.scale * lq_size[1]
        key, _ = self._named[index]
        with naming(key):
            layers = self._layers(index, size, rng)
            gains = rng.uniform(*self.gains, (2, 3)).astype(np.float32)
            order = rng.permutation(3)
            # Draw a random number only with row_offset, so that the option does not change other runs' degradations.
            offset = rng.normal(0, self.row_offset) if self.row_offset else 0.0
            cameras = Camera(LEFT, offset / 2, gains[0]), Camera(RIGHT, -offset / 2, gains[1])
            views = [render(layers, size, camera) for camera in cameras]
            if self.flip_RGB:
                views = [view[order] for view in views]
            degraded, gt = self.degradations.degrade_crop(partial(self._part, views), [[0], [1]], lq_size, region, rng)
        entries = {"lq": stacked([view.lq for view in degraded]), "gt": stacked(gt)}
        entries |= self.degradations.drawn_maps(degraded)
        return {"key": key, **{name: joined_views(views) for name, views in entries.items()}}

    def _part(self, views: Sequence[Planes], side: int, region: Region) -> Planes:
        return region.scaled(self.scale).of(views[side])

    def _layers(self, photo: int, size: Size, rng: Rng) -> list[Layer]:
        """Draw a background and layers, from far to near, for views of this size in GT pixels."""
        count = 1 + int(rng.integers(int(self.layers[0]), int(self.layers[1]) + 1))
        # Each plane has its own span of disparities, so that none cuts through another.
        spans = np.sort(rng.uniform(*self.disparities, 2 * count)).reshape(count, 2)
        layers = []
        for number, (far, near) in enumerate(spans):
            is_slanted = rng.random() < self.slant_prob
            plane = Plane.draw_slanted(rng, far, near, size) if is_slanted else Plane(rng.uniform(far, near))
            picture = self._picture(photo, (size[0], plane.width_seen(size)), rng)
            mask = draw_mask(picture.shape[:2], size, rng) if number else None
            # The random subpixel phase blurs all layers alike. Without it, only odd disparities would be interpolated.
            layers.append(Layer(picture, mask, plane, phase=rng.random()))
        return layers

    def _picture(self, photo: int, size: Size, rng: Rng) -> Picture:
        """Draw a part (h, w, 3) of the downscaled, flipped photo. It is smaller than ``size`` if the photo is small."""
        _, pair = self._named[photo]
        flips = draw_flips(rng, use_hflip=self.use_hflip, use_rot=self.use_rot)
        wanted = np.array(size[::-1] if flips.transposed else size) / self.scale  # in LQ pixels, as the photo's size
        factor = min(log_uniform(rng, self.factors), max(1.0, float(min(pair.size / wanted))))
        height, width = np.minimum(pair.size, np.ceil(wanted * factor)).astype(int).tolist()
        cutout = Cutout(photo, draw_region(rng, pair.size, (height, width)), factor, flips)
        return cutout.picture(self.photos.read_part(pair, cutout.region), self.scale)
