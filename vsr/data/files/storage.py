"""Find clips and images below a root, and read them, whole or in part.

A ``Storage`` hides whether they are in folders, videos or an LMDB. Arrays may be too large to read whole, so
``strips`` divides them into rows, and ``middle`` selects a centre crop.
"""

import copy
import logging
import math
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Protocol, TypeVar

from vsr.data.augment import Region
from vsr.data.files.folders import ArraySearch, Skipped, kind_of, search, unpack_hint
from vsr.data.files.listing import once, quick_start, without_garbage_collection
from vsr.data.files.picture_files import PicturesAndArrays, Source, file_and_frame, frame_names
from vsr.data.files.reading import Reading, current_reading
from vsr.data.files.roots import Clip, absolute, existing, holds_lmdb, in_order, named_clips, stem
from vsr.data.files.tile_copies import TileCopies
from vsr.data.files.video_cache import StoredVideo, frames_of_video, read_cached, reserve_videos
from vsr.data.worker_status import note_file
from vsr.media.images import IMAGE_SUFFIXES, VIDEO_SUFFIXES, Frame
from vsr.media.tiff_marks import TIFF_SUFFIXES
from vsr.registry import suggest
from vsr.utils.drives import read_again

log = logging.getLogger(__name__)

Result = TypeVar("Result")


class Storage(Protocol):
    """Interface of image storage for data sets. An image is identified by its root and its path relative to it."""

    @property
    def for_lq(self) -> "Storage":
        """The same storage for LQ files, which may have other bands and another range."""

    @property
    def pixel_bytes(self) -> int:
        """The bytes per pixel in memory, judged by the files that were opened; 3 for ordinary RGB pictures."""

    @property
    def keeps_bands(self) -> bool:
        """Whether images have the channels of their files, and are not RGB."""

    def clips(self, root: str, argument: str) -> dict[str, Clip]:
        """Find the clips of a root, in natural order of their names.

        Args:
            argument: The option with the root, for error messages.

        Raises:
            FileNotFoundError: The root does not exist.
            ValueError: It has no clip, two have the same name, or it is ambiguous what a clip is.
        """

    def images(self, root: str, argument: str) -> list[str]:
        """Find the images of a root at any depth: their relative paths, in natural order.

        Raises:
            FileNotFoundError: The root does not exist.
            ValueError: It has no images.
        """

    def has_fast_crops(self, path: str) -> bool:
        """Return whether reading a region of an image is faster than reading the whole."""

    def read(self, path: str, region: Region | None = None) -> Frame:
        """Read an image, or a region of it, as (h, w, c). Do not write to the result.

        It is RGB, or has the file's channels with color: bands; uint8 or uint16 as stored, or float32 in [0, 1].
        """

    def size(self, path: str) -> tuple[int, int]:
        """Return (height, width) of an image without decoding it."""

    def is_array(self, path: str) -> bool:
        """Return whether an image is an array, which may be too large to be read whole."""

    def source(self, path: str) -> Source:
        """Return the file behind an image."""

    def video_of(self, path: str) -> StoredVideo | None:
        """Return the video of a frame that is cached for training crops; None for all other images."""


