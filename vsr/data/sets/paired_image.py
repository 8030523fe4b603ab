"""Pairs of single images, for super-resolution, deblurring and denoising."""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

import cv2
import numpy as np
from torch import Tensor
from torch.utils.data import Dataset

from vsr.data.augment import Flips, GtSize, Planes, Region, crop_size, draw_flips, draw_region, holds
from vsr.data.channels import in_groups
from vsr.data.degradations.pipeline import Degradations, Degraded, build_degradations, drawn_maps
from vsr.data.degradations.spread import spread_draws
from vsr.data.files.clips import check_roots, check_seed
from vsr.data.files.extra_roots import ExtraRoot
from vsr.data.files.extras import Extra, ExtraOption, Extras
from vsr.data.files.image_pairs import find_pairs
from vsr.data.files.images import RootPair, pair_roots
from vsr.data.files.names import check_template
from vsr.data.files.pairs import Pair, PairReader
from vsr.data.files.reading import require_rgb
from vsr.data.files.roots import Clip, existing, stem
from vsr.data.files.video_images import open_image_storage
from vsr.data.grey import studio_luma
from vsr.data.sample import Item, Sample, index_and_draw, naming, stacked, with_entries
from vsr.registry import DATASETS
from vsr.utils.resize import imresize

CHECKED_AT_START = 1000  # evenly spaced images whose sizes are compared before the first step


