"""Decode video files once into folders of frames, kept in a cache on disk."""

import contextlib
import itertools
import logging
import mmap
import os
import re
import shutil
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, TypeVar

import cv2
import numpy as np

from vsr import media
from vsr.data.augment import Region
from vsr.data.files.cache_leases import (
    Room,
    decoding,
    first_name,
    identity,
    lease,
    new_frames,
    read_record,
    remove_leftovers,
    size_limit,
    write_record,
)
from vsr.data.files.lmdb_encodings import Picture
from vsr.data.files.roots import stem
from vsr.data.files.video_decoding import FOR_CROPS, check_count, decode_video, video_pictures
from vsr.data.worker_status import note_file
from vsr.media.images import Frame
from vsr.utils.disk_space import lack_of_files
from vsr.utils.drives import read_again
from vsr.utils.files import cache_root
from vsr.utils.progress import size_text
from vsr.utils.resources import free_host_memory

log = logging.getLogger(__name__)

Result = TypeVar("Result")

BYTES_A_PIXEL = 1.5  # estimated size of a frame as PNG
BYTES_A_DEEP_PIXEL = 5  # the same with 16 bits per channel
UNCOMPRESSED = 2  # an uncompressed frame takes at most this many times those estimates
OVERESTIMATE = 3  # the factor by which those estimates are too high for cartoons and slides
LARGE = 1e9  # the log names the cache folder if the frames exceed this many bytes
_FEWER_FRAMES = "Use shorter or fewer videos, or let `vsr recipes new` choose excerpts."

_uncompressed: set[Path] = set()  # folders of frames
_rooms: dict[Path, Room] = {}  # maps each reserved, not yet decoded folder to the ``Room`` of its data set


class _Use(NamedTuple):
    """The arguments of ``frames_of_video``."""

    path: Path
    first: int
    last: int | None
    deinterlace: str | None
    only: Collection[int] | None
    factor: int | None

    def joined(self, other: "_Use") -> "_Use":
        """Return a ``_Use`` that covers the frames of both. None wins, because it means 'to the end' or 'all'."""
        last = None
        if self.last is not None and other.last is not None:
            last = max(self.last, other.last)
        only = {*self.only, *other.only} if self.only and other.only else None
        return self._replace(first=min(self.first, other.first), last=last, only=only)


_asked: dict[str, _Use] = {}  # by folder of frames


def frames_of_video(
    path: Path,
    first: int = 0,
    last: int | None = None,
    *,
    deinterlace: str | None = None,
    only: Collection[int] | None = None,
    factor: int | None = None,
) -> tuple[Path, tuple[str, ...]]:
    """Return a folder with frames of a video as PNG files, and their names in order.

    They have 16 bits per channel if the video has more than 8.

    Missing frames are decoded into the cache, while other processes that need them wait. Identical files share a
    folder, whatever their names. Frames in use by a running process are not removed when the cache is full.

    Args:
        path: The video file.
        first: Number of the first required frame, from 0; 00000000.png is the video's first.
        last: Number of the last one, inclusive; None: the video's last.
        deinterlace: See ``VideoSource``; None: one picture per frame, deinterlaced if it is marked as interlaced.
        only: Decode only these frame numbers between first and last, preferably given as a set. None: all.
        factor: Store the frames for training, downscaled by this factor, in a separate folder that ``StoredVideo``
            reads. None: store PNG files.

    Raises:
        ValueError: The file cannot be decoded completely.
        OSError: The cache is not writable.
    """
    folder = frames_folder(path, deinterlace, factor)
    use = _Use(path, first, last, deinterlace, only, factor)
    try:
        lease(folder.parent, [folder.name])
        names = _present(folder, first, last, only)
        if names is None:
            with decoding(folder):
                names = _present(folder, first, last, only)
                if names is None:
                    names = _complete(use, folder)
    except OSError as error:
        raise _unwritable(folder, path, error) from error
    _asked[str(folder)] = use.joined(_asked.get(str(folder), use))
    return folder, names


def list_frames(path: Path, *, deinterlace: str | None = None) -> tuple[Path, tuple[str, ...]]:
    """Return the result of ``frames_of_video`` for a whole video, without decoding it into the cache.

    Raises:
        ValueError: The file is not a video, or damaged.
    """
    folder = frames_folder(path, deinterlace)
    return folder, _names(folder, range(video_length(path, deinterlace=deinterlace)))


