"""Base class of all training sets of clips: random sequences of frames, cropped and flipped consistently.

A ``position`` is the number of a frame in its clip. The ``anchor`` of a sample is the position of the frame that gives
the sample its key: the centre of a window, or the first frame of a sequence.
"""

import itertools
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vsr.config.findings import found
from vsr.data.augment import Flips, GtSize, Planes, Region, crop_fits, crop_size, draw_flips, draw_region
from vsr.data.checks import check_at_least, check_seed
from vsr.data.files.clips import ClipSet, Deinterlace
from vsr.data.files.extra_entries import ClipExtras, ExtraOption
from vsr.data.files.index import ClipPair
from vsr.data.files.pairs import Pair
from vsr.data.sample_arrays import FLOW_BYTES, Item, SampleArrays, index_and_draw, stacked
from vsr.data.sets.base import IndexedSet, build_degradations, lq_root, open_flows
from vsr.data.worker_status import naming

if TYPE_CHECKING:
    from vsr.data.degradations.pipeline import Degradations


class TrainClips(IndexedSet):
    """Sequences of frames at random positions, intervals, crops and flips.

    A sample is ``dataset[index, draw]``. ``index`` numbers the sample's anchor among all frames of the set, and
    ``draw`` selects one random variant of the sample. All random choices depend only on (seed, draw, index).
    ``dataset[index]`` takes a new draw from PyTorch's generator.

    Args:
        dataroot_gt: Root of the ground truth (GT) clips. A root is a folder of clip folders, a folder of video files, a
            folder of frames (one clip), a video file, or an LMDB. With a list of roots, clips are named 'root/clip',
            where 'root' is the name of the root's folder, or its number if several folders have the same name. null:
            there is no GT, for training with train.teacher or an objective without GT.
        dataroot_lq: Root of the same clips in low quality (LQ), or a list of roots in the same order as dataroot_gt.
            null: vsr makes LQ from GT by antialiased bicubic downscaling, with the bit depth of GT.
        dataroot_flow: Root of the optical flows of the LQ frames, or a list of roots in the same order as dataroot_gt.
            `vsr data flow` makes the files, clip/{centre}_{neighbour}.npy. Each file holds dx and dy in pixels, as
            float32 (h, w, 2). Samples then have the entry ``flow``.
        extra: Further entries of each sample, such as {mask: datasets/masks}. Each name maps to a folder or LMDB that
            has a picture or an array (.npy) for each frame, or one such file for each clip.
        scale: Upscaling factor: GT size / LQ size.
        num_frame: Number of frames in a sample. It must be odd if a sample is a window around a centre frame.
        gt_size: Size of the random crop (patch) in GT pixels: one number for a square, or [height, width]. Each side
            must be a multiple of scale. whole: train without a crop.
        interval_list: Possible distances between neighbouring frames of a sample (temporal stride). One distance is
            chosen at random for each sample.
        random_reverse: Reverse the order of the frames of a sample with a probability of 0.5.
        use_hflip: Random horizontal flips.
        use_rot: Flip samples vertically and transpose them at random (rotation by 90 degrees). Crops that are not
            square are only flipped.
        gt_downscale: Downscale the GT frames by this factor before they are used, to remove compression artefacts.
        filename_tmpl: Template for the file name of an LQ frame, without the file extension. {} stands for the name of
            the GT frame, as in {}x4.
        meta_info_file: Text file that lists the clips to use, in lines of the form ``folder n (h,w,c)``. The first n
            frames of each clip are used. It may also be the list that `vsr data scan` writes: each shot is then a clip
            with a name such as film@120, and its black bars are cropped.
        clips: Names of the clips to use. null: all clips. With several roots, a name without a root selects the clip of
            that name in every root.
        exclude_clips: Names of the clips to exclude.
        frames: [first, last]: the range of frames to use in each clip. Frames are counted from 0, the last frame is
            included, and negative numbers count from the end: -1 is the last frame of a clip. A shorter clip is used to
            its end. null: all frames.
        cache_data: Cache the decoded frames in memory (RAM).
        io_backend: How the frames are stored. {type: disk}: as files. {type: lmdb}: each dataroot is an LMDB.
        allow_gaps: Accept clips with missing frames, such as a clip whose frames are numbered 7, 8, 10. It also keeps a
            folder as one clip, even if the names of its frames show several scenes.
        deinterlace: How video files are deinterlaced: auto, off, frames, fields or film, as in `vsr restore`. null:
            videos that are marked as interlaced are deinterlaced, and each frame gives one picture.
        degradations: Degradations that make LQ from GT, instead of bicubic downscaling.
        root_name_level: Which folder names a root. 0: the root itself. 1: its parent, so the roots [a/sharp, b/sharp]
            are named a and b. 2: the parent's parent, and so on.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError: a root or list is missing.
        ValueError: an argument or the data is not as described.
    """

    file_index: ClipSet
    is_train = True
    window: bool  # True: only the centre frame (the anchor) has GT; False: all frames have GT, and the anchor is first
    all_gt = False  # whether all frames of a window have GT, not only the centre
    even_windows = False  # whether windows may have an even number of frames, with another definition of the centre

    # Nine sets of clips repeat similar lists of arguments, because these signatures are the schema of option files.
    # Each differs in defaults or unsupported arguments. A common definition would need exceptions for all of these, and
    # signatures created at run time, which editors and type checkers do not understand.
    def __init__(
        self,
        *,
        dataroot_gt: str | list[str] | None,
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int,
        gt_size: GtSize,
        interval_list: list[int] = [1],  # noqa: B006 (never changed)
        random_reverse: bool = False,
        use_hflip: bool = True,
        use_rot: bool = True,
        gt_downscale: int = 1,
        filename_tmpl: str = "{}",
        meta_info_file: str | None = None,
        clips: list[str] | None = None,
        exclude_clips: list[str] | None = None,
        frames: list[int] | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        allow_gaps: bool = False,
        deinterlace: Deinterlace | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        root_name_level: int = 0,
        seed: int = 0,
    ) -> None:
        if self.window and not self.even_windows:
            check_window(num_frame)
        check_at_least(1, num_frame=num_frame)
        if not interval_list or min(interval_list) < 1:
            raise ValueError(f"interval_list: expected numbers of 1 or more, got {interval_list}.")
        self.has_gt = dataroot_gt is not None
        self.scale = scale
        self.num_frame = num_frame
        self.seed = check_seed(seed)
        self._gt_size = gt_size
        self.crop = crop_size(gt_size, scale)  # (height, width) in LQ pixels; None: whole frames
        self.interval_list = list(interval_list)
        self.random_reverse = random_reverse
        self.use_hflip = use_hflip
        self.use_rot = use_rot
        dataroot_lq = lq_root(degradations, scale, dataroot_gt, dataroot_lq)
        self.degradations = build_degradations(degradations, scale)
        self._check_degradations()

        self.file_index = self.clips = self._clip_set(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, scale=scale, gt_downscale=gt_downscale,
            filename_tmpl=filename_tmpl, meta_info_file=meta_info_file, clips=clips, exclude_clips=exclude_clips,
            frames=frames, io_backend=io_backend, exact=True, allow_gaps=allow_gaps, deinterlace=deinterlace,
            for_crops=True, root_name_level=root_name_level,
        )  # fmt: skip
        longest_span = (num_frame - 1) * max(interval_list)
        self.file_index.require(
            longest_span + 1, f"num_frame {num_frame} with interval_list {interval_list}", self.crop
        )
        self.sample_sizes: dict[tuple[int, int], str] = {}  # maps each LQ size of samples to a clip that has it
        for clip in self.file_index.sized_clips:
            self._check_size(clip)
            self.sample_sizes[self.crop or clip.size] = clip.name

        self._drawn_names = self.degradations.extra_names if self.degradations else []
        self.extras = ClipExtras(extra, self.file_index, drawn=self._drawn_names, cache_data=cache_data)
        if random_reverse:
            self.extras.require_order("random_reverse", "false")
        if max(interval_list) > 1:
            self.extras.require_order("interval_list", "[1]")
        self.flows = open_flows(dataroot_flow, self.file_index)

        self._area = max(height * width for height, width in self.sample_sizes)  # LQ pixels of a sample's frame
        self.sample_bytes = self._area * self._bytes_per_lq_pixel()
        if cache_data:
            self.file_index.preload(with_gt=self.has_gt)

    def sample_arrays(self, item: Item) -> SampleArrays:
        index, draw = index_and_draw(item)
        rng = np.random.default_rng((self.seed, draw, index))

        clip, positions, anchor = self._sequence(index, rng)
        reverse = rng.random() < 0.5  # always drawn, so that the option does not affect the other draws
        if self.random_reverse and reverse:
            positions.reverse()

        key = clip.key(anchor)
        with naming(key):
            self._check_size(clip)  # the constructor may have checked only some of the clips
            region = draw_region(rng, clip.size, self.crop or clip.size)  # the random crop, in LQ pixels
            flips = self._flips(rng, region)

            only_centre_has_gt = self.window and not self.all_gt
            if only_centre_has_gt:
                with_gt = [self.has_gt and position == anchor for position in positions]
            else:
                with_gt = [self.has_gt] * len(positions)

            maps: dict[str, Planes] = {}  # the random parameters of the degradations with the option extra
            if self.degradations:
                sources = affecting_frames(self.degradations, clip, positions)
                degraded, gt = self.degradations.degrade_crop(
                    self.file_index.reader.gt, sources, clip.size, region, rng
                )
                lq = [frame.lq for frame in degraded]
                gt = list(itertools.compress(gt, with_gt))
                maps = self.degradations.drawn_maps(degraded)
            else:
                lq, gt = self._read(clip, positions, with_gt, region)

            sample: SampleArrays = {"lq": stacked([flips.apply(frame) for frame in lq]), "key": key}
            if gt:
                gt_frames = stacked([flips.apply(frame) for frame in gt])
                sample["gt"] = gt_frames[0] if only_centre_has_gt else gt_frames
            self._complete(sample, clip, positions, anchor, region, flips)
            extras = self.extras.of_frames(clip, positions, region, flips)
            return sample | maps | extras

    # --- the steps of a sample -------------------------------------------------------------------

    def _sequence(self, index: int, rng: np.random.Generator) -> tuple[ClipPair, list[int], int]:
        """Return the clip of a sample, the positions of its frames, and its anchor."""
        clip, anchor = self.file_index.locate(index)
        choice = int(rng.integers(len(self.interval_list)))
        positions, anchor = self._positions(rng, len(clip), anchor, self.interval_list[choice])
        return clip, positions, anchor

    def _positions(self, rng: np.random.Generator, total: int, anchor: int, interval: int) -> tuple[list[int], int]:
        """Return the positions of a sample's frames in a clip of ``total`` frames, and its anchor.

        If the frames would reach beyond the clip, draw a new anchor that fits. Source: BasicSR's REDSDataset.
        """
        span = (self.num_frame - 1) * interval  # from the first frame to the last
        before = span // 2 if self.window else 0
        after = span - before
        if anchor < before or anchor + after >= total:
            anchor = int(rng.integers(before, total - after))
        return list(range(anchor - before, anchor + after + 1, interval)), anchor

    def _flips(self, rng: np.random.Generator, region: Region) -> Flips:
        """Draw the flips, which all frames of a sample share."""
        return draw_flips(rng, use_hflip=self.use_hflip, use_rot=self.use_rot, square=region.is_square)

    def _read(
        self, clip: ClipPair, positions: list[int], with_gt: list[bool], region: Region
    ) -> tuple[list[Planes], list[Planes]]:
        """Return the LQ crops of frames, and the GT crops of those that need one."""
        lq, gt = [], []
        # Read frame by frame: if LQ is made from GT, the reader still has that GT frame in its cache.
        for position, needs_gt in zip(positions, with_gt, strict=True):
            pair = clip.pair(position)
            lq.append(self.file_index.reader.lq(pair, region))
            if needs_gt:
                gt.append(self.file_index.reader.gt(pair, region))
        return lq, gt

    def _complete(
        self, sample: SampleArrays, clip: ClipPair, positions: list[int], anchor: int, region: Region, flips: Flips
    ) -> None:
        """Add the optical flows to a sample, if the set has them. A subclass adds its own entries here."""
        if self.flows is None:
            return
        if self.window:
            from_centre = [(anchor, position) for position in positions]
            sample["flow"] = self.flows.read(clip, from_centre, region, flips)
        else:
            sample["flow"] = self.flows.of_sequence(clip, positions, region, flips)

    # --- the clips, and their checks -------------------------------------------------------------

    def _clip_set(self, **arguments: Any) -> ClipSet:
        """Find the clips; data sets with a special naming override this."""
        return ClipSet(**arguments)

    def _check_degradations(self) -> None:
        """Refuse random transposition if a degradation, such as Interlace, works on the rows of a frame."""
        if self.degradations is None or not self.degradations.of_lines:
            return
        may_be_square = self.crop is None or self.crop[0] == self.crop[1]
        if self.use_rot and may_be_square:
            found(
                "turned_lines",
                f"use_rot: expected false with {self.degradations.of_lines}, whose lines would become columns, "
                "got true. Set it to false.",
            )

    def _check_size(self, clip: ClipPair) -> None:
        if not crop_fits(clip.size, self.crop):
            height, width = (self.scale * side for side in clip.size)
            raise ValueError(
                f"gt_size: expected a crop within the GT frames of clip '{clip.name}', {height}x{width}, "
                f"got {self._gt_size}. Lower it, or add the clip to exclude_clips."
            )

    def _bytes_per_lq_pixel(self) -> int:
        """Return the size of a sample in memory, divided by the area of one of its LQ frames."""
        reader = self.file_index.reader
        lq_bytes = self.num_frame * (reader.lq_bytes + self.extras.bytes_per_lq_pixel)
        gt_count = 1 if self.window and not self.all_gt else self.num_frame
        gt_bytes = gt_count * reader.gt_bytes * self.scale**2
        if self.flows is None:
            return lq_bytes + gt_bytes
        flow_count = self.num_frame if self.window else 2 * (self.num_frame - 1)  # a sequence has both directions
        return lq_bytes + gt_bytes + flow_count * FLOW_BYTES


def affecting_frames(degradations: "Degradations", clip: ClipPair, positions: Sequence[int]) -> list[list[Pair]]:
    """Return for each position the frames that affect its LQ: itself, and its neighbours in a motion blur."""
    frames = []
    for position in positions:
        neighbours = degradations.neighbours_of(position, len(clip))
        frames.append([clip.pair(neighbour) for neighbour in neighbours])
    return frames


def check_window(num_frame: int) -> None:
    if num_frame < 1 or num_frame % 2 == 0:
        raise ValueError(f"num_frame: expected an odd number, got {num_frame}. A window has a centre frame.")
