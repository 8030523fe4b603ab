"""Data sets for FMA-Net: windows of blurred LQ frames, with the targets of its two training stages."""

import logging
from collections.abc import Mapping, Sequence
from typing import Any, Literal

import numpy as np
import torch
from torch import Tensor

from vsr.data.augment import Flips, GtSize, Planes, Region, draw_flips
from vsr.data.channels import as_rgb8
from vsr.data.files.clip_flows import FLOW_BYTES
from vsr.data.files.clips import ClipSet, Deinterlace
from vsr.data.files.extras import ExtraOption
from vsr.data.files.pairs import ClipPair
from vsr.data.sample import Sample, prefixed, stacked
from vsr.data.sets.reds import PARTITIONS, partition
from vsr.data.sets.train_clips import TrainClips
from vsr.data.sets.video import VideoTestDataset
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

    All are cut by one window and flipped alike: horizontally and vertically, each at random; a flip turns the flow.
    With val_partition the roots may be nested as REDS's archives unpack, and a clip is called by its last folder.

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

    window, all_gt = True, True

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
        self._kept = partition(val_partition, take=False)
        super().__init__(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, dataroot_flow=dataroot_flow, scale=scale,
            num_frame=num_frame, gt_size=gt_size, use_hflip=use_hflip, use_rot=False, gt_downscale=gt_downscale,
            filename_tmpl=filename_tmpl, meta_info_file=meta_info_file, clips=clips, exclude_clips=exclude_clips,
            frames=frames, cache_data=cache_data, io_backend=io_backend, allow_gaps=allow_gaps,
            extra=extra, degradations=degradations, seed=seed, deinterlace=deinterlace,
        )  # fmt: skip
        self.use_vflip, self.find_flow = use_vflip, find_flow
        self.sharp: ClipSet | None = None
        if dataroot_lq_sharp is not None:
            with prefixed("dataroot_lq_sharp, as a separate LQ root"):
                self.sharp = self._clip_set(
                    dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq_sharp, scale=scale, gt_downscale=gt_downscale,
                    filename_tmpl=filename_tmpl, meta_info_file=meta_info_file, clips=clips,
                    exclude_clips=exclude_clips, frames=frames, io_backend=io_backend, exact=True,
                    allow_gaps=allow_gaps, deinterlace=deinterlace,
                )  # fmt: skip
            if cache_data:
                self.sharp.preload(with_gt=False)
        self._sharp = {clip.name: clip for clip in self.sharp.clips} if self.sharp else {}
        if self.flows is not None:
            self.flows.require(self.clips.clips, num_frame // 2)
        self.sample_bytes += self.clips.reader.gt_bytes * self._area * (num_frame + (num_frame - 1) * scale**2)
        self.sample_bytes += FLOW_BYTES * num_frame * self._area * find_flow
        if val_partition is not None and not any((meta_info_file, clips, exclude_clips)):
            _warn_of_missing_clips(self.clips, val_partition, take=False)

    def _clip_set(self, **arguments: Any) -> ClipSet:
        return ClipSet(**arguments, **self._kept)

    def _flips(self, rng: np.random.Generator, region: Region) -> Flips:
        return draw_flips(rng, use_hflip=self.use_hflip, use_rot=self.use_vflip, square=False)

    def _complete(
        self, sample: Sample, clip: ClipPair, positions: list[int], position: int, region: Region, flips: Flips
    ) -> None:
        part = _grown(region, clip.size) if self.find_flow else region
        inner = region.within(part)
        frames = [self._clear(clip, frame, part) for frame in positions]
        sample["lq_sharp"] = stacked([flips.apply(inner.of(frame)) for frame in frames])
        if self.find_flow:
            sample["flow"] = _found_flows(frames, positions.index(position), inner, flips)
        super()._complete(sample, clip, positions, position, region, flips)

    def _clear(self, clip: ClipPair, frame: int, region: Region) -> Planes:
        """Read a part of a sharp LQ frame."""
        if self.sharp is not None:
            return self.sharp.reader.lq(self._sharp[clip.name].pair(frame), region)
        pair, part = clip.pair(frame).in_whole(region)
        return self.clips.reader.lq(pair._replace(lq=None), part)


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
    ) -> None:
        self._kept = partition(val_partition, take=True)
        drop = padding == "drop"
        self._has_ends = not drop
        super().__init__(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, scale=scale, num_frame=num_frame,
            padding="reflection_circle" if drop else padding, gt_downscale=gt_downscale, filename_tmpl=filename_tmpl,
            meta_info_file=meta_info_file, clips=clips, exclude_clips=exclude_clips, frames=frames,
            cache_data=cache_data, io_backend=io_backend, allow_gaps=allow_gaps, degradations=degradations,
            deinterlace=deinterlace, dataroot_flow=dataroot_flow, extra=extra, spread_degradations=spread_degradations,
        )  # fmt: skip
        if gt_frames not in ("centre", "all"):
            raise ValueError(f"gt_frames: expected 'centre' or 'all', got {gt_frames!r}.")
        if val_partition is not None and not any((meta_info_file, clips, exclude_clips)):
            _warn_of_missing_clips(self.clips, val_partition, take=True)
        self.all_gt = gt_frames == "all"
        ends = num_frame // 2 if drop else 0
        self._items = [(clip, i) for clip in self.clips.clips for i in range(ends, len(clip) - ends)]
        if self.all_gt:
            self.sample_bytes += (num_frame - 1) * self._gt_bytes

    def _clip_set(self, **arguments: Any) -> ClipSet:
        return ClipSet(**arguments, **self._kept)

    def __len__(self) -> int:
        return len(self._items)

    @property
    def keys(self) -> list[str]:
        """The key of every item."""
        return [clip.key(i) for clip, i in self._items]

    def _locate(self, index: int) -> tuple[ClipPair, int]:
        if not 0 <= index < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {index}.")
        return self._items[index]

    def _window_gt(self, clip: ClipPair, position: int, window: Sequence[int]) -> Tensor:
        if not self.all_gt:
            return super()._window_gt(clip, position, window)
        return stacked([self._gt(clip.pair(i)) for i in window])


