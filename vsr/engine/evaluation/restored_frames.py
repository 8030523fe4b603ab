"""``vsr test --restored``: find and read the frames that another program has restored.

The results are named after the folder of the frames. ``ShiftWatch`` detects frames that are shifted in time against GT,
which happens when that program drops or repeats the first frame.
"""

import itertools
import logging
import math
from collections import defaultdict, deque
from collections.abc import Generator, Mapping, Sequence
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional

from vsr.config import Options
from vsr.config.findings import found
from vsr.data.files.folders import is_litter, kind_of
from vsr.data.files.picture_files import PicturesAndArrays, frame_names
from vsr.data.grey import luma, studio_luma
from vsr.data.sample import to_float
from vsr.engine.evaluation.sets import LoadedSet
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.arrays import ArrayRules, Axes, array_header
from vsr.media.images import Frame, quick_header
from vsr.media.reader import count_frames, read_pictures
from vsr.models.restoration import Batch
from vsr.processes import dist
from vsr.reports.measured import read_about
from vsr.runs.origin import digest_of
from vsr.utils.names import PICTURES
from vsr.utils.text import amount, and_more, natural_key

log = logging.getLogger(__name__)

VIEWS = ("_L", "_R")  # as vsr saves a stereo pair

# For ``ShiftWatch``:
MOST_FRAMES = 5  # the largest shift that is tried, in both directions
SIDE = 96  # pixels; the short side of frames is reduced to about this, which removes most noise but keeps the motion
FLOOR = 1e-5  # added to each mean squared error, so that rounding cannot decide between equal frames
LEAST_CONTRAST = 1e-3  # standard deviation; flatter frames are not amplified further
# A clip is shifted if a neighbouring GT frame matches much better in most frames, or slightly better in nearly all.
LARGE_GAIN = 1.0  # dB, averaged over the frames
SMALL_GAIN = 0.1
LEAST_SIGMAS = 3  # the significance that the sign test needs for a small gain


