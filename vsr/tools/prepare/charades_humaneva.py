"""Convert downloaded Charades and HumanEva into folders of frames, with lists of the clips.

    ROOT/Charades_v1_480_img/0A8CF/0000000.jpg          ROOT/image/S1_Box_1_(C1)/000000.jpg
    ROOT/train_list.csv  val_list.csv  test_list.csv    the same for the other parts

Charades: Sigurdsson et al., Hollywood in Homes, ECCV 2016. HumanEva: Sigal et al., IJCV 87, 2010.
"""

import contextlib
import functools
import logging
import statistics
import tempfile
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import cv2

from vsr.data.files.folders import SYSTEM_FOLDERS, Skipped, unpack_hint, walk
from vsr.data.files.roots import absolute, existing, stem
from vsr.data.files.video_decoding import LOST_FRAMES, decode_video, open_video
from vsr.data.sets.prediction_clips import (
    PARTITIONS,
    Split,
    charades_name,
    humaneva_name,
    is_background,
    list_name,
    named_once,
    read_people,
    settle_lists,
    split_by_hash,
    split_by_people,
    split_by_scene,
)
from vsr.media.images import IMAGE_SUFFIXES, VIDEO_SUFFIXES, Frame, read_image
from vsr.media.photo_files import check_quality
from vsr.processes import logs
from vsr.tools.prepare.jobs import images_in, remove_all, run_jobs, target_folder
from vsr.utils.archives import safe_unpack
from vsr.utils.disk_space import announce_need, in_blocks, spread
from vsr.utils.files import flush_file, link_or_copy, read_text, temporary_beside, way_to
from vsr.utils.provenance import FOLDER_RECORD
from vsr.utils.text import amount, natural_key
from vsr.utils.trash import remove_tree

log = logging.getLogger(__name__)

MAX_FILES = 20_000_000  # limit for an archive: Charades has 7 million frames
SAMPLES = 12  # clips from which the size of all is estimated
RECIPE_SIZE = 64  # the recipes for prediction reduce the frames to 64x64
OFFICIAL_LISTS = ("Charades_v1_train.csv", "Charades_v1_test.csv")  # in Charades.zip; they name the people
SettleLists = Callable[..., list[str]]  # ``settle_lists`` with the folder and the rules of a data set

