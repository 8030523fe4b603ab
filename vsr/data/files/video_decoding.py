"""Decode a video file into frames, or into a folder of them, and check that none is lost."""

import contextlib
import errno
import functools
import logging
import shutil
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import cast

import cv2
import numpy as np

from vsr import media
from vsr.data.files.lmdb_encodings import encode
from vsr.data.worker_status import note_work
from vsr.media.images import Frame
from vsr.utils.files import flush_file, temporary_beside
from vsr.utils.progress import size_text
from vsr.utils.resize import imresize
from vsr.utils.resources import processors

log = logging.getLogger(__name__)

SECONDS_BETWEEN_LINES = 10.0  # the interval of the progress log
COUNTED = (".mp4", ".mov", ".m4v", ".avi")  # for these, open_video returns the exact number of frames
FRAMES_IN_FLIGHT = 16  # limit on the frames that are decoded but not yet written
LOST_FRAMES = 2  # tolerated difference from the expected number before a file counts as truncated
FOR_CROPS = ".crops"  # suffix of the frames that are stored with a factor, and of their folders

TILE = 96  # tile side in pixels; smaller tiles take more space, and are no faster for crops of 256 pixels
BAND = 32  # rows per band; a frame's PNG size is estimated from every BANDS-th band
BANDS = 8
CERTAIN = 0.8  # the real PNG is assumed to take at least this fraction of the estimate

# Level 1 with the filter UP is twice as fast as the default filters, for writing and reading.
PNG = [cv2.IMWRITE_PNG_COMPRESSION, 1]
PLAIN_PNG = [cv2.IMWRITE_PNG_COMPRESSION, 0]  # five times as fast again
if hasattr(cv2, "IMWRITE_PNG_FILTER"):  # OpenCV 4.12
    PNG += [cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_UP]
    PLAIN_PNG += [cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_NONE]
if hasattr(cv2, "IMWRITE_PNG_ZLIBBUFFER_SIZE"):  # OpenCV 4.13; avoids hundreds of small chunks per frame
    PNG += [cv2.IMWRITE_PNG_ZLIBBUFFER_SIZE, 1 << 20]
    PLAIN_PNG += [cv2.IMWRITE_PNG_ZLIBBUFFER_SIZE, 1 << 20]


def decode_video(
    path: Path,
    folder: Path,
    *,
    digits: int = 8,
    suffix: str = ".png",
    quality: int = 95,
    factor: int = 1,
    threads: int = 8,
    first: int = 0,
    last: int | None = None,
    deep: bool = False,
    compress: bool = True,
    deinterlace: str | None = None,
    only: Collection[int] | None = None,
    change: Callable[[Frame], Frame] | None = None,
) -> int:
    """Write frames of a video into a folder, which appears when it is complete; return their number.

    The caller must prevent other processes from doing the same at the same time.

    Args:
        path: The video file.
        folder: Target; it must not exist.
        digits: The number of digits of the names: with 8, 00000000 is the video's first frame.
        suffix: .png, .jpg or FOR_CROPS.
        quality: JPEG quality, 1 to 100.
        factor: See ``for_crops``.
        threads: Number of encoding threads; at most one per core.
        first: Number of the first frame, from 0.
        last: Number of the last one, inclusive; None: the video's last.
        deep: Write 16 bits per channel if the video has more than 8; not for .jpg.
        compress: Whether to compress the frames. False: PNG files of twice the size, which are much faster to write and
            read.
        deinterlace, only: See ``frames_of_video``.
        change: A function that is applied to each frame before it is written.

    Raises:
        ValueError: The file cannot be decoded completely.
        OSError: The folder is not writable.
    """
    partial = temporary_beside(folder)
    shutil.rmtree(partial, ignore_errors=True)  # left by a killed process
    partial.mkdir()
    parameters = (PNG if compress else PLAIN_PNG) if suffix == ".png" else [cv2.IMWRITE_JPEG_QUALITY, quality]
    write = functools.partial(_write, parameters=parameters)
    if suffix == FOR_CROPS:
        write = functools.partial(_write_for_crops, factor=factor, compress=compress)
    logged, count = time.monotonic(), 0
    about = media.reader.estimated_frames(path) - first if last is None else last - first + 1
    try:
        with ThreadPoolExecutor(min(threads, processors())) as pool:
            writing: deque[Future[None]] = deque()
            for count, frame in enumerate(video_pictures(path, first, last, deep, deinterlace), start=1):
                file = partial / f"{first + count - 1:0{digits}d}{suffix}"
                if only is None or first + count - 1 in only:
                    writing.append(pool.submit(write, file, change(frame) if change else frame))
                note_work()
                if len(writing) > FRAMES_IN_FLIGHT:
                    writing.popleft().result()
                if time.monotonic() - logged > SECONDS_BETWEEN_LINES:
                    logged = time.monotonic()
                    log.info("%s: %d of about %d frames", path.name, count, about)
            for written in writing:
                written.result()
            # Otherwise a power failure could leave a complete-looking folder with empty files.
            for _ in pool.map(flush_file, partial.iterdir()):
                note_work()
        if last is None and not deinterlace:
            check_count(path, first + count, media.reader.promised_frames(path) or 0)
        partial.rename(folder)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
    return count


