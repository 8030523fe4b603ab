"""Detect overlap between training and validation data."""

import filecmp
import functools
import hashlib
import itertools
import os
from collections import Counter, defaultdict
from collections.abc import Container, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from vsr.data.file_list import file_list
from vsr.data.files.index import Index, index_of, indexes_of, parts_of
from vsr.data.files.listing import facts_of, without_garbage_collection
from vsr.data.files.picture_files import RGB_BYTES
from vsr.data.files.roots import Clip, stem
from vsr.data.files.storage import Storage, glimpse
from vsr.data.inspect.copies import Source, shared_part
from vsr.data.inventory import Content
from vsr.interfaces import DataSet, with_defaults
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.images import IMAGE_SUFFIXES, MORE_IMAGE_SUFFIXES
from vsr.utils.disk_space import spread
from vsr.utils.provenance import content_mark

COMPARED = 100  # maximum number of clips or folders with equal names, and of validation pictures, to compare by pixels
LOOKED_AT = 5000  # maximum number of training pictures to compare with them, whatever their names
OF_LARGE_SET = 500  # replaces LOOKED_AT if the training set has more pictures than that
OPENED = 300  # this many of those training pictures are compared by pixels, and not only by bytes
DECODED = 50_000_000  # RGB pixels to decode for this, about a second
SAMPLED_BYTES = 4096  # two files of equal size are first compared on this many bytes from their middle
SIZED = 50_000  # compare the sizes of about this many files at most with a training set's inventory
AGREEING = 3  # a clip or a set must match the inventory in this many distinct file sizes
_ENDINGS = {"", *(suffix[1:] for suffix in (*IMAGE_SUFFIXES, *MORE_IMAGE_SUFFIXES, *ARRAY_SUFFIXES))}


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


@without_garbage_collection()
def shared_frames(train_set: Any, val_set: Any) -> str:
    """Describe which frames two data sets share; '' if none.

    The sets share frames in each of these cases:

    - They use the same files, even through links.
    - Clips or folders with the same name have frames with the same name and pixels, as a folder and its LMDB do.
    - Pictures are equal under any name and in any layout, including a single view of a stereo pair. This check
      searches only a part of a large set.
    - They have overlapping crops of one picture.

    For large arrays, only the middle is compared.
    """
    if shared := _shared_files(train_set, val_set):
        return f"{len(shared)}, such as {_shown(val_set, min(shared))}"
    for one, other in islice(_of_one_name(train_set, val_set), COMPARED):
        if frames := _equal_frame(one, other):
            where = f"those of '{other.clip.name}': " if other.clip.name else "a picture: "
            return f"{where}{frames[1]} has the same pixels as {frames[0]} there"
    train, val = _pictures(train_set), _pictures(val_set)
    pictures = [_picture(source) for source in spread(val, COMPARED)]
    names = Counter(stem(os.path.basename(picture.path)) for picture in pictures if picture.clip is not None)
    ((usual, _),) = names.most_common(1) or [("", 0)]
    if copied := _copied(train, pictures, usual):
        return f"a picture: {copied[1].path} has the same pixels as {copied[0].path} there"
    paths = shared_part(train, val)
    return f"sub-images: {paths[1]} overlaps {paths[0]} there" if paths else ""


def _shown(dataset: Any, path: str) -> str:
    """Return a file of a set for messages; for a decoded frame in the cache, its video."""
    names = (index.reader.shown(path) for index in indexes_of(dataset).values())
    return next((name for name in names if name != path), path)


def _shared_files(train_set: Any, val_set: Any) -> set[str]:
    """Return the ground truth files that both sets use, links resolved."""
    parts, val_parts = parts_of(train_set).values(), parts_of(val_set).values()
    if all(map(_clip_folders, parts)):  # sets in different folders share no file, which is quick to check
        val_folders = {_identity(folder) for part in val_parts for folder in _clip_folders(part) or _folders_of(part)}
        if val_folders.isdisjoint(_identity(folder) for part in parts for folder in _clip_folders(part)):
            return set()
    val_files = {file for part in val_parts for file in _gt_files(part)}
    return val_files.intersection(itertools.chain.from_iterable(map(_gt_files, parts)))


def _gt_files(part: Any) -> Sequence[str]:
    return with_defaults(part, DataSet).gt_files


def _folders_of(part: Any) -> set[str]:
    return set(map(os.path.dirname, _gt_files(part)))