UNPACKED = ".unpacked"  # in the output folder: unpacked files that are not converted yet


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The arguments of both commands; see their help. Clips of fewer than ``shortest`` frames are reported."""

    workers: int
    dry_run: bool = False
    quality: int = 95
    size: int | None = None
    shortest: int = 501

    def __post_init__(self) -> None:
        check_quality(self.quality)
        if self.size is not None and self.size < 1:
            raise ValueError(f"size: expected 1 pixel or more, got {self.size}. The recipes need {RECIPE_SIZE}.")

    def recipe(self, **entries: Any) -> dict[str, Any]:
        return entries if self.size is None else entries | {"size": self.size}


def prepare_humaneva(root: str, **how: Any) -> list[str]:
    """Create ROOT/image from the videos in ROOT/video, or anywhere in ROOT, and the lists if there are none.

    Existing clips are kept, and so is all of ROOT/image if another tool has created it completely. ``how`` has the
    arguments of ``Settings``. Return lines that describe the result or the plan.
    """
    settings = Settings(**how)
    folder = existing(root, "root")
    if not folder.is_dir():
        raise ValueError(f"root: expected HumanEva's folder, got the file '{root}'.{unpack_hint(root)}")
    found = _videos(folder / "video" if (folder / "video").is_dir() else folder)
    paths = named_once(map(str, found), lambda path: humaneva_name(stem(str(found[path]))), root=folder)
    clips = _without_background({name: Path(path) for name, path in paths.items()}, folder)
    lists = functools.partial(settle_lists, folder, naming=humaneva_name, split=split_by_scene)
    if _made_by_another(folder / "image", clips):
        return _finish(folder / "image", clips, lists, settings)
    recipe = settings.recipe(made_by="prepare_humaneva", quality=settings.quality)
    with target_folder(folder / "image", recipe, sources=clips.values(), dry_run=settings.dry_run) as target:
        jobs = [ClipJob(path, target / name, 6, settings.quality, settings.size) for name, path in clips.items()]
        if missing := [job for job in jobs if not job.target.exists()]:
            _announce(target, missing, _mean_need(spread(missing, SAMPLES)))
        return _make(jobs, target, lists, settings)


def prepare_charades(source: str, root: str, **how: Any) -> list[str]:
    """Create ROOT/Charades_v1_480_img from an archive or folder of videos or frames; see ``prepare_humaneva``.

    Videos are decoded. Existing frames are used: those of an archive are unpacked, folders are linked.
    """
    settings = Settings(**how)
    path = existing(source, "source")
    folder = absolute(root)
    if path.suffix.lower() in (*VIDEO_SUFFIXES, *IMAGE_SUFFIXES):
        raise ValueError(f"source: expected a folder, or a zip or tar archive, got the file '{source}'.")
    lists = _charades_lists(folder, path)
    packed = path.is_file()
    names = safe_unpack(path, folder, max_members=MAX_FILES, dry_run=True, announce=False) if packed else _files(path)
    found, kind = _clips_among(names, source)
    encodes = kind == "videos" or settings.size is not None
    recipe = settings.recipe(made_by="prepare_charades", of=kind, quality=settings.quality if encodes else None)
    videos = [path / below for below in found.values()] if kind == "videos" and not packed else []
    with target_folder(folder / "Charades_v1_480_img", recipe, sources=videos, dry_run=settings.dry_run) as target:
        top = target / UNPACKED if packed else path
        job_for = functools.partial(ClipJob, digits=7, quality=settings.quality, size=settings.size)
        jobs = {below: job_for(top / below, target / name) for name, below in found.items()}
        missing = {below: job for below, job in jobs.items() if not job.target.exists()}
        if missing and (encodes or packed):
            unpacked = Need(path.stat().st_size / len(jobs), len(names) / len(jobs)) if packed else Need(0, 0)
            encoded = _mean_need_in_source(missing, path) if encodes else Need(0, 0)
            _announce(target, list(missing.values()), unpacked, encoded)
        if missing and packed and not settings.dry_run:
            _unpack_clips(path, missing, top)
        return _make(list(jobs.values()), target, lists, settings)


def _charades_lists(folder: Path, source: Path) -> SettleLists:
    """Return the function that makes the lists. It splits by actor if it finds the official CSV files.

    They may lie in the root, in the source, or beside the source.
    """
    places = [place / below for place in (folder, source, source.parent) for below in ("", "Charades")]
    official = next((place for place in places if all((place / name).is_file() for name in OFFICIAL_LISTS)), None)
    split: Split = split_by_hash
    if official:
        train, test = (read_people(official / name) for name in OFFICIAL_LISTS)
        split = functools.partial(split_by_people, train=train, test=test)

    def lists(known: Collection[str], *, dry_run: bool) -> list[str]:
        lines = settle_lists(folder, known, charades_name, split, dry_run=dry_run)
        file = folder / list_name("train")
        by_hash = set(split_by_hash(list(known))["train"])
        is_by_hash = set(read_text(file).split()[1:]) == by_hash if file.is_file() else not official
        if is_by_hash:
            fetch = "" if official else f"put {' and '.join(OFFICIAL_LISTS)} of Charades.zip into {folder}, "
            lines.append(
                f"these lists mix people. To keep them apart as the authors do, {fetch}delete the three lists, and run "
                "this again"
            )
        return lines

    return lists


def _unpack_clips(archive: Path, clips: Collection[str], folder: Path) -> None:
    """Unpack the videos, or the folders of frames, that have these paths in an archive."""

    def wanted(name: str) -> bool:
        return name in clips or name.rpartition("/")[0] in clips

    safe_unpack(archive, folder, wanted=wanted, max_members=MAX_FILES, announce=False)


class Need(NamedTuple):
    """The disk space and the number of files that a clip needs."""

    bytes: float
    files: float


@dataclass(frozen=True)
class ClipJob:
    """A clip to create.

    Args:
        source: A video, or a folder of frames. Frames that keep their size are moved if vsr has unpacked them, and
            otherwise linked.
        target: The folder of the clip.
        digits: The number of digits in the names of a video's frames.
        quality: The JPEG quality.
        size: The shorter side to which larger frames are reduced; None: they keep their size.
    """

    source: Path
    target: Path
    digits: int
    quality: int
    size: int | None = None

    def run(self) -> None:
        if not self.source.is_dir():
            change = functools.partial(reduced, size=self.size)
            decode_video(
                self.source, self.target, digits=self.digits, suffix=".jpg", quality=self.quality, threads=1,
                change=change,
            )  # fmt: skip
        elif self.size is not None:
            self._reduce_frames()
        elif UNPACKED in self.source.parts:
            self.source.rename(self.target)
        else:
            self.target.unlink(missing_ok=True)  # a broken link
            link_or_copy(self.target, way_to(self.source, self.target.parent))

    def _reduce_frames(self) -> None:
        """Write smaller copies of the frames into a folder that appears when it is complete."""
        partial = temporary_beside(self.target)
        remove_tree(partial, ignore_errors=True)  # left by a killed process
        partial.mkdir()
        for name in images_in(self.source):
            (partial / f"{stem(name)}.jpg").write_bytes(self._as_jpeg(self._read(name)))
        for file in partial.iterdir():
            flush_file(file)
        partial.rename(self.target)

    def _read(self, name: str) -> Frame:
        frame: Frame = cv2.cvtColor(read_image(self.source / name), cv2.COLOR_RGB2BGR)  # type: ignore[assignment]
        return frame

    def _as_jpeg(self, frame: Frame) -> bytes:
        return cv2.imencode(".jpg", reduced(frame, self.size), [cv2.IMWRITE_JPEG_QUALITY, self.quality])[1].tobytes()

    def estimate(self) -> Need:
        """Return the space that the frames will take, judged by the first one."""
        if not self.source.is_dir():
            with open_video(self.source) as (frames, count):
                first = next(frames, None)
            return Need(0, 0) if first is None else Need(count * in_blocks(len(self._as_jpeg(first))), count)
        names = images_in(self.source)
        return Need(len(names) * in_blocks(len(self._as_jpeg(self._read(names[0])))), len(names))


# --- the size of the frames ----------------------------------------------------------------------


def _mean_need_in_source(jobs: Mapping[str, ClipJob], source: Path) -> Need:
    """Estimate the space for one of these clips, which are named by their paths in a folder or an archive."""
    sample = spread(list(jobs), SAMPLES)
    if source.is_dir():
        return _mean_need([jobs[below] for below in sample])
    with tempfile.TemporaryDirectory() as folder, logs.muted(logging.INFO):
        _unpack_clips(source, sample, Path(folder))
        return _mean_need([replace(jobs[below], source=Path(folder, below)) for below in sample])


def _announce(target: Path, missing: Sequence[ClipJob], *of_a_clip: Need) -> None:
    size, files = (len(missing) * sum(values) for values in zip(*of_a_clip, strict=True))
    smaller = f"--size {RECIPE_SIZE} writes frames that are just large enough for the recipes"
    announce_need(target, size, amount(len(missing), "clip"), smaller if missing[0].size is None else "", files=files)


# --- finding clips -------------------------------------------------------------------------------


def _videos(root: Path) -> dict[str, str]:
    """Return the paths of all videos, each with its path relative to the root."""
    skipped = Skipped(root)
    found = [folder / name for folder, _, videos in walk(root, skipped=skipped) for name in videos]
    if not found:  # HumanEva-I comes as tar archives
        raise ValueError(
            f"root: expected videos ({' '.join(VIDEO_SUFFIXES)}) in '{root}', got none.{skipped.reasons()}"
        )
    found.sort(key=lambda path: natural_key(str(path)))
    return {str(path): path.relative_to(root).as_posix() for path in found}


def _without_background(clips: Mapping[str, Path], root: Path) -> dict[str, Path]:
    """Return HumanEva's clips without those of the empty room; raise ValueError if existing lists name these."""
    with_people = {name: video for name, video in clips.items() if not is_background(name)}
    if len(with_people) == len(clips):
        return with_people
    lists = [root / list_name(partition) for partition in PARTITIONS]
    if naming := [file for file in lists if file.is_file() and "background" in read_text(file).lower()]:
        raise ValueError(
            f"{', '.join(map(str, naming))}: expected videos of people, got also the empty room (Background), in which "
            "a copy of the last frame is a perfect prediction. Remove these lines."
        )
    if not with_people:
        raise ValueError(f"root: expected videos of people in '{root}', got only the empty room. Add S1, S2 or S3.")
    log.info("skipped %s of the empty room (Background)", amount(len(clips) - len(with_people), "video"))
    return with_people