class Video:
    """Reads frames by their number; consecutive ones are decoded in one pass."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._frames: Generator[Any] | None = None
        self._next = 0

    def read(self, number: int) -> Frame:
        """Return a frame as RGB (h, w, 3)."""
        if self._frames is None or number != self._next:
            self.close()
            self._frames = read_pictures(self.path, number, deep=True)
        self._next = number + 1
        frame: Frame | None = next(self._frames, None)
        if frame is None:
            raise ValueError(f"{self.path}: expected frame {number}, but the video ends before. Write it again.")
        return frame[..., ::-1]

    def close(self) -> None:
        if self._frames is not None:
            self._frames.close()


class RestoredFrames:
    """Takes the place of the network for one set: maps a batch to the other program's frames.

    Args:
        root: A folder with the set's images, or with one folder, video or array per clip. It may also be the only clip.
        stereo: Each sample is a pair.

    Raises:
        ValueError, FileNotFoundError: A frame is missing, or the names are ambiguous.
    """

    def __init__(self, root: Path, test_set: LoadedSet, *, stereo: bool) -> None:
        self.scale = test_set.scale
        self.views = VIEWS if stereo else ("",)
        self.to_grey = studio_luma if test_set.section.dataset.args.get("color") == "y" else luma
        self.places: dict[str, tuple[Path, int | None]] = {}  # by key: the file, and the number of a video's frame
        self.shift_watch = ShiftWatch()
        self._video: Video | None = None
        self._files = PicturesAndArrays(test_set.results_reading)

        clips = _names_by_clip(test_set.dataset)
        for clip, frames in clips.items():
            source = _source_of(root, clip, test_set, is_only_clip=len(clips) == 1)
            names = [frame + view for frame in frames for view in self.views]
            if source.is_dir():
                in_order = bool(clip) and not stereo
                places = [(file, None) for file in _matching_files(source, names, in_order=in_order)]
            elif _is_array(source):
                places = self._array_frames(source, len(names))
            elif self._files.keeps_bands:
                raise ValueError(
                    f"{source}: expected pictures or arrays for color: bands, got a video. Save the frames in a folder."
                )
            else:
                places = _video_frames(source, len(names))  # type: ignore[assignment]
            self.places |= {f"{clip}/{name}".lstrip("/"): place for name, place in zip(names, places, strict=True)}

    def _array_frames(self, file: Path, count: int) -> list[tuple[Path, None]]:
        found = self._files.frame_count(file) or 1
        if found != count:
            raise ValueError(
                f"{file}: expected the {count} frames that are measured, got {found}. Restore exactly these."
            )
        return [(file / name, None) for name in frame_names(count)]

    def __call__(self, batch: Batch) -> Tensor:
        """Return the frames (1, t, c, h, w) of a prepared batch of one sample, in [0, 1]."""
        key = batch["key"][0]
        keys = [f"{key}/{name[0]}" for name in batch["frames"]] if "frames" in batch else [key]
        pictures = batch["gt"] if "gt" in batch else batch["lq"]
        is_grey = pictures.shape[-3] == len(self.views) and not self._files.keeps_bands
        height, width = (self.scale * side for side in batch["lq"].shape[-2:])
        frames = []
        for key in keys:
            views = [self._read(key + view, height, width, grey=is_grey) for view in self.views]
            frames.append(torch.cat(views))
            if self._files.keeps_bands and "gt" in batch and len(frames[-1]) != pictures.shape[-3]:
                expected = amount(pictures.shape[-3], "band")
                raise ValueError(f"{self.places[key][0]}: expected {expected} like GT, got {len(frames[-1])}.")
        if "gt" in batch and "interval" not in batch:  # skip forecasts: a poor one resembles earlier frames
            for key, frame, gt in zip(keys, frames, pictures.reshape(-1, *pictures.shape[-3:]), strict=True):
                self.shift_watch.add(key, frame, gt)
        return torch.stack(frames)[None]

    def _read(self, key: str, height: int, width: int, *, grey: bool) -> Tensor:
        path, number = self.places[key]
        picture = self._picture(path, number)
        # vsr cuts GT to a multiple of the scale, at the bottom and on the right.
        if not (0 <= picture.shape[0] - height < self.scale and 0 <= picture.shape[1] - width < self.scale):
            got = f"{picture.shape[1]}x{picture.shape[0]}"
            raise ValueError(f"{path}: expected {width}x{height}, the size of GT for {key}, got {got}.")
        planes = torch.from_numpy(np.ascontiguousarray(picture[:height, :width].transpose(2, 0, 1)))
        if not grey:
            return to_float(planes)
        if number is None and self._is_grey(path):  # it is the luma already
            return to_float(planes[:1])
        return to_float(self.to_grey(planes))

    def _is_grey(self, path: Path) -> bool:
        array = self._files.source(str(path)).header
        if array is not None:
            return array.bands == 1
        header = quick_header(path)
        return header is not None and header.grey

    def _picture(self, path: Path, number: int | None) -> Frame:
        if number is None:
            return self._files.read(str(path), None)
        if self._video is None or self._video.path != path:
            self.close()
            self._video = Video(path)
        return self._video.read(number)

    def close(self) -> None:
        if self._video is not None:
            self._video.close()


def find_restored(root: Path, test_sets: Sequence[LoadedSet], *, stereo: bool) -> dict[str, RestoredFrames]:
    """Return the frames of each set that ``root`` has, by the key of its section.

    Raises:
        ValueError, FileNotFoundError: It has none of the sets, or only a part of one.
    """
    if not root.exists():
        raise FileNotFoundError(f"--restored: expected a folder or a video, found no {root}.")
    if (root / PICTURES).is_dir():  # the results of vsr or BasicSR
        root = root / PICTURES
    sources = {test_set.key: source for test_set in test_sets if (source := _named(root, test_set.name, test_set))}
    if not sources and len(test_sets) > 1:
        names = and_more([test_set.name for test_set in test_sets], 8)
        raise ValueError(f"{root}: expected a folder for at least one of the sets {names}, found none. Name it so.")
    sources = sources or {test_sets[0].key: root}
    if skipped := [test_set.name for test_set in test_sets if test_set.key not in sources]:
        log.info("%s: has no folder for %s; these sets are skipped", root, and_more(skipped, 8))
    found = [test_set for test_set in test_sets if test_set.key in sources]
    return {test_set.key: RestoredFrames(sources[test_set.key], test_set, stereo=stereo) for test_set in found}


def _names_by_clip(dataset: Any) -> dict[str, list[str]]:
    """Return the names of the measured frames in their order, by clip or subfolder; '' is the set's root."""
    if hasattr(dataset, "frame"):  # its samples are whole clips
        clips = zip(dataset.keys, dataset.clips.clips, strict=True)
        return {key: [clip.frame(number) for number in range(len(clip))] for key, clip in clips}
    first = dataset[0]
    if "interval" in first and "frames" in first:  # several frames are predicted
        return dict.fromkeys(dataset.keys, first["frames"])
    names: dict[str, list[str]] = {}
    for key in dataset.keys:
        clip, _, name = key.rpartition("/")
        names.setdefault(clip, []).append(name)
    return names


def _named(folder: Path, name: str, test_set: LoadedSet) -> Path | None:
    """Return the subfolder, the video or the array with this name."""
    path = folder / name
    if path.is_dir():
        return path
    if not path.parent.is_dir():
        return None
    named = [file for file in sorted(path.parent.iterdir()) if file.stem == path.name]
    videos = [file for file in named if kind_of(file) == "video"]
    videos = videos or [file for file in named if _is_clip_array(file, test_set.results_reading.arrays.axes or "hwc")]
    if len(videos) > 1:
        found = and_more([file.name for file in videos])
        raise ValueError(f"{path.parent}: expected one video for {name}, got {found}. Move the others away.")
    return videos[0] if videos else None


