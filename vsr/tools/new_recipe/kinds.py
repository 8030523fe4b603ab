"""Guess whether a folder holds clips or photos. Many libraries have both."""

import os
import statistics
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import cv2

from vsr.data.files.folders import noted, walk
from vsr.data.files.part_names import whole_name
from vsr.data.files.roots import absolute, holds_lmdb, in_order, stem
from vsr.data.files.scenes import scene_ranges
from vsr.data.files.storage import Storage
from vsr.data.inspect.pairing.roles import pairs_among
from vsr.media.reader import estimated_frames
from vsr.tools.new_recipe.parts import Part
from vsr.tools.prepare.scan.cuts import UNLIKE, Thumbnail, difference, thumbnail
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_files

FRAMES_PER_PHOTO = 25  # a second of video shows about as much as a photo
SAMPLED_FOLDERS = 24  # from which the kind of a large library is guessed
JUDGED_FOLDERS = 500  # of clips, up to which each one is looked at even if the sample has no photos
COMPARED_PAIRS = 5  # of neighbouring images in a folder
COARSE = (16, 12)  # width and height of a picture in which little noise is left
SAME_VIEW = 0.85  # the correlation of two such pictures


class Content(NamedTuple):
    """The names of the images in each folder, in order, and the videos; the paths are absolute."""

    folders: Mapping[Path, Sequence[str]]
    videos: Sequence[Path]


@dataclass(frozen=True)
class Guess:
    """What a root mostly holds, 'clips' or 'photos', and what it has besides.

    Attributes:
        photo_folders: Among clips, the folders whose images are unrelated.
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
        kind: The user's choice: 'photos'; 'videos', with the folders that look like frames; or 'frames', with all.
        noisy: Noise may hide all detail that two frames share.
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
    photo_folders = _photo_folders(storage, folders, sample, noisy=noisy)
    if kind is None and photo_folders:
        sampled_share = len(sample) / len(folders)
        photos = sum(len(folders[folder]) for folder in photo_folders)
        frames = sum(len(folders[folder]) for folder in sample) - photos
        frames += round(sampled_share * sum(map(_video_frames, videos)))
        are_covers = photos <= sampled_share * len(videos)
        if photos * FRAMES_PER_PHOTO > frames and not are_covers:
            return Guess("photos", frozenset(), videos)
    if photo_folders or len(folders) <= JUDGED_FOLDERS:
        photo_folders |= _photo_folders(storage, folders, list(folders.keys() - set(sample)), noisy=noisy)
    return Guess("clips", photo_folders, videos)


def used_as_gt(part: Part, content: Content, guess: Guess) -> Content:
    """Return the content without what cannot become GT of this kind."""
    folders, videos = content
    if guess.has_named_pairs:
        return Content({folder: gt for folder, names in folders.items() if (gt := list(pairs_among(names)))}, ())
    if guess.kind == "photos":
        return Content(folders, ())
    roots = set(map(absolute, part.gt))
    clips = folders.keys() - roots  # data sets do not search their subfolders
    return Content({folder: names for folder, names in folders.items() if folder.parent not in clips}, videos)


def _content(path: Path, storage: Storage) -> tuple[dict[Path, Sequence[str]], list[Path]]:
    """Return the names of the images in each folder, in order, and the videos."""
    images: dict[Path, list[str]] = defaultdict(list)
    videos: list[Path] = []
    if holds_lmdb(path):
        for name in storage.images(str(path), "--data"):
            images[path / os.path.dirname(name)].append(os.path.basename(name))
    else:
        with noted():  # the search for the data themselves reports what it skips
            for folder, image_names, video_names in walk(path):
                images[folder] = image_names
                videos += [folder / name for name in sorted(video_names)]
    return {folder: in_order(names) for folder, names in sorted(images.items()) if names}, videos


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
    storage: Storage, images: Mapping[Path, Sequence[str]], folders: Sequence[Path], *, noisy: bool
) -> frozenset[Path]:
    are_frames = map_files(lambda folder: _are_frames(storage, folder, images[folder], noisy=noisy), folders)
    return frozenset(folder for folder, is_clip in zip(folders, are_frames, strict=True) if not is_clip)


def is_sub_image(name: str, size: tuple[int, int]) -> bool:
    """Return whether a name without suffix is that of a sub-image, and the picture is square as those are."""
    return size[0] == size[1] and whole_name(name) != name


def _are_frames(storage: Storage, folder: Path, names: Sequence[str], *, noisy: bool) -> bool:
    """Return whether most images have the size of the next one and show the same scene."""
    changes = []
    last_of_scenes = {scene[-1] for scene in scene_ranges(names)}
    for at in spread([at for at in range(len(names) - 1) if at not in last_of_scenes], COMPARED_PAIRS):
        one, other = (str(folder / name) for name in names[at : at + 2])
        try:
            size = storage.size(one)
            if size == storage.size(other) and not is_sub_image(stem(names[at]), size):  # those overlap, too
                first, second = thumbnail(storage.read(one)), thumbnail(storage.read(other))
                changes.append(0.0 if noisy and _are_coarsely_equal(first, second) else difference(first, second))
            else:
                changes.append(1.0)
        except ValueError:  # a damaged file, which is reported later
            continue
    return bool(changes) and statistics.median(changes) < UNLIKE


def _are_coarsely_equal(one: Thumbnail, other: Thumbnail) -> bool:
    first, second = (cv2.resize(image, COARSE, interpolation=cv2.INTER_AREA) for image in (one, other))
    return bool(cv2.matchTemplate(first, second, cv2.TM_CCOEFF_NORMED).item() > SAME_VIEW)
