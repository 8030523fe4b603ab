"""Read the files of pairs as the RGB pictures of 8 or 16 bits that the comparison expects."""

import math

import numpy as np

from vsr.data.augment import Region
from vsr.data.files.array_parts import middle
from vsr.data.files.images import Storage
from vsr.data.files.pairs import Pair, PairReader
from vsr.media.images import Frame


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