def video_length(path: Path, *, deinterlace: str | None = None) -> int:
    """Return the exact number of frames of a video.

    Raises:
        ValueError: The file is not a video, or damaged.
    """
    folder = frames_folder(path, deinterlace)
    known = read_record(folder).get("frames")
    if isinstance(known, int):
        return known
    if deinterlace:
        from vsr.media.source import VideoSource  # only for this option

        count = VideoSource(path, deinterlace=deinterlace).frames
    else:
        count = media.reader.count_frames(path)
    _remember(folder, frames=count)
    return count


def frame_size(path: Path, *, deinterlace: str | None = None) -> tuple[int, int]:
    """Return (height, width) of the decoded frames of a video, after any rotation or cropping.

    Raises:
        ValueError: The file is not a video, or damaged.
    """
    folder = frames_folder(path, deinterlace)
    known = read_record(folder).get("size")
    if isinstance(known, list):
        return known[0], known[1]
    decoded = list(video_pictures(path, 0, 0, False, deinterlace))
    check_count(path, len(decoded), 1)
    height, width = decoded[0].shape[:2]
    _remember(folder, size=[height, width])
    return height, width


def _remember(folder: Path, **facts: object) -> None:
    lease(folder.parent, [folder.name])
    with contextlib.suppress(OSError):  # with a read-only cache, the facts are recomputed next time
        folder.mkdir(parents=True, exist_ok=True)
        write_record(folder, **facts)


def reserve_videos(
    paths: Sequence[Path], *, whole: bool = True, deinterlace: str | None = None, factors: Mapping[Path, int] = {}
) -> None:
    """Protect the cached frames of a set's videos from eviction, and log if the set exceeds the cache's size limit.

    Call this before decoding the first video, because decoding may evict other videos. If the set fits into memory,
    its frames are stored without compression.

    Args:
        paths: The videos.
        whole: Whether all frames will be used. Otherwise the size is unknown, and is not checked.
        deinterlace: See ``frames_of_video``.
        factors: The ``factor`` of ``frames_of_video``, for each video that has one.

    Raises:
        ValueError: All frames will be used, and they cannot fit on the disk.
    """
    if not paths:
        return
    folders = [frames_folder(path, deinterlace, factors.get(path)) for path in paths]
    root = folders[0].parent
    lease(root, [folder.name for folder in folders])
    remove_leftovers(root)
    is_small = _is_small(map(_size, paths, folders), root)
    if is_small:
        _uncompressed.update(folders)
    if not whole:
        _rooms.update(dict.fromkeys(folders, Room(root)))
        return
    sizes = {folder: _size(path, folder, factors.get(path)) for path, folder in zip(paths, folders, strict=True)}
    needed = sum(sizes.values())
    new = {folder: path for path, folder in zip(paths, folders, strict=True) if not _stored(folder)}
    lacking = sum(sizes[folder] for folder in new) * (UNCOMPRESSED if is_small else 1)
    _rooms.update(dict.fromkeys(folders, Room(root, lacking)))
    if root.is_dir():
        _check_disk(root, needed)
        if lack := lack_of_files(root, sum(map(media.reader.estimated_frames, new.values()))):
            log.info("%s: each frame is a file, but %s. %s", root, lack, _FEWER_FRAMES)
    limit = size_limit(root)
    if needed > limit:
        log.info(
            "%s: the frames of %d videos take about %s, more than the limit of %s ($VSR_CACHE_GB). They are "
            "kept while in use, then replaced by other sets. %s", root, len(paths), size_text(needed),
            size_text(limit), _FEWER_FRAMES,
        )  # fmt: skip


def _check_disk(root: Path, needed: float) -> None:
    """Raise ValueError if frames of this estimated size cannot fit, even if all others are removed from the cache."""
    free = shutil.disk_usage(root).free
    if needed <= OVERESTIMATE * free:
        return
    cached = sum(_stored(folder) for folder in root.iterdir() if folder.is_dir())
    if needed > OVERESTIMATE * (free + cached):
        raise ValueError(
            f"{root}: expected room for the frames of these videos, about {size_text(needed)}, but "
            f"{size_text(free + cached)} are free. {_FEWER_FRAMES} Or set $VSR_CACHE to a folder on a larger disk."
        )


def _is_small(sizes: Iterator[float], root: Path) -> bool:
    """Return whether videos of these sizes, uncompressed, take at most a quarter of the free memory and of the disk.

    Larger sets are read from the disk again and again, so a small file matters more for them than fast decoding.
    """
    if not root.is_dir():  # the cache is not writable, which is reported later
        return False
    room = min(size_limit(root), shutil.disk_usage(root).free, free_host_memory()) / 4
    totals = itertools.accumulate(size or room for size in sizes)  # 0: unknown
    return all(UNCOMPRESSED * total <= room for total in totals)


