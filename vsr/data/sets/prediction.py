"""Data sets for frame prediction: sequences of frames from whole clips, downscaled."""

import contextlib
import itertools
import logging
import math
import os
import sys
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar

import cv2
import numpy as np
import torch
from torch.utils.data import Dataset

from vsr.data.channels import as_rgb8, in_groups
from vsr.data.files.clips import Deinterlace, check_seed, used_range
from vsr.data.files.extras import ExtraOption
from vsr.data.files.folders import note_change
from vsr.data.files.images import open_storage
from vsr.data.files.listing import without_garbage_collection
from vsr.data.files.names import first_duplicate, gaps, log_left_out
from vsr.data.files.pairs import Pair, PairReader, require_memory
from vsr.data.files.reading import current_reading
from vsr.data.files.roots import Clip, existing, stem
from vsr.data.files.short_clips import listed, require_used
from vsr.data.files.video_cache import frames_of_video, list_frames, reserve_videos
from vsr.data.sample import Item, Sample, index_and_draw, naming, stacked
from vsr.data.sets.prediction_inputs import InputFrames
from vsr.data.sets.prediction_lists import (
    PARTITIONS,
    charades_name,
    humaneva_name,
    list_name,
    named_once,
    read_list,
    split_by_hash,
)
from vsr.media.images import Frame
from vsr.media.optical_flow import dis_flow
from vsr.registry import DATASETS
from vsr.utils.parallel_map import map_files
from vsr.utils.records import names_ahead
from vsr.utils.text import and_more, require_known

log = logging.getLogger(__name__)

INTERVAL, SIDE = 50, 64  # the defaults of frame_interval, and of W and H
SIZED_CLIPS = 32  # of which the log names the sizes
RECENT_BYTES = 64 << 20  # size of the cache of downscaled frames: neighbouring samples share most of theirs
MANY_VIDEOS = 100  # number of videos above which the log recommends preparing the frames


