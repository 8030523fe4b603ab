"""Detect validation pictures that were made from training pictures: copies, and overlapping crops of one source.

A copy is recompressed or resized. Two frames of a fixed camera may be as alike as a photo and its copy. But a frame
also resembles its neighbours in the set, so such matches are ignored.

Crops have names like 0801_s003, which may overlap 0801 or 0801_s004. The names only select candidates, as unrelated
sets share names such as 0001. Each candidate is then compared by its pixels.
"""

import functools
import itertools
import math
import operator
import os
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, TypeAlias

import cv2
import numpy as np

from vsr.data.files.index import indexes_of
from vsr.data.files.part_names import part_number, whole_name
from vsr.data.files.roots import Clip, stem
from vsr.data.files.storage import Storage, glimpse
from vsr.media.images import Array, Frame
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_files

SIDE = 32  # pixels of a thumbnail
COPY, TWIN, ALIKE = 0.98, 0.8, 0.5  # thumbnail correlations that mean the same photo, view and scene
MOVED = 1.0  # something has moved if a thumbnail pixel differs by this many standard deviations
FLAT = 0.01  # a thumbnail is flat if its detail's standard deviation is below this fraction of its mean
PHOTOS = 500  # decode at most this many photos per set
PIXELS = 40_000_000  # decode at most about this many pixels per set, which takes about a second


class _Photo(NamedTuple):
    storage: Storage
    path: str

    @property
    def name(self) -> str:
        return stem(os.path.basename(self.path))


def copied_photo(train_set: Any, val_set: Any) -> str:
    """Describe a validation photo that is a copy of a training photo; '' if none is found.

    Large sets are searched only in part, starting with the names that occur in both sets. Clips are not searched.
    """
    train, val = _photos(train_set), _photos(val_set)
    if not train or not val:
        return ""
    names = {photo.name for photo in val}.intersection(photo.name for photo in train)
    originals, candidates = _thumbnails(train, names), _thumbnails(val, names)
    for at, candidate in candidates.items():
        alike = [number for number, original in originals.items() if _correlation(original, candidate) > TWIN]
        if len(alike) != 1 or not _is_copy(originals[alike[0]], candidate):
            continue
        neighbours = map(_thumbnail, (*_beside(train, alike[0]), *_beside(val, at)))
        if all(_correlation(neighbour, candidate) <= ALIKE for neighbour in neighbours):
            return f"{val[at].path} is a recompressed or resized copy of {train[alike[0]].path}"
    return ""


def _photos(dataset: Any) -> list[_Photo]:
    indexes = indexes_of(dataset).values()
    return [_Photo(index.reader.storage, path) for index in indexes for _, path in index.gt_images()]


def _beside(photos: Sequence[_Photo], at: int) -> list[_Photo]:
    return [*photos[max(0, at - 1) : at], *photos[at + 1 : at + 2]]


def _thumbnails(photos: Sequence[_Photo], names: set[str]) -> dict[int, Array]:
    """Return {position: thumbnail} for as many photos as the limits PHOTOS and PIXELS allow."""
    named = [at for at, photo in enumerate(photos) if photo.name in names] if names else []
    named.sort(key=lambda at: photos[at].name)
    others = sorted(spread(range(len(photos)), PHOTOS), key=lambda at: 0.618034 * at % 1)  # every prefix spans the set
    chosen = list(_affordable(photos, list(dict.fromkeys([*named, *others]))[:PHOTOS]))
    return dict(zip(chosen, map_files(_thumbnail, [photos[at] for at in chosen]), strict=True))


def _affordable(photos: Sequence[_Photo], positions: Sequence[int]) -> Iterator[int]:
    left = PIXELS
    for at in positions:
        try:
            left -= math.prod(photos[at].storage.size(photos[at].path))
        except (ValueError, OSError):  # reported when the photo is used
            continue
        yield at
        if left < 0:
            return


def _thumbnail(photo: _Photo) -> Array:
    """Return a photo's band-pass grey thumbnail with standard deviation 1; zeros if it is unreadable, tiny or flat."""
    nothing = np.zeros((SIDE, SIDE), np.float32)
    try:
        pixels = glimpse(photo.storage, photo.path)
    except (ValueError, OSError):
        return nothing
    if min(pixels.shape[:2]) < SIDE:
        return nothing
    colours = np.ascontiguousarray(pixels[..., :3])
    small = np.atleast_3d(cv2.resize(colours, (SIDE, SIDE), interpolation=cv2.INTER_AREA)).mean(2, np.float32)
    # Drop the finest detail, which codecs change, and the coarsest, which is alike in all skies and vignettes.
    detail = cv2.GaussianBlur(small, (0, 0), 0.8) - cv2.GaussianBlur(small, (0, 0), SIDE / 10)
    return (detail - detail.mean()) / detail.std() if detail.std() > FLAT * small.mean() else nothing


def _correlation(one: Array, other: Array) -> float:
    return float(np.vdot(one, other)) / one.size


def _is_copy(original: Array, candidate: Array) -> bool:
    return _correlation(original, candidate) > COPY and bool(np.abs(original - candidate).max() < MOVED)


# --- other cuts of one picture ------------------------------------------------------------------------