def read_cached(read: Callable[[], Result], path: str | Path) -> Result:
    """Return ``read()``, which reads the file ``path``; if a frame is missing in the cache, decode it again.

    Raises:
        ValueError, OSError: Raised by ``read``, or as in ``frames_of_video``.
    """
    try:
        return read()
    except FileNotFoundError:
        folder = os.path.dirname(path)
        if folder not in _asked:
            raise
    video, first, last, deinterlace, only, factor = _asked[folder]
    log.info("%s: frames are missing in the cache; decoding %s again", folder, video)
    found, _ = frames_of_video(video, first, last, deinterlace=deinterlace, only=only, factor=factor)
    if str(found) != folder:
        raise ValueError(f"{video}: expected the same video as at the start of the run, got another one. Restore it.")
    return read()


def videos_in_use() -> dict[str, _Use]:
    """Return the state that ``read_cached`` needs in another process; pass it to ``use_videos`` there."""
    return dict(_asked)


def use_videos(videos: dict[str, _Use]) -> None:
    """Register videos that another process has opened, for ``read_cached``."""
    _asked.update(videos)


def frames_folder(path: Path, deinterlace: str | None = None, factor: int | None = None) -> Path:
    """Return the cache folder of a video: its name depends on the content and the way of decoding."""
    read_again(path.stat, path)  # report a missing video before any error of the cache
    root = cache_root() / "frames"
    content = identity(path, root / ".known")[:16]
    way = f"{media.reader.DECODING}-16" if _has_deep_frames(path) else f"{media.reader.DECODING}"
    if deinterlace is not None:
        from vsr.media.source import check_options  # only for this option

        check_options(deinterlace=deinterlace)
        way += f"-{deinterlace}"
    readable = re.sub(r"[^A-Za-z0-9._-]+", "_", path.stem)[:60].lstrip(".")
    name = first_name(root / ".known" / f"{content}-{way}", f"{readable}-{content}-{way}")
    return root / (name if factor is None else f"{name}-{factor}{FOR_CROPS}")


def _has_deep_frames(path: Path) -> bool:
    """Return whether a video has more than 8 bits per channel; False if it is not a video (reported later)."""
    try:
        return media.reader.is_deep(path)
    except ValueError:
        return False


def _unwritable(folder: Path, path: Path, error: OSError) -> OSError:
    text = f"{folder}: cannot store the frames of {path} here: {error}. Set $VSR_CACHE to another folder"
    return OSError(error.errno, text)


def _suffix(folder: Path) -> str:
    return FOR_CROPS if folder.suffix == FOR_CROPS else ".png"


def _names(folder: Path, numbers: Iterable[int]) -> tuple[str, ...]:
    suffix = _suffix(folder)
    return tuple(f"{number:08d}{suffix}" for number in numbers)


def _present(folder: Path, first: int, last: int | None, only: Collection[int] | None) -> tuple[str, ...] | None:
    """Return the names of the required frames; None if some are missing."""
    if last is None:
        last = _recorded_last(folder)
    if last is None:
        return None
    wanted = _names(folder, sorted(only or range(first, last + 1)))
    try:
        there = set(os.listdir(folder))
    except FileNotFoundError:
        return None
    if not there.issuperset(wanted):
        return None
    with contextlib.suppress(OSError):  # the cache may be read-only
        os.utime(folder)  # mark as recently used, for eviction
    return wanted


def _complete(use: _Use, folder: Path) -> tuple[str, ...]:
    """Decode the required frames that are missing, and return the names of all required frames."""
    last = use.last if use.last is not None else _recorded_last(folder)
    if last is None:  # the length of the video shows only when it is decoded
        last = use.first + _decode(use, folder) - 1
    else:
        missing = _missing(folder, use.only or range(use.first, last + 1))
        _decode(use._replace(first=min(missing), last=max(missing)), folder)
    if use.last is None:
        write_record(folder, frames=last + 1)
    return _names(folder, sorted(use.only or range(use.first, last + 1)))


def _recorded_last(folder: Path) -> int | None:
    """Return the number of a video's last frame; None if its frames were never counted."""
    count = read_record(folder).get("frames")
    return count - 1 if isinstance(count, int) else None


def _missing(folder: Path, required: Collection[int]) -> Collection[int]:
    """Return the numbers of the required frames that the cache lacks. Log it if only some of them are missing."""
    if not folder.is_dir():
        return required
    stored = set(os.listdir(folder))
    names = _names(folder, required)
    missing = [number for number, name in zip(required, names, strict=True) if name not in stored]
    if len(missing) < len(required):
        log.info("%s: %d of %d frames are missing in the cache", folder, len(missing), len(required))
    return missing