class _NextFrames(Dataset[Sample]):
    """Sequences of frames at equal distances, and the frame that follows each.

    With S = input_size and d = frame_interval, the item of a clip's frame t has

        lq   (S, 3, H, W)   frames t-(S-1)d, ..., t-d, t: the sentences of the memory, the last one being its query
        gt   (3, H, W)      frame t+d, the target
        key                 'clip/name of the target frame'
        interval            d, or what was drawn for it; says that gt follows lq
        flow (2, H, W)      with_flow: from t to t+d, (dx, dy) in pixels, float32, by DIS (``vsr.data.files.flow``)

    all of one size, so the scale is 1. Every frame t is an item for which all of them exist; a clip needs S*d + 1
    frames, and shorter ones are left out. A network that maps a window to one frame predicts gt from lq. What a
    memory that shall hold the target, too, has to be given is ``torch.cat([lq, gt[None]])``, the whole sequence in
    order; the difference to learn instead of the frame is ``gt - lq[-1]``, and the flow is that from ``lq[-1]``.

    With frames_ahead = N above 1, gt is (N, 3, H, W), the frames t+d, ..., t+Nd; flow is (N, 2, H, W), to each from the
    frame before; the key names the first of them, and ``frames`` is ahead_01, ahead_02 ... A clip needs (S+N-1)*d + 1
    frames.

    The partition train is a training set, an item of which is ``dataset[index, draw]``; the others are test sets,
    whose items are in order and the same at every time.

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

    folders: ClassVar[tuple[str, ...]]  # possible folders with clips in dataroot; the first existing one is used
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
        given = {"input_size": input_size, "frames_ahead": frames_ahead, "frame_interval": frame_interval}
        given |= {"W": W, "H": H}
        if samples_per_clip is not None:
            given["samples_per_clip"] = samples_per_clip
        for name, value in given.items():
            if value < 1:
                raise ValueError(f"{name}: expected 1 or more, got {value}.")
        self.partition, self.is_train, self.seed = partition, partition == "train", check_seed(seed)
        self.input_size, self.frame_interval = input_size, frame_interval
        self.frames_ahead = frames_ahead
        self._steps = input_size + frames_ahead - 1  # intervals from the first frame of a sample to its last
        self.random_interval = random_interval and self.is_train
        self.size = W, H
        self.with_flow = with_flow
        self.storage = open_storage(io_backend)
        self.reader = PairReader(storage=self.storage, scale=1)  # for checks of whole files; samples are downscaled
        self._recent: OrderedDict[str, Frame] = OrderedDict()
        self._cached: dict[str, Frame] = {}
        self._allow_gaps, self._frames, self._deinterlace = allow_gaps, frames, deinterlace
        self.clips = self._long_enough(self._chosen(dataroot, meta_info_file, io_backend))
        self._frame_bytes = W * H * self._pixel_bytes()
        self.sample_bytes = (self._steps + 1) * self._frame_bytes + 8 * W * H * frames_ahead * with_flow
        self._inputs = InputFrames(
            degradations, extra, self.clips, self.own_name, self.reader, (H, W), cache_data=cache_data
        )
        self.extras = self._inputs.extras
        self.sample_bytes += input_size * W * H * self.extras.bytes_per_lq_pixel
        self._keep = min((self._steps + 1) * frame_interval, RECENT_BYTES // self._frame_bytes)  # d samples in a row
        self._items = [self._queries(len(clip.files), samples_per_clip) for clip in self.clips]
        self._ends = np.cumsum([len(queries) for queries in self._items])
        self._report_changes()
        if cache_data:
            self._preload()

    def __len__(self) -> int:
        return int(self._ends[-1])

    @property
    def clip_names(self) -> list[str]:
        return [clip.name for clip in self.clips]

    @property
    def gt_files(self) -> list[str]:
        """The location of each clip, as sets that share a clip share frames; with ``frames``, the frames."""
        folders = [os.path.realpath(clip.folder) for clip in self.clips]
        if self._frames is None:
            return folders
        pairs = zip(folders, self.clips, strict=True)
        return [os.path.join(folder, file) for folder, clip in pairs for file in clip.files]

    @property
    def keys(self) -> list[str]:
        """The key of every item of a test set."""
        targets = ((clip, t + self.frame_interval) for clip, items in self._clip_items() for t in items)
        return [self._key(clip, target) for clip, target in targets]

    def named_pairs(self) -> list[tuple[str, Pair]]:
        """Return the key and the file of every frame of the clips, as ground truth."""
        sizes = [self.storage.size(clip.path(0)) for clip in self.clips]
        return [
            (self._key(clip, i), Pair(clip.path(i), None, size))
            for clip, size in zip(self.clips, sizes, strict=True)
            for i in range(len(clip.files))
        ]

    def __getitem__(self, item: Item) -> Sample:
        index, draw = index_and_draw(item, is_train=self.is_train)
        clip, query = self._locate(index)
        interval = self.frame_interval
        rng = np.random.default_rng((self.seed, draw, index))
        if self.random_interval:
            interval = int(rng.integers(1, self.frame_interval + 1))
        first, target = query - (self.input_size - 1) * interval, query + interval
        key = self._key(clip, target)
        positions = range(first, query + self.frames_ahead * interval + 1, interval)
        with naming(key):
            frames = [self._frame(clip.path(i)).transpose(2, 0, 1) for i in positions]
        lq, gt = stacked(frames).split((self.input_size, self.frames_ahead))
        sample = Sample(lq=lq, gt=gt.squeeze(0), key=key, interval=interval)  # a single target has no axis of time
        if self.frames_ahead > 1:
            sample["frames"] = names_ahead(self.frames_ahead)
        if self.with_flow:
            from_last = [as_rgb8(frame.transpose(1, 2, 0)) for frame in frames[self.input_size - 1 :]]
            flows = [dis_flow(*pair) for pair in itertools.pairwise(from_last)]
            sample["flow"] = torch.from_numpy(np.stack(flows)).squeeze(0)
        with naming(key):
            return self._inputs.complete(sample, clip, range(first, target, interval), rng if self.is_train else None)

    # --- selecting clips and frames --------------------------------------------------------------

    @staticmethod
    def own_name(name: str) -> str:
        """Return a clip's name in keys and lists, from its relative path."""
        raise NotImplementedError

    def _unlisted(self, names: Sequence[str], folder: Path) -> list[str]:
        """Return the clips of the partition if there are no lists at all."""
        raise NotImplementedError

    @without_garbage_collection()
    def _chosen(self, dataroot: str, meta_info_file: str | None, io_backend: Mapping[str, Any] | None) -> list[Clip]:
        """Return the partition's clips in natural order of their names, videos decoded."""
        root = existing(_as_written(dataroot), "dataroot")
        lmdbs = [f"{folder}.lmdb" for folder in self.folders if (io_backend or {}).get("type") == "lmdb"]
        below = [root / name for name in (*lmdbs, *self.folders)]
        place = next((path for path in below if path.exists()), root)
        found = self.storage.clips(str(place), "dataroot")
        by_name = named_once(found, self.own_name, root=place)
        # if dataroot is the folder of clips itself, the lists are beside it
        home = root.parent if place is root and root.name.removesuffix(".lmdb") in self.folders else root
        names = set(self._names(list(by_name), home, meta_info_file, place))
        chosen = {name: found[other] for name, other in by_name.items() if name in names}
        log_left_out(f"partition {self.partition}", by_name, chosen, "clips")
        if not chosen:
            raise ValueError(
                f"partition: expected clips of '{self.partition}' in '{place}', got none of its {len(found)}. "
                f"Name them in {list_name(self.partition)} or meta_info_file."
            )
        if (videos := sum(clip.is_video for clip in chosen.values())) > MANY_VIDEOS:
            log.warning(
                "dataroot: %d videos are decoded at full size into the cache. Faster: `vsr data prepare charades` and "
                "`vsr data prepare humaneva` extract their frames once, as JPEG, in several processes", videos,
            )  # fmt: skip
        lengths = {name: len(clip.files) for name, clip in chosen.items() if not clip.is_video}
        require_used(lengths, {}, self._frames, omit=f"remove them from {list_name(self.partition)} or meta_info_file")
        reserve_videos(
            [clip.folder for clip in chosen.values() if clip.is_video],
            whole=self._frames is None,
            deinterlace=self._deinterlace,
        )
        return [self._opened(name, clip) for name, clip in chosen.items()]

    def _names(self, known: list[str], home: Path, meta_info_file: str | None, place: Path) -> list[str]:
        """Return the names in the partition."""
        if meta_info_file is not None:
            file = existing(meta_info_file, "meta_info_file")
            if not file.is_file():
                raise ValueError(f"meta_info_file: expected a csv file, got the folder '{meta_info_file}'.")
            return read_list(file, dict.fromkeys(known), self.own_name, root=place)
        lists = {partition: home / list_name(partition) for partition in PARTITIONS}
        there = [path.name for path in lists.values() if path.is_file()]
        if not there:
            return self._unlisted(known, home)
        if not lists[self.partition].is_file():
            raise FileNotFoundError(
                f"partition: expected {list_name(self.partition)} beside {there[0]} in '{home}', got none. "
                "Add it, or set meta_info_file."
            )
        return read_list(lists[self.partition], dict.fromkeys(known), self.own_name, root=place)

    def _opened(self, name: str, clip: Clip) -> Clip:
        folder, files = clip.folder, clip.files
        if clip.is_video:  # with ``frames`` only these are decoded
            find = frames_of_video if self._frames is None else list_frames
            folder, files = find(clip.folder, deinterlace=self._deinterlace)
        if twice := first_duplicate(files):
            raise ValueError(f"{folder}: expected one image for each name, got {twice}. Remove one of them.")
        files = files[used_range(name, len(files), None, self._frames)]
        if clip.is_video and self._frames is not None:
            frames_of_video(clip.folder, int(stem(files[0])), int(stem(files[-1])), deinterlace=self._deinterlace)
        if not self._allow_gaps and not clip.is_video and (missing := gaps(files)):
            before, after, lost = missing[0]
            raise ValueError(
                f"{folder}: expected frames without a gap, since intervals are counted in frames, but {after} follows "
                f"{before}: {lost} missing; {len(missing)} gaps in total. Complete the clip, take it off the lists, or "
                "set allow_gaps: true."
            )
        shared = tuple(map(sys.intern, files))  # ten thousand clips share names such as 0000000.jpg
        return Clip(name, folder, shared, numbered=clip.numbered)

    def _long_enough(self, clips: list[Clip]) -> list[Clip]:
        needed = self._steps * self.frame_interval + 1
        several = self.frames_ahead > 1
        kept = [clip for clip in clips if len(clip.files) >= needed]
        if not kept:
            longest = max(clips, key=lambda clip: len(clip.files))
            usable = (len(longest.files) - 1) // self._steps
            ahead = f" and frames_ahead {self.frames_ahead}" * several
            advice = f"Lower it to {usable} or less." if usable else f"Lower input_size{' or frames_ahead' * several}."
            if not self.is_train and len(longest.files) > (self.input_size - 1) * self.frame_interval:
                advice += " To predict frames that do not exist yet, use `vsr restore`."
            raise ValueError(
                f"frame_interval: expected at most {usable} with input_size {self.input_size}{ahead}: the longest "
                f"of {len(clips)} clips, '{longest.name}', has {len(longest.files)} frames, and {needed} are needed "
                f"for {self.frame_interval}. {advice}"
            )
        if short := [clip.name for clip in clips if len(clip.files) < needed]:
            steps = "(input_size + frames_ahead - 1)" if several else "input_size"
            log.info(
                "%s: skipped %d of %d clips, which have fewer than %d frames (%s x frame_interval + 1): %s",
                self.partition, len(clips) - len(kept), len(clips), needed, steps, listed(short, 5),
            )  # fmt: skip
        return kept

    def _queries(self, total: int, count: int | None) -> Sequence[int]:
        """Return the frames t of a clip for which there are items."""
        first, possible = (self.input_size - 1) * self.frame_interval, total - self._steps * self.frame_interval
        if count is None or count >= possible:
            return range(first, first + possible)
        return [first + (2 * i + 1) * possible // (2 * count) for i in range(count)]  # the centres of equal parts

    def _clip_items(self) -> list[tuple[Clip, Sequence[int]]]:
        return list(zip(self.clips, self._items, strict=True))

    def _locate(self, index: int) -> tuple[Clip, int]:
        """Return the clip and the frame t of an item."""
        if not 0 <= index < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {index}.")
        number = int(np.searchsorted(self._ends, index, side="right"))
        items = self._items[number]
        return self.clips[number], items[index - int(self._ends[number]) + len(items)]

    @staticmethod
    def _key(clip: Clip, target: int) -> str:
        return f"{clip.name}/{stem(clip.files[target])}"

    # --- pixels ----------------------------------------------------------------------------------

    def _report_changes(self) -> None:
        """Log the resizing and the skipped frames. The defaults suit only the published sets."""
        is_own = not self.folders
        sizes = set()
        for clip in self.clips[:: math.ceil(len(self.clips) / SIZED_CLIPS)]:
            with contextlib.suppress(ValueError, OSError):  # reported when the frame is read
                sizes.add(self.storage.size(clip.path(0))[::-1])
        if others := sorted(sizes - {self.size}):
            before = and_more([f"{width}x{height}" for width, height in others], 3)
            text = (
                f"{self.partition}: frames of {before} are resized to {self.size[0]}x{self.size[1]}; W and H set this"
            )
            note_change(text, is_warning=is_own and self.size == (SIDE, SIDE))
        if (interval := self.frame_interval) > 1:
            text = (
                f"{self.partition}: the frames of a sample are {'up to ' * self.random_interval}{interval} frames "
                f"apart, so it skips {interval - 1} of {interval}; frame_interval: 1 takes each frame"
            )
            note_change(text, is_warning=is_own and interval == INTERVAL)

    def _pixel_bytes(self) -> int:
        """Return the size of a pixel in memory, and compare the bands of the clips."""
        for clip in self.clips:
            if current_reading().keeps_bands or self.storage.is_array(clip.path(0)):
                self.storage.size(clip.path(0))
        return self.storage.pixel_bytes

    def _frame(self, path: str) -> Frame:
        """Return a downscaled frame (H, W, c)."""
        if self._cached:
            return self._cached[path]
        if self.is_train:  # the next sample comes from elsewhere
            return self._reduced(path)
        frame = self._recent.pop(path, None)
        self._recent[path] = frame if frame is not None else self._reduced(path)  # now the most recent one
        while len(self._recent) > max(1, self._keep):
            self._recent.popitem(last=False)
        return self._recent[path]

    def _reduced(self, path: str) -> Frame:
        frame = self.storage.read(path)
        width, height = self.size
        if frame.shape[:2] == (height, width):
            return frame
        if frame.shape[2] == 3 and frame.strides[1] == 1:  # planes of a raw LMDB, which OpenCV interleaves slowly
            frame = cv2.merge([frame[..., channel] for channel in range(3)])  # type: ignore[assignment]
        return in_groups(lambda image: cv2.resize(image, self.size, interpolation=cv2.INTER_AREA), frame)

    def _preload(self) -> None:
        """Load all downscaled frames into memory; processes forked afterwards share them."""
        paths = [clip.path(i) for clip in self.clips for i in range(len(clip.files))]
        needed = self._frame_bytes * len(paths)
        require_memory(needed, f"{len(paths)} frames")
        make: Callable[[str], Frame] = lambda path: np.array(self._reduced(path))  # noqa: E731 (a copy: LMDBs give views)
        self._cached = dict(zip(paths, map_files(make, paths), strict=True))
        log.info("%s: loaded %d frames into memory, %.0f MB", self.partition, len(paths), needed / 1e6)


@DATASETS.register
class CharadesDataset(_NextFrames):
    """The Charades data set, for frame prediction. It reads the frames
    <dataroot>/Charades_v1_480_img/<clip>/<frame>.jpg, or the videos in <dataroot>/Charades_v1_480.

    Without csv lists 80 % of the clips train, 10 % validate and 10 % test, by a hash of the name: a clip's partition
    is the same on every machine, whatever other clips there are.
    """

    folders = ("Charades_v1_480_img", "Charades_v1_480", "Charades_v1_rgb")

    @staticmethod
    def own_name(name: str) -> str:
        return charades_name(name)

    def _unlisted(self, names: Sequence[str], folder: Path) -> list[str]:
        return split_by_hash(names)[self.partition]


@DATASETS.register
class HumanEvaDataset(_NextFrames):
    """The HumanEva data set, for frame prediction. It reads frames such as <dataroot>/image/S1_Box_1_(C1)/000000.jpg,
    or videos such as <dataroot>/video/S1/Box_1_(C1).avi.

    train_list.csv, val_list.csv and test_list.csv in <dataroot> name the clips of each partition, as
    S1_Box_1_(C1), S1/Box_1_(C1) or with .avi.
    """

    folders = ("image", "video")

    @staticmethod
    def own_name(name: str) -> str:
        return humaneva_name(name)

    def _unlisted(self, names: Sequence[str], folder: Path) -> list[str]:
        raise FileNotFoundError(
            f"partition: expected {list_name(self.partition)} in '{folder}', got none. Let "
            "`vsr data prepare humaneva` write the lists, or name one in meta_info_file."
        )


@DATASETS.register
class NextFrameDataset(_NextFrames):
    """Your own clips, for frame prediction. A clip is a folder of images or a video file, at any depth below
    <dataroot>. <dataroot> may also be a single clip.

    A clip's name is its path. The partition says whether the set trains. Without csv lists all clips belong to it:
    partitions have roots, meta_info_files or ``frames`` of their own.
    """

    folders = ()

    @staticmethod
    def own_name(name: str) -> str:
        return charades_name(name)

    def _unlisted(self, names: Sequence[str], folder: Path) -> list[str]:
        return list(names)


def _as_written(root: str) -> str:
    """Return the root, or the only folder beside it whose name differs only in upper and lower case."""
    path = Path(os.path.expanduser(root))
    if path.exists() or not path.parent.is_dir():
        return root
    alike = [other for other in path.parent.iterdir() if other.name.lower() == path.name.lower()]
    return str(alike[0]) if len(alike) == 1 else root
