"""Convert downloaded Charades and HumanEva into folders of frames, with lists of the clips.

    ROOT/Charades_v1_480_img/0A8CF/0000000.jpg          ROOT/image/S1_Box_1_(C1)/000000.jpg
    ROOT/train_list.csv  val_list.csv  test_list.csv    the same for the other parts

Charades: Sigurdsson et al., Hollywood in Homes, ECCV 2016. HumanEva: Sigal et al., IJCV 87, 2010.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from vsr.data.files.folders import SYSTEM_FOLDERS, walk
from vsr.data.files.roots import absolute, existing, stem
from vsr.data.files.video_cache import LOST_FRAMES, decode_video, open_video
from vsr.data.sets.prediction_lists import (
    Naming,
    Split,
    charades_name,
    humaneva_name,
    named_once,
    settle_lists,
    split_by_hash,
    split_by_scene,
)
from vsr.media.images import IMAGE_SUFFIXES, VIDEO_SUFFIXES, natural_key
from vsr.media.photo_files import check_quality
from vsr.prepare.jobs import images_in, run_jobs, target_folder
from vsr.utils.archives import safe_unpack
from vsr.utils.files import link_or_copy, way_to
from vsr.utils.provenance import FOLDER_RECORD
from vsr.utils.trash import remove_tree

UNPACKED = ".unpacked"  # in the output folder: unpacked files that are not converted yet
MAX_FILES = 20_000_000  # limit for an archive: Charades has 7 million frames


@dataclass(frozen=True)
class ClipJob:
    """A clip to create."""

    source: Path  # a video; or a folder of frames, which is moved if vsr has unpacked it, and otherwise linked
    target: Path
    digits: int  # number of digits in the names of a video's frames
    quality: int

    def run(self) -> None:
        if not self.source.is_dir():
            decode_video(self.source, self.target, digits=self.digits, suffix=".jpg", quality=self.quality, threads=1)
        elif UNPACKED in self.source.parts:
            self.source.rename(self.target)
        else:
            self.target.unlink(missing_ok=True)  # a broken link
            link_or_copy(self.target, way_to(self.source, self.target.parent))


def prepare_humaneva(
    root: str, *, quality: int = 95, shortest: int = 501, workers: int, dry_run: bool = False
) -> list[str]:
    """Create ROOT/image from the videos in ROOT/video, or anywhere in ROOT, and the lists if there are none.

    Existing clips are kept, and so is all of ROOT/image if another tool has created it completely.

    Args:
        quality: JPEG quality, 1 to 100.
        shortest: Minimum number of frames of a usable clip; shorter ones are counted.

    Returns:
        Lines that describe the result, or with dry_run the plan.
    """
    check_quality(quality)
    folder = existing(root, "root")
    if not folder.is_dir():
        raise ValueError(f"root: expected HumanEva's folder, got the file '{root}'.")
    found = _videos(folder / "video" if (folder / "video").is_dir() else folder)
    if not found:
        raise ValueError(f"root: expected videos ({' '.join(VIDEO_SUFFIXES)}) in '{root}/video', got none.")
    paths = named_once(map(str, found), lambda path: humaneva_name(stem(str(found[path]))), root=folder)
    clips = {name: Path(path) for name, path in paths.items()}
    lists = _Lists(folder, humaneva_name, split_by_scene)
    if _made_by_another(folder / "image", clips):
        return _finish(folder / "image", clips, lists, shortest, dry_run=dry_run)
    recipe = {"made_by": "prepare_humaneva", "quality": quality}
    with target_folder(folder / "image", recipe, sources=clips.values(), dry_run=dry_run) as target:
        jobs = [ClipJob(path, target / name, 6, quality) for name, path in clips.items()]
        return _make(jobs, target, lists, shortest, workers=workers, dry_run=dry_run)


def prepare_charades(
    source: str, root: str, *, quality: int = 95, shortest: int = 501, workers: int, dry_run: bool = False
) -> list[str]:
    """Create ROOT/Charades_v1_480_img from an archive or folder of videos or frames, and the lists if there are none.

    Videos are decoded. Existing frames are used: those of an archive are unpacked, folders are linked.

    Args:
        source: Charades_v1_480.zip, Charades_v1_rgb.tar or similar; or a folder with their content.
        root: Folder of Charades, created if necessary.

    The other arguments are as in ``prepare_humaneva``.
    """
    check_quality(quality)
    path = existing(source, "source")
    folder = absolute(root)
    if path.suffix.lower() in (*VIDEO_SUFFIXES, *IMAGE_SUFFIXES):
        raise ValueError(f"source: expected a folder, or a zip or tar archive, got the file '{source}'.")
    packed = path.is_file()
    names = safe_unpack(path, folder, max_members=MAX_FILES, dry_run=True) if packed else _files(path)
    found, kind = _clips_among(names, source)
    recipe = {"made_by": "prepare_charades", "of": kind, "quality": quality if kind == "videos" else None}
    videos = [path / below for below in found.values()] if kind == "videos" and not packed else []
    with target_folder(folder / "Charades_v1_480_img", recipe, sources=videos, dry_run=dry_run) as target:
        missing = {below for name, below in found.items() if not (target / name).exists()}
        if packed:
            if not dry_run and missing:

                def wanted(name: str) -> bool:
                    return (name if kind == "videos" else name.rpartition("/")[0]) in missing

                safe_unpack(path, target / UNPACKED, wanted=wanted, max_members=MAX_FILES)
            path = target / UNPACKED
        jobs = [ClipJob(path / below, target / name, 7, quality) for name, below in found.items()]
        lists = _Lists(folder, charades_name, split_by_hash)
        return _make(jobs, target, lists, shortest, workers=workers, dry_run=dry_run)


# --- finding clips -------------------------------------------------------------------------------


def _videos(root: Path) -> dict[str, str]:
    """Return the paths of all videos, each with its path relative to the root."""
    found = [folder / name for folder, _, videos in walk(root) for name in videos]
    found.sort(key=lambda path: natural_key(str(path)))
    return {str(path): path.relative_to(root).as_posix() for path in found}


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


class _Lists(NamedTuple):
    """The folder of a data set's lists, and its rules for them."""

    root: Path
    naming: Naming
    split: Split