def _warn_of_missing_clips(clips: ClipSet, name: Partition, *, take: bool) -> None:
    """Warn if a set has fewer clips than the selected part of REDS."""
    of_partition = set(PARTITIONS[name])
    found = {int(number) for clip in clips.clips if (number := clip.name.rpartition("/")[2]).isdigit()}
    if take and (missing := of_partition - found):
        log.warning(
            "%d clips to measure: val_partition %s has %d, and published results are means over all; missing: %s",
            len(clips.clips), name, len(of_partition), ", ".join(f"{number:03d}" for number in sorted(missing)),
        )  # fmt: skip
    elif not take and len(clips.clips) != ALL_REDS - len(of_partition):
        log.warning(
            "%d clips to train on: REDS has %d outside val_partition %s, including the clips of val as 240 to 269, "
            "as `vsr data prepare reds` arranges them",
            len(clips.clips), ALL_REDS - len(of_partition), name,
        )  # fmt: skip


def _grown(region: Region, size: tuple[int, int]) -> Region:
    """Return a region enlarged by AROUND pixels on each side, within the image."""
    top, left = max(0, region.top - AROUND), max(0, region.left - AROUND)
    bottom, right = (min(side, start + length + AROUND) for side, start, length in zip(size, region, region[2:]))  # noqa: B905
    return Region(top, left, bottom - top, right - left)


def _found_flows(frames: Sequence[Planes], centre: int, inner: Region, flips: Flips) -> Tensor:
    """Compute the flows (t, 2, h, w) from a window's centre to its frames (c, h, w) by DIS; zero for the centre."""
    flows = np.zeros((len(frames), 2, inner.height, inner.width), np.float32)
    pictures = [as_rgb8(frame.transpose(1, 2, 0)) for frame in frames]
    for number, picture in enumerate(pictures):
        if number != centre:
            flows[number] = inner.of(dis_flow(pictures[centre], picture))
    return torch.from_numpy(np.ascontiguousarray(flips.apply_flow(flows)))