def _is_array(file: Path) -> bool:
    return file.suffix.lower() in ARRAY_SUFFIXES


def _is_clip_array(file: Path, axes: Axes) -> bool:
    try:
        return _is_array(file) and array_header(file, ArrayRules(axes=axes)).frames is not None
    except ValueError:  # such as a picture that only looks like an array by its suffix
        return False


def _source_of(root: Path, clip: str, test_set: LoadedSet, *, is_only_clip: bool) -> Path:
    source = _named(root, clip, test_set) if clip else root
    if source is None and is_only_clip:
        return root
    if source is None:
        raise FileNotFoundError(f"{root}: expected a folder or a video for the clip {clip}, found none.")
    return source


def _video_frames(video: Path, count: int) -> list[tuple[Path, int | None]]:
    found = count_frames(video)
    if found != count:
        raise ValueError(f"{video}: expected the {count} frames that are measured, got {found}. Restore exactly these.")
    return [(video, number) for number in range(count)]


def _matching_files(folder: Path, names: Sequence[str], *, in_order: bool) -> list[Path]:
    """Return the picture for each name; the file names may all have the same prefix and suffix.

    Args:
        in_order: Pictures with other names are accepted if their number fits.
    """
    there = [file for file in folder.iterdir() if not is_litter(file.name)]
    pictures = [file for file in there if kind_of(file) == "image"]
    if len(pictures) < len(names):  # otherwise, .npy files beside the images are something else, such as flows
        pictures = [file for file in there if kind_of(file) == "image" or _is_array(file)]
    files = {file.stem: file for file in pictures}
    if len(files) < len(pictures):
        twice = next(file for file in pictures if files[file.stem] != file)
        raise ValueError(f"{folder}: expected one picture {twice.stem}, got {twice.name} and {files[twice.stem].name}.")

    affixes = [("", "")] if all(name in files for name in names) else _common_affixes(names, files)
    if len(affixes) > 1:
        examples = and_more([prefix + names[0] + suffix for prefix, suffix in affixes])
        raise ValueError(f"{folder}: expected the pictures of one method, got {examples}. Move the others away.")
    if affixes:
        prefix, suffix = affixes[0]
        return [files[prefix + name + suffix] for name in names]
    if in_order and len(files) == len(names):
        ordered = [files[stem] for stem in sorted(files, key=natural_key)]
        log.info("%s: has other names than GT, so their order counts: %s is %s", folder, ordered[0].name, names[0])
        return ordered
    missing = [name for name in names if not any(name in stem for stem in files)] or names
    raise FileNotFoundError(
        f"{folder}: expected {len(names)} pictures named as GT, found none for {and_more(missing)}."
    )


def _common_affixes(names: Sequence[str], files: Mapping[str, Path]) -> list[tuple[str, str]]:
    """Return each (prefix, suffix) for which every name has a file PREFIX + NAME + SUFFIX."""
    affixes = []
    for stem in sorted(files):
        prefix, found, suffix = stem.partition(names[0])
        if found and all(prefix + name + suffix in files for name in names):
            affixes.append((prefix, suffix))
    return affixes


def place_digest(restored: Path) -> str:
    """Return the hash of the frames' path. The results store it in place of the hash of a network's weights."""
    return digest_of(str(restored.resolve()))


def place_name(restored: Path) -> str:
    """Return the last two parts of the path, such as 'vrt/results'. The last part alone is often ambiguous."""
    return "/".join(_parts(restored.resolve())[-2:])


def results_name(restored: Path, options: Options) -> str:
    """Return a name for the results folder that overwrites no results of a network or of other frames.

    It is the name of the frames' folder or video, prefixed by as many parent folders as make it unique.
    """
    place = restored.resolve()
    parts = _parts(place.with_suffix("") if place.is_file() else place)
    names = ["_".join(parts[-count:]) for count in range(1, len(parts) + 1)]
    if names[0] == "results" and len(names) > 1:  # results/results would name no program
        del names[0]
    numbered = (f"{names[0]}_{number}" for number in itertools.count(2))
    root = Path(options.path.results_root)
    for name in itertools.chain(names, numbered):
        is_of_network = (root / name).exists() and not read_about(root / name).get("restored_by")
        chosen = f"{name}_restored" if is_of_network or name == options.name else name
        if not _has_other_results(root / chosen, place_digest(restored)):
            return chosen
    raise AssertionError("the numbers do not end")


def _parts(place: Path) -> tuple[str, ...]:
    """Return the parts of an absolute path without its root or drive."""
    return place.parts[1:] or ("restored",)