@DATASETS.register
class PairedImageDataset(Dataset[Sample]):
    """Pairs of GT and LQ images. The images may be at any depth below the two dataroots, and are paired by name.

    A root that has videos and no images gives their frames, as ``video/00000000.png`` and so on.

    With ``gt_size`` it is a training set of random crops, and an item is ``dataset[index, draw]``:
    all that is random depends on (seed, draw, index) alone. Without, an item is a whole pair.

    Args:
        dataroot_gt: Folder of the GT images, or a list of folders. null: there is no GT, which is allowed in tests, and
            in training with train.teacher.
        dataroot_lq: Folder of the LQ images, or a list of folders in the same order as dataroot_gt. Several LQ folders
            may share one GT folder. null: vsr makes LQ from GT by antialiased bicubic downscaling, with the bit depth
            of GT.
        extra: Further entries of each sample, such as {mask: datasets/masks}. Each name maps to a folder or LMDB that
            has a picture or an array (.npy) for each image.
        scale: Upscaling factor: GT size / LQ size.
        gt_size: Size of the random crop (patch) in GT pixels: one number for a square, or [height, width]. Each side
            must be a multiple of scale. whole: train without a crop. null: the data set is a test set of whole images.
        use_hflip: Random horizontal flips, in training.
        use_rot: In training, flip samples vertically and transpose them at random (rotation by 90 degrees). Crops that
            are not square are only flipped.
        gt_downscale: Downscale the GT images by this factor before they are used.
        enlarge_small: Enlarge an image that is smaller than gt_size, instead of failing with an error. If LQ is made
            from GT, the short sides of GT are stretched to gt_size. If LQ is read from files, both images are padded by
            mirroring at the bottom and on the right, as in NAFNet.
        color: y: use only the Y channel (luma of BT.601 in studio range), as BasicSR does. This needs color: gray at
            the top level of the option file.
        filename_tmpl: Template for the file name of an LQ image, without the file extension. {} stands for the name of
            the GT image, as in {}x4. You need no template for a prefix or suffix that all names in a folder share.
        meta_info_file: Text file that lists the images to use, in lines of the form ``name (h,w,c)``. With several
            roots, ``name`` selects the image of that name in every root, and ``root/name`` selects it in one root. Here
            ``root`` is the name of the root's folder, or its number if several folders have the same name. The file may
            instead list pairs with any names, in lines of the form ``gt, lq``: the paths below the two roots.
        cache_data: Cache the decoded images in memory (RAM).
        io_backend: How the images are stored. {type: disk}: as files. {type: lmdb}: each dataroot is an LMDB.
        degradations: Degradations that make LQ from GT, instead of bicubic downscaling. If dataroot_lq is set, the only
            degradation allowed is USM, which then sharpens GT and does not change LQ.
        spread_degradations: For a test set: spread the degradations over the images, as in VideoTestDataset. false: all
            images get the same ones, unless a degradation has ``vary``.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError: a root or list is missing.
        ValueError: an argument or the data is not as described.
    """

    other_advice = ", or set enlarge_small: true"  # for an image that is too small

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str] | None = None,
        dataroot_lq: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        gt_size: GtSize | None = None,
        use_hflip: bool = True,
        use_rot: bool = True,
        gt_downscale: int = 1,
        enlarge_small: bool = False,
        color: Literal["y"] | None = None,
        filename_tmpl: str = "{}",
        meta_info_file: str | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        spread_degradations: bool = False,
        seed: int = 0,
    ) -> None:
        if color:
            require_rgb("color", "luma (y)")
        self._sharpening: Degradations | None = None  # for the GT of pairs
        if dataroot_gt is not None and dataroot_lq is not None and _sharpens_only(degradations):
            self._sharpening, degradations = Degradations(degradations, scale=scale), ()
        self.degradations, dataroot_lq = build_degradations(
            degradations, scale=scale, dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq
        )
        if self.degradations and self.degradations.neighbours:
            raise ValueError(
                "degradations: expected degradations of single images, got FrameAverage. Use a set of clips."
            )
        check_roots(dataroot_gt, dataroot_lq, scale)
        self.is_train = gt_size is not None
        storage = open_image_storage(io_backend)
        self.reader = PairReader(storage=storage, scale=scale, gt_downscale=gt_downscale, exact=self.is_train)
        self.scale, self.seed = scale, check_seed(seed)
        self.crop = crop_size(gt_size, scale) if gt_size is not None else None  # (height, width) in LQ pixels
        self.use_hflip, self.use_rot = use_hflip, use_rot
        self.enlarge_small, self.color = enlarge_small, color
        self._makes_lq = dataroot_lq is None or self.degradations is not None
        self.has_gt = dataroot_gt is not None
        self._roots = pair_roots(dataroot_gt, dataroot_lq)
        self._folders = [_folders(roots) for roots in self._roots]
        self._names = find_pairs(
            self._roots, storage, check_template(filename_tmpl), meta_info_file, is_train=self.is_train
        )
        self._pairs: list[Pair] | None = None
        sizes = self._check_sizes()
        self._draws = spread_draws(self.degradations, self.keys, is_train=self.is_train) if spread_degradations else {}
        if cache_data:
            self._pairs = [self._pair(index) for index in range(len(self))]
            self.reader.preload([(pair, self.has_gt) for pair in self._pairs], where=f"{len(self)} images")
        drawn = self.degradations.extra_names if self.degradations else []
        self.extras = Extras(
            extra, self._extra_files, self._pair, self.reader,
            roots=len(self._roots), drawn=drawn, cache_data=cache_data,
        )  # fmt: skip
        if enlarge_small:
            self.extras.refuse_flows("enlarge_small", "false", "their vectors would not fit the enlarged image")
        self.sample_sizes = {self.crop or size: name for size, name in sizes.items()}
        area = max(height * width for height, width in self.sample_sizes)
        lq_bytes, gt_bytes = (4, 4) if color else (self.reader.lq_bytes, self.reader.gt_bytes)
        image_bytes = lq_bytes + self.has_gt * gt_bytes * scale**2
        self.sample_bytes = area * (image_bytes + self.extras.bytes_per_lq_pixel)

    def __len__(self) -> int:
        return len(self._names)

    @property
    def keys(self) -> list[str]:
        """The key of every item: the image's relative path, without suffix."""
        return [self._key(index) for index in range(len(self))]

    @property
    def gt_files(self) -> list[str]:
        """The GT file of every item, or its LQ file without GT."""
        roots = [os.path.realpath(gt or lq or "") for gt, lq in self._folders]  # another set may use a link
        return [os.path.join(roots[names.root], names.gt or names.lq) for names in self._names]

    def gt_images(self) -> list[tuple[str, str]]:
        """Return each item's key and its GT file, with the path used by the storage; empty without GT."""
        if not self.has_gt:
            return []
        folders = [str(gt) for gt, _ in self._folders]
        return [(self._key(i), os.path.join(folders[names.root], names.gt)) for i, names in enumerate(self._names)]

    def stored_files(self) -> dict[str, str]:
        """Return every file of the set, with the path used by the storage, by a relative name; does not open them."""
        return {
            f"{kind}/{self._roots[names.root].name(file)}": os.path.join(folder, file)
            for names in self._names
            for kind, folder, file in zip(("gt", "lq"), self._folders[names.root], (names.gt, names.lq), strict=True)
            if folder is not None and file
        }

    def named_pairs(self) -> list[tuple[str, Pair]]:
        """Return each item's key and its files."""
        return [(key, self._pair(index)) for index, key in enumerate(self.keys)]

    def views(self, index: int) -> list[Pair]:
        """Return the files of an item."""
        return [self._pair(index)]

    def __getitem__(self, item: Item) -> Sample:
        index, draw = index_and_draw(item, is_train=self.is_train)
        with naming(self._key(index)):
            return self._random_crop(index, draw) if self.is_train else self._whole(index)

    def _whole(self, index: int) -> Sample:
        pair = self._pair(index)
        if self.degradations:
            key = self._key(index)
            [lq] = self.degradations.degrade_whole(self.reader.gt, [[pair]], pair.size, self._draws.get(key, ""), [key])
            gt: Planes | None = self.degradations.ground_truth(self.reader.gt(pair))
        else:
            lq, gt = self._read(pair, None)
        return self._sample(index, lq, gt, Flips(), self.extras.of_image(index))

    def _random_crop(self, index: int, draw: int) -> Sample:
        pair = self._pair(index)
        self._check_crop(pair)
        crop = self.crop or pair.size
        size = max(pair.size[0], crop[0]), max(pair.size[1], crop[1])  # larger than the pair's with enlarge_small
        rng = np.random.default_rng((self.seed, draw, index))
        region = draw_region(rng, size, crop)
        flips = draw_flips(rng, use_hflip=self.use_hflip, use_rot=self.use_rot, square=region.is_square)
        if size != pair.size:
            return self._enlarged_crop(index, size, region, flips, rng)
        if self.degradations:
            lq, gt = self._degraded(self.reader.gt, pair, size, region, rng)
        else:
            lq, gt = self._read(pair, region)
        return self._sample(index, lq, gt, flips, self.extras.of_image(index, region, flips))

    def _enlarged_crop(
        self, index: int, size: tuple[int, int], region: Region, flips: Flips, rng: np.random.Generator
    ) -> Sample:
        """Return a crop of an image that is enlarged to the LQ size ``size`` first."""
        pair = self._pair(index)
        enlarge = _stretched if self._makes_lq else _mirrored

        def cut(planes: Planes, factor: int, part: Region = region) -> Planes:
            return part.scaled(factor).of(enlarge(planes, factor * size[0], factor * size[1]))

        def of_extra(extra: Extra) -> Tensor:
            if extra.factor is None:
                return extra.of_image(index)
            return extra.stack([flips.apply(cut(extra.read(index, 0), extra.factor))])[0]

        if self.degradations:
            whole = self.reader.gt(pair)
            lq, gt = self._degraded(lambda _, part: cut(whole, self.scale, part), pair, size, region, rng)
        elif self._makes_lq:
            whole = cut(self.reader.gt(pair), self.scale, Region(0, 0, *size))
            small = imresize(whole.transpose(1, 2, 0), 1 / self.scale, region=region)
            lq = Degraded(small.transpose(2, 0, 1), {})
            gt = region.scaled(self.scale).of(whole)
        else:
            lq = Degraded(cut(self.reader.lq(pair), 1), {})
            gt = cut(self._gt(pair, None), self.scale) if self.has_gt else None
        return self._sample(index, lq, gt, flips, {extra.name: of_extra(extra) for extra in self.extras})

    def _degraded(
        self,
        read: Callable[[Pair, Region], Planes],
        pair: Pair,
        size: tuple[int, int],
        region: Region,
        rng: np.random.Generator,
    ) -> tuple[Degraded, Planes | None]:
        assert self.degradations is not None
        [lq], [gt] = self.degradations.degrade_crop(read, [[pair]], size, region, rng)
        return lq, gt

    def _read(self, pair: Pair, region: Region | None) -> tuple[Degraded, Planes | None]:
        lq = Degraded(self.reader.lq(pair, region), {})
        return lq, self._gt(pair, region) if self.has_gt else None

    def _gt(self, pair: Pair, region: Region | None) -> Planes:
        """Return the GT, or its part in ``region`` (in LQ pixels), sharpened if configured."""
        if self._sharpening is None:
            return self.reader.gt(pair, region)
        region = region or Region(0, 0, *pair.size)
        part = self._sharpening.around(region, pair.size)
        return region.within(part).scaled(self.scale).of(self._sharpening.ground_truth(self.reader.gt(pair, part)))

    def _sample(
        self, index: int, lq: Degraded, gt: Planes | None, flips: Flips, extras: Mapping[str, Tensor]
    ) -> Sample:
        sample = Sample(lq=self._tensor(flips.apply(lq.lq)), key=self._key(index))
        if gt is not None:
            sample["gt"] = self._tensor(flips.apply(gt))
        drawn = {name: maps[0] for name, maps in drawn_maps([lq]).items()}
        return with_entries(sample, drawn, extras)

    def _tensor(self, planes: Planes) -> Tensor:
        image = stacked([planes])[0]
        return studio_luma(image) if self.color else image

    def _pair(self, index: int, position: int = 0) -> Pair:
        """Return the files of an item; it has only one ``position``, unlike a clip."""
        if self._pairs is not None:
            return self._pairs[index]
        names = self._names[index]
        gt, lq = (
            os.path.join(folder, name) if folder is not None and name else None
            for folder, name in zip(self._folders[names.root], (names.gt, names.lq), strict=True)
        )
        return self.reader.pair(gt, lq)

    def _key(self, index: int) -> str:
        names = self._names[index]
        return self._roots[names.root].name(stem(names.named_after))

    def _extra_files(self, roots: Sequence[ExtraRoot]) -> list[Clip]:
        """Return the file of a further entry for each item: it has the name of its LQ, or else of its GT."""
        files = []
        for number, root in enumerate(roots):
            own = [names for names in self._names if names.root == number]
            by_lq = [stem(names.lq or names.gt) for names in own]
            by_gt = [stem(names.gt or names.lq) for names in own]
            files += [Clip("", root.path, (file,)) for file in root.of_images(by_lq, by_gt)]
        return files

    def _check_sizes(self) -> dict[tuple[int, int], str]:
        """Compare the sizes of up to CHECKED_AT_START pairs; return each LQ size with a file that has it."""
        sizes = {}
        for index in range(0, len(self), -(-len(self) // CHECKED_AT_START)):
            pair = self._pair(index)
            self._check_crop(pair)
            sizes[pair.size] = pair.name
        return sizes

    def _check_crop(self, pair: Pair) -> None:
        if holds(pair.size, self.crop) or self.enlarge_small:
            return
        assert self.crop is not None
        height, width = (self.scale * side for side in pair.size)
        wanted = [self.scale * side for side in self.crop]
        raise ValueError(
            f"{pair.name}: expected an image of gt_size {wanted[0] if wanted[0] == wanted[1] else wanted} or more, got "
            f"{height}x{width}. Exclude it (meta_info_file), or lower gt_size{self.other_advice}."
        )


def _stretched(planes: Planes, height: int, width: int) -> Planes:
    """Resize planes (c, h, w) bilinearly, as HAT's ImageNetPairedDataset does."""
    return in_groups(lambda image: cv2.resize(image, (width, height)), planes.transpose(1, 2, 0)).transpose(2, 0, 1)


def _mirrored(planes: Planes, height: int, width: int) -> Planes:
    """Extend planes (c, h, w) at their bottom and right by their mirror image, as NAFNet's data set does."""
    return np.pad(planes, ((0, 0), (0, height - planes.shape[1]), (0, width - planes.shape[2])), "symmetric")


def _folders(roots: RootPair) -> list[Path | None]:
    return [
        existing(root, roots.argument(argument)) if root is not None else None
        for root, argument in ((roots.gt, "dataroot_gt"), (roots.lq, "dataroot_lq"))
    ]


def _sharpens_only(degradations: Sequence[Mapping[str, Any]]) -> bool:
    return [(stage.get("type"), stage.get("gt", True)) for stage in degradations] == [("USM", True)]
