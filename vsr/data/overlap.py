"""Detect overlap between training and validation data."""

import filecmp
import functools
import hashlib
import itertools
import os
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from vsr.data.files.array_parts import glimpse
from vsr.data.files.clips import ClipSet
from vsr.data.files.images import Storage
from vsr.data.files.picture_files import RGB_BYTES
from vsr.data.files.roots import Clip, stem
from vsr.data.files.stereo_layouts import FOLDERS, MARKS
from vsr.data.known_files import KnownFiles, known_files, parts_of

COMPARED = 100  # maximum number of clips or folders with equal names, and of validation pictures, to compare by pixels
LOOKED_AT = 5000  # maximum number of training pictures to compare with them, whatever their names
DECODED = 50_000_000  # RGB pixels to decode for this, about a second
SAMPLED_BYTES = 4096  # of two files of one size, to compare before all others
# Names that do not distinguish pictures.
_VIEWS = {mark.strip("_").lower() for marks in (*MARKS, *FOLDERS) for mark in marks}


class _Frames(NamedTuple):
    """Images in the same folder, and their reader."""

    storage: Storage
    clip: Clip


class _Picture(NamedTuple):
    """An image of a set, or the middle frame of a clip, which represents it.

    Args:
        name: Name in its set.
        path: Path used by the storage.
    """

    storage: Storage
    name: str
    path: str
    clip: _Frames | None = None


def shared_frames(train_set: Any, val_set: Any) -> str:
    """Describe which frames two data sets share; '' if none.

    They share frames if they use the same files, even through links; if clips or folders with the same name have frames
    with the same name and pixels, such as a copy, or a folder and its LMDB; or if pictures are equal under any name and
    in any layout, including a single view of a stereo pair. For the last check only a part of a large set is searched.
    Of large arrays only the middle is compared.
    """
    train, val = _files_by_folder(train_set), _files_by_folder(val_set)
    shared = [
        os.path.join(folder, name) for folder in train.keys() & val.keys() for name in train[folder] & val[folder]
    ]
    if shared:
        return f"{len(shared)}, such as {min(shared)}"
    for one, other in islice(_of_one_name(train_set, val_set), COMPARED):
        if frames := _equal_frame(one, other):
            where = f"those of '{other.clip.name}': " if other.clip.name else ""
            return f"{where}{frames[1]} has the same pixels as {frames[0]} there"
    pictures = _spread(list(_pictures(val_set)), COMPARED)
    names = Counter(stem(os.path.basename(picture.path)) for picture in pictures if picture.clip is not None)
    ((usual, _),) = names.most_common(1) or [("", 0)]
    if copied := _copied(list(_pictures(train_set, usual)), pictures):
        return f"{copied[1].path} has the same pixels as {copied[0].path} there"
    return ""


def _files_by_folder(dataset: Any) -> dict[str, set[str]]:
    """Return the names of a set's ground truth files by folder, links resolved. A set may have a million."""
    found: dict[str, set[str]] = defaultdict(set)
    for part in parts_of(dataset).values():
        known = known_files(part)
        clips = known.clips
        if isinstance(clips, ClipSet) and len(part) == len(clips):  # one item per frame
            for clip in clips.clips:
                found[os.path.realpath(clip.main.folder)].update(clip.main.files)
            continue
        for file in known.gt_files if known.view_files is None else known.view_files:
            folder, name = os.path.split(file)
            found[folder].add(name)
    return found


def _of_one_name(train_set: Any, val_set: Any) -> Iterator[tuple[_Frames, _Frames]]:
    """Yield frames of both sets, with ground truth, whose folders have the same name, ignoring parent folders."""
    by_name = defaultdict(list)
    for known in _folders(train_set):
        by_name[known.clip.name.rpartition("/")[2]].append(known)
    for found in _folders(val_set):
        for known in by_name.get(found.clip.name.rpartition("/")[2], ()):
            shorter, longer = sorted((f"/{known.clip.name}", f"/{found.clip.name}"), key=len)
            if longer.endswith(shorter):
                yield known, found


def _folders(dataset: Any) -> Iterator[_Frames]:
    """Yield the ground truth of a set by clip, and single images by folder."""
    for part in map(known_files, parts_of(dataset).values()):
        yield from _clips(part)
        if part.gt_images and part.reader:
            yield from _folders_of_images(part.gt_images(), part.reader.storage)


def _clips(part: KnownFiles) -> Iterator[_Frames]:
    """Yield the clips of a set that have ground truth; nothing for a set of single images."""
    clips = part.clips
    if isinstance(clips, ClipSet):
        yield from (_Frames(clips.storage, replace(c.gt, name=c.name)) for c in clips.clips if c.gt is not None)
    elif clips is not None and part.storage:  # a set for prediction
        yield from (_Frames(part.storage, clip) for clip in clips if isinstance(clip, Clip))


def _folders_of_images(images: Sequence[tuple[str, str]], storage: Storage) -> Iterator[_Frames]:
    files: dict[tuple[str, str], list[str]] = defaultdict(list)
    for key, path in images:
        folder, file = os.path.split(path)
        files[os.path.dirname(key), folder].append(file)
    for (name, folder), found in files.items():
        clip = Clip(name, Path(folder), tuple(found))
        yield _Frames(storage, clip)
        if not name:  # the root has no subfolders; in the other set it may be a folder with the root's name
            yield _Frames(storage, replace(clip, name=os.path.basename(folder).removesuffix(".lmdb")))