def _files(root: Path) -> list[str]:
    return [
        (folder / name).relative_to(root).as_posix()
        for folder, images, videos in walk(root, descend_below_images=False)
        for name in [*images[:1], *videos]  # one image is sufficient to identify a clip
    ]


def _clips_among(names: Iterable[str], source: str) -> tuple[dict[str, str], str]:
    """Return the clips among files, by name, and whether they are 'videos' or 'frames' (folders of images)."""
    videos = []
    folders = {}
    for name in names:
        path = PurePosixPath(name)
        if any(part.startswith(".") or part.lower() in SYSTEM_FOLDERS for part in path.parts):
            continue
        if path.suffix.lower() in VIDEO_SUFFIXES:
            videos.append(name)
        elif path.suffix.lower() in IMAGE_SUFFIXES:
            folders[path.parent.as_posix()] = name
    if not videos and not folders:
        raise ValueError(f"source: expected videos or folders of frames in '{source}', got none. Check the path.")
    if videos and folders:
        raise ValueError(
            f"source: expected videos or frames in '{source}', got both: {videos[0]} and "
            f"{next(iter(folders.values()))}. Name a folder with only one kind."
        )
    if "." in folders:
        raise ValueError(f"source: expected a folder of frames for each clip, got {folders['.']} in '{source}' itself.")
    below = sorted(videos or folders, key=natural_key)
    found = named_once(
        below, lambda name: charades_name((stem(name) if videos else name).rpartition("/")[2]), root=source
    )
    return found, "videos" if videos else "frames"


