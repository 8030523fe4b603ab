"""Read pairs of GT and LQ frames, whole or in part; LQ is made from GT if there is no file.

A ``region`` is in LQ pixels, and a ``gt_region`` in GT pixels. A ``raw`` frame is the GT file before gt_downscale.
"""

import logging
import math
from collections import OrderedDict
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

import numpy as np

from vsr.data.augment import Planes, Region
from vsr.data.checks import check_at_least
from vsr.data.files.storage import Storage
from vsr.media.images import Frame
from vsr.processes.launcher import local_world_size
from vsr.utils.parallel_map import map_files
from vsr.utils.progress import size_text
from vsr.utils.resize import Placement, imresize, output_length, taps
from vsr.utils.resources import free_host_memory
from vsr.utils.text import amount

log = logging.getLogger(__name__)


class Pair(NamedTuple):
    """A frame in two resolutions.

    Args:
        gt: The high-quality file, or None.
        lq: The low-quality file; None: made from gt.
        size: (height, width) of the LQ frame.
    """

    gt: str | None
    lq: str | None
    size: tuple[int, int]

    @property
    def name(self) -> str:
        return str(self.gt or self.lq)

    def in_whole(self, region: Region | None = None) -> tuple["Pair", Region]:
        """Return the pair with the full size of its files, and the position of ``region`` in that full frame.

        A ``region`` of None means the whole pair. Only a ``PairWithinBars`` changes the size and shifts the region.
        """
        return self, region or Region(0, 0, *self.size)


class Bars(NamedTuple):
    """The (height, width) of an LQ frame with its black bars, and the row and column at which its picture begins."""

    size: tuple[int, int]
    top: int
    left: int


class PairWithinBars(Pair):
    """A frame without its black bars. ``size`` excludes the bars."""

    bars: Bars

    def in_whole(self, region: Region | None = None) -> tuple[Pair, Region]:
        top, left, height, width = region or Region(0, 0, *self.size)
        with_bars = Pair(self.gt, self.lq, self.bars.size)
        return with_bars, Region(top + self.bars.top, left + self.bars.left, height, width)


class _StoredCrop(NamedTuple):
    """The pixels of a rectangle of a GT file."""

    path: str
    rectangle: Region
    pixels: Planes