def _equal_frame(one: _Frames, other: _Frames) -> tuple[str, str] | None:
    """Return the paths of an equal frame if the first, middle and last of the common names have equal pixels.

    Frames of a single colour are ignored: many clips start in black.
    """
    known = {stem(file): number for number, file in enumerate(one.clip.files)}
    common = [(known[stem(file)], number) for number, file in enumerate(other.clip.files) if stem(file) in known]
    shared = None
    for number in dict.fromkeys((len(common) // 2, 0, len(common) - 1) if common else ()):
        paths = one.clip.path(common[number][0]), other.clip.path(common[number][1])
        try:
            if one.storage.size(paths[0]) != other.storage.size(paths[1]):
                return None
            pixels = glimpse(other.storage, paths[1])
            if not np.array_equal(glimpse(one.storage, paths[0]), pixels):
                return None
        except (ValueError, OSError):  # reported when the frame is used
            return None
        if (pixels != pixels[:1, :1]).any():
            shared = paths
    return shared


# --- pictures with any name ----------------------------------------------------------------------


def _pictures(dataset: Any, frame: str = "") -> Iterator[_Picture]:
    """Yield every image of a set's ground truth; for a clip the frame with this name, or else the middle one."""
    for part in map(known_files, parts_of(dataset).values()):
        for frames in _clips(part):
            files = frames.clip.files
            at = next((i for i, file in enumerate(files) if frame and stem(file) == frame), len(files) // 2)
            yield _Picture(frames.storage, frames.clip.name, frames.clip.path(at), frames)
        if part.gt_images and part.reader:
            yield from (_Picture(part.reader.storage, name, path) for name, path in part.gt_images())


def _copied(train: Sequence[_Picture], val: Sequence[_Picture]) -> tuple[_Picture, _Picture] | None:
    """Return a training picture that is also a validation picture: compare first the files' bytes, then pixels."""
    if not val:
        return None
    chosen = list(train)
    if len(train) > LOOKED_AT:  # first those with similar names
        wanted = set().union(*map(_words, val))
        groups: tuple[list[_Picture], list[_Picture]] = [], []
        for picture in train:
            groups[wanted.isdisjoint(_words(picture))].append(picture)
        chosen = _spread(groups[0], LOOKED_AT)
        chosen += _spread(groups[1], LOOKED_AT - len(chosen))
    pairs = itertools.chain(_of_equal_bytes(chosen, val), _of_equal_pixels(chosen, val))
    return next((pair for pair in pairs if _same_clip(*pair)), None)


def _words(picture: _Picture) -> set[str]:
    """Return the parts of a name that may identify the picture."""
    parts = {stem(part).lower() for part in picture.name.split("/")}
    return {part.removesuffix("_l").removesuffix("_r") for part in parts} - _VIEWS


def _of_equal_bytes(train: Sequence[_Picture], val: Sequence[_Picture]) -> Iterator[tuple[_Picture, _Picture]]:
    by_size: dict[int, list[_Picture]] = defaultdict(list)
    for picture in val:
        by_size[_file_size(picture.path)].append(picture)
    by_size.pop(-1, None)
    # Arrays of one shape all have the same size, so a few of their bytes have to tell them apart.
    sample = functools.cache(_middle_bytes)
    for picture in train:
        for other in by_size.get(_file_size(picture.path), ()) if by_size else ():
            seem_equal = sample(picture.path) == sample(other.path)
            if seem_equal and filecmp.cmp(picture.path, other.path, shallow=False) and _digest(other) is not None:
                yield picture, other


def _middle_bytes(path: str) -> bytes:
    with open(path, "rb") as file:
        file.seek(file.seek(0, os.SEEK_END) // 2)
        return file.read(SAMPLED_BYTES)


def _file_size(path: str) -> int:
    """Return the size of a file in bytes; -1 if it is not a file, such as an image in an LMDB."""
    try:
        return os.stat(path).st_size
    except OSError:
        return -1


def _of_equal_pixels(train: Sequence[_Picture], val: Sequence[_Picture]) -> Iterator[tuple[_Picture, _Picture]]:
    by_size: dict[tuple[int, int], list[_Picture]] = defaultdict(list)
    for picture in val:
        by_size[_size(picture)].append(picture)
    by_size.pop((0, 0), None)
    digests: dict[tuple[int, int], dict[bytes | None, _Picture]] = {}
    left = DECODED
    for picture in train:
        size = _size(picture)
        if size not in by_size:
            continue
        cost = size[0] * size[1] * picture.storage.pixel_bytes // RGB_BYTES
        if size not in digests:
            digests[size] = {_digest(other): other for other in by_size[size]}
            left -= len(by_size[size]) * cost
        left -= cost
        digest = _digest(picture)
        if digest is not None and digest in digests[size]:
            yield picture, digests[size][digest]
        if left < 0:
            return


def _size(picture: _Picture) -> tuple[int, int]:
    try:
        return picture.storage.size(picture.path)
    except (ValueError, OSError):  # reported when the picture is used
        return 0, 0


def _digest(picture: _Picture) -> bytes | None:
    """Return a hash of a picture's pixels; None if it cannot be read, or has a single colour."""
    try:
        pixels = glimpse(picture.storage, picture.path)
    except (ValueError, OSError):
        return None
    if not (pixels != pixels[:1, :1]).any():
        return None
    return hashlib.blake2b(np.ascontiguousarray(pixels).tobytes(), digest_size=16).digest()


def _same_clip(one: _Picture, other: _Picture) -> bool:
    """Return whether two clips with one equal frame are the same clip; True for single images.

    Clips in the same folder are assumed to be different: users who select them by name know both.
    """
    if one.clip is None or other.clip is None:
        return True
    if one.clip.clip.folder.parent == other.clip.clip.folder.parent:
        return False
    return _equal_frame(one.clip, other.clip) is not None


def _spread(pictures: list[_Picture], count: int) -> list[_Picture]:
    """Return up to ``count`` pictures, evenly spaced."""
    return pictures[:: max(1, -(-len(pictures) // count))] if count > 0 else []