def _made_by_another(target: Path, clips: Mapping[str, Path]) -> bool:
    """Return whether another tool has created all clips; raise ValueError if it has created only some."""
    if not target.is_dir() or (target / FOLDER_RECORD).exists() or not any(_frames(path) for path in _folders(target)):
        return False
    for name, video in clips.items():
        with open_video(video) as (_, expected):
            count = _frames(target / name)
        if count < max(1, expected - LOST_FRAMES):
            raise ValueError(
                f"{target}: expected the frames of all {len(clips)} videos, or a new folder, got {count} of {expected} "
                f"frames of '{name}', made by another tool. Move the folder away and run this again."
            )
    return True


def _folders(target: Path) -> list[Path]:
    return [path for path in target.iterdir() if path.is_dir() and not path.name.startswith(".")]


def _frames(folder: Path) -> int:
    return len(images_in(folder)) if folder.is_dir() else 0


# --- creating clips ------------------------------------------------------------------------------


def _make(jobs: Sequence[ClipJob], target: Path, lists: SettleLists, settings: Settings) -> list[str]:
    """Create missing clips, then the lists."""
    missing = [job for job in jobs if not job.target.exists()]
    lines = [f"{target}: {len(jobs)} clips, {len(missing)} {'to create' if settings.dry_run else 'created now'}"]
    known = {job.target.name for job in jobs}
    if target.is_dir():
        known |= {path.name for path in _folders(target)}
    # Report errors in the lists before hours of work.
    lists(known, dry_run=True)
    if not settings.dry_run:
        remove_all(target.glob(".part.*"))  # left by a killed run: a clip, or vsr.json
        run_jobs(ClipJob.run, missing, workers=settings.workers, what=target.name, unit="clips")
        remove_tree(target / UNPACKED, ignore_errors=True)
    return lines + _finish(target, known, lists, settings)


def _finish(target: Path, known: Collection[str], lists: SettleLists, settings: Settings) -> list[str]:
    """Write or check the lists, and count short clips; return lines about both."""
    lines = lists(known, dry_run=settings.dry_run)
    counts = [_frames(target / name) for name in known if (target / name).is_dir()]
    if short := sum(count < settings.shortest for count in counts):
        lines.append(
            f"{short} of {len(counts)} clips have fewer than {settings.shortest} frames "
            f"(the longest has {max(counts)}): data sets skip clips with fewer than input_size x frame_interval + 1"
        )
    return lines


def reduced(frame: Frame, size: int | None) -> Frame:
    """Downscale a frame so that its shorter side is at most ``size``. Use area interpolation, as the data sets do."""
    height, width = frame.shape[:2]
    if size is None or min(height, width) <= size:
        return frame
    factor = size / min(height, width)
    sides = round(width * factor), round(height * factor)
    return cv2.resize(frame, sides, interpolation=cv2.INTER_AREA)  # type: ignore[return-value]


def _mean_need(jobs: Sequence[ClipJob]) -> Need:
    """Return the mean space that these clips will take."""
    needs = []
    for job in jobs:
        with contextlib.suppress(ValueError, OSError):  # the job itself reports a damaged clip later
            needs.append(job.estimate())
    return Need(*map(statistics.fmean, zip(*needs or [Need(0, 0)], strict=True)))