def video_pictures(path: Path, first: int, last: int | None, deep: bool, deinterlace: str | None) -> Iterator[Frame]:
    """Yield frames like ``read_pictures``, with a choice of deinterlacing."""
    if deinterlace is None:
        yield from media.reader.read_pictures(path, first, last, deep=deep)
        return
    from vsr.media.source import VideoSource  # only for the option deinterlace

    source = VideoSource(path, deinterlace=deinterlace)
    for picture in source.read(first, None if last is None else last + 1):
        if source.damaged:
            raise ValueError(f"{path}: expected a complete video, but some frames are damaged. Copy it again.")
        levels = picture if deep or source.bits <= 8 else cv2.convertScaleAbs(picture, alpha=1 / 257)
        yield cast("Frame", cv2.cvtColor(levels, cv2.COLOR_RGB2BGR))


def check_count(path: Path, count: int, expected: int) -> None:
    """Raise ValueError if fewer frames were decoded than ``open_video`` had announced."""
    if count == 0 or (count < expected - LOST_FRAMES and path.suffix.lower() in COUNTED):
        raise ValueError(
            f"{path}: expected a complete video, but only {count} of {expected} frames can be decoded. "
            "The file is truncated or damaged; copy it again."
        )
    if count < expected - LOST_FRAMES:
        log.info("%s: its header states %d frames, but %d could be decoded", path, expected, count)


def _write(path: Path, frame: Frame, parameters: list[int]) -> None:
    if not cv2.imwrite(str(path), frame, parameters):
        free = shutil.disk_usage(path.parent).free
        raise OSError(errno.EIO, f"{path.name} could not be written, {size_text(free)} are free")


def _write_for_crops(path: Path, frame: Frame, factor: int, compress: bool) -> None:
    path.write_bytes(for_crops(frame, factor, compress=compress))


@contextlib.contextmanager
def open_video(path: Path, *, deep: bool = False) -> Iterator[tuple[Iterator[Frame], int]]:
    """Open a video: return its frames in BGR order, and their number.

    The number is exact for the suffixes in COUNTED, otherwise an estimate. ``deep``: as in ``read_pictures``.
    """
    media.reader.check_whole(path)
    expected = media.reader.promised_frames(path)
    if expected is None and path.suffix.lower() in COUNTED:
        expected = media.reader.count_frames(path)
    elif expected is None:
        expected = media.reader.estimated_frames(path)
    with contextlib.closing(media.reader.read_pictures(path, deep=deep)) as frames:
        yield frames, expected


# --- a frame for the crops of a training -----------------------------------------------------------


def for_crops(bgr: Frame, factor: int, *, compress: bool) -> bytes:
    """Reduce a frame as gt_downscale does, and encode it as a value of ``vsr.data.files.lmdb_encodings``.

    Use the encoding that is fastest to crop, as long as it is no larger than the PNG of the full-size frame. Try raw
    first, which suits most films at factor 2, and then tiles. If both are too large, use the smaller of tiles and PNG.
    Without ``compress``, always use raw.
    """
    reduced: Frame = bgr if factor == 1 else imresize(bgr, 1 / factor)
    rgb: Frame = cv2.cvtColor(reduced, cv2.COLOR_BGR2RGB)  # type: ignore[assignment]
    if not compress or (factor > 1 and rgb.nbytes <= CERTAIN * _estimated_png(bgr)):
        return encode(rgb, "raw")
    whole = _png(bgr)
    if rgb.nbytes <= len(whole):
        return encode(rgb, "raw")
    tiles = encode(rgb, "tiles", tile=TILE, small=True)
    if len(tiles) <= len(whole):
        return tiles
    return whole if factor == 1 else min(tiles, _png(reduced), key=len)


def _png(bgr: Frame) -> bytes:
    return cv2.imencode(".png", bgr, PNG)[1].tobytes()


def _estimated_png(bgr: Frame) -> float:
    """Estimate a frame's PNG size from some of its rows. Encoding all rows takes as long as reducing the frame."""
    rows = np.flatnonzero(np.arange(len(bgr)) // BAND % BANDS == 0)
    return len(_png(bgr[rows])) * len(bgr) / len(rows)