def _clip_folders(part: Any) -> list[str]:
    """Return the folder of each clip of a set; nothing for a set of single images."""
    index = index_of(part)
    return [str(clip.main.folder) for clip in index.clips] if index else []


def _identity(folder: str) -> Hashable:
    """Return an ID that is the same for all paths to a folder, even for a folder inside an LMDB."""
    if facts := facts_of(folder):
        return facts.identity
    above, name = os.path.split(folder)
    return (_identity(above), name) if name else above


def _of_one_name(train_set: Any, val_set: Any) -> Iterator[tuple[_Frames, _Frames]]:
    """Yield pairs of GT folders, one from each set, that have the same name apart from parent folders."""
    val = list(_folders(val_set))
    by_name = defaultdict(list)
    for known in _folders(train_set, {_last_name(found.clip.name) for found in val}):
        by_name[_last_name(known.clip.name)].append(known)
    for found in val:
        for known in by_name.get(_last_name(found.clip.name), ()):
            shorter, longer = sorted((f"/{known.clip.name}", f"/{found.clip.name}"), key=len)
            if longer.endswith(shorter):
                yield known, found


def _last_name(name: str) -> str:
    return name.rpartition("/")[2]


def _folders(dataset: Any, names: Container[str] | None = None) -> Iterator[_Frames]:
    """Yield the GT of a set by clip, and single images by folder. Those that are not in ``names`` may be skipped."""
    for index in indexes_of(dataset).values():
        for storage, name, clip in _clips(index):
            if names is None or _last_name(name) in names:
                yield _Frames(storage, replace(clip, name=name))
        images = index.gt_images()
        if names is not None:
            images = (image for image in images if "/" not in image[0] or image[0].rsplit("/", 2)[-2] in names)
        yield from _folders_of_images(images, index.reader.storage)


def _clips(index: Index) -> list[tuple[Storage, str, Clip]]:
    """Return the clips that have ground truth, with their names."""
    return [(index.reader.storage, clip.name, clip.gt) for clip in index.clips if clip.gt is not None]


def _folders_of_images(images: Iterable[tuple[str, str]], storage: Storage) -> Iterator[_Frames]:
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


def _pictures(dataset: Any) -> list[Source]:
    """Return every image and every clip of a set's ground truth."""
    found: list[Source] = []
    for index in indexes_of(dataset).values():
        storage = index.reader.storage
        found += _clips(index)
        found += [(storage, name, path) for name, path in index.gt_images()]
    return found


def _picture(source: Source, frame: str = "") -> _Picture:
    """Return an image; for a clip the frame with this name, or else the middle one."""
    storage, name, clip = source
    if isinstance(clip, str):
        return _Picture(storage, name, clip)
    return _Picture(storage, name, clip.path(_position(clip.files, frame)), _Frames(storage, replace(clip, name=name)))


