"""Stereo pairs of images, for super-resolution of both views (Flickr1024, Middlebury, KITTI).

A stereo pair has two ``views``, left and right. Each view is a ``Pair`` of files, GT and LQ.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from vsr.data.augment import (
    RGB,
    GtSize,
    Planes,
    Region,
    StereoFlips,
    crop_fits,
    crop_size,
    draw_stereo_flips,
    draw_stereo_regions,
)
from vsr.data.checks import check_roots, check_seed
from vsr.data.degradations.pipeline import Degraded, StereoDegradations
from vsr.data.files.disparity import find_disparities, read_disparity
from vsr.data.files.extra_entries import Extra, ExtraOption, ExtraRoot, Extras
from vsr.data.files.pairs import Pair, PairReader
from vsr.data.files.picture_files import FLOAT_BYTES
from vsr.data.files.reading import require_rgb
from vsr.data.files.roots import Clip, stem
from vsr.data.files.stereo_pairs import FramePacking, PackedViews, index_of_views
from vsr.data.files.storage import open_image_storage
from vsr.data.sample_arrays import Item, SampleArrays, index_and_draw, joined_views, stacked
from vsr.data.sets.base import CHECKED_AT_START, IndexedSet, lq_root
from vsr.data.worker_status import naming
from vsr.registry import DATASETS

CHECKED_OF_MANY = 250  # a set with more than CHECKED_AT_START pairs checks the sizes of about this many


class _Images(NamedTuple):
    """The left and the right view (c, h, w) of a sample, cropped but not flipped yet.

    Args:
        gt: Empty without GT.
        maps: The random parameters of degradations with the option ``extra``, as maps (2, h, w), equal in both views.
    """

    lq: Sequence[Planes]
    gt: Sequence[Planes]
    maps: Mapping[str, Planes] = {}

    @staticmethod
    def of_degraded(degraded: Sequence[Degraded], gt: Sequence[Planes]) -> "_Images":
        maps = {name: joined_views(of_views) for name, of_views in StereoDegradations.drawn_maps(degraded).items()}
        return _Images([view.lq for view in degraded], gt, maps)


@DATASETS.register
class PairedStereoImageDataset(IndexedSet):
    """GT and LQ of stereo pairs, in one folder per pair: ``0001/{hr0,hr1}.png`` and ``0001/{lr0,lr1}.png``.

    0 is the left view, and 1 the right view. Both roots may be the same folder, as for patches:
    ``000001/{hr0,hr1,lr0,lr1}.png``. Other layouts are detected, too: two folders below each root (``left/0001.png``
    and ``right/0001.png``, KITTI's image_2 and image_3 ...), or one folder (``0001_L.png`` and ``0001_R.png``,
    ``scene/im0.png`` and ``im1.png``). Two videos, such as ``left.mp4`` and ``right.mp4``, count as two folders.

    A sample's ``lq`` is (6, h, w): the RGB of the left view, then the RGB of the right view. ``gt`` has the same order.
    With a crop size it is a training set of random crops, and a sample is ``dataset[index, draw]``. All random choices
    depend only on (seed, draw, index). Without a crop size, a sample is a whole pair.

    Args:
        dataroot_gt: Folder of the GT pairs. null: there is no GT, which is allowed in tests, and in training with
            train.teacher or an objective without GT.
        dataroot_lq: Folder of the LQ pairs. null: vsr makes LQ from GT by antialiased bicubic downscaling, with the bit
            depth of GT.
        dataroot_disparity: Folder of the true disparity maps of the left views, for the metrics that need them. Only
            test sets take it. A map has the size of GT, and holds x_left - x_right in GT pixels. The file of the pair
            KEY is ``KEY.png`` (16 bits, disparity times 256; 0 means unknown), ``KEY.pfm`` or ``KEY.npy`` (NaN,
            infinity or 0 means unknown), or has a name such as ``KEY/disp0.pfm``. null: the true disparity is unknown.
        frame_packing: Set this if each picture or video frame holds both views, one in each half. side_by_side has the
            left view on the left, top_bottom has the left view on top, and cross_eyed has the left view on the right.
            null: each view is a separate file.
        extra: Further entries of each sample, such as {mask: datasets/masks}. Each name maps to a folder or LMDB that
            has a picture or an array (.npy) for each view, or one array for each pair. The file of a view has the name
            of that view, or a name such as 0001/mask0 and 0001/mask1. In a sample, a map has the channels of the left
            view, then the channels of the right view.
        scale: Upscaling factor: GT size / LQ size.
        gt_size: Size of the random crop (patch) in GT pixels: one number for a square, or [height, width]. Each side
            must be a multiple of scale. whole: train without a crop. null: gt_size_h and gt_size_w set the crop;
            without these two, the data set is a test set of whole images.
        gt_size_h, gt_size_w: Height and width of the crop in GT pixels; both must be multiples of scale. Set either
            these two or gt_size.
        use_hflip: In training, flip pairs horizontally at random. A flip also swaps the two views, because a mirrored
            left view is a right view.
        use_vflip: Random vertical flips of both views, in training.
        use_rot: Must be false, because rotating a stereo pair would make its horizontal disparity vertical.
        flip_RGB: Random permutation of the colour channels, the same for all images of a sample, in training.
        random_offset: In training, shift the crop of the right view horizontally against the crop of the left view, by
            a random offset of up to this many LQ pixels. An offset to the left reduces all disparities, and can make
            the disparities of far points negative.
        meta_info_file: Text file that lists the pairs to use, in lines of the form ``name`` or ``name (h,w,c)``.
        cache_data: Cache the decoded images in memory (RAM).
        io_backend: How the images are stored. {type: disk}: as files. {type: lmdb}: each dataroot is an LMDB.
        degradations: Degradations that make LQ from GT, instead of bicubic downscaling. Both views get the same
            kernels, qualities and strengths, but each view gets its own noise.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError: a root or list is missing.
        ValueError: an argument or the data is not as described.
    """

    def __init__(
        self,
        *,
        dataroot_gt: str | None = None,
        dataroot_lq: str | None = None,
        dataroot_disparity: str | None = None,
        frame_packing: FramePacking | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        gt_size: GtSize | None = None,
        gt_size_h: int | None = None,
        gt_size_w: int | None = None,
        use_hflip: bool = True,
        use_vflip: bool = True,
        use_rot: bool = False,
        flip_RGB: bool = False,  # noqa: N803 (NAFNet's option)
        random_offset: int = 0,
        meta_info_file: str | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        seed: int = 0,
    ) -> None:
        dataroot_lq = lq_root(degradations, scale, dataroot_gt, dataroot_lq)
        self.degradations = StereoDegradations(degradations, scale=scale) if degradations else None
        check_roots(dataroot_gt, dataroot_lq, scale)
        require_rgb("type", "set of stereo pairs", "Restore each view by itself, with PairedImageDataset")
        if use_rot:
            raise ValueError(
                "use_rot: expected false, got true: disparity must stay horizontal, but rotating a pair would make it "
                "vertical. Remove it; use_hflip and use_vflip preserve the geometry."
            )
        if random_offset < 0:
            raise ValueError(f"random_offset: expected a number of LQ pixels >= 0, got {random_offset}.")
        self.crop = _crop(scale, gt_size, gt_size_h, gt_size_w)  # (height, width) in LQ pixels
        self.is_train = self.crop is not None or gt_size == "whole"
        storage = open_image_storage(io_backend)
        if frame_packing is not None:
            storage = PackedViews(storage, frame_packing)
        self.reader = PairReader(storage=storage, scale=scale, exact=self.is_train)
        self.scale = scale
        self.seed = check_seed(seed)
        self.random_offset = random_offset
        self.flips = {"use_hflip": use_hflip, "use_vflip": use_vflip, "flip_RGB": flip_RGB}  # which are allowed
        self.has_gt = dataroot_gt is not None

        self.file_index = index_of_views(
            dataroot_gt, dataroot_lq, self.reader, meta_info_file, is_degraded=bool(degradations)
        )
        self.keys = self.file_index.pictures[0].keys
        self._disparities: dict[str, str] = {}
        if dataroot_disparity is not None:
            if self.is_train or dataroot_gt is None:
                got = "a crop size, for training" if self.is_train else "no dataroot_gt"
                raise ValueError(
                    f"dataroot_disparity: expected a test set of whole pairs with GT, got {got}. Remove it."
                )
            self._disparities = find_disparities(dataroot_disparity, self.keys)
        self.sample_sizes = self._check_sizes()
        if cache_data:
            self.file_index.preload(with_gt=self.has_gt)
        drawn = self.degradations.extra_names if self.degradations else []
        self.extras = Extras(extra, self._extra_files, self.file_index, drawn=drawn, cache_data=cache_data)
        if self.is_train and random_offset:
            self.extras.refuse_flows("random_offset", "0", "shifting one view would change a flow between the views")
        area = max(height * width for height, width in self.sample_sizes)
        self.sample_bytes = area * self._bytes_per_lq_pixel()

    def sample_arrays(self, item: Item) -> SampleArrays:
        index, draw = index_and_draw(item, is_train=self.is_train)
        with naming(self.keys[index]):
            if self.is_train:
                return self._random_crop(index, draw)
            return self._whole(index)

    # --- the steps of a sample -------------------------------------------------------------------

    def _random_crop(self, index: int, draw: int) -> SampleArrays:
        """Return a training sample."""
        views = self.file_index.pairs(index)
        left, _ = views
        self._check_crop(left)
        rng = np.random.default_rng((self.seed, draw, index))
        regions = draw_stereo_regions(rng, left.size, self.crop or left.size, max_shift=self.random_offset)
        flips = draw_stereo_flips(rng, **self.flips)
        if self.degradations:
            degraded, gt = self.degradations.crop_views(self.reader.gt, views, regions, rng)
            images = _Images.of_degraded(degraded, gt)
        else:
            images = self._read(views, regions)
        extras = {extra.name: _of_views(extra, index, regions, flips) for extra in self.extras}
        return {**self._sample(index, images, flips), **images.maps, **extras}

    def _whole(self, index: int) -> SampleArrays:
        """Return a test sample."""
        views = self.file_index.pairs(index)
        left, _ = views
        no_regions = (None, None)
        no_flips = StereoFlips()
        if self.degradations:
            degraded, gt = self.degradations.whole_views(self.reader.gt, views, self.keys[index])
            images = _Images.of_degraded(degraded, gt)
        else:
            images = self._read(views, no_regions)
        sample = self._sample(index, images, no_flips)
        if self._disparities:
            sample["disparity"] = self._disparity(index, left)
        extras = {extra.name: _of_views(extra, index, no_regions, no_flips) for extra in self.extras}
        return {**sample, **images.maps, **extras}

    def _read(self, views: Sequence[Pair], regions: Sequence[Region | None]) -> _Images:
        """Read a region of each view; None: all of it."""
        lq, gt = [], []
        # Read view by view: if LQ is made from GT, the reader still has that GT in its cache.
        for view, region in zip(views, regions, strict=True):
            lq.append(self.reader.lq(view, region))
            if self.has_gt:
                gt.append(self.reader.gt(view, region))
        return _Images(lq, gt)

    def _sample(self, index: int, images: _Images, flips: StereoFlips) -> SampleArrays:
        """Flip the views, and join them along the channels."""
        sample: SampleArrays = {"lq": _joined(images.lq, flips), "key": self.keys[index]}
        if images.gt:
            sample["gt"] = _joined(images.gt, flips)
        return sample

    def _disparity(self, index: int, left: Pair) -> Planes:
        """Return the true disparity (s*h, s*w) of a left view, cropped like its GT."""
        assert left.gt is not None
        known = read_disparity(self._disparities[self.keys[index]], self.reader.storage.size(left.gt))
        height, width = (self.scale * side for side in left.size)
        return np.ascontiguousarray(known[:height, :width])

    # --- the files, and their checks -------------------------------------------------------------

    @property
    def has_disparity(self) -> bool:
        """Whether samples have the true ``disparity``."""
        return bool(self._disparities)

    def _extra_files(self, roots: Sequence[ExtraRoot]) -> list[Clip]:
        """Return the files of a further entry for each pair: one for each view, or one for both."""
        [root] = roots
        if root.has(self.keys[0]):
            return [Clip("", root.path, (file,)) for file in root.of_images(self.keys)]
        spellings = [[f"{key}/{root.name}{side}" for key in self.keys for side in (0, 1)]]
        [group] = self.file_index.pictures
        spellings += [[stem(file) for file in side.files] for side in (group.lq, group.gt) if side]
        files = root.of_images(*spellings)
        return [Clip("", root.path, views) for views in zip(files[::2], files[1::2], strict=True)]

    def _bytes_per_lq_pixel(self) -> int:
        """Return the size of a sample in memory, divided by the area of one of its LQ views."""
        view_bytes = self.reader.lq_bytes + self.extras.bytes_per_lq_pixel
        if self.has_gt:
            view_bytes += self.reader.gt_bytes * self.scale**2
        disparity_bytes = FLOAT_BYTES * self.scale**2 if self._disparities else 0
        return 2 * view_bytes + disparity_bytes

    def _check_sizes(self) -> dict[tuple[int, int], str]:
        """Check the sizes of all pairs, or of a sample of a large set. Return {LQ size: a file with that size}."""
        sizes = {}
        widest = 0
        stride = 1 if len(self) <= CHECKED_AT_START else len(self) // CHECKED_OF_MANY
        for index in range(0, len(self), stride):
            left, _ = self.file_index.pairs(index)
            self._check_crop(left)
            widest = max(widest, left.size[1])
            if self._disparities:
                self._disparity(index, left)
            sizes[self.crop or left.size] = left.name
        crop_fills_width = self.crop is None or self.crop[1] == widest
        if self.is_train and self.random_offset and crop_fills_width:
            width = self.scale * widest
            raise ValueError(
                f"random_offset: expected views wider than the crop, to shift it in them, got {width} pixels for a "
                f"crop of {width}. Use a narrower crop, whole images instead of patches, or remove random_offset."
            )
        return sizes

    def _check_crop(self, view: Pair) -> None:
        if self.crop and not crop_fits(view.size, self.crop):
            wanted, got = (f"{self.scale * height}x{self.scale * width}" for height, width in (self.crop, view.size))
            raise ValueError(
                f"{view.name}: expected views of {wanted} (gt_size_h x gt_size_w) or more, got {got}. "
                "Exclude the pair (meta_info_file), or lower the crop."
            )


def _joined(views: Sequence[Planes], flips: StereoFlips) -> Planes:
    """Return the flipped views (c, h, w) as one array (2c, h, w)."""
    return joined_views(stacked(flips.apply(*views)))


def _of_views(extra: Extra, index: int, regions: Sequence[Region | None], flips: StereoFlips) -> Planes:
    """Return an extra entry of a pair. Maps are (2c, h, w). Other values with one file per view are (2, ...)."""
    if not extra.per_frame:
        return extra.of_image(index)
    left, right = (extra.read(index, side, region) for side, region in enumerate(regions))
    if extra.factor is None:
        return extra.stack([right, left] if flips.horizontal else [left, right])
    if extra.is_flow:
        return joined_views(extra.stack(flips.apply_flow(left, right)))
    has_colours = extra.is_picture and len(left) == 3
    if not has_colours:
        flips = flips._replace(order=RGB)
    return joined_views(extra.stack(flips.apply(left, right)))


def _crop(scale: int, size: GtSize | None, height: int | None, width: int | None) -> tuple[int, int] | None:
    """Return the crop's (height, width) in LQ pixels; None: whole images."""
    given = {"gt_size_h": height, "gt_size_w": width}
    for name, value in given.items():
        if value is not None and (value < scale or value % scale):
            raise ValueError(f"{name}: expected a multiple of scale ({scale}), got {value}.")
    if size is not None and (height or width):
        raise ValueError("gt_size: expected either this or gt_size_h and gt_size_w, got both. Remove one.")
    if (height is None) != (width is None):
        missing = "gt_size_h" if height is None else "gt_size_w"
        raise ValueError(f"{missing}: expected the crop's other side as well, got none. Set both, or only gt_size.")
    if size is not None:
        return crop_size(size, scale)
    if height is None or width is None:
        return None
    return height // scale, width // scale
