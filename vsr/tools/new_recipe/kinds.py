"""Tell clips from photos by the names and the sizes of their files. Many libraries have both."""

import itertools
import os
import re
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from vsr.data.files.folders import noted, walk
from vsr.data.files.part_names import whole_name
from vsr.data.files.roots import absolute, holds_lmdb, in_order, stem
from vsr.data.files.scenes import scene_ranges
from vsr.data.files.storage import Storage
from vsr.data.inspect.pairing.roles import pairs_among
from vsr.media.reader import estimated_frames
from vsr.tools.new_recipe.parts import Part
from vsr.tools.prepare.scan.folder import LIST, scan_folder
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_files

FRAMES_PER_PHOTO = 25  # a second of video shows about as much as a photo
SAMPLED_FOLDERS = 24  # from which the kind of a large library is guessed
JUDGED_FOLDERS = 500  # with up to this many folders, each is checked even if the sample has no photos
COMPARED_PAIRS = 5  # pairs of neighbouring images whose sizes are compared in each folder
SHORTEST_LONE_CLIP = 8  # frames; a single shorter clip cannot be split into training and validation
NUMBER = re.compile(r"\d+")
_OF_A_CAMERA = re.compile(r"_?(IMG|DSC[A-Z]?|MG|PXL|PICT|GOPR)_?\d|P\d{7}")  # the name of a photo, as in DCF
_OF_PHOTOS = re.compile("photo|picture", re.IGNORECASE)
_OF_FRAMES = re.compile("frame|clip|video|film|movie|scene|shot|seq", re.IGNORECASE)


class Content(NamedTuple):
    """The names of the images in each folder, in order, and the videos; the paths are absolute."""

    folders: Mapping[Path, Sequence[str]]
    videos: Sequence[Path]


@dataclass(frozen=True)
class Guess:
    """Whether a root mostly holds 'clips' or 'photos', and which other content it has.

    Attributes:
        photo_folders: Among clips, the folders whose images are photos.
        videos: All video files.
        has_named_pairs: GT and LQ share their folders, as 01_GT_SRGB.png and 01_NOISY_SRGB.png do in SIDD.
    """

    kind: str
    photo_folders: frozenset[Path]
    videos: Sequence[Path]
    has_named_pairs: bool = False


def content_of(part: Part, storage: Storage) -> Content:
    """Return the images and videos in the GT of a part."""
    folders: dict[Path, Sequence[str]] = {}
    videos: list[Path] = []
    for root in map(absolute, part.gt):
        images, in_root = ({}, [root]) if root.is_file() else _content(root, storage)
        folders |= {folder: names for folder, names in images.items() if not part.skips(folder)}
        videos += [video for video in in_root if not part.skips(video)]
    return Content(folders, videos)


def guess_kind(
    part: Part, content: Content, storage: Storage, kind: str | None = None, *, noisy: bool = False
) -> Guess:
    """Decide between clips and photos by how much there is of each.

    Args:
        kind: The user's --kind. 'videos' also takes the folders that look like frames, and 'frames' takes all folders.
        noisy: For --noisy, which needs frames. Irregular frame numbers are accepted, and doubt raises no error.

    Raises:
        ValueError: The only folder has numbered images of one size, and no name says what they are.
    """
    folders, videos = content
    if part.photos:  # only a list of photos can select them
        return Guess("photos", frozenset(), ())
    if not part.lq and _has_named_pairs(folders):  # the same holds for pairs that share a folder
        return Guess("photos", frozenset(), videos, has_named_pairs=True)
    if kind == "photos":
        return Guess("photos", frozenset(), videos)
    if kind == "frames":
        return Guess("clips", frozenset(), videos)
    sample = list(spread(list(folders), SAMPLED_FOLDERS))
    photo_folders = _photo_folders(part, storage, folders, sample, noisy=noisy)
    if kind is None and not (noisy or photo_folders or videos) and _is_bare_series(part, folders):
        [names] = folders.values()
        if len(names) < SHORTEST_LONE_CLIP:
            return Guess("photos", frozenset(), videos)
        raise ValueError(
            f"--data: expected names that tell frames from photos, got {len(names)} images of one size in "
            f"{part.gt[0].as_posix()}: {names[0]} to {names[-1]}. Add --kind frames if they are the frames of a video, "
            "or else --kind photos."
        )
    if kind is None and photo_folders:
        sampled_share = len(sample) / len(folders)
        photos = sum(len(folders[folder]) for folder in photo_folders)
        frames = sum(len(folders[folder]) for folder in sample) - photos
        frames += round(sampled_share * sum(map(_video_frames, videos)))
        are_covers = photos <= sampled_share * len(videos)
        if photos * FRAMES_PER_PHOTO > frames and not are_covers:
            return Guess("photos", frozenset(), videos)
    if photo_folders or len(folders) <= JUDGED_FOLDERS:
        photo_folders |= _photo_folders(part, storage, folders, list(folders.keys() - set(sample)), noisy=noisy)
    return Guess("clips", photo_folders, videos)