class DiskStorage:
    """Stores images and videos as files in folders. For the methods see ``Storage``.

    Args:
        reading: The options of a data set; None: only ordinary pictures are found, and read as RGB.
    """

    def __init__(self, reading: Reading | None = None) -> None:
        self.videos: dict[str, StoredVideo] = {}  # by the folder in the paths of their frames; shared with ``for_lq``
        self._reading = repr(reading)  # a cache key, as search results depend on it
        self._copies = TileCopies()
        self._files = PicturesAndArrays(reading, self._copies)
        self._lq_files = PicturesAndArrays(reading, self._copies, of_lq=True)

    @property
    def for_lq(self) -> "DiskStorage":
        other = copy.copy(self)
        other._files = self._lq_files
        return other

    @property
    def pixel_bytes(self) -> int:
        return self._files.pixel_bytes

    @property
    def keeps_bands(self) -> bool:
        return self._files.keeps_bands

    @property
    def arrays(self) -> ArraySearch | None:
        """The argument of ``walk`` that finds the arrays which this storage reads."""
        files = self._files
        if not files.reads_arrays:
            return None
        return ArraySearch(beside_pictures=files.keeps_bands, is_clip=lambda path: bool(files.frame_count(path)))

    def clip_of(self, name: str, file: Path) -> Clip:
        """Return the clip in a video file or in an array."""
        count = self._files.frame_count(file)
        return Clip(name, file) if count is None else Clip(name, file, frame_names(count), numbered=True)

    def clips(self, root: str, argument: str) -> dict[str, Clip]:
        """Find clips. The root may be a video file, a folder of images (one clip), or a folder that contains folders of
        images or video files at any depth. A clip array counts as a video. Names that start with a dot are ignored.
        """
        path = _folder_or_file(root, argument)
        if path.is_file():
            clip = self.clip_of(path.stem, path)
            if clip.is_video and kind_of(path) != "video":
                if self._files.is_array(str(path)):
                    self._files.size(str(path))  # may raise a more specific error
                is_tiff = path.suffix.lower() in TIFF_SUFFIXES
                advice = " Save the pages of a stack as a folder of numbered files." if is_tiff else unpack_hint(root)
                raise ValueError(f"{argument}: expected a folder or a video file, got the file '{root}'.{advice}")
            return {path.stem: clip}
        found = once(("clips", path, self._reading), partial(self._clips_in, path, root, argument))
        firsts = [str(clip.folder) if clip.is_video else clip.path(0) for clip in found.values()]
        self._copies.add(path, firsts[0])
        self.check_range_applies(firsts, argument)
        return dict(found)

    @without_garbage_collection()
    def _clips_in(self, path: Path, root: str, argument: str) -> dict[str, Clip]:
        found: dict[str, Clip] = {}
        skipped = Skipped(path)
        for _, below, images, videos in search(path, descend_below_images=False, skipped=skipped, arrays=self.arrays):
            clips = [Clip(below[:-1] or ".", path / below, images)] if images else []
            clips += [self.clip_of(stem(below + video), path / below / video) for video in videos]
            for clip in clips:
                if clip.name in found:
                    raise ValueError(
                        f"{argument}: expected one clip for each name, "
                        f"got {found[clip.name].folder} and {clip.folder}. Rename or move one."
                    )
                found[clip.name] = clip
        if not found:
            raise ValueError(
                f"{argument}: expected folders of images ({' '.join(IMAGE_SUFFIXES)}) or video files "
                f"({' '.join(VIDEO_SUFFIXES)}) in '{root}', got none.{skipped.reasons()}"
            )
        self._files.check_clips(found.values())
        return named_clips(found, path, argument)

    def check_range_applies(self, files: Iterable[str], argument: str) -> None:
        """Check that arrays.range applies to the files of a root. ``argument`` names the root's option."""
        (self._lq_files if "dataroot_lq" in argument else self._files).check_range_applies(files, argument)

    def images(self, root: str, argument: str) -> list[str]:
        path = _folder_or_file(root, argument)
        if path.is_file():
            raise ValueError(f"{argument}: expected a folder of images, got the file '{root}'.{unpack_hint(root)}")
        found, skipped = self._images_in(path)
        skipped.report()
        if not found:
            raise ValueError(
                f"{argument}: expected images ({' '.join(IMAGE_SUFFIXES)}) in '{root}', got none.{skipped.reasons()}"
            )
        self._copies.add(path, str(path / found[0]))
        self.check_range_applies((str(path / name) for name in found), argument)
        return list(found)

    def _images_in(self, path: Path) -> tuple[tuple[str, ...], Skipped]:
        """Return the images below a folder, and what was skipped; its videos are not reported yet."""

        @without_garbage_collection()
        def find() -> tuple[tuple[str, ...], Skipped]:
            skipped = Skipped(path)
            images, videos = [], []
            for folder in search(path, skipped=skipped, arrays=self.arrays):
                images += [folder.below + name for name in folder.images]
                if folder.videos:
                    videos += [folder.below + name for name in folder.videos]
            skipped.videos = videos
            return in_order(images), skipped

        return once(("images", path, self._reading), find)

    def has_fast_crops(self, path: str) -> bool:
        return path.lower().endswith(".png") or self._files.is_array(path)

    def read(self, path: str, region: Region | None = None) -> Frame:
        if video := self.video_of(path):
            return video.original(path, region)
        return _with_retries(partial(self._files.read, path, region), path)

    def size(self, path: str) -> tuple[int, int]:
        if video := self.video_of(path):
            return video.size
        return _with_retries(partial(self._files.size, path), path)

    def video_of(self, path: str) -> StoredVideo | None:
        if not self.videos:  # most sets have no videos, so avoid splitting every path
            return None
        return self.videos.get(os.path.dirname(path))

    def is_array(self, path: str) -> bool:
        return self._files.is_array(path)

    def source(self, path: str) -> Source:
        return self._files.source(path)