class PairReader:
    """Reads pairs as planes (c, h, w), with the channels and the type that the storage returns.

    GT that is larger than scale x LQ by less than one LQ pixel is cropped at the bottom and right.

    Args:
        storage: Storage of the files.
        scale: GT size / LQ size.
        gt_downscale: Downscale GT files by this integer factor first (antialiased bicubic).
        exact: Raise an error unless the size of GT is exactly scale x that of LQ.
        keep: Number of whole frames of each kind to cache, for overlapping windows; at least 1.

    Raises:
        ValueError: An argument is out of range.
    """

    def __init__(
        self, *, storage: Storage, scale: int, gt_downscale: int = 1, exact: bool = True, keep: int = 1
    ) -> None:
        check_at_least(1, scale=scale, gt_downscale=gt_downscale)
        self.storage = storage
        self.lq_storage = storage.for_lq
        self.scale = scale
        self.gt_downscale = gt_downscale
        self.exact = exact
        self.videos: dict[Path, Path] = {}  # the video file of each folder with decoded frames
        self._has_lq_files = False
        self._preloaded: dict[tuple[str, str], Planes] = {}  # the frames of cache_data, by 'gt' or 'lq' and the path
        self._keep = {"raw": 1, "gt": max(1, keep), "lq": max(1, keep)}
        self._recent: dict[str, OrderedDict[str, Planes]] = {kind: OrderedDict() for kind in self._keep}
        self._last_crop: _StoredCrop | None = None

    def lq(self, pair: Pair, region: Region | None = None) -> Planes:
        """Return the LQ frame (c, h, w), or a region of it."""
        if isinstance(pair, PairWithinBars):
            with_bars, inner = pair.in_whole(region)
            if region is None:
                return inner.of(self.lq(with_bars))
            return self.lq(with_bars, inner)

        path = pair.lq or pair.gt
        assert path is not None
        preloaded = self._preloaded.get(("lq", path))
        if preloaded is not None:
            return (region or Region(0, 0, *pair.size)).of(preloaded)
        if region is None:
            return self._whole_lq(pair)

        if pair.lq is None:
            return self._lq_crop_from_gt(pair, region)
        if self._is_downscaled_gt(pair):
            return self._gt_crop(pair, region)
        storage = self.storage_of_lq(pair.gt, pair.lq)
        if not storage.has_fast_crops(path):
            return region.of(self._whole_lq(pair))
        self._check_lq(pair, storage.size(path))
        return _planes(storage.read(path, region))

    def gt(self, pair: Pair, region: Region | None = None) -> Planes:
        """Return the GT frame (c, s*h, s*w), or the GT crop that corresponds to a region of LQ."""
        pair, lq_region = pair.in_whole(region)
        gt_region = lq_region.scaled(self.scale)
        assert pair.gt is not None
        preloaded = self._preloaded.get(("gt", pair.gt))
        if preloaded is not None:
            return gt_region.of(preloaded)
        if region is None:
            return gt_region.of(self._whole_gt(pair))
        return self._gt_crop(pair, gt_region)

    def pair(self, gt: str | None, lq: str | None) -> Pair:
        """Read the files' headers and return the pair with its size; raise ValueError if the sizes do not match."""
        gt_size = self.storage.size(gt) if gt is not None else None
        lq_size = self.storage_of_lq(gt, lq).size(lq) if lq is not None else None
        if lq is not None and lq != gt:
            self._has_lq_files = True
        return self.fitted(gt, lq, gt_size, lq_size)

    def fitted(
        self, gt: str | None, lq: str | None, gt_size: tuple[int, int] | None, lq_size: tuple[int, int] | None
    ) -> Pair:
        """Like ``pair``, but for files whose (height, width) are already known. A size of None means no file."""
        if gt_size is None:
            assert lq_size is not None
            return Pair(gt, lq, lq_size)
        height, width = self._after_gt_downscale(gt_size)
        gt_stands_in = lq == gt and self.scale == 1  # as with degradations at this scale: gt_downscale applies to both
        if lq_size is None or gt_stands_in:
            lq_size = height // self.scale, width // self.scale
        if min(lq_size) < 1:
            raise ValueError(
                f"{self.shown(gt)}: expected at least {self.scale} pixels a side at scale {self.scale}, got "
                f"{height}x{width}. Remove it{', or lower gt_downscale' if self.gt_downscale > 1 else ''}."
            )
        pair = Pair(gt, lq, lq_size)
        self._check_gt(pair, (height, width))
        return pair

    def preload(self, pairs: Iterable[tuple[Pair, bool]], *, where: str) -> None:
        """Load whole frames into memory; processes forked afterwards share them.

        Args:
            pairs: The frames, each with whether its GT is needed.
            where: Name of the set or clip for messages.

        Raises:
            ValueError: They do not fit into the free memory.
        """
        frames = []
        needed = 0
        for pair, with_gt in pairs:
            with_bars, _ = pair.in_whole()
            frames.append((with_bars, with_gt))
            area = math.prod(with_bars.size)
            needed += area * self.lq_bytes
            if with_gt:
                needed += area * self.scale**2 * self.gt_bytes
        require_memory(needed, f"the frames of {where}")
        for _ in map_files(lambda frame: self._preload_frame(*frame), frames):
            pass
        log.info("%s: loaded %s into memory, %.0f MB", where, amount(len(frames), "frame"), needed / 1e6)

    @property
    def gt_bytes(self) -> int:
        """The bytes per GT pixel in memory, 3 for ordinary RGB pictures. It is valid after a call of ``pair``."""
        return self.storage.pixel_bytes

    @property
    def lq_bytes(self) -> int:
        """The bytes per LQ pixel in memory."""
        return self.lq_storage.pixel_bytes if self._has_lq_files else self.gt_bytes

    def storage_of_lq(self, gt: str | None, lq: str | None) -> Storage:
        """Return the storage of a pair's LQ. With degradations at scale 1 the GT file stands in for it."""
        return self.storage if lq is None or lq == gt else self.lq_storage

    def shown(self, path: str | Path | None) -> str:
        """Format a path for messages. For a cached frame, name its video and frame number instead of the cache file."""
        place = Path(path or "")
        if place.parent in self.videos or place.parent.is_file():  # or a clip array
            return f"{self.videos.get(place.parent, place.parent)}, frame {place.stem.lstrip('0') or 0}"
        return str(self.videos.get(place, path))

    # --- crops -----------------------------------------------------------------------------------

    def _gt_crop(self, pair: Pair, gt_region: Region) -> Planes:
        """Return a region of the GT frame, and read only that region if this is faster."""
        assert pair.gt is not None
        if self.gt_downscale > 1 and not self.storage.video_of(pair.gt):  # the cache has videos downscaled already
            return self._downscaled_gt_crop(pair, gt_region)
        if not self.storage.has_fast_crops(pair.gt):
            return gt_region.of(self._whole_gt(pair))
        return self._stored_crop(pair, gt_region)

    def _stored_crop(self, pair: Pair, rectangle: Region) -> Planes:
        """Read a rectangle of the pixels that the storage has of a GT frame."""
        assert pair.gt is not None
        last = self._last_crop  # if LQ was made from GT, the pixels were just read
        if last is not None and last.path == pair.gt and last.rectangle.contains(rectangle):
            return rectangle.within(last.rectangle).of(last.pixels)
        self._check_gt(pair, self._after_gt_downscale(self.storage.size(pair.gt)))
        video = self.storage.video_of(pair.gt)
        frame = video.reduced(pair.gt, rectangle) if video else self.storage.read(pair.gt, rectangle)
        pixels = _planes(frame)
        self._last_crop = _StoredCrop(pair.gt, rectangle, pixels)
        return pixels

    def _lq_crop_from_gt(self, pair: Pair, region: Region) -> Planes:
        """Make a region of the LQ frame from GT. Read only the GT pixels that it needs, if that is faster."""
        assert pair.gt is not None
        if self.gt_downscale == 1 and not self.storage.has_fast_crops(pair.gt):
            return self._lq_from_gt(self.gt(pair), region)
        gt_size = self.scale * pair.size[0], self.scale * pair.size[1]
        source = _source(gt_size, self.scale, region)
        return _downscaled(self._gt_crop(pair, source), source, gt_size, self.scale, region)

    def _downscaled_gt_crop(self, pair: Pair, gt_region: Region) -> Planes:
        """Make a region of the GT frame from the raw frame. Read only the raw pixels that it needs, if possible."""
        assert pair.gt is not None
        if not self.storage.has_fast_crops(pair.gt):
            return _planes(imresize(self._whole_raw(pair), 1 / self.gt_downscale, region=gt_region))
        raw_size = self.storage.size(pair.gt)
        source = _source(raw_size, self.gt_downscale, gt_region)
        return _downscaled(self._stored_crop(pair, source), source, raw_size, self.gt_downscale, gt_region)

    def _lq_from_gt(self, gt: Planes, region: Region) -> Planes:
        """Make a region of the LQ frame from a whole GT frame (c, s*h, s*w)."""
        return _planes(imresize(gt.transpose(1, 2, 0), 1 / self.scale, region=region))

    # --- whole frames: _whole_* keeps the last ones in memory, _read_* reads anew -----------------

    def _whole_lq(self, pair: Pair) -> Planes:
        whole = Region(0, 0, *pair.size)
        if pair.lq is not None:
            return whole.of(self._remembered("lq", pair.lq, lambda: self._read_lq(pair)))
        assert pair.gt is not None
        return self._remembered("lq", pair.gt, lambda: self._lq_from_gt(self.gt(pair), whole))

    def _whole_gt(self, pair: Pair) -> Planes:
        assert pair.gt is not None
        return self._remembered("gt", pair.gt, lambda: self._read_gt(pair, self._whole_raw))

    def _whole_raw(self, pair: Pair) -> Frame:
        assert pair.gt is not None
        return self._remembered("raw", pair.gt, lambda: self._read_raw(pair))

    def _remembered(self, kind: str, path: str, make: Callable[[], Planes]) -> Planes:
        """Return ``make()``, or its cached result for this path."""
        recent = self._recent[kind]
        if path in recent:
            recent.move_to_end(path)
        else:
            recent[path] = make()
            while len(recent) > self._keep[kind]:
                recent.popitem(last=False)
        return recent[path]

    def _read_lq(self, pair: Pair) -> Planes:
        assert pair.lq is not None
        if self._is_downscaled_gt(pair):
            return self._read_gt(pair, self._read_raw)
        frame = self.storage_of_lq(pair.gt, pair.lq).read(pair.lq)
        self._check_lq(pair, frame.shape[:2])
        return _planes(frame)

    def _read_gt(self, pair: Pair, raw_of: Callable[[Pair], Frame]) -> Planes:
        """Return the GT frame after gt_downscale; it is not cropped to scale x LQ yet."""
        assert pair.gt is not None
        if video := self.storage.video_of(pair.gt):
            return _planes(video.reduced(pair.gt))
        frame = raw_of(pair)
        if self.gt_downscale > 1:
            frame = imresize(frame, 1 / self.gt_downscale)
        return _planes(frame)

    def _read_raw(self, pair: Pair) -> Frame:
        """Return the GT file's pixels (h, w, c)."""
        assert pair.gt is not None
        frame = self.storage.read(pair.gt)
        self._check_gt(pair, self._after_gt_downscale(frame.shape[:2]))
        return frame

    def _preload_frame(self, pair: Pair, with_gt: bool) -> None:
        whole = Region(0, 0, *pair.size)
        makes_lq = pair.lq is None
        if pair.gt is not None and (with_gt or makes_lq):
            gt = self._read_gt(pair, self._read_raw)
            gt = _copied(whole.scaled(self.scale).of(gt))
            if with_gt:
                self._preloaded["gt", pair.gt] = gt
            if makes_lq:
                self._preloaded["lq", pair.gt] = _copied(self._lq_from_gt(gt, whole))
        if pair.lq is not None:
            self._preloaded["lq", pair.lq] = _copied(self._read_lq(pair))

    # --- sizes -----------------------------------------------------------------------------------

    def _is_downscaled_gt(self, pair: Pair) -> bool:
        """Return whether the GT file serves as LQ, and gt_downscale therefore applies to LQ, too."""
        return pair.lq == pair.gt and self.gt_downscale > 1

    def _after_gt_downscale(self, raw_size: tuple[int, ...]) -> tuple[int, int]:
        height, width = raw_size
        if self.gt_downscale == 1:
            return height, width
        return output_length(height, 1 / self.gt_downscale), output_length(width, 1 / self.gt_downscale)

    def _check_lq(self, pair: Pair, size: tuple[int, ...]) -> None:
        if size != pair.size:
            raise ValueError(
                f"{self.shown(pair.lq)}: expected {_by(pair.size)} like the first frame of its clip, got {_by(size)}. "
                "The frames of a clip must have one size."
            )

    def _check_gt(self, pair: Pair, size: tuple[int, int]) -> None:
        """Check the size of a GT frame, after gt_downscale, against the pair's LQ size."""
        height, width = size
        lq_height, lq_width = pair.size
        spare_rows = height - self.scale * lq_height
        spare_columns = width - self.scale * lq_width
        must_be_exact = self.exact and pair.lq is not None
        allowed = 0 if must_be_exact else self.scale - 1
        if 0 <= spare_rows <= allowed and 0 <= spare_columns <= allowed:
            return
        if pair.lq is None:  # the LQ size comes from another frame
            advice = "The frames of a clip must have one size."
        elif height < lq_height and width < lq_width:
            advice = "LQ is larger than GT: exchange dataroot_gt and dataroot_lq."
        else:
            advice = "Check scale, and whether dataroot_gt and dataroot_lq belong together; see vsr data align."
        downscaled = f" (after gt_downscale {self.gt_downscale})" if self.gt_downscale > 1 else ""
        raise ValueError(
            f"{self.shown(pair.gt)}: expected a GT of {self.scale} x {_by(pair.size)} (scale x LQ), got "
            f"{_by(size)}{downscaled}. {advice}"
        )


