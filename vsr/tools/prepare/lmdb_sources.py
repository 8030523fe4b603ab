"""The images for an LMDB: image files and frames of videos, each with its key."""

import functools
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from vsr.data.augment import Region
from vsr.data.files.folders import Skipped, unpack_hint, walk
from vsr.data.files.listing import even_if_own
from vsr.data.files.lmdb_encodings import TILE, encode
from vsr.data.files.name_lists import read_any_list
from vsr.data.files.names import check_template, each_once, keyed_as, pick, same_names
from vsr.data.files.roots import existing, holds_lmdb, in_order, stem
from vsr.data.files.video_decoding import check_count, open_video
from vsr.media.images import VIDEO_SUFFIXES, Frame, image_size, read_image
from vsr.utils.frame_indices import spread

MAX_KEY = 511  # LMDB's limit in bytes
COMPARED = 100  # pairs whose sizes are compared before writing

Maker = Callable[[], Iterator["ImageToStore"]]  # lazily yields the images that are made from an image or a pair


@dataclass(frozen=True)
class Sources:
    """The images and videos below a root, in natural order; or images that are made from those."""

    root: Path
    images: tuple[str, ...] = ()  # relative paths of the images
    videos: tuple[str, ...] = ()  # relative paths of the videos, or the name of the root if it is a video
    made: Sequence[Maker] = ()

    def count(self) -> int:
        """Return the number of images, using the headers of videos."""
        return self.still_count() + sum(self._promised(video) for video in self.videos)

    def stills(self) -> "Iterator[ImageToStore]":
        """Yield the images that are not frames of videos, in order, without reading them."""
        for name in self.images:
            yield ImageToStore(stem(name), self.root / name)
        for make in self.made:
            yield from make()

    def still_count(self) -> int:
        return len(self.images) + sum(1 for make in self.made for _ in make())

    def clips(self) -> int:
        """Return the number of folders with images plus that of videos."""
        return len({Path(image).parent for image in self.images}) + len(self.videos)

    def files(self) -> dict[str, Path]:
        """Return the images and videos by their relative path without suffix."""
        images = {image.key: image.path for image in self.stills()}
        return images | {stem(name): self.video(name) for name in self.videos}

    def video(self, name: str) -> Path:
        return self.root if self.root.is_file() else self.root / name

    def _promised(self, video: str) -> int:
        with open_video(self.video(video)) as (_, expected):
            return expected


class Shared:
    """An image that is read or computed once, by the first thread that needs it, while others wait."""

    def __init__(self, make: Callable[[], Frame]) -> None:
        self._make = make
        self._lock = threading.Lock()
        self._image: Frame | None = None

    def image(self) -> Frame:
        with self._lock:
            if self._image is None:
                self._image = self._make()
            return self._image


class ImageToStore(NamedTuple):
    """An image to store.

    Args:
        key: The key in the LMDB: the relative path without suffix; for a frame 'VIDEO/00000012'.
        path: The image, or its video, or the file from which it is made.
        frame: The pixels of a decoded video frame, in BGR; None: not read yet.
        cut: The image and the part to store; None: all of ``path``.
    """

    key: str
    path: Path
    frame: Frame | None = None
    cut: tuple[Shared, Region] | None = None

    def read(self) -> Frame:
        """Return the pixels, RGB (h, w, 3)."""
        if self.cut is not None:
            whole, part = self.cut
            return np.ascontiguousarray(whole.image()[part.top : part.bottom, part.left : part.right])
        if self.frame is None:
            return read_image(self.path, most_bits=16)
        return cv2.cvtColor(self.frame, cv2.COLOR_BGR2RGB)  # type: ignore[return-value]


def find_sources(root: str, *, only: str | None = None) -> Sources:
    """Find images and videos below a root at any depth, or a single video.

    Args:
        only: A text file with the clips or images to include, one per line; the part ``n (h,w,c)`` in
            BasicSR's lists is ignored.

    Raises:
        FileNotFoundError: The root or list does not exist.
        ValueError: There are no images, two would have the same key, or a key would be too long.
    """
    path = existing(root, "root")
    if path.is_file():
        if path.suffix.lower() not in VIDEO_SUFFIXES:
            raise ValueError(f"root: expected a folder or a video file, got the file '{root}'.{unpack_hint(root)}")
        return Sources(path, (), (path.name,))
    if holds_lmdb(path):
        raise ValueError(f"root: expected a folder of images or videos, got the LMDB '{root}'.")
    return even_if_own(functools.partial(_in_folder, path, root, only), by_name=only is not None)


def _in_folder(path: Path, root: str, only: str | None) -> Sources:
    images = []
    videos = []
    skipped = Skipped(path)
    for folder, image_names, video_names in walk(path, skipped=skipped):
        images += [(folder / name).relative_to(path).as_posix() for name in image_names]
        videos += [(folder / name).relative_to(path).as_posix() for name in video_names]
    found = Sources(path, in_order(images), in_order(videos))
    if only is not None:
        found = _chosen(found, only)
    if not found.images and not found.videos:
        raise ValueError(f"root: expected images or videos in '{root}', got none.{skipped.reasons()}")
    _check_keys(found)
    return found


