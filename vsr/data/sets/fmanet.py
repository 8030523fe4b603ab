"""Data sets for FMA-Net: windows of blurred LQ frames, with the targets of its two training stages."""

import logging
from collections.abc import Mapping, Sequence
from typing import Any, Literal

import numpy as np

from vsr.data.augment import Flips, GtSize, Planes, Region, draw_flips
from vsr.data.files.clips import ClipSet, Deinterlace
from vsr.data.files.extra_entries import ExtraOption
from vsr.data.files.index import ClipPair
from vsr.data.files.part_names import source_name
from vsr.data.sample_arrays import FLOW_BYTES, SampleArrays, stacked
from vsr.data.sets.reds import PARTITIONS, reds_clips
from vsr.data.sets.train_clips import TrainClips
from vsr.data.sets.video import VideoTestDataset
from vsr.data.worker_status import prefixed
from vsr.media.images import as_rgb8
from vsr.media.optical_flow import dis_flow
from vsr.registry import DATASETS

log = logging.getLogger(__name__)

Partition = Literal["REDS4", "official"]
AROUND = 32  # margin in LQ pixels around a crop, into which flow may point
ALL_REDS = 270  # number of clips in train and val


@DATASETS.register
class FMANetDataset(TrainClips):
    """Training set for FMA-Net. A sample is a window of blurred LQ frames, with the GT, the sharp LQ and the optical
    flow of each frame.

    All entries get the same crop and the same random horizontal and vertical flips. A flip also negates the matching
    component of the flow. With val_partition, the roots may be nested as REDS's archives unpack, and a clip is named
    after its last folder.

    Args:
        dataroot_gt: Root folder of the sharp GT clips, as in VideoTrainDataset. vsr does not infer the path of one root
            from another root.
        dataroot_lq: Root folder of the blurred LQ clips. null: ``degradations`` make these clips from GT.
        dataroot_lq_sharp: Root folder of the sharp LQ clips. null: vsr makes these clips from GT by antialiased bicubic
            downscaling.
        dataroot_flow: Root folder of the optical flows, as in VideoTrainDataset. It must hold the flows from each frame
            to its neighbours, except for the frames at the ends of a clip.
        find_flow: Compute the optical flow during training with OpenCV's DIS method, instead of reading it from
            dataroot_flow. Each flow takes about 3 ms.
        scale: Upscaling factor: GT size / LQ size.
        gt_size: Size of the random crop (patch) in GT pixels: one number for a square, or [height, width]. Each side
            must be a multiple of scale. whole: train without a crop.
        num_frame: Number of frames in a window: an odd number, 3 or more. It must equal network_g.num_seq.
        val_partition: REDS clips to exclude from training: REDS4 (000, 011, 015, 020) or official (240 to 269). null:
            no clip is excluded.
        use_hflip: Random horizontal flips.
        use_vflip: Random vertical flips.

    The other arguments are those of VideoTrainDataset.

    Raises:
        FileNotFoundError: a root, a list or a flow is missing.
        ValueError: an argument or the data is not as described.
    """

    window = True
    all_gt = True

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str],
        dataroot_lq: str | list[str] | None = None,
        dataroot_lq_sharp: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        find_flow: bool = False,
        extra: ExtraOption | None = None,
        scale: int,
        gt_size: GtSize,
        num_frame: int = 3,
        val_partition: Partition | None = None,
        use_hflip: bool = True,
        use_vflip: bool = True,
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
        if num_frame < 3:
            raise ValueError(f"num_frame: expected an odd number from 3 up, got {num_frame}.")
        if dataroot_lq is None and not degradations:
            raise ValueError(
                "dataroot_lq: expected the root of the blurred frames, got none. Set it, or make them from GT: "
                "degradations: [{type: FrameAverage, num_frame: 5}]."
            )
        if find_flow and dataroot_flow is not None:
            raise ValueError("find_flow: expected false with dataroot_flow, got true. Remove one of them.")
        self.val_partition = val_partition
        super().__init__(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, dataroot_flow=dataroot_flow, scale=scale,
            num_frame=num_frame, gt_size=gt_size, use_hflip=use_hflip, use_rot=False, gt_downscale=gt_downscale,
            filename_tmpl=filename_tmpl, meta_info_file=meta_info_file, clips=clips, exclude_clips=exclude_clips,
            frames=frames, cache_data=cache_data, io_backend=io_backend, allow_gaps=allow_gaps,
            extra=extra, degradations=degradations, seed=seed, deinterlace=deinterlace, root_name_level=root_name_level,
        )  # fmt: skip
        self.use_vflip = use_vflip
        self.find_flow = find_flow
        self._sharp_by_name: dict[str, ClipPair] = {}  # empty: the sharp LQ is made from GT
        if dataroot_lq_sharp is not None:
            with prefixed("dataroot_lq_sharp, as a separate LQ root"):
                self.file_index.sharp = self._clip_set(
                    dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq_sharp, scale=scale, gt_downscale=gt_downscale,
                    filename_tmpl=filename_tmpl, meta_info_file=meta_info_file, clips=clips,
                    exclude_clips=exclude_clips, frames=frames, io_backend=io_backend, exact=True,
                    allow_gaps=allow_gaps, deinterlace=deinterlace, root_name_level=root_name_level,
                    lq_kind="a sharp LQ",
                )  # fmt: skip
            self._sharp_by_name = {clip.name: clip for clip in self.file_index.sharp.clips}
            if cache_data:
                self.file_index.sharp.preload(with_gt=False)
        if self.flows is not None:
            self.flows.require(self.file_index.clips, num_frame // 2)
        sample_pixels = num_frame * self._area
        self.sample_bytes += sample_pixels * self.file_index.reader.gt_bytes  # the sharp LQ
        if find_flow:
            self.sample_bytes += sample_pixels * FLOW_BYTES
        has_own_selection = any((meta_info_file, clips, exclude_clips))
        if val_partition is not None and not has_own_selection:
            _log_missing_train_clips(self.file_index, val_partition)

    def _clip_set(self, **arguments: Any) -> ClipSet:
        if self.val_partition is None:
            return ClipSet(**arguments)
        return reds_clips(arguments, self.val_partition, take=False)

    def _flips(self, rng: np.random.Generator, region: Region) -> Flips:
        # With square=False, use_rot allows only the vertical flip: FMA-Net's samples are never transposed.
        return draw_flips(rng, use_hflip=self.use_hflip, use_rot=self.use_vflip, square=False)

    def _complete(
        self, sample: SampleArrays, clip: ClipPair, positions: list[int], anchor: int, region: Region, flips: Flips
    ) -> None:
        """Add the sharp LQ frames and the flows, the targets of FMA-Net's auxiliary losses."""
        # A flow that is computed here may point out of the crop, so it needs the surroundings, too.
        outer = _with_margin(region, clip.size) if self.find_flow else region
        inner = region.within(outer)
        sharp = [self._read_sharp(clip, position, outer) for position in positions]
        sample["lq_sharp"] = stacked([flips.apply(inner.of(frame)) for frame in sharp])
        if self.find_flow:
            sample["flow"] = _computed_flows(sharp, positions.index(anchor), inner, flips)
        super()._complete(sample, clip, positions, anchor, region, flips)  # reads the flows of dataroot_flow

    def _read_sharp(self, clip: ClipPair, position: int, region: Region) -> Planes:
        """Return a region of a sharp LQ frame."""
        if self.file_index.sharp is not None:
            sharp_clip = self._sharp_by_name[clip.name]
            return self.file_index.sharp.reader.lq(sharp_clip.pair(position), region)
        pair, region = clip.pair(position).in_whole(region)
        gt_only = pair._replace(lq=None)  # without an LQ file, the reader downscales GT
        return self.file_index.reader.lq(gt_only, region)


@DATASETS.register
class FMANetTestDataset(VideoTestDataset):
    """Test set for FMA-Net. A sample is a window around one frame. By default the frames at the ends of each clip are
    skipped, because FMA-Net is not measured on these frames.

    Args:
        dataroot_gt: Root folder of the GT clips, as in VideoTestDataset. null: there is no ground truth.
        dataroot_lq: Root folder of the blurred LQ clips, as in VideoTestDataset. null: ``degradations`` make these
            clips from GT.
        dataroot_flow: Root folder of the optical flows, as in VideoTestDataset. Only a modified network that takes
            flows as input needs them.
        scale: Upscaling factor: GT size / LQ size.
        num_frame: Number of frames in a window. It must equal network_g.num_seq.
        padding: How to pad windows that reach beyond the ends of a clip, as in VideoTestDataset. drop: skip these
            windows.
        gt_frames: Which frames of a window have GT: the centre frame, or all frames. The validation of FMA-Net's first
            training stage needs all.
        val_partition: REDS clips to use: REDS4 or official. With either value, a clip is named after its last folder,
            as in FMANetDataset. null: all clips.

    The other arguments are those of VideoTestDataset.
    """

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str] | None = None,
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int = 3,
        padding: str = "drop",
        gt_frames: Literal["centre", "all"] = "centre",
        val_partition: Partition | None = None,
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
        spread_degradations: bool = False,
        root_name_level: int = 0,
    ) -> None:
        self.val_partition = val_partition
        self._has_ends = padding != "drop"
        if not self._has_ends:
            padding = "reflection_circle"  # no window is padded, but this mode requires clips of num_frame frames
        super().__init__(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, scale=scale, num_frame=num_frame,
            padding=padding, gt_downscale=gt_downscale, filename_tmpl=filename_tmpl,
            meta_info_file=meta_info_file, clips=clips, exclude_clips=exclude_clips, frames=frames,
            cache_data=cache_data, io_backend=io_backend, allow_gaps=allow_gaps, degradations=degradations,
            deinterlace=deinterlace, dataroot_flow=dataroot_flow, extra=extra, spread_degradations=spread_degradations,
            root_name_level=root_name_level,
        )  # fmt: skip
        if gt_frames not in ("centre", "all"):
            raise ValueError(f"gt_frames: expected 'centre' or 'all', got {gt_frames!r}.")
        has_own_selection = any((meta_info_file, clips, exclude_clips))
        if val_partition is not None and not has_own_selection:
            _log_missing_val_clips(self.file_index, val_partition)
        self.all_gt = gt_frames == "all"
        skipped = 0 if self._has_ends else num_frame // 2  # frames at each end of a clip
        self._centres: list[tuple[ClipPair, int]] = []  # (clip, centre position) of each sample
        for clip in self.file_index.clips:
            self._centres += [(clip, centre) for centre in range(skipped, len(clip) - skipped)]
        if self.all_gt:
            self.sample_bytes += (num_frame - 1) * self._gt_bytes

    def _clip_set(self, **arguments: Any) -> ClipSet:
        if self.val_partition is None:
            return ClipSet(**arguments)
        return reds_clips(arguments, self.val_partition, take=True)

    def __len__(self) -> int:
        return len(self._centres)

    @property
    def keys(self) -> list[str]:
        """The key of every sample."""
        return [clip.key(centre) for clip, centre in self._centres]

    def _locate(self, index: int) -> tuple[ClipPair, int]:
        if not 0 <= index < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {index}.")
        return self._centres[index]

    def _window_gt(self, clip: ClipPair, centre: int, window: Sequence[int]) -> Planes:
        if not self.all_gt:
            return super()._window_gt(clip, centre, window)
        return stacked([self._gt(clip.pair(position)) for position in window])