def _with_retries(read: Callable[[], Result], path: str) -> Result:
    """Return ``read()``. Wait for an unavailable drive, and decode a frame again if it is missing from the cache."""
    note_file(path)
    file, _ = file_and_frame(path)
    return read_again(partial(read_cached, read, path), file)


class _Lmdbs:
    """The LMDBs among the roots of a data set."""

    storage: Any = None
    roots: tuple[str, ...] = ()  # with trailing separator


class RootStorage:
    """Reads roots that are folders of files or LMDBs; GT and LQ may differ in this.

    Args:
        expects_lmdb: Whether io_backend is lmdb. Other roots are then logged, as reading files is slower.
        reading: The argument of ``DiskStorage``.
    """

    def __init__(self, *, expects_lmdb: bool = False, reading: Reading | None = None) -> None:
        self.expects_lmdb = expects_lmdb
        self.keeps_bands = reading is not None and reading.keeps_bands
        self.scales_pictures = reading is not None and reading.scales_pictures
        self.disk = DiskStorage(reading)
        self._lmdbs = _Lmdbs()  # shared with ``for_lq``

    @property
    def for_lq(self) -> "RootStorage":
        other = copy.copy(self)
        other.disk = self.disk.for_lq
        return other

    @property
    def pixel_bytes(self) -> int:
        return self.disk.pixel_bytes

    @property
    def _lmdb(self) -> Any:
        return self._lmdbs.storage

    def is_lmdb(self, root: str) -> bool:
        """Return whether a root is an LMDB, or an incomplete one, judged by its name and the option."""
        path = absolute(root)
        return holds_lmdb(path) or (self.expects_lmdb and path.suffix == ".lmdb")

    def clips(self, root: str, argument: str) -> dict[str, Clip]:
        return self._open_root(root, argument).clips(root, argument)

    def images(self, root: str, argument: str) -> list[str]:
        return self._open_root(root, argument).images(root, argument)

    def has_fast_crops(self, path: str) -> bool:
        return self._storage_of(path).has_fast_crops(path)

    def read(self, path: str, region: Region | None = None) -> Frame:
        return self._storage_of(path).read(path, region)

    def size(self, path: str) -> tuple[int, int]:
        return self._storage_of(path).size(path)

    def is_array(self, path: str) -> bool:
        return self._storage_of(path) is self.disk and self.disk.is_array(path)

    def source(self, path: str) -> Source:
        return self.disk.source(path) if self._storage_of(path) is self.disk else Source(path)

    def video_of(self, path: str) -> StoredVideo | None:
        return self.disk.video_of(path)

    def _open_root(self, root: str, argument: str) -> Storage:
        """Return the storage of a root, and remember the root if it is an LMDB."""
        path = existing(root, argument)
        if not self.is_lmdb(root):
            if self.expects_lmdb:
                log.info("%s: io_backend is lmdb, but '%s' is not one; reading it as files", argument, root)
            return self.disk
        if self.keeps_bands:
            raise ValueError(
                f"{argument}: expected files with color: bands, got the LMDB '{root}', which holds RGB pictures. Name "
                "the folder of the files: arrays need no LMDB, as a crop reads only its part. Or set color: rgb."
            )
        if self.scales_pictures:
            raise ValueError(
                f"{argument}: expected files with arrays.unbounded, got the LMDB '{root}', to which no range applies. "
                "Name the folder of the files."
            )
        self.disk.check_range_applies([root], argument)
        if self._lmdb is None:
            from vsr.data.files.lmdb_reader import LmdbStorage  # the package lmdb is optional

            self._lmdbs.storage = LmdbStorage()
        self._lmdbs.roots += (f"{path}{os.sep}",)
        return self._lmdb

    def _storage_of(self, path: str) -> Storage:
        return self._lmdb if path.startswith(self._lmdbs.roots) else self.disk


