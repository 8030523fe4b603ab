"""Read pairs of GT and LQ frames, whole or in part; LQ is made from GT if there is no file."""

import logging
from collections import OrderedDict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

import numpy as np
import torch

from vsr.data.augment import Planes, Region
from vsr.data.files.images import Storage
from vsr.data.files.roots import Clip, stem
from vsr.media.images import Frame
from vsr.processes import dist
from vsr.utils import memory
from vsr.utils.parallel_map import map_files
from vsr.utils.resize import Placement, imresize, output_length, taps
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
        """Return the whole frame, and where in it a part of this one lies, by default all; in LQ pixels."""
        return self, region or Region(0, 0, *self.size)


class Bars(NamedTuple):
    """The (height, width) of an LQ frame with its bars, and the row and column at which its picture begins."""

    size: tuple[int, int]
    top: int
    left: int


class PairWithinBars(Pair):
    """The part of a frame within its bars; ``size`` is that of the part."""

    bars: Bars

    def in_whole(self, region: Region | None = None) -> tuple[Pair, Region]:
        top, left, height, width = region or Region(0, 0, *self.size)
        return Pair(self.gt, self.lq, self.bars.size), Region(top + self.bars.top, left + self.bars.left, height, width)


@dataclass(frozen=True)
class ClipPair:
    """A clip in two resolutions, with matching frames.

    Args:
        name: The name of the clip.
        gt: The high-quality files, or None.
        lq: The low-quality files, in the same order; None: made from gt.
        measured: (height, width) of an LQ frame, without bars; or the reader that finds ``size`` when it is needed.
        bars: The bars to remove; None: whole frames are used.
        source: The name of the clip that a shot comes from; else ''.
    """

    name: str
    gt: Clip | None
    lq: Clip | None
    measured: "tuple[int, int] | PairReader"
    bars: Bars | None = None
    source: str = ""

    @cached_property
    def size(self) -> tuple[int, int]:
        """(height, width) of an LQ frame, without bars."""
        if not isinstance(self.measured, PairReader):
            return self.measured
        gt, lq = (clip.path(0) if clip else None for clip in (self.gt, self.lq))
        return self.measured.pair(gt, lq).size

    @property
    def main(self) -> Clip:
        """The version whose files name the frames: GT if available."""
        clip = self.gt or self.lq
        assert clip is not None
        return clip

    def __len__(self) -> int:
        return len(self.main.files)

    def pair(self, index: int) -> Pair:
        gt, lq = (clip.path(index) if clip else None for clip in (self.gt, self.lq))
        if self.bars is None:
            return Pair(gt, lq, self.size)
        pair = PairWithinBars(gt, lq, self.size)
        pair.bars = self.bars
        return pair

    def frame(self, index: int) -> str:
        """Return the name of a frame without suffix."""
        return stem(self.main.files[index])

    def key(self, index: int) -> str:
        return f"{self.name}/{self.frame(index)}"

    def cut(self, used: slice) -> "ClipPair":
        """Return the clip with only these frames."""
        if range(len(self))[used] == range(len(self)):
            return self
        gt, lq = (replace(clip, files=clip.files[used]) if clip else None for clip in (self.gt, self.lq))
        return replace(self, gt=gt, lq=lq)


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
        for name, value in (("scale", scale), ("gt_downscale", gt_downscale)):
            if value < 1:
                raise ValueError(f"{name}: expected 1 or more, got {value}.")
        self.storage, self.scale, self.gt_downscale = storage, scale, gt_downscale
        self.lq_storage = storage.for_lq
        self.exact = exact
        self.videos: dict[Path, Path] = {}  # the video file of each folder with decoded frames
        self._cached: dict[tuple[str, str], Planes] = {}
        self._recent: dict[str, OrderedDict[str, Planes]] = {kind: OrderedDict() for kind in ("raw", "gt", "lq")}
        self._part: tuple[str, Region, Planes] | None = None  # of the last GT file
        self._has_lq_files = False
        self._keep = {"raw": 1, "gt": max(1, keep), "lq": max(1, keep)}

    @property
    def gt_bytes(self) -> int:
        """The size of a pixel of GT in memory, once ``pair`` was called; 3 for ordinary RGB pictures."""
        return self.storage.pixel_bytes

    @property
    def lq_bytes(self) -> int:
        """The same for LQ."""
        return self.lq_storage.pixel_bytes if self._has_lq_files else self.gt_bytes

    def storage_of_lq(self, gt: str | None, lq: str | None) -> Storage:
        """Return the storage of a pair's LQ. With degradations at scale 1 the GT file stands in for it."""
        return self.storage if lq is None or lq == gt else self.lq_storage

    def shown(self, path: str | Path | None) -> str:
        """Return a file or folder for messages: a video and its frame instead of their place in the cache."""
        place = Path(path or "")
        if place.parent in self.videos or place.parent.is_file():  # or a clip array
            return f"{self.videos.get(place.parent, place.parent)}, frame {place.stem.lstrip('0') or 0}"
        return str(self.videos.get(place, path))

    def pair(self, gt: str | None, lq: str | None) -> Pair:
        """Read the files' headers and return the pair with its size; raise ValueError if the sizes do not match."""
        gt_size = self.storage.size(gt) if gt is not None else None
        lq_size = self.storage_of_lq(gt, lq).size(lq) if lq is not None else None
        self._has_lq_files |= lq not in (None, gt)
        return self.fitted(gt, lq, gt_size, lq_size)

    def fitted(
        self, gt: str | None, lq: str | None, gt_size: tuple[int, int] | None, lq_size: tuple[int, int] | None
    ) -> Pair:
        """Return a pair like ``pair``, for files whose (height, width) are known; None: the file does not exist."""
        if gt_size is None:
            assert lq_size is not None
            return Pair(gt, lq, lq_size)
        height, width = self._reduced(gt_size)
        same = lq == gt and self.scale == 1  # as with degradations at this scale: gt_downscale applies to both
        size = (height // self.scale, width // self.scale) if lq_size is None or same else lq_size
        if min(size) < 1:
            raise ValueError(
                f"{self.shown(gt)}: expected at least {self.scale} pixels a side at scale {self.scale}, got "
                f"{height}x{width}. Remove it{', or lower gt_downscale' if self.gt_downscale > 1 else ''}."
            )
        pair = Pair(gt, lq, size)
        self._check_gt(pair, (height, width))
        return pair

    def lq(self, pair: Pair, region: Region | None = None) -> Planes:
        """Return the LQ frame (c, h, w), or its part in ``region`` (in LQ pixels)."""
        if isinstance(pair, PairWithinBars):
            frame, inner = pair.in_whole(region)
            return self.lq(frame, inner) if region else inner.of(self.lq(frame))
        path = pair.lq or pair.gt
        assert path is not None
        whole = Region(0, 0, *pair.size)
        cached = self._cached.get(("lq", path))
        if cached is not None:
            return (region or whole).of(cached)
        if pair.lq is not None:
            is_reduced = pair.lq == pair.gt and self.gt_downscale > 1
            storage = self.storage_of_lq(pair.gt, pair.lq)
            if region is not None and is_reduced:
                return self._gt_part(pair, region)
            if region is not None and storage.crops(path):
                self._check_lq(pair, storage.size(path))
                return _planes(storage.read(path, region))
            return (region or whole).of(self._remembered("lq", path, lambda: self._read_lq(pair)))
        if region is None:
            return self._remembered("lq", path, lambda: self._shrunk(self.gt(pair), whole))
        return self._lq_part(pair, region)

    def gt(self, pair: Pair, region: Region | None = None) -> Planes:
        """Return the GT frame (c, s*h, s*w), or its part in ``region`` (in LQ pixels)."""
        pair, part = pair.in_whole(region)
        assert pair.gt is not None
        part = part.scaled(self.scale)
        cached = self._cached.get(("gt", pair.gt))
        if cached is not None:
            return part.of(cached)
        return self._gt_whole(pair, part) if region is None else self._gt_part(pair, part)

    def preload(self, pairs: Iterable[tuple[Pair, bool]], *, where: str) -> None:
        """Load whole frames into memory; processes forked afterwards share them.

        Args:
            pairs: The frames, each with whether its GT is needed.
            where: Name of the set or clip for messages.

        Raises:
            ValueError: They do not fit into the free memory.
        """
        wanted = [(pair.in_whole()[0], with_gt) for pair, with_gt in pairs]
        gt_bytes = self.gt_bytes * self.scale**2
        needed = sum(pair.size[0] * pair.size[1] * (self.lq_bytes + gt * gt_bytes) for pair, gt in wanted)
        require_memory(needed, f"the frames of {where}")

        def load(item: tuple[Pair, bool]) -> None:
            pair, with_gt = item
            whole = Region(0, 0, *pair.size)
            if pair.gt is not None and (with_gt or pair.lq is None):
                gt = _copied(whole.scaled(self.scale).of(self._read_reduced(pair)))
                if with_gt:
                    self._cached["gt", pair.gt] = gt
                if pair.lq is None:
                    self._cached["lq", pair.gt] = _copied(self._shrunk(gt, whole))
            if pair.lq is not None:
                self._cached["lq", pair.lq] = _copied(self._read_lq(pair))

        for _ in map_files(load, wanted):
            pass
        log.info("%s: loaded %s into memory, %.0f MB", where, amount(len(wanted), "frame"), needed / 1e6)

    # --- frames and their parts ----------------------------------------------------------------

    def _read_lq(self, pair: Pair) -> Planes:
        assert pair.lq is not None
        if pair.lq == pair.gt and self.gt_downscale > 1:
            return self._read_reduced(pair)
        frame = self.storage_of_lq(pair.gt, pair.lq).read(pair.lq)
        self._check_lq(pair, frame.shape[:2])
        return _planes(frame)

    def _read_raw(self, pair: Pair) -> Frame:
        """Return the GT file's pixels (h, w, c) before any downscaling."""
        assert pair.gt is not None
        frame = self.storage.read(pair.gt)
        self._check_gt(pair, self._reduced(frame.shape[:2]))
        return frame

    def _remembered_raw(self, pair: Pair) -> Frame:
        assert pair.gt is not None
        return self._remembered("raw", pair.gt, lambda: self._read_raw(pair))

    def _read_reduced(self, pair: Pair, read_raw: Callable[[Pair], Frame] | None = None) -> Planes:
        """Return the GT file's pixels after gt_downscale; they are not cropped to scale x LQ yet."""
        assert pair.gt is not None
        if video := self.storage.video_of(pair.gt):
            return _planes(video.reduced(pair.gt))
        raw = (read_raw or self._read_raw)(pair)
        return _planes(raw if self.gt_downscale == 1 else imresize(raw, 1 / self.gt_downscale))

    def _gt_whole(self, pair: Pair, part: Region) -> Planes:
        """Return a part, in GT pixels, of the GT frame, reading and caching the whole frame."""
        assert pair.gt is not None
        return part.of(self._remembered("gt", pair.gt, lambda: self._read_reduced(pair, self._remembered_raw)))

    def _gt_part(self, pair: Pair, part: Region) -> Planes:
        """Return a part, in GT pixels, of the GT frame, reading only that part if it is faster."""
        assert pair.gt is not None
        if self.gt_downscale > 1 and not self.storage.video_of(pair.gt):
            return self._reduced_part(pair, part)
        if not self.storage.crops(pair.gt):
            return self._gt_whole(pair, part)
        return self._gt_read(pair, part)

    def _gt_read(self, pair: Pair, part: Region) -> Planes:
        """Read a part of the GT's stored pixels, or reuse the last part, from which LQ was made."""
        assert pair.gt is not None
        if self._part is not None and self._part[0] == pair.gt:
            _, known, pixels = self._part
            top, left = part.top - known.top, part.left - known.left
            if min(top, left, known.height - top - part.height, known.width - left - part.width) >= 0:
                return Region(top, left, part.height, part.width).of(pixels)
        self._check_gt(pair, self._reduced(self.storage.size(pair.gt)))
        video = self.storage.video_of(pair.gt)
        pixels = _planes(video.reduced(pair.gt, part) if video else self.storage.read(pair.gt, part))
        self._part = (pair.gt, part, pixels)
        return pixels

    def _lq_part(self, pair: Pair, region: Region) -> Planes:
        """Make a part of the LQ frame from GT, reading only what it depends on if that is faster."""
        assert pair.gt is not None
        if self.gt_downscale == 1 and not self.storage.crops(pair.gt):
            return self._shrunk(self.gt(pair), region)
        size = self.scale * pair.size[0], self.scale * pair.size[1]
        part = _source(size, self.scale, region)
        return _downscaled(self._gt_part(pair, part), part, size, self.scale, region)

    def _reduced_part(self, pair: Pair, region: Region) -> Planes:
        """Return a part, in GT pixels, of the GT file after gt_downscale."""
        assert pair.gt is not None
        if not self.storage.crops(pair.gt):
            return _planes(imresize(self._remembered_raw(pair), 1 / self.gt_downscale, region=region))
        size = self.storage.size(pair.gt)
        part = _source(size, self.gt_downscale, region)
        return _downscaled(self._gt_read(pair, part), part, size, self.gt_downscale, region)

    def _shrunk(self, gt: Planes, region: Region) -> Planes:
        """Return a part of the LQ frame made from a GT frame (c, s*h, s*w)."""
        return _planes(imresize(gt.transpose(1, 2, 0), 1 / self.scale, region=region))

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

    # --- sizes ---------------------------------------------------------------------------------

    def _reduced(self, size: tuple[int, ...]) -> tuple[int, int]:
        height, width = (output_length(side, 1 / self.gt_downscale) for side in size)
        return height, width

    def _check_lq(self, pair: Pair, size: tuple[int, ...]) -> None:
        if size != pair.size:
            raise ValueError(
                f"{self.shown(pair.lq)}: expected {_by(pair.size)} like the first frame of its clip, got {_by(size)}. "
                "The frames of a clip must have one size."
            )

    def _check_gt(self, pair: Pair, size: tuple[int, int]) -> None:
        """Check the size of a GT frame, after gt_downscale, against the pair's LQ size."""
        over = [side - self.scale * lq for side, lq in zip(size, pair.size, strict=True)]
        slack = 0 if self.exact and pair.lq is not None else self.scale - 1
        if all(0 <= more <= slack for more in over):
            return
        reduced = f" (after gt_downscale {self.gt_downscale})" if self.gt_downscale > 1 else ""
        advice = "Check scale, and whether dataroot_gt and dataroot_lq belong together; see vsr data align."
        if pair.lq is None:  # the LQ size comes from another frame
            advice = "The frames of a clip must have one size."
        elif size[0] < pair.size[0] and size[1] < pair.size[1]:
            advice = "LQ is larger than GT: exchange dataroot_gt and dataroot_lq."
        raise ValueError(
            f"{self.shown(pair.gt)}: expected a GT of {self.scale} x {_by(pair.size)} (scale x LQ), got "
            f"{_by(size)}{reduced}. {advice}"
        )


def _planes(frame: Frame) -> Planes:
    """View (h, w, c) as (c, h, w)."""
    return frame.transpose(2, 0, 1)


def _copied(planes: Planes) -> Planes:
    """Copy an array even if it is contiguous: a view of a file is not in memory yet."""
    return np.array(planes, order="C")


def _source(size: tuple[int, int], factor: int, region: Region) -> Region:
    """Return the part of an image on which ``region`` of its downscaled version depends."""
    bounds = []
    for side, first, length in zip(size, region[:2], region[2:], strict=True):
        positions = taps(side, 1 / factor, True)[0][first : first + length]
        bounds.append((int(positions.min()), int(positions.max()) + 1))
    (top, bottom), (left, right) = bounds
    return Region(top, left, bottom - top, right - left)


def _downscaled(pixels: Planes, part: Region, size: tuple[int, int], factor: int, region: Region) -> Planes:
    """Return ``region`` of a downscaled image of ``size``, given the ``pixels`` of its ``part`` from ``_source``."""
    place = Placement(part.top, part.left, size)
    return _planes(imresize(pixels.transpose(1, 2, 0), 1 / factor, region=region, part_of=place))


def _by(size: tuple[int, ...]) -> str:
    return f"{size[0]}x{size[1]}"


def free_memory() -> int:
    """Return the memory in bytes that this process can still use for frames."""
    return memory.free_memory(torch.device("cpu"))


def require_memory(size: int, frames: str) -> None:
    """Raise ValueError unless each training process can load its own copy of ``frames``, of ``size`` bytes."""
    free, copies = free_memory(), dist.local_world_size()
    if size * copies > free:
        raise ValueError(
            f"cache_data: expected room for {frames} in memory, {size * copies / 1e9:.1f} GB for {copies} processes, "
            f"but {free / 1e9:.1f} GB are free. Set cache_data: false."
        )