@functools.lru_cache(64)
def _position(files: tuple[str, ...], frame: str) -> int:
    named = (i for i, file in enumerate(files) if file.startswith(frame) and stem(file) == frame)
    return next(named, len(files) // 2) if frame else len(files) // 2


def _copied(train: list[Source], val: Sequence[_Picture], frame: str) -> tuple[_Picture, _Picture] | None:
    """Return a training picture that is also a validation picture: compare first the files' bytes, then pixels."""
    parents = {picture.clip.clip.folder.parent if picture.clip else None for picture in val}
    if len(parents) == 1 and None not in parents:  # ``_same_clip`` would reject clips in the same parent folder
        beside = str(parents.pop())
        train = [each for each in train if isinstance(each[2], str) or os.path.dirname(each[2].folder) != beside]
    if not val or not train:
        return None
    from vsr.data.files.stereo_layouts import VIEW_WORDS

    # The names of views and the file suffixes do not identify a picture.
    wanted = {word for picture in val for word in _words(picture.name)} - VIEW_WORDS - _ENDINGS
    similar = [source for source in train if not wanted.isdisjoint(_words(source[1]))]
    count = len(train) if len(train) <= LOOKED_AT else min(OF_LARGE_SET, LOOKED_AT)
    first = spread(similar, count) if len(train) > min(OPENED, count) else []  # sources with similar names
    chosen = [_picture(source, frame) for source in (*first, *spread(train, count))]
    opened = [*spread(chosen[: len(first)], OPENED), *spread(chosen[len(first) :], OPENED)]
    each_once = list({picture.path: picture for picture in opened}.values())
    pairs = itertools.chain(_of_equal_bytes(chosen, val), _of_equal_pixels(each_once, val))
    return next((pair for pair in pairs if _same_clip(*pair)), None)


def _words(name: str) -> list[str]:
    """Return the parts of a name, of which some may identify the picture."""
    return f"{name.lower()}/".replace(".", "/").replace("_l/", "/").replace("_r/", "/").split("/")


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
    facts = facts_of(path)
    return -1 if facts is None else facts.size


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

    Clips in the same parent folder are assumed to be different, because a user who selects them by name knows both.
    """
    if one.clip is None or other.clip is None:
        return True
    if one.clip.clip.folder.parent == other.clip.clip.folder.parent:
        return False
    return _equal_frame(one.clip, other.clip) is not None


# --- a training set of which only the inventory is left ------------------------------------------


def recorded_frames(train: Content, test_set: Any, *, has_whole_videos: bool) -> str:
    """Describe which files of a set's ground truth are in the inventory of a training set; '' if none is found.

    An inventory knows only a sample of the files of a large set, and none in an LMDB. So '' proves nothing.

    Args:
        has_whole_videos: The training has used all frames of its videos and clip arrays, or of their shots.
    """
    return _of_recorded_bytes(train, test_set, has_whole_videos) or _of_recorded_sizes(train, test_set)


def _of_recorded_sizes(train: Content, test_set: Any) -> str:
    """Describe the images whose names are in the inventory, if all of them also have the recorded sizes.

    This finds more than ``_of_recorded_bytes``, because the inventory has more file sizes than content hashes.
    """
    files = (file for file in file_list(test_set) if file[0] in train.files and file[0].startswith("gt/"))
    images = {name: path for name, path in files if os.path.basename(name) == os.path.basename(path)}  # no videos
    sizes = {train.files[name] for name in images}
    if len(sizes) < AGREEING:  # equal sizes prove nothing for uncompressed images
        return ""
    for name, path in images.items():
        if _file_size(path) != train.files[name]:
            return ""
        if name in train.sampled and train.sampled[name] != content_mark(Path(path)):
            return ""
    return f"{len(images)} files of equal names and sizes, such as {min(images.values())}"


def _of_recorded_bytes(train: Content, test_set: Any, has_whole_videos: bool) -> str:
    """Describe a test file whose content hash is in the inventory, under any name."""
    marked = defaultdict(list)
    for name in train.sampled:
        if "lq" not in name.split("/")[:2]:  # 'lq' may follow the name of a MixedDataset's part
            marked[train.files[name]].append(name)
    sizes_in = defaultdict(set)
    for name, size in train.files.items():
        sizes_in[os.path.dirname(name)].add(size)

    recorded_clips = {name.split("/")[-2] for name in train.sampled if "/" in name}
    sources = sorted(_pictures(test_set), key=lambda source: _last_name(source[1]) not in recorded_clips)
    videos = {folder: video for index in indexes_of(test_set).values() for folder, video in index.reader.videos.items()}
    left = SIZED
    for storage, name, clip in sources if marked else ():
        is_video = isinstance(clip, Clip) and clip.numbered
        sizes = {path: _file_size(path) for path in _stored_files(clip, videos)}
        for path, size in sizes.items():
            for known in marked.get(size, ()):
                if train.sampled[known] != content_mark(Path(path)):
                    continue
                if is_video:
                    is_proof = has_whole_videos and _shots_overlap(known, name)
                else:  # other clips may share a title, or a black frame
                    is_same = isinstance(clip, str) or _agree(sizes_in[os.path.dirname(known)], set(sizes.values()))
                    is_proof = is_same and _digest(_Picture(storage, name, path)) is not None
                if is_proof:
                    return f"a file: {path} has the bytes that {known.removeprefix('gt/')} had there"
        left -= len(sizes)
        if left < 0:
            break
    return ""


def _stored_files(clip: str | Clip, videos: Mapping[Path, Path]) -> list[str]:
    """Return the files that hold an image or a clip: its frames, its video or its array."""
    if isinstance(clip, str):
        return [clip]
    if clip.numbered:
        return [str(videos.get(clip.folder, clip.folder))]
    return [clip.path(position) for position in range(len(clip.files))]


def _shots_overlap(one: str, other: str) -> bool:
    """Return whether two clips of one video overlap, judged by name. A shot's name ends in @ and its first frame."""
    starts = {name.rpartition("@")[2] for name in (one, other) if "@" in name}
    return len(starts) < 2


def _agree(sizes: set[int], others: set[int]) -> bool:
    return len(sizes & others) >= min(AGREEING, len(sizes), len(others))
