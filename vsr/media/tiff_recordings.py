"""Find the frames and channels in one TIFF file of a microscope's recording: ScanImage, Micro-Manager or OME.

tifffile's series has the shape that was planned for the whole recording. But a recording may have been stopped early,
and a long one is divided into several files.
"""

import contextlib
import logging
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import tifffile

from vsr.media.tiff_marks import scanimage_settings

KIND = "recording"  # ``TiffPageSeries.kind`` of the series that this module builds
_SAVED_CHANNELS = re.compile(r"\bchannels?Save *= *(.*)")  # a list of them, in ScanImage 4 and 5
_CHANNEL_COUNT = re.compile(r"\bnumberOfChannelsSave *= *(\d+)")  # ScanImage 3
_MOST_CHANNELS = 4  # a longer axis without a name may count frames


@contextlib.contextmanager
def recording_in(file: Any, path: str | Path) -> Iterator[Any]:
    """Yield the frames that begin in this file as a series of tifffile; None if it is not from a microscope."""
    if "SI.hChannels.channelSave" in (settings := scanimage_settings(file)):
        yield _of_scanimage(file, settings)
    elif file.is_micromanager or _is_unclear_part(file):
        with _quiet(), tifffile.TiffFile(path) as whole:  # it opens the other files, too
            yield next(filter(None, (_own_frames(whole, series) for series in whole.series)), None)
    else:
        yield None


def joined_frames(file: Any, all_series: list[Any]) -> Any:
    """Join the series of a file that tifffile wrote frame by frame into one series; None for other files."""
    first = all_series[0]
    if len({(series.kind, series.axes, series.keyframe.hash) for series in all_series}) > 1:
        return None
    counts = [series.size // first.keyframe.size for series in all_series]  # of pages
    outer = zip(first.axes[: -first.keyframe.ndim], first.shape, strict=False)
    within = "".join(axis for axis, length in outer if length > 1)
    are_equal = len(set(counts)) == 1
    are_channels = are_equal and (within == "C" or (within == "Q" and counts[0] <= _MOST_CHANNELS))
    # A few clips of one length may be the channels of a recording.
    are_batches = within in ("Q", "T") and not (are_equal and len(counts) <= _MOST_CHANNELS)
    is_appended = first.kind == "shaped" and (are_channels or are_batches)
    is_paged = first.kind in ("shaped", "ome") and max(counts) == 1
    if not (is_appended or is_paged) or any(series.is_truncated for series in all_series):
        return None
    file.pages.useframes = False
    starts = [series.keyframe.index for series in all_series]
    pages = [file.pages[start + number] for start, count in zip(starts, counts, strict=True) for number in range(count)]
    if are_channels:
        return _series(file, pages, (len(counts), counts[0]), ("T" if "T" in first.axes else "I") + within)
    return _series(file, pages, (len(pages),), "T" if is_paged and "T" in first.axes else "I")


def channels_in_turn(file: Any) -> int:
    """Return the number of channels that alternate in a file's pages, from ImageJ's or older ScanImage metadata."""
    description = file.pages.first.description
    if saved := _SAVED_CHANNELS.search(description):
        return len(re.findall(r"\d+", saved[1])) or 1
    if count := _CHANNEL_COUNT.search(description):
        return int(count[1]) or 1
    return int((file.imagej_metadata or {}).get("channels", 1)) if file.pages.first.samplesperpixel == 1 else 1


def long_axes_of_ome(file: Any) -> list[str]:
    """Return the axes among Z, C and T along which an OME-TIFF has several pages, counting all its files."""
    sizes = {axis: int(size) for axis, size in re.findall(r"\bSize([ZCT])=\"(\d+)\"", file.ome_metadata)}
    sizes["C"] = sizes.get("C", 1) // file.pages.first.samplesperpixel
    return [axis for axis, size in sizes.items() if size > 1]


def _is_unclear_part(file: Any) -> bool:
    """Return whether a file is one part of an OME-TIFF whose axes can only be found by opening all its files."""
    is_part = file.is_ome and bool(file.series) and file.series[0].axes.startswith("I")
    return is_part and len(long_axes_of_ome(file)) > 1


@contextlib.contextmanager
def _quiet() -> Iterator[None]:
    """Drop tifffile's warnings of missing pages, which vsr does not read, and of damaged settings for the display."""

    def is_error(record: logging.LogRecord) -> bool:
        return record.levelno >= logging.ERROR and "is missing" not in record.getMessage()

    logging.getLogger("tifffile").addFilter(is_error)
    try:
        yield
    finally:
        logging.getLogger("tifffile").removeFilter(is_error)


def _of_scanimage(file: Any, settings: dict[str, Any]) -> Any:
    """Return the series of a ScanImage file, whose pages alternate between the saved channels."""
    channels = np.size(settings["SI.hChannels.channelSave"])
    planes = settings.get("SI.hStackManager.actualNumSlices") or settings.get("SI.hStackManager.numSlices") or 1
    if not settings.get("SI.hStackManager.enable", True):  # ScanImage keeps the slice count of its last volume
        planes = 1
    file.pages.useframes = True  # tifffile reads a TiffFrame faster than a TiffPage
    pages = file.pages[:]
    volumes = len(pages) // (planes * channels)
    if not volumes:
        return None
    # Slow volumes store all frames of a plane in a row, unlike TZC. That does not matter, since vsr refuses volumes.
    return _series(file, pages[: volumes * planes * channels], (volumes, planes, channels), "TZC")


def _own_frames(file: Any, series: Any) -> Any:
    """Return the part of a series that lies in a file; None if there is none.

    A frame belongs to the file that holds its first page. Micro-Manager may start a new file between two channels.
    """
    axes = series.axes[: -series.keyframe.ndim]
    pages = list(series)
    if not axes or len(pages) != np.prod(series.shape[: len(axes)]):  # one picture, or a block with one header
        return None
    numbers = np.arange(len(pages)).reshape(series.shape[: len(axes)])
    exists = np.array([page is not None and any(page.databytecounts) for page in pages])
    is_own = exists & [page is not None and page.parent is file for page in pages]
    if not is_own.any():
        return None
    for axis in range(len(axes)):  # a file may have a single position or channel
        numbers = numbers.take(np.unique(is_own[numbers].nonzero()[axis]), axis)
    if "T" in axes:
        frames = np.moveaxis(numbers, axes.index("T"), 0)
        of_frames = frames.reshape(len(frames), -1)
        is_kept = is_own[of_frames[:, 0]]
        is_kept[-1] &= exists[of_frames[-1]].all()  # drop the last frame if the recording stopped within it
        numbers = frames[is_kept]
        axes = "T" + axes.replace("T", "")
    own_pages = [pages[number] if exists[number] else None for number in numbers.flat]
    return _series(file, own_pages, numbers.shape, axes) if own_pages else None


def _series(file: Any, pages: list[Any], lengths: tuple[int, ...], axes: str) -> Any:
    """Return a series without axes of length 1, which only some versions of tifffile drop."""
    form = file.pages.first
    shape = (*(length for length in lengths if length > 1), *form.shape)
    letters = "".join(axis for axis, length in zip(axes, lengths, strict=True) if length > 1) + form.axes
    return tifffile.TiffPageSeries(pages, shape, form.dtype, letters, parent=file, kind=KIND)