def _decode(use: _Use, folder: Path) -> int:
    """Decode frames into the cache; return how many the video has from ``use.first`` to ``use.last``."""
    path, first, last, deinterlace, only, factor = use
    if last is None:
        size = _size(path, folder, factor)
        which = ""
    else:
        size = _size(path, folder, factor, len(only or range(first, last + 1)))
        which = f"frames {first} to {last} of "
    compress = folder not in _uncompressed
    room = _rooms.pop(folder, None) or Room(folder.parent)
    room.take(size if compress else UNCOMPRESSED * size)
    log.info("decoding %s%s into %s (once)", which, path.name, folder if size > LARGE else "the cache")
    began = time.monotonic()
    new = new_frames(folder)
    shutil.rmtree(new, ignore_errors=True)
    try:
        decoded = decode_video(
            path, new, suffix=_suffix(folder), factor=factor or 1, first=first, last=last, deep=True,
            compress=compress, deinterlace=deinterlace, only=only,
        )  # fmt: skip
        last_decoded = first + decoded - 1
        if last is not None and last_decoded < last:
            raise ValueError(f"{path}: expected frames up to {last}, but the last one is {last_decoded}.")
        _merge(new, folder)
    finally:
        shutil.rmtree(new, ignore_errors=True)
    log.debug("%s: %d frames in %.1f s", path.name, decoded, time.monotonic() - began)
    return decoded


def _merge(new: Path, folder: Path) -> None:
    """Move new frames into a folder of frames."""
    size = sum(entry.stat().st_size for entry in os.scandir(new))
    if folder.is_dir():
        for file in new.iterdir():
            file.replace(folder / file.name)
    else:
        new.rename(folder)
    write_record(folder, bytes=size + _stored(folder))


def _stored(folder: Path) -> int:
    """Return the size in bytes of the frames that were decoded into a folder."""
    size = read_record(folder).get("bytes")
    return size if isinstance(size, int) else 0


def _size(path: Path, folder: Path, factor: int | None = None, frames: int | None = None) -> float:
    """Estimate the bytes that ``frames`` frames take in the cache. None: all frames, judged by any cached ones."""
    if frames is None:
        known = read_record(folder).get("frames")
        frames = known if isinstance(known, int) else media.reader.estimated_frames(path)
        if (stored := _stored(folder)) and (present := sum(1 for _ in folder.glob(f"*{_suffix(folder)}"))):
            return stored * max(1, frames / present)
    header = media.reader.read_header(path)
    as_png, raw = (BYTES_A_DEEP_PIXEL, 6) if header.deep else (BYTES_A_PIXEL, 3)
    return frames * header.width * header.height * min(as_png, raw / (factor or 1) ** 2)


@dataclass(frozen=True, kw_only=True)
class StoredVideo:
    """The cached frames of a video for training. They are already reduced by gt_downscale, and fast to crop.

    A frame is addressed by the path of its PNG file, which need not exist, so that all sets name it in the same way.

    Args:
        folder: The folder of the stored frames.
        factor: The factor by which the stored frames are downscaled.
        size: (height, width) of the video's own frames.
    """

    video: Path
    deinterlace: str | None
    folder: Path
    factor: int
    size: tuple[int, int]

    def reduced(self, path: str, region: Region | None = None) -> Frame:
        """Return a frame (h, w, 3) as it is stored, or a part of it."""
        file = os.path.join(self.folder, stem(os.path.basename(path)) + FOR_CROPS)
        note_file(file)
        return read_again(lambda: read_cached(lambda: _read_frame(file, region), file), file)

    def original(self, path: str, region: Region | None = None) -> Frame:
        """Return a frame at full size. If it is stored downscaled, this seeks in the video, so use it for checks."""
        if self.factor == 1:
            return self.reduced(path, region)
        number = int(stem(os.path.basename(path)))
        [bgr] = video_pictures(self.video, number, number, True, self.deinterlace)
        top, left, height, width = region or (0, 0, *self.size)
        return np.ascontiguousarray(bgr[top : top + height, left : left + width, ::-1])


def _read_frame(file: str, region: Region | None) -> Frame:
    with open(file, "rb") as stream:
        if not os.fstat(stream.fileno()).st_size:
            raise ValueError(f"{file}: expected a frame, got an empty file. Delete its folder: vsr decodes it again.")
        # With mmap, only the pages that the crop touches are read. The map closes when its last view is freed.
        data = memoryview(mmap.mmap(stream.fileno(), 0, access=mmap.ACCESS_READ))
    picture = Picture(data, file)
    pixels = picture.read(region)
    if picture.kind != "raw":
        return pixels
    return cv2.merge([pixels[..., channel] for channel in range(3)])  # type: ignore[return-value]
