"""Read the files of pairs as the RGB pictures of 8 or 16 bits that the comparison expects, and compare them."""

import math
from collections.abc import Callable, Sequence
from functools import partial

import numpy as np

from vsr.data.augment import Region
from vsr.data.files.array_parts import middle
from vsr.data.files.images import Storage
from vsr.data.files.pairs import Pair, PairReader
from vsr.data.inspect.pairing.faults import find_faults
from vsr.data.inspect.pairing.report import OF_ANY_BANDS, Fault
from vsr.data.inspect.pairing.rows import row_faults
from vsr.media.images import Frame


def pair_faults(
    reader: PairReader, views: Callable[[int], Sequence[Pair]], index: int, length: int, reach: int, pixels: float
) -> list[Fault] | None:
    """Compare LQ with GT in the item ``index`` of ``length``, given the ``views`` of each; see ``find_faults``."""
    pair, *right = views(index)
    factor = reader.scale * reader.gt_downscale
    if pair.gt is None or pair.lq in (None, pair.gt):
        return None
    pictures = PairPictures(reader, pair)
    if pictures.area * (factor**2 + 1 + 2 * reach) > pixels:
        return None

    def read(side: Callable[[Pair], Frame], offset: int) -> Frame | None:
        other = views(index + offset)[0] if 0 <= index + offset < length else None
        return None if other is None or other.size != pair.size else side(other)

    other_view = pictures.lq(right[0]) if right else None
    faults = find_faults(partial(read, pictures.lq), partial(read, pictures.gt), other_view, reach=reach)
    if faults is None or not reader.storage.keeps_bands:
        return faults
    if len(pictures.bands) > 1 and any(fault.kind == "unrelated" for fault in faults):
        return None  # other bands, such as radar for a photo, need not look alike
    return [fault for fault in faults if fault.kind in OF_ANY_BANDS]


def view_faults(reader: PairReader, left: Pair, right: Pair, pixels: float) -> list[Fault] | None:
    """Compare the views in LQ, which the network gets; in GT if LQ has no files, or too few details."""
    pictures = PairPictures(reader, left)
    for file, read, factor in ((left.lq, pictures.lq, 1), (left.gt, pictures.gt, reader.scale)):
        if file is None or 2 * pictures.area * factor**2 > pixels:
            continue
        views = read(left), read(right)
        faults = row_faults(*views, lq_height=len(views[0]) // factor, scale=reader.scale)
        if faults is not None:
            return faults
    return None


class PairPictures:
    """Reads files of the size of those of ``pair``; of large arrays only the middle.

    Attributes:
        area: LQ pixels that are compared.
        bands: The numbers of bands of the files that were read.
    """

    def __init__(self, reader: PairReader, pair: Pair) -> None:
        self._reader = reader
        self._factor = reader.scale * reader.gt_downscale
        whole, _ = pair.in_whole()
        self._part = Region(0, 0, *whole.size)
        self.area = math.prod(pair.size)
        self._has_arrays = reader.storage.is_array(str(pair.gt)) or reader.lq_storage.is_array(str(pair.lq))
        if self._has_arrays:
            self._part = middle(whole.size, max(reader.gt_bytes * self._factor**2, reader.lq_bytes))
            self.area = self._part.height * self._part.width
        self.bands: set[int] = set()

    def lq(self, pair: Pair) -> Frame:
        return self._read(self._reader.lq_storage, str(pair.lq), self._part)

    def gt(self, pair: Pair) -> Frame:
        return self._read(self._reader.storage, str(pair.gt), self._part.scaled(self._factor))

    def _read(self, storage: Storage, path: str, region: Region) -> Frame:
        if self._has_arrays:
            height, width = storage.size(path)  # with gt_downscale a file may end within the last LQ pixel
            rows, columns = min(region.height, height - region.top), min(region.width, width - region.left)
            frame = storage.read(path, Region(region.top, region.left, rows, columns))
        else:
            frame = storage.read(path)[: region.height, : region.width]  # GT of test sets may be a little larger
        self.bands.add(frame.shape[2])
        return _brightness(frame) if storage.keeps_bands else _in_integers(frame)


def _in_integers(frame: Frame) -> Frame:
    """Return floats in [0, 1] with 16 bits, and integers as they are."""
    return np.rint(65535 * frame.clip(0, 1)).astype(np.uint16) if frame.dtype.kind == "f" else frame


def _brightness(frame: Frame) -> Frame:
    """Return the mean of the bands as a grey RGB picture of full contrast: data often fill little of their range."""
    mean = frame.mean(2, np.float32, keepdims=True)
    deviation = max(float(mean.std()), 1e-12)
    return _in_integers(0.5 + (mean - mean.mean()) / (6 * deviation)).repeat(3, 2)