def _log_missing_train_clips(found: ClipSet, val_partition: Partition) -> None:
    expected = ALL_REDS - len(PARTITIONS[val_partition])
    count = len({source_name(clip.name) for clip in found.clips})
    if count != expected:
        log.info(
            "%d clips to train on: REDS has %d outside val_partition %s, including the clips of val as 240 to 269, "
            "as `vsr data prepare reds` arranges them",
            count, expected, val_partition,
        )  # fmt: skip


def _log_missing_val_clips(found: ClipSet, val_partition: Partition) -> None:
    expected = PARTITIONS[val_partition]
    last_folders = {clip.name.rpartition("/")[2] for clip in found.clips}
    missing = [name for name in expected if name not in last_folders]
    if missing:
        log.info(
            "%d clips to measure: val_partition %s has %d, and published results are means over all; missing: %s",
            len(found.clips), val_partition, len(expected), ", ".join(missing),
        )  # fmt: skip


def _with_margin(region: Region, size: tuple[int, int]) -> Region:
    """Return a region enlarged by AROUND pixels on each side, within a picture of (height, width)."""
    height, width = size
    top = max(0, region.top - AROUND)
    left = max(0, region.left - AROUND)
    bottom = min(height, region.bottom + AROUND)
    right = min(width, region.right + AROUND)
    return Region(top, left, bottom - top, right - left)


def _computed_flows(frames: Sequence[Planes], centre: int, inner: Region, flips: Flips) -> Planes:
    """Compute the flows (t, 2, h, w) from a window's centre to its frames (c, h, w) by DIS; zero for the centre."""
    flows = np.zeros((len(frames), 2, inner.height, inner.width), np.float32)
    pictures = [as_rgb8(frame.transpose(1, 2, 0)) for frame in frames]
    for number, picture in enumerate(pictures):
        if number != centre:
            flows[number] = inner.of(dis_flow(pictures[centre], picture))
    return np.ascontiguousarray(flips.apply_flow(flows))