SEARCHED = 20_000_000  # pixels to decode and to search in, about a second
JPEG_ERROR = 0.1  # the error allowed for a sub-image that was saved as JPEG again, relative to its contrast
SMALLEST_PROBE = 8  # pixels
Source: TypeAlias = tuple[Storage, str, str | Clip]  # (storage, name in the set, image path or clip)


def shared_part(train: Sequence[Source], val: Sequence[Source]) -> tuple[str, str] | None:
    """Return the paths of a training picture and a validation picture that are overlapping crops of one source."""
    left = SEARCHED
    for one, other in _of_one_source(train, val):
        other_path = _frame(other)
        path = _frame(one, like=other_path)
        try:
            pictures = glimpse(one[0], path), glimpse(other[0], other_path)
        except (ValueError, OSError):  # reported when the picture is used
            continue
        small, large = sorted(pictures, key=lambda picture: picture.size)
        if _overlap(small, large, is_jpeg=path.lower().endswith((".jpg", ".jpeg"))):
            return path, other_path
        left -= large.shape[0] * large.shape[1]
        if left < 0:
            break
    return None


def _name(source: Source) -> str:
    return stem(source[1]) if isinstance(source[2], str) else source[1]


def _start(name: str) -> str:
    """Return a name prefix that all crops of a picture share. This must be fast, as a set may have a million names."""
    return name.rpartition("/")[2].partition("_s")[0].partition(".")[0]


def _is_part(source: Source) -> bool:
    """Return whether an image is a sub-image, or a clip consists of them."""
    _, name, clip = source
    if not isinstance(clip, str):
        name = f"{name}/{clip.files[0]}"
    return "_s" in name and whole_name(stem(name)) != stem(name)


def _of_one_source(train: Sequence[Source], val: Sequence[Source]) -> Iterator[tuple[Source, Source]]:
    """Yield (training, validation) pictures whose names show the same source, if at least one is a sub-image."""
    has_val_parts = any(map(_is_part, val))
    starts = {_start(name) for _, name, _ in val}
    similar = [source for source in train if _start(source[1]) in starts]
    by_whole = defaultdict(list)
    for source in similar if has_val_parts else filter(_is_part, similar):
        by_whole[os.path.basename(whole_name(_name(source)))].append(source)
    # Take the sources in turn, because a single source may have more sub-images than can be searched.
    pairs = defaultdict(list)
    for other in val if by_whole else ():
        whole = whole_name(_name(other))
        if alike := by_whole.get(os.path.basename(whole)):
            pairs[whole].append((alike, other))
    for turn in itertools.zip_longest(*pairs.values()):
        for alike, other in filter(None, turn):
            nearest = min(alike, key=functools.partial(_distance, other))
            if _is_part(nearest) or _is_part(other):
                yield nearest, other


def _distance(one: Source, other: Source) -> tuple[int, int]:
    """Return a sort key: more shared trailing path parts come first, then closer sub-image numbers."""
    names = _name(one), _name(other)
    backwards = [reversed(whole_name(name).split("/")) for name in names]
    shared = sum(1 for _ in itertools.takewhile(bool, map(operator.eq, *backwards)))
    return -shared, abs(part_number(names[0]) - part_number(names[1]))


def _frame(source: Source, like: str = "") -> str:
    """Return the path of an image; for a clip the frame with the name of the file ``like``, or else the middle one."""
    clip = source[2]
    if isinstance(clip, str):
        return clip
    wanted = whole_name(stem(os.path.basename(like)))
    named = (at for at, file in enumerate(clip.files) if whole_name(stem(file)) == wanted)
    return clip.path(next(named, len(clip.files) // 2))


def _overlap(small: Frame, large: Frame, *, is_jpeg: bool) -> bool:
    """Return whether a picture lies within a larger one, or overlaps a picture of its own size."""
    if small.shape[2] != large.shape[2] or small.shape[0] > large.shape[0] or small.shape[1] > large.shape[1]:
        return False
    is_within = small.shape != large.shape
    height, width = small.shape[:2]
    side = max(SMALLEST_PROBE, min(height, width) // 8)
    probe = (height, width) if is_within else (min(side, height), min(side, width))
    plane = large[..., 0].astype(np.float32)
    for top, left in itertools.product({0, height - probe[0]}, {0, width - probe[1]}):  # the corners
        corner = small[top : top + probe[0], left : left + probe[1], 0].astype(np.float32)
        _, _, (x, y), _ = cv2.minMaxLoc(cv2.matchTemplate(plane, corner, cv2.TM_SQDIFF))
        down, right = y - top, x - left  # where the small picture begins in the large one
        in_large = large[max(0, down) : down + height, max(0, right) : right + width]
        in_small = small[max(0, -down) :, max(0, -right) :][: in_large.shape[0], : in_large.shape[1]]
        contrast = float(in_large.std(axis=(0, 1)).mean())
        error = float(np.abs(in_large.astype(np.float32) - in_small).mean())
        # A tiny overlap may be equal by chance, and so may one of a single colour.
        is_large_enough = in_large.size * 16 >= small.size
        if is_large_enough and contrast > 0 and error <= (JPEG_ERROR * contrast if is_jpeg and is_within else 0):
            return True
    return False
