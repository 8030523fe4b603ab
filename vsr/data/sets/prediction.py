"""Data sets for frame prediction: sequences of frames from whole clips, resized.

The ``query`` of a sample is the position of its last input frame in the clip. The ``target`` is the position of the
first frame to predict.
"""

import contextlib
import itertools
import logging
import os
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, ClassVar

import cv2
import numpy as np

from vsr.data.augment import Flow, Planes, Region
from vsr.data.checks import check_at_least, check_seed
from vsr.data.degradations.pipeline import Degradations
from vsr.data.files.clip_selection import listed
from vsr.data.files.clips import Deinterlace
from vsr.data.files.extra_entries import ExtraOption, ExtraRoot, Extras
from vsr.data.files.folders import note_change
from vsr.data.files.index import ClipPair, Index
from vsr.data.files.pairs import PairReader, require_memory
from vsr.data.files.reading import current_reading
from vsr.data.files.roots import Clip
from vsr.data.files.storage import open_storage
from vsr.data.sample_arrays import FLOW_BYTES, Item, SampleArrays, index_and_draw, stacked, without_single_time
from vsr.data.sets.base import IndexedSet
from vsr.data.sets.prediction_clips import PARTITIONS, Choice, Layout, charades_name, humaneva_name
from vsr.data.worker_status import naming
from vsr.media.images import Frame, as_rgb8, in_groups
from vsr.media.optical_flow import dis_flow
from vsr.registry import DATASETS
from vsr.utils.disk_space import spread
from vsr.utils.parallel_map import map_files
from vsr.utils.records import names_ahead
from vsr.utils.text import and_more, require_known

log = logging.getLogger(__name__)

INTERVAL, SIDE = 50, 64  # the defaults of frame_interval, and of W and H
SIZED_CLIPS = 32  # the frame sizes in the log come from this many clips
RECENT_BYTES = 64 << 20  # size of the cache of resized frames; neighbouring samples share most frames


