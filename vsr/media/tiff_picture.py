"""Read a TIFF as an array although only the reader of pictures understands its form."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from vsr.media.array_content import Array, Content
from vsr.media.array_tiff import TiffArray
from vsr.media.image_decoding import decode_pixels
from vsr.media.images import checked_header
from vsr.media.tiff_index import TiffIndex, index_of
from vsr.media.tiff_marks import upright_marks


def open_tiff_array(content: Content) -> "TiffArray | TiffPicture":
    """Return the reader of a TIFF file; see ``ArrayFile``."""
    index = index_of(content)
    return TiffPicture(content, index) if index.needs_picture_reader else TiffArray(content, index)


class TiffPicture:
    """A picture as it is meant to look: upright, and in grey or RGB. It may have a palette, or JPEG as its codec."""

    def __init__(self, content: Content, index: TiffIndex) -> None:
        self._name = content.name
        self._data = content.read(0, content.size)
        self._header = header = checked_header(self._data, content.name, most_bits=16)
        bands = (1 if header.grey else 3) + (header.alpha and header.extra != "band")
        self.shape: tuple[int, ...] = header.size if bands == 1 else (*header.size, bands)
        self.axes = "YXS"[: len(self.shape)]
        self.dtype: np.dtype[Any] = np.dtype(f"uint{header.bits}")
        self.marks = upright_marks(index.marks, content.name)

    def read(self, box: Sequence[slice]) -> Array:
        return decode_pixels(self._data, self._name, self._header).reshape(self.shape)[tuple(box)]