def open_storage(io_backend: Mapping[str, Any] | None) -> RootStorage:
    """Return the storage for the roots of a data set; None: files on disk.

    Whether a root is an LMDB is detected; ``io_backend`` only states the expectation. For the channels and the range
    see ``vsr.data.files.reading``.
    """
    option = {"type": "disk"} if io_backend is None else dict(io_backend)
    kind = option.pop("type", None)
    if kind not in ("disk", "lmdb"):
        raise ValueError(f"io_backend.type: expected disk or lmdb, got {kind!r}.{suggest(str(kind), ['disk', 'lmdb'])}")
    if option:
        raise ValueError(f"io_backend: expected no key but type, got {', '.join(sorted(option))}. Remove it.")
    return RootStorage(expects_lmdb=kind == "lmdb", reading=current_reading())


def _folder_or_file(root: str, argument: str) -> Path:
    """Return the path of a root with image files; raise ValueError if it is an LMDB."""
    path = existing(root, argument)
    if holds_lmdb(path):
        raise ValueError(
            f"{argument}: expected a folder of image files, got the LMDB '{root}'. Set io_backend: {{type: lmdb}}."
        )
    return path


class VideosAsImages(DiskStorage):
    """Lists the frames of a root that has videos and no images as if each video were a folder: 'a/00000000.png'."""

    def __init__(self, reading: Reading) -> None:
        super().__init__(reading)
        self._decoded: dict[str, Path] = {}  # maps a video's virtual folder to its folder in the cache

    def images(self, root: str, argument: str) -> list[str]:
        path = existing(root, argument)
        with quick_start():  # both calls share one cached listing
            if not self._has_only_videos(path):
                return super().images(root, argument)
        clips = self.clips(root, argument).values()
        reserve_videos([clip.folder for clip in clips if clip.is_video])
        found = []
        for clip in clips:
            folder, frames = frames_of_video(clip.folder) if clip.is_video else (clip.folder, clip.files)
            self._decoded[str(path / clip.name)] = folder
            found += [f"{clip.name}/{frame}" for frame in frames]
        return list(in_order(found))

    def read(self, path: str, region: Region | None = None) -> Frame:
        return super().read(self._stored(path), region)

    def size(self, path: str) -> tuple[int, int]:
        return super().size(self._stored(path))

    def has_fast_crops(self, path: str) -> bool:
        return super().has_fast_crops(self._stored(path))

    def source(self, path: str) -> Source:
        return super().source(self._stored(path))

    def _has_only_videos(self, root: Path) -> bool:
        if root.is_file():
            return kind_of(root) == "video" or bool(self.clip_of("", root).files)
        images, skipped = self._images_in(root)
        return bool(skipped.videos) and not images

    def _stored(self, path: str) -> str:
        if not self._decoded:
            return path
        folder, name = os.path.split(os.path.normpath(path))
        return os.path.join(self._decoded[folder], name) if folder in self._decoded else path


def open_image_storage(io_backend: Mapping[str, Any] | None) -> RootStorage:
    """Return the storage of ``open_storage``, which also takes the frames of videos as images."""
    storage = open_storage(io_backend)
    storage.disk = VideosAsImages(current_reading())
    return storage


# --- parts of large arrays ----------------------------------------------------------------------------

PART_BYTES = 1 << 23  # the memory limit for a strip or for the middle crop


def strips(size: tuple[int, int], pixel_bytes: int) -> Iterator[Region]:
    """Yield the rows of a picture of (height, width), in strips of at most PART_BYTES, or of one row."""
    height, width = size
    rows = max(1, PART_BYTES // (width * pixel_bytes))
    for top in range(0, height, rows):
        yield Region(top, 0, min(rows, height - top), width)


def middle(size: tuple[int, int], pixel_bytes: int) -> Region:
    """Return a centre crop of at most PART_BYTES in a picture of (height, width), or all of a smaller picture."""
    if math.prod(size) * pixel_bytes <= PART_BYTES:
        return Region(0, 0, *size)
    side = max(1, math.isqrt(PART_BYTES // pixel_bytes))
    height, width = (min(side, length) for length in size)
    return Region((size[0] - height) // 2, (size[1] - width) // 2, height, width)


def glimpse(storage: Storage, path: str) -> Frame:
    """Read a whole picture, or the middle of a large array."""
    if not storage.is_array(path):
        return storage.read(path)
    size = storage.size(path)
    return storage.read(path, middle(size, storage.pixel_bytes))