def used_as_gt(part: Part, content: Content, guess: Guess) -> Content:
    """Return only the content that can serve as GT for the guessed kind."""
    folders, videos = content
    if guess.has_named_pairs:
        return Content({folder: gt for folder, names in folders.items() if (gt := list(pairs_among(names)))}, ())
    if guess.kind == "photos":
        return Content(folders, ())
    roots = set(map(absolute, part.gt))
    clips = folders.keys() - roots  # data sets do not search the subfolders of a clip
    used = [folder for folder in folders if folder.parent not in clips and folder not in guess.photo_folders]
    return Content({folder: folders[folder] for folder in used}, videos)


def _content(path: Path, storage: Storage) -> tuple[dict[Path, Sequence[str]], list[Path]]:
    """Return the names of the images in each folder, in order, and the videos."""
    images: dict[Path, list[str]] = defaultdict(list)
    videos: list[Path] = []
    if holds_lmdb(path):
        for name in storage.images(str(path), "--data"):
            images[path / os.path.dirname(name)].append(os.path.basename(name))
    else:
        with noted():  # stay silent; the later search for the data reports the skipped files
            for folder, image_names, video_names in walk(path):
                images[folder] = image_names
                videos += [folder / name for name in sorted(video_names)]
    return {folder: in_order(names) for folder, names in sorted(images.items()) if names}, videos


def _is_bare_series(part: Part, folders: Mapping[Path, Sequence[str]]) -> bool:
    """Return whether all images lie in the root itself, and neither a name nor a scan says that they are frames."""
    root = absolute(part.gt[0])
    if list(folders) != [root] or scene_ranges(folders[root]) or (scan_folder(str(root)) / LIST).is_file():
        return False
    return not _OF_FRAMES.search(f"{_typed_names(part, root)}/{folders[root][0]}")


def _typed_names(part: Part, folder: Path) -> str:
    """Return a folder's path, starting at the last name of --data. The folders above say nothing about the data."""
    top = absolute(part.found_in or part.gt[0])
    return folder.relative_to(top.parent).as_posix() if folder.is_relative_to(top) else folder.name


def _has_named_pairs(folders: Mapping[Path, Sequence[str]]) -> bool:
    """Return whether most images of a sample of the folders pair up by their names."""
    files = [str(folder / name) for folder in spread(list(folders), SAMPLED_FOLDERS) for name in folders[folder]]
    return 2 * sum(1 + len(lq) for lq in pairs_among(files).values()) > len(files)


def _video_frames(video: Path) -> int:
    try:
        return estimated_frames(video) or FRAMES_PER_PHOTO
    except ValueError:  # it is reported with the other clips that cannot be used
        return 0


def _photo_folders(
    part: Part, storage: Storage, images: Mapping[Path, Sequence[str]], folders: Sequence[Path], *, noisy: bool
) -> frozenset[Path]:
    def has_frames(folder: Path) -> bool:
        names = images[folder]
        path = f"{_typed_names(part, folder)}/{names[0]}"
        if not _OF_FRAMES.search(path) and (_OF_PHOTOS.search(path) or _OF_A_CAMERA.match(names[0])):
            return False
        return _are_counted(names, evenly=not noisy) and _have_one_size(storage, folder, names)

    are_frames = map_files(has_frames, folders)
    return frozenset(folder for folder, is_clip in zip(folders, are_frames, strict=True) if not is_clip)


def _are_counted(names: Sequence[str], *, evenly: bool) -> bool:
    """Return whether most names differ from the next one only in their numbers, as f_01.png and f_02.png do.

    Args:
        evenly: The numbers must also rise by the same amount each time.
    """
    steps: Counter[tuple[int, ...]] = Counter()
    for one, other in itertools.pairwise(names):
        if NUMBER.split(one) == NUMBER.split(other):
            numbers = zip(NUMBER.findall(one), NUMBER.findall(other), strict=True)
            steps[tuple(int(second) - int(first) for first, second in numbers) if evenly else ()] += 1
    return 2 * max(steps.values(), default=0) >= len(names)


def _have_one_size(storage: Storage, folder: Path, names: Sequence[str]) -> bool:
    """Return whether most images of a sample have the size of the next one in their scene, and are no sub-images."""
    alike = []
    last_of_scenes = {scene[-1] for scene in scene_ranges(names)}
    for at in spread([at for at in range(len(names) - 1) if at not in last_of_scenes], COMPARED_PAIRS):
        try:
            size, next_size = (storage.size(str(folder / name)) for name in names[at : at + 2])
        except ValueError:  # a damaged file, which is reported later
            continue
        alike.append(size == next_size and not is_sub_image(stem(names[at]), size))
    return 2 * sum(alike) > len(alike)


def is_sub_image(name: str, size: tuple[int, int]) -> bool:
    """Return whether an image is a sub-image: it is square, and its name (without suffix) ends like 0001_s001."""
    return size[0] == size[1] and whole_name(name) != name