class _NextFrames(IndexedSet):
    """Sequences of frames at equal distances, and the frame that follows each.

    With S = input_size and d = frame_interval, the sample of a clip's frame t has

        lq   (S, 3, H, W)   frames t-(S-1)d, ..., t-d, t: the input; a memory network uses the last as its query
        gt   (3, H, W)      frame t+d, the target
        key                 'clip/name of the target frame'
        interval            d, or the drawn distance with random_interval; it marks gt as a future frame
        flow (2, H, W)      with_flow: from t to t+d, (dx, dy) in pixels, float32, by DIS (``vsr.data.files.flow``)

    LQ and GT have the same size, so the scale is 1. A frame t has a sample if all these frames exist. So a clip needs
    S*d + 1 frames, and shorter clips are skipped. A network that maps a window to one frame predicts gt from lq.
    ``torch.cat([lq, gt[None]])`` is the whole sequence in order, for a memory that also holds the target. To learn the
    change instead of the frame, use ``gt - lq[-1]``. The flow starts at ``lq[-1]``, too.

    With frames_ahead = N above 1, gt is (N, 3, H, W) and holds the frames t+d, ..., t+Nd. flow is (N, 2, H, W), with
    the flow to each target from the frame before it. The key names the first target, and ``frames`` is ahead_01,
    ahead_02 ... A clip needs (S+N-1)*d + 1 frames.

    The partition train is a training set, whose samples are ``dataset[index, draw]``. The partitions val and test are
    test sets, whose samples are ordered and deterministic.

    Args:
        dataroot: Folder of the data set. It may also be the folder that holds the clips (as folders of frames or as
            video files), or an LMDB.
        partition: Split of the data set: train, val or test.
        input_size: S, the number of input frames.
        frames_ahead: N, the number of frames to predict.
        frame_interval: d, the distance between neighbouring frames of a sample, counted in frames of the clip.
        random_interval: In training, choose the distance at random for each sample, uniformly from 1 to frame_interval.
            A clip must still be long enough for the full frame_interval.
        W: Width to which frames are resized (area interpolation), regardless of their aspect ratio.
        H: Height to which frames are resized, in the same way as for W.
        with_flow: Add the optical flow to each sample. PredictionModel with test_type opticalflow uses this flow as its
            target.
        extra: Further entries of each sample, such as {mask: datasets/masks}. Each name maps to a folder or LMDB that
            has a picture or an array (.npy) for each input frame, or one such file for each clip. Maps are resized like
            the frames.
        frames: [first, last]: the range of frames to use in each clip. Frames are counted from 0, the last frame is
            included, and negative numbers count from the end: -1 is the last frame of a clip. null: all frames.
        samples_per_clip: Number of samples to take from each clip, spread evenly over the clip. null: all samples. A
            clip has hundreds of similar samples, so a few are enough for validation.
        allow_gaps: Accept clips with missing frames, such as a clip whose frames are numbered 7, 8, 10.
        deinterlace: How video files are deinterlaced: auto, off, frames, fields or film, as in `vsr restore`. null:
            videos that are marked as interlaced are deinterlaced, and each frame gives one picture.
        meta_info_file: CSV file that lists the clips of the partition, with one clip name in the first column of each
            line. null: the file <partition>_list.csv in dataroot.
        cache_data: Cache the resized frames in memory (RAM).
        io_backend: How the frames are stored. {type: disk}: as files. {type: lmdb}: in an LMDB.
        degradations: Degradations that are applied to the resized input frames. The target is not degraded.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError: the root or a list is missing.
        ValueError: an argument or the data is not as described, or no clip is long enough.
    """

    layout: ClassVar[Layout]
    baseline_frame = -1  # frame of lq that serves as the baseline prediction: no motion

    def __init__(
        self,
        *,
        dataroot: str,
        partition: str,
        input_size: int = 10,
        frames_ahead: int = 1,
        frame_interval: int = INTERVAL,
        random_interval: bool = False,
        W: int = SIDE,  # noqa: N803 (the option's name)
        H: int = SIDE,  # noqa: N803
        with_flow: bool = False,
        extra: ExtraOption | None = None,
        frames: Sequence[int] | None = None,
        samples_per_clip: int | None = None,
        allow_gaps: bool = False,
        deinterlace: Deinterlace | None = None,
        meta_info_file: str | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        seed: int = 0,
    ) -> None:
        require_known("partition", PARTITIONS, partition)
        check_at_least(1, input_size=input_size, frames_ahead=frames_ahead, frame_interval=frame_interval, W=W, H=H)
        if samples_per_clip is not None:
            check_at_least(1, samples_per_clip=samples_per_clip)
        self.partition = partition
        self.is_train = partition == "train"
        self.seed = check_seed(seed)
        self.input_size = input_size
        self.frames_ahead = frames_ahead
        self.frame_interval = frame_interval
        self.random_interval = random_interval and self.is_train
        self.size = W, H  # in OpenCV's order, unlike the sizes of other data sets
        self.with_flow = with_flow
        self._frames = frames
        frame_count = input_size + frames_ahead  # of a sample
        self._intervals = frame_count - 1  # from the first frame of a sample to its last

        self.storage = open_storage(io_backend)
        reader = PairReader(storage=self.storage, scale=1)  # for checks of whole files; samples are resized
        choice = Choice(self.layout, partition, meta_info_file, frames, allow_gaps, deinterlace)
        self.clips = self._long_enough(choice.clips(dataroot, self.storage))
        self.file_index = Index(reader, clips=[ClipPair(clip.name, clip, None, reader) for clip in self.clips])
        self._queries_by_clip = [self._queries(len(clip.files), samples_per_clip) for clip in self.clips]
        self._ends = np.cumsum([len(queries) for queries in self._queries_by_clip])  # the index after each clip
        self._frame_bytes = W * H * self._pixel_bytes()
        self._inputs = InputFrames(
            degradations, extra, self.file_index, self.layout.own_name, (H, W), cache_data=cache_data
        )
        self.extras = self._inputs.extras

        self.sample_bytes = frame_count * self._frame_bytes + input_size * W * H * self.extras.bytes_per_lq_pixel
        if with_flow:
            self.sample_bytes += frames_ahead * W * H * FLOW_BYTES
        self._preloaded: dict[str, Frame] = {}  # the frames of cache_data, by their paths
        self._recent: OrderedDict[str, Frame] = OrderedDict()
        until_reused = frame_count * frame_interval  # a test reads this many frames before it needs one of them again
        self._keep = max(1, min(until_reused, RECENT_BYTES // self._frame_bytes))
        self._report_changes()
        if cache_data:
            self._preload()

    def __len__(self) -> int:
        return int(self._ends[-1])

    def sample_arrays(self, item: Item) -> SampleArrays:
        index, draw = index_and_draw(item, is_train=self.is_train)
        clip, query = self._locate(index)
        rng = np.random.default_rng((self.seed, draw, index))
        interval = self.frame_interval
        if self.random_interval:
            interval = int(rng.integers(1, self.frame_interval + 1))
        inputs = [query - back * interval for back in reversed(range(self.input_size))]
        targets = [query + ahead * interval for ahead in range(1, self.frames_ahead + 1)]

        key = clip.key(targets[0])
        with naming(key):
            frames = [self._frame(clip.main.path(position)) for position in inputs + targets]
            sequence = stacked([frame.transpose(2, 0, 1) for frame in frames])
            lq, gt = np.split(sequence, [self.input_size])
            sample: SampleArrays = {"lq": lq, "gt": without_single_time(gt), "key": key, "interval": interval}
            if self.frames_ahead > 1:
                sample["frames"] = names_ahead(self.frames_ahead)
            if self.with_flow:
                query_and_targets = frames[self.input_size - 1 :]
                sample["flow"] = without_single_time(_flows_to_next(query_and_targets))
            return self._inputs.complete(sample, clip, inputs, rng if self.is_train else None)

    # --- the steps of a sample -------------------------------------------------------------------

    def _locate(self, index: int) -> tuple[ClipPair, int]:
        """Return the clip and the query of a sample."""
        if not 0 <= index < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {index}.")
        number = int(np.searchsorted(self._ends, index, side="right"))
        queries = self._queries_by_clip[number]
        first_index = int(self._ends[number]) - len(queries)
        return self.file_index.clips[number], queries[index - first_index]

    def _frame(self, path: str) -> Frame:
        """Return a resized frame (H, W, c), from memory if it is there."""
        if self._preloaded:
            return self._preloaded[path]
        if self.is_train:  # samples are shuffled, so a cache would not help
            return self._read_resized(path)
        if path in self._recent:
            self._recent.move_to_end(path)
        else:
            self._recent[path] = self._read_resized(path)
            if len(self._recent) > self._keep:
                self._recent.popitem(last=False)
        return self._recent[path]

    def _read_resized(self, path: str) -> Frame:
        frame = self.storage.read(path)
        width, height = self.size
        if frame.shape[:2] == (height, width):
            return frame
        is_planar_rgb = frame.shape[2] == 3 and frame.strides[1] == 1  # as in a raw LMDB
        if is_planar_rgb:  # resize would interleave the planes more slowly
            frame = cv2.merge([frame[..., channel] for channel in range(3)])  # type: ignore[assignment]
        return in_groups(lambda image: cv2.resize(image, self.size, interpolation=cv2.INTER_AREA), frame)

    # --- the files -------------------------------------------------------------------------------

    @property
    def gt_files(self) -> list[str]:
        """The clips' folders, because sets that share a clip overlap. With ``frames``, the files of the used frames."""
        if self._frames is None:
            return [os.path.realpath(clip.folder) for clip in self.clips]
        return self.file_index.gt_files()

    @property
    def keys(self) -> list[str]:
        """The key of every sample of a test set."""
        keys = []
        for clip, queries in zip(self.file_index.clips, self._queries_by_clip, strict=True):
            keys += [clip.key(query + self.frame_interval) for query in queries]
        return keys

    # --- selecting clips and frames --------------------------------------------------------------

    def _long_enough(self, clips: list[Clip]) -> list[Clip]:
        """Return the clips that have enough frames for a sample; raise ValueError if none has."""
        needed = self._intervals * self.frame_interval + 1
        kept = [clip for clip in clips if len(clip.files) >= needed]
        if not kept:
            raise self._too_short(clips, needed)
        short = [clip.name for clip in clips if len(clip.files) < needed]
        if short:
            intervals = "(input_size + frames_ahead - 1)" if self.frames_ahead > 1 else "input_size"
            log.info(
                "%s: skipped %d of %d clips, which have fewer than %d frames (%s x frame_interval + 1): %s",
                self.partition, len(short), len(clips), needed, intervals, listed(short, 5),
            )  # fmt: skip
        return kept

    def _too_short(self, clips: list[Clip], needed: int) -> ValueError:
        """Return the error for clips that all have fewer than ``needed`` frames."""
        longest = max(clips, key=lambda clip: len(clip.files))
        length = len(longest.files)
        largest_interval = (length - 1) // self._intervals
        settings = f"input_size {self.input_size}"
        advice = "Lower input_size."
        if self.frames_ahead > 1:
            settings += f" and frames_ahead {self.frames_ahead}"
            advice = "Lower input_size or frames_ahead."
        if largest_interval:
            advice = f"Lower it to {largest_interval} or less."
        has_the_inputs = length > (self.input_size - 1) * self.frame_interval
        if has_the_inputs and not self.is_train:
            advice += " To predict frames that do not exist yet, use `vsr restore`."
        return ValueError(
            f"frame_interval: expected at most {largest_interval} with {settings}: the longest of {len(clips)} clips, "
            f"'{longest.name}', has {length} frames, and {needed} are needed for {self.frame_interval}. {advice}"
        )

    def _queries(self, total: int, count: int | None) -> Sequence[int]:
        """Return ``count`` evenly spaced queries of a clip of ``total`` frames, or all queries if ``count`` is None."""
        first = (self.input_size - 1) * self.frame_interval
        possible = total - self._intervals * self.frame_interval
        if count is None or count >= possible:
            return range(first, first + possible)
        # Divide the possible queries into ``count`` equal parts, and take the middle of each.
        return [first + (2 * part + 1) * possible // (2 * count) for part in range(count)]

    # --- pixels ----------------------------------------------------------------------------------

    def _report_changes(self) -> None:
        """Log the resizing and the skipped frames. The defaults suit only the published sets."""
        stored_sizes = set()
        for clip in spread(self.clips, SIZED_CLIPS):
            with contextlib.suppress(ValueError, OSError):  # reported when the frame is read
                height, width = self.storage.size(clip.path(0))
                stored_sizes.add((width, height))
        other_sizes = sorted(stored_sizes - {self.size})
        if other_sizes:
            before = and_more([f"{width}x{height}" for width, height in other_sizes], 3)
            width, height = self.size
            note_change(f"{self.partition}: frames of {before} are resized to {width}x{height}; W and H set this")
        interval = self.frame_interval
        if interval > 1:
            distance = f"up to {interval}" if self.random_interval else str(interval)
            note_change(
                f"{self.partition}: the frames of a sample are {distance} frames apart, so it skips {interval - 1} of "
                f"{interval}; frame_interval: 1 takes each frame"
            )

    def _pixel_bytes(self) -> int:
        """Return the size of a pixel in memory, and compare the bands of the clips."""
        for clip in self.clips:
            if current_reading().keeps_bands or self.storage.is_array(clip.path(0)):
                self.storage.size(clip.path(0))
        return self.storage.pixel_bytes

    def _preload(self) -> None:
        """Load all resized frames into memory; processes forked afterwards share them."""
        paths = [clip.path(i) for clip in self.clips for i in range(len(clip.files))]
        needed = self._frame_bytes * len(paths)
        require_memory(needed, f"{len(paths)} frames")
        copies = map_files(lambda path: np.array(self._read_resized(path)), paths)  # an LMDB gives views of its file
        self._preloaded = dict(zip(paths, copies, strict=True))
        log.info("%s: loaded %d frames into memory, %.0f MB", self.partition, len(paths), needed / 1e6)


@DATASETS.register
class CharadesDataset(_NextFrames):
    """The Charades data set, for frame prediction. It reads the frames
    <dataroot>/Charades_v1_480_img/<clip>/<frame>.jpg, or the videos in <dataroot>/Charades_v1_480.

    Without csv lists, a hash of each clip's name assigns 80 % of the clips to train, 10 % to val and 10 % to test. So a
    clip's partition is the same on every machine, whatever other clips there are.
    """

    layout = Layout(("Charades_v1_480_img", "Charades_v1_480", "Charades_v1_rgb"), charades_name, "by hash")


@DATASETS.register
class HumanEvaDataset(_NextFrames):
    """The HumanEva data set, for frame prediction. It reads frames such as <dataroot>/image/S1_Box_1_(C1)/000000.jpg,
    or videos such as <dataroot>/video/S1/Box_1_(C1).avi.

    train_list.csv, val_list.csv and test_list.csv in <dataroot> name the clips of each partition, as
    S1_Box_1_(C1), S1/Box_1_(C1) or with .avi.
    """

    layout = Layout(("image", "video"), humaneva_name, "refused")


@DATASETS.register
class NextFrameDataset(_NextFrames):
    """Your own clips, for frame prediction. A clip is a folder of images or a video file, at any depth below
    <dataroot>. <dataroot> may also be a single clip.

    A clip's name is its path. The partition determines whether this is a training set. Without csv lists, a partition
    has all clips. So separate the partitions by dataroot, meta_info_file or ``frames``.
    """

    layout = Layout((), charades_name, "all")


def _flows_to_next(frames: Sequence[Frame]) -> Flow:
    """Compute the flows (t - 1, 2, H, W) from each of these frames (H, W, c) to the next, by DIS."""
    pictures = [as_rgb8(frame) for frame in frames]
    flows = [dis_flow(picture, following) for picture, following in itertools.pairwise(pictures)]
    return np.stack(flows)


class InputFrames:
    """Degrades the input frames of prediction samples, and adds their extra entries. The target gets neither.

    Args:
        degradations, extra, cache_data: The options of the data set.
        index: The index of the set.
        own_name: Returns the name of a clip, given its path below a root.
        size: (height, width) to which the frames are resized.

    Attributes:
        extras: The further entries.
    """

    def __init__(
        self,
        degradations: Sequence[Mapping[str, Any]],
        extra: ExtraOption | None,
        index: Index,
        own_name: Callable[[str], str],
        size: tuple[int, int],
        *,
        cache_data: bool,
    ) -> None:
        self.size, self._own_name = size, own_name
        self.degradations = Degradations(degradations, scale=1, keep=0) if degradations else None
        if self.degradations and self.degradations.neighbours:
            raise ValueError("degradations: expected no FrameAverage, which would show later frames. Remove it.")
        drawn = self.degradations.extra_names if self.degradations else []
        self._clips = index.clips if extra else []
        self._indices = {clip.name: number for number, clip in enumerate(self._clips)}
        self.extras = Extras(extra, self._find, index, drawn=drawn, cache_data=cache_data)
        self.extras.refuse_flows("type", "a data set of clips", "prediction skips and resizes frames. Set with_flow")

    def complete(
        self, sample: SampleArrays, clip: ClipPair, positions: Sequence[int], rng: np.random.Generator | None
    ) -> SampleArrays:
        """Return a sample with degraded input frames and their further entries.

        Args:
            positions: The positions of the input frames in the clip.
            rng: Generator of a training sample; None in a test, where a frame is degraded alike in all samples.
        """
        entries = self._entries(self._indices[clip.name], positions) if self._clips else {}
        if self.degradations is None:
            return sample | entries
        frames = dict(zip(positions, sample["lq"], strict=True))

        def read(position: int, _: Region | None) -> Planes:
            whole: Planes = frames[position]
            return whole

        sources = [[position] for position in positions]
        if rng is None:
            keys = [f"{clip.name}/{clip.main.files[position]}" for position in positions]
            degraded = self.degradations.degrade_whole(read, sources, self.size, clip.name, keys)
        else:
            degraded, _ = self.degradations.degrade_crop(read, sources, self.size, Region(0, 0, *self.size), rng)
        lq = stacked([frame.lq for frame in degraded])
        targets = sample["gt"].reshape(-1, *sample["gt"].shape[-3:])
        gt = without_single_time(stacked([self.degradations.ground_truth(target) for target in targets]))
        return sample | {"lq": lq, "gt": gt} | self.degradations.drawn_maps(degraded) | entries

    def _entries(self, index: int, positions: Sequence[int]) -> dict[str, Planes]:
        """Return the further entries of frames; maps are resized like the frames."""
        resize = partial(cv2.resize, dsize=self.size[::-1], interpolation=cv2.INTER_AREA)
        entries = {}
        for extra in self.extras:
            if extra.factor is None:
                entries[extra.name] = extra.of_frames(index, positions)
                continue
            maps = (np.ascontiguousarray(extra.read(index, position).transpose(1, 2, 0)) for position in positions)
            entries[extra.name] = extra.stack([in_groups(resize, each).transpose(2, 0, 1) for each in maps])
        return entries

    def _find(self, roots: Sequence[ExtraRoot]) -> list[Clip]:
        [root] = roots
        paths = root.names_by(self._own_name)
        alone = len(self._clips) == 1
        return [root.of_clip(paths.get(clip.name, clip.name), clip, alone=alone) for clip in self._clips]