def _make(
    jobs: Sequence[ClipJob], target: Path, lists: _Lists, shortest: int, *, workers: int, dry_run: bool
) -> list[str]:
    """Create missing clips, then the lists."""
    missing = [job for job in jobs if not job.target.exists()]
    lines = [f"{target}: {len(jobs)} clips, {len(missing)} {'to create' if dry_run else 'created now'}"]
    known = {job.target.name for job in jobs}
    if target.is_dir():
        known |= {path.name for path in _folders(target)}
    # Report errors in the lists before hours of work.
    settle_lists(lists.root, known, lists.naming, lists.split, dry_run=True)
    if not dry_run:
        for leftover in target.glob(".part.*"):  # left by a killed run: a clip, or vsr.json
            if leftover.is_dir():
                remove_tree(leftover)
            else:
                leftover.unlink()
        run_jobs(ClipJob.run, missing, workers=workers, what=target.name, unit="clips")
        remove_tree(target / UNPACKED, ignore_errors=True)
    return lines + _finish(target, known, lists, shortest, dry_run=dry_run)


def _finish(target: Path, known: Collection[str], lists: _Lists, shortest: int, *, dry_run: bool) -> list[str]:
    """Write or check the lists, and count short clips; return lines about both."""
    lines = settle_lists(lists.root, known, lists.naming, lists.split, dry_run=dry_run)
    counts = [_frames(target / name) for name in known if (target / name).is_dir()]
    if short := sum(count < shortest for count in counts):
        lines.append(
            f"{short} of {len(counts)} clips have fewer than {shortest} frames (the longest has {max(counts)}): "
            "data sets skip clips with fewer than input_size x frame_interval + 1"
        )
    return lines
