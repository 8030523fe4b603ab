"""Data sets of general clips: folders of frames or video files, in any number, with any length and names."""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vsr.data.augment import Planes
from vsr.data.files.clips import ClipSet, Deinterlace
from vsr.data.files.extra_entries import ClipExtras, ExtraOption
from vsr.data.files.index import ClipPair
from vsr.data.files.pairs import Pair
from vsr.data.files.roots import Roots
from vsr.data.sample_arrays import FLOW_BYTES, SampleArrays, copied, stacked
from vsr.data.sets.base import IndexedSet, as_tensors, build_degradations, lq_root, open_flows
from vsr.data.sets.train_clips import TrainClips, affecting_frames, check_window
from vsr.data.worker_status import naming
from vsr.registry import DATASETS
from vsr.utils.frame_indices import generate_frame_indices, shortest_clip

if TYPE_CHECKING:
    from vsr.data.degradations.pipeline import Degradations
    from vsr.data.sample import Sample


@DATASETS.register
class VideoTrainDataset(TrainClips):
    """Training set of clips for window networks such as EDVR. A sample is a window of an odd number of frames, with the
    GT of the centre frame.
    """

    window = True


@DATASETS.register
class VideoRecurrentTrainDataset(TrainClips):
    """Training set of clips for recurrent networks. A sample is a sequence of any number of frames, with the GT of
    every frame.
    """

    window = False


class TestClips(IndexedSet):
    """Common base of test sets for windows and for clips."""

    file_index: ClipSet
    is_train = False

    def __init__(
        self,
        clips: ClipSet,
        degradations: "Degradations | None",
        extra: ExtraOption | None = None,
        *,
        cache_data: bool,
        dataroot_flow: Roots | None = None,
        spread: bool = False,
    ) -> None:
        self.file_index = self.clips = clips
        self.degradations = degradations
        # A clip's degradations are seeded by its name, or by the name that spread_degradations assigns to it.
        self._seed_names = {}
        if spread:
            from vsr.data.degradations.pipeline import spread_draws

            self._seed_names = spread_draws(degradations, self.clip_names)
        self.flows = open_flows(dataroot_flow, clips)
        self.has_gt = clips.clips[0].gt is not None
        drawn = degradations.extra_names if degradations else []
        self.extras = ClipExtras(extra, clips, drawn=drawn, cache_data=cache_data)

        # The bytes of each entry of the largest frame, from which the subclasses compute sample_bytes.
        reader = clips.reader
        area = max(math.prod(clip.size) for clip in clips.sized_clips)
        self._lq_bytes = area * (reader.lq_bytes + self.extras.bytes_per_lq_pixel)
        self._gt_bytes = area * reader.scale**2 * reader.gt_bytes if self.has_gt else 0
        self._flow_bytes = area * FLOW_BYTES if self.flows else 0
        if cache_data:
            clips.preload(with_gt=self.has_gt)

    def _inputs(self, clip: ClipPair, positions: Sequence[int], key: str) -> SampleArrays:
        """Return a sample with the LQ and the further entries of these frames."""
        reader = self.file_index.reader
        maps: dict[str, Planes] = {}  # the random parameters of the degradations with the option extra
        if self.degradations:
            sources = affecting_frames(self.degradations, clip, positions)
            keys = [clip.key(position) for position in positions]
            seed_name = self._seed_names.get(clip.name, clip.name)
            degraded = self.degradations.degrade_whole(reader.gt, sources, clip.size, seed_name, keys)
            lq = [frame.lq for frame in degraded]
            maps = self.degradations.drawn_maps(degraded)
        else:
            lq = [reader.lq(clip.pair(position)) for position in positions]
        return {"lq": stacked(lq), "key": key, **maps, **self.extras.of_frames(clip, positions)}

    def _window(self, clip: ClipPair, centre: int, window: Sequence[int], key: str) -> SampleArrays:
        """Return the inputs of a window, with the flows from its centre."""
        sample = self._inputs(clip, window, key)
        if self.flows is not None:
            sample["flow"] = self.flows.of_test_window(clip, centre, window)
        return sample

    def _gt(self, pair: Pair) -> Planes:
        """Return the GT of a frame, sharpened if a degradation does so."""
        gt = self.file_index.reader.gt(pair)
        return self.degradations.ground_truth(gt) if self.degradations else gt