def read_sources(sources: Sources) -> Iterator[ImageToStore]:
    """Yield all images in order: image files without reading them, videos decoded frame by frame."""
    yield from sources.stills()
    for name in sources.videos:
        path = sources.video(name)
        count = 0
        with open_video(path, deep=True) as (frames, expected):
            for count, frame in enumerate(frames, start=1):
                yield ImageToStore(f"{stem(name)}/{count - 1:08d}", path, frame)
        check_count(path, count, expected)


def check_pair(gt: Sources, lq: Sources, *, filename_tmpl: str = "{}") -> None:
    """Check before hours of work that GT and LQ match: the same images, with GT an integer multiple of LQ.

    In ``filename_tmpl``, {} is the name of the GT image. Frames of videos have no names; the data sets check them.
    """
    if gt.videos or lq.videos:
        return
    check_template(filename_tmpl)
    by_key = {stem(name): name for name in lq.images}
    wanted = []
    for name in gt.images:
        folder, _, file = stem(name).rpartition("/")
        wanted.append(f"{folder}/{filename_tmpl.format(file)}" if folder else filename_tmpl.format(file))
    by_key = keyed_as(by_key, wanted)
    same_names(wanted, by_key, "images", "Complete the folders, or set the filename template.")
    scales: dict[int, str] = {}
    for at in spread(range(len(wanted)), COMPARED):
        high = image_size(gt.root / gt.images[at], most_bits=16)
        low = image_size(lq.root / by_key[wanted[at]], most_bits=16)
        scale = high[0] // low[0]
        if scale < 1 or high != (scale * low[0], scale * low[1]):
            raise ValueError(
                f"{gt.root / gt.images[at]}: expected a multiple of the LQ size {low[0]}x{low[1]}, "
                f"got {high[0]}x{high[1]}. Check that the two roots belong together."
            )
        scales.setdefault(scale, gt.images[at])
    if len(scales) > 1:
        first, second = list(scales.items())[:2]
        raise ValueError(
            f"{gt.root}: expected one scale, got {first[0]} ({first[1]}) and {second[0]} ({second[1]}). "
            "Check that the two roots belong together."
        )


def estimated_bytes(sources: Sources, encoding: str, *, tile: int = TILE, level: int | None = None) -> int:
    """Estimate the size of the LMDB in bytes from a few images and the first frames of videos."""
    page = 4096  # LMDB stores each value in pages of this size
    samples = [source.read() for source in sample_of(sources, 8)]
    for name in spread(sources.videos, 4):
        with open_video(sources.video(name), deep=True) as (frames, _):
            samples += [ImageToStore(name, sources.root, frame).read() for frame in islice(frames, 1)]
    sizes = [-(-len(encode(image, encoding, tile=tile, level=level)) // page) * page for image in samples]
    return sum(sizes) * sources.count() // max(1, len(sizes))


def sample_of(sources: Sources, count: int) -> Iterator[ImageToStore]:
    """Yield up to ``count`` images that are not frames of videos, evenly spaced."""
    chosen = set(spread(range(sources.still_count()), count))
    return (source for at, source in enumerate(sources.stills()) if at in chosen)


def _chosen(found: Sources, only: str) -> Sources:
    keys = {stem(image): image for image in found.images}
    clips: dict[str, list[str]] = {}
    for image in found.images:
        for parent in Path(image).parents:
            clips.setdefault(parent.as_posix(), []).append(image)
    videos = {stem(video): video for video in found.videos}
    known = dict.fromkeys([*clips, *videos, *keys, *found.images, *found.videos])
    images = []
    chosen_videos = []
    video_files = set(found.videos)
    for name in pick(read_any_list(only, known, argument="only"), known, f"only {only}"):
        if name in clips:
            images += clips[name]
        elif name in videos or name in video_files:
            chosen_videos.append(videos.get(name, name))
        else:
            images.append(keys.get(name, name))
    return replace(found, images=in_order(list(dict.fromkeys(images))), videos=in_order(chosen_videos))


def _check_keys(found: Sources) -> None:
    each_once(found.images, found.root)
    each_once(found.videos, found.root)
    folders = {Path(image).parent.as_posix() for image in found.images}
    for video in found.videos:
        if stem(video) in folders:
            raise ValueError(
                f"{found.root}: expected one clip for each name, got {stem(video)} and {video}. Rename one."
            )
    for name in (*found.images, *found.videos):
        if len(os.fsencode(name)) > MAX_KEY:
            raise ValueError(f"{found.root / name}: expected a relative path of at most {MAX_KEY} bytes. Rename it.")