def _planes(frame: Frame) -> Planes:
    """View (h, w, c) as (c, h, w)."""
    return frame.transpose(2, 0, 1)


def _copied(planes: Planes) -> Planes:
    """Copy an array even if it is contiguous: a view of a file is not in memory yet."""
    return np.array(planes, order="C")


def _source(size: tuple[int, int], factor: int, region: Region) -> Region:
    """Return the rectangle of an image on which ``region`` of its downscaled version depends."""
    height, width = size
    rows = taps(height, 1 / factor, True)[0][region.top : region.bottom]  # the input rows of each output row
    columns = taps(width, 1 / factor, True)[0][region.left : region.right]
    top, bottom = int(rows.min()), int(rows.max()) + 1
    left, right = int(columns.min()), int(columns.max()) + 1
    return Region(top, left, bottom - top, right - left)


def _downscaled(pixels: Planes, source: Region, size: tuple[int, int], factor: int, region: Region) -> Planes:
    """Return ``region`` of the downscaled image. ``pixels`` are the part ``source`` of the original of ``size``."""
    place = Placement(source.top, source.left, size)
    return _planes(imresize(pixels.transpose(1, 2, 0), 1 / factor, region=region, part_of=place))


def _by(size: tuple[int, ...]) -> str:
    return f"{size[0]}x{size[1]}"


def require_memory(size: int, frames: str) -> None:
    """Raise ValueError unless each training process can load its own copy of ``frames``, of ``size`` bytes."""
    free, copies = free_host_memory(), local_world_size()
    if size * copies > free:
        raise ValueError(
            f"cache_data: expected room for {frames} in memory, {size_text(size * copies)} for {copies} processes, "
            f"but {size_text(free)} are free. Set cache_data: false."
        )