@DATASETS.register
class VideoTestDataset(TestClips):
    """Test set of clips for window networks. Every frame of every clip gives one sample: a window around that frame,
    with the GT of that frame.

    Args:
        dataroot_gt: Root of the GT clips, as in VideoTrainDataset. null: there is no ground truth.
        dataroot_lq: Root of the LQ clips, as in VideoTrainDataset. At least one of dataroot_gt and dataroot_lq is
            required.
        dataroot_flow: Root of the optical flows, as in VideoTrainDataset. It must also hold the flows of the first and
            last frames, which `vsr data flow --ends` makes. A padded window may need the flow to a more distant frame.
            If that flow is missing, vsr chains the flows between neighbouring frames.
        num_frame: Number of frames in a window; it must be odd.
        padding: How to pad windows that reach beyond the ends of a clip: replicate, reflection, reflection_circle or
            circle. ``vsr.utils.frame_indices`` describes these modes.
        spread_degradations: Assign degradation strengths to the clips evenly from mild to strong, and skip strengths
            that hardly change a clip. false: each clip gets random strengths, seeded by its name.
        extra, scale, gt_downscale, filename_tmpl, meta_info_file, clips, exclude_clips: Same meaning as in
            VideoTrainDataset.
        frames, cache_data, io_backend, allow_gaps, deinterlace, degradations: Same meaning as in VideoTrainDataset.
        root_name_level: Same meaning as in VideoTrainDataset.

    GT that is larger than scale x LQ by less than one LQ pixel is cropped at its bottom and right.
    """

    consecutive = True  # consecutive samples are consecutive frames of a clip
    _has_ends = True  # whether the frames at the ends of a clip have windows, too

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str] | None = None,
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int,
        padding: str = "reflection_circle",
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
        check_window(num_frame)
        fewest_frames = shortest_clip(num_frame, padding)
        keep = num_frame + 1  # frames that stay in memory, because the next window shares most of them
        dataroot_lq = lq_root(degradations, scale, dataroot_gt, dataroot_lq)
        pipeline = build_degradations(degradations, scale, keep=keep)
        found = self._clip_set(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, scale=scale, gt_downscale=gt_downscale,
            filename_tmpl=filename_tmpl, meta_info_file=meta_info_file, clips=clips, exclude_clips=exclude_clips,
            frames=frames, io_backend=io_backend, exact=False, keep=keep, allow_gaps=allow_gaps,
            deinterlace=deinterlace, root_name_level=root_name_level,
        )  # fmt: skip
        found.require(fewest_frames, f"num_frame {num_frame} with padding {padding}")
        super().__init__(
            found, pipeline, extra, cache_data=cache_data, dataroot_flow=dataroot_flow, spread=spread_degradations
        )
        self.num_frame = num_frame
        self.padding = padding
        if self.flows is not None and num_frame > 1:
            self.flows.require(found.clips, num_frame // 2, ends=self._has_ends)
        self.sample_bytes = num_frame * (self._lq_bytes + self._flow_bytes) + self._gt_bytes

    def sample_arrays(self, index: int) -> SampleArrays:
        clip, centre = self._locate(index)
        window = generate_frame_indices(centre, len(clip), self.num_frame, self.padding)
        key = clip.key(centre)
        with naming(key):
            sample = self._window(clip, centre, window, key)
            if self.has_gt:
                sample["gt"] = self._window_gt(clip, centre, window)
        return sample

    def _locate(self, index: int) -> tuple[ClipPair, int]:
        """Return the clip of a sample, and the position of its centre frame."""
        return self.file_index.locate(index)

    def _window_gt(self, clip: ClipPair, centre: int, window: Sequence[int]) -> Planes:
        """Return the GT (c, s*h, s*w) of a window's centre frame."""
        return copied(self._gt(clip.pair(centre)))

    def _clip_set(self, **arguments: Any) -> ClipSet:
        """Find the clips; data sets with a special naming override this."""
        return ClipSet(**arguments)

    @property
    def keys(self) -> list[str]:
        """The key of every sample."""
        return [clip.key(position) for clip in self.file_index.clips for position in range(len(clip))]


@DATASETS.register
class VideoRecurrentTestDataset(TestClips):
    """Test set of clips for recurrent networks. A sample is a whole clip, with the GT of every frame.

    Args:
        dataroot_flow: Root of the optical flows, as in VideoTrainDataset. It must hold the flows between all
            neighbouring frames, which `vsr data flow --ends` makes.
        num_frame: Number of frames to use from the start of each clip. -1: all frames.
        dataroot_gt, dataroot_lq, spread_degradations: Same meaning as in VideoTestDataset.
        extra, scale, gt_downscale, filename_tmpl, meta_info_file, clips, exclude_clips: Same meaning as in
            VideoTrainDataset.
        frames, cache_data, io_backend, allow_gaps, deinterlace, degradations: Same meaning as in VideoTrainDataset.
        root_name_level: Same meaning as in VideoTrainDataset.

    The method ``frame`` reads a long clip frame by frame.
    """

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str] | None = None,
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int = -1,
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
        if num_frame != -1 and num_frame < 1:
            raise ValueError(f"num_frame: expected 1 or more, or -1 for all, got {num_frame}.")
        dataroot_lq = lq_root(degradations, scale, dataroot_gt, dataroot_lq)
        made = build_degradations(degradations, scale)
        found = ClipSet(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, scale=scale, gt_downscale=gt_downscale,
            filename_tmpl=filename_tmpl, meta_info_file=meta_info_file, clips=clips, exclude_clips=exclude_clips,
            frames=frames, io_backend=io_backend, exact=False, allow_gaps=allow_gaps,
            most=num_frame if num_frame > 0 else None, deinterlace=deinterlace, root_name_level=root_name_level,
        )  # fmt: skip
        found.require(num_frame, f"num_frame {num_frame}")
        super().__init__(
            found, made, extra, cache_data=cache_data, dataroot_flow=dataroot_flow, spread=spread_degradations
        )
        if self.flows is not None:
            self.flows.require(found.clips, 1, ends=True)
        longest = max(found.lengths)
        self.sample_bytes = longest * (self._lq_bytes + self._gt_bytes + 2 * self._flow_bytes)

    def __len__(self) -> int:
        return len(self.file_index.clips)

    @property
    def keys(self) -> list[str]:
        """The key of every item: the clip's name."""
        return self.clip_names

    def sample_arrays(self, index: int) -> SampleArrays:
        clip = self.file_index.clips[index]
        with naming(clip.name):
            sample = self._frames(clip, range(len(clip)))
            if self.flows is not None:
                sample["flow"] = self.flows.of_sequence(clip, range(len(clip)))
        return sample

    def frame(self, index: int, position: int) -> "Sample":
        """Return one frame of the clip ``index``, as a clip of one frame.

        Its ``flow`` (2, 1, 2, h, w) is the flow between the previous frame and this frame, or zero for the first frame.
        """
        return as_tensors(self.frame_arrays(index, position))

    def frame_arrays(self, index: int, position: int) -> SampleArrays:
        clip = self.file_index.clips[index]
        with naming(clip.key(position)):
            sample = self._frames(clip, [position])
            if self.flows is not None:
                sample["flow"] = self.flows.of_sequence(clip, [max(0, position - 1), position])
        return sample

    def _frames(self, clip: ClipPair, positions: Sequence[int]) -> SampleArrays:
        gt: list[Planes] = []
        if self.degradations:
            sample = self._inputs(clip, positions, clip.name)
            gt = [self._gt(clip.pair(i)) for i in positions]
        else:
            lq = []
            for i in positions:  # frame by frame, because LQ may be made from the GT frame that was just read
                lq.append(self.file_index.reader.lq(clip.pair(i)))
                if self.has_gt:
                    gt.append(self._gt(clip.pair(i)))
            sample = {"lq": stacked(lq), "key": clip.name, **self.extras.of_frames(clip, positions)}
        sample["frames"] = [clip.frame(i) for i in positions]
        if gt:
            sample["gt"] = stacked(gt)
        return sample