def _has_other_results(folder: Path, digest: str) -> bool:
    origins = read_about(folder).get("origins")
    if not isinstance(origins, dict):
        return False
    return any(isinstance(origin, dict) and origin.get("weights") != digest for origin in origins.values())


@dataclass
class _Fit:
    """How much better the frames of a clip fit GT at one shift than without it.

    Args:
        gain: The gain in PSNR, in dB, summed over the frames.
        better: The number of frames that fit better.
        worse: The number of frames that fit worse. A frame that GT repeats counts as neither.
    """

    gain: float = 0.0
    better: int = 0
    worse: int = 0

    def add(self, other: "_Fit") -> None:
        self.gain += other.gain
        self.better += other.better
        self.worse += other.worse

    @property
    def is_clear(self) -> bool:
        frames = self.better + self.worse
        if self.gain >= LARGE_GAIN * frames and self.better >= 2 * max(self.worse, 1):
            return True
        return self.gain > SMALL_GAIN * frames and self.better - self.worse >= LEAST_SIGMAS * math.sqrt(frames)


@dataclass(frozen=True)
class _Frame:
    """Small grey copies of a restored frame and of its GT, and the error between them."""

    restored: Tensor
    gt: Tensor
    error: float


class ShiftWatch:
    """Detects a temporal shift by comparing each restored frame with neighbouring GT frames, at a small size."""

    def __init__(self) -> None:
        self._clip: str | None = None
        self._recent: deque[_Frame] = deque(maxlen=MOST_FRAMES)  # the newest first
        self._fits: dict[tuple[str, int], _Fit] = defaultdict(_Fit)  # by clip and shift; positive: late

    def add(self, key: str, restored: Tensor, gt: Tensor) -> None:
        """Take the next frame (c, h, w) of the set and its GT, both in [0, 1]."""
        if restored.shape[-2:] != gt.shape[-2:]:  # the metrics report that
            return
        restored, gt = _small(restored), _small(gt)
        clip = key.rpartition("/")[0]
        if clip != self._clip or (self._recent and self._recent[0].gt.shape != gt.shape):
            self._clip = clip
            self._recent.clear()
        frame = _Frame(restored, gt, _error(restored, gt))
        for distance, earlier in enumerate(self._recent, start=1):
            self._fits[clip, distance].add(_fit(frame, earlier.gt))
            self._fits[clip, -distance].add(_fit(earlier, gt))
        self._recent.appendleft(frame)

    def shifts(self) -> dict[str, int]:
        """Return by how many frames each shifted clip is late; negative: early. Every process calls it."""
        fits: dict[tuple[str, int], _Fit] = defaultdict(_Fit)
        for share in dist.gather_json([[*place, *astuple(fit)] for place, fit in self._fits.items()]):
            for clip, shift, *values in share:
                fits[clip, shift].add(_Fit(*values))
        clear = sorted((fit.gain, clip, shift) for (clip, shift), fit in fits.items() if fit.is_clear)
        return {clip: shift for _, clip, shift in clear}  # the largest gain of a clip comes last

    def check(self, set_name: str) -> str:
        """Refuse shifted clips, or describe them if ``accept`` allows them; '' without a shift. All ranks call it."""
        shifts = self.shifts()
        if not shifts:
            return ""
        finding = _finding(set_name, shifts)
        found(
            "shifted_frames",
            f"--restored: the frames are shifted in time against GT, which lowers their values: {finding}. "
            "Check whether the other program drops or repeats frames at the start, and align them",
        )
        return finding


def _finding(set_name: str, shifts: Mapping[str, int]) -> str:
    parts = []
    for clip, shift in sorted(shifts.items()):
        or_more = " or more" if abs(shift) == MOST_FRAMES else ""
        name = f"{set_name}/{clip}" if clip else set_name
        parts.append(f"{name} is {amount(abs(shift), 'frame')}{or_more} {'late' if shift > 0 else 'early'}")
    return and_more(parts)


def _small(frame: Tensor) -> Tensor:
    """Return a small grey frame with mean 0 and std 1, so that a darker output does not seem shifted in a fade."""
    shortest = min(frame.shape[-2:])
    factor = min(max(shortest // SIDE, 2), shortest)
    small = functional.avg_pool2d(frame.float().mean(0, keepdim=True), factor).cpu()
    return (small - small.mean()) / small.std(correction=0).clamp(min=LEAST_CONTRAST)


def _error(restored: Tensor, gt: Tensor) -> float:
    return float(functional.mse_loss(restored, gt)) + FLOOR


def _fit(frame: _Frame, other_gt: Tensor) -> _Fit:
    gain = 10 * math.log10(frame.error / _error(frame.restored, other_gt))
    return _Fit(gain, better=int(gain > 0), worse=int(gain < 0)) if math.isfinite(gain) else _Fit()
