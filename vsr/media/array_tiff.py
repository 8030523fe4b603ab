"""Read parts of the array in a TIFF file: only the pages, strips and tiles that a part touches."""

import contextlib
import functools
import itertools
import math
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from vsr.media.array_files import Array, Content
from vsr.media.image_decoding import decode_pixels
from vsr.media.images import checked_header
from vsr.media.tiff_index import MISSING, TiffIndex, index_of, library_errors, open_tiff
from vsr.media.tiff_marks import upright_marks


def open_tiff_array(content: Content) -> "TiffArray | TiffPicture | PaletteStack":
    """Return the reader of a TIFF file; see ``ArrayFile``."""
    index = index_of(content)
    if index.needs_picture_reader:
        return TiffPicture(content, index)
    array = TiffArray(content, index)
    return array if index.palette is None else PaletteStack(array, index.palette)


class PaletteStack:
    """A stack whose values are the numbers of colours, as RGB."""

    def __init__(self, numbers: "TiffArray", palette: Array) -> None:
        self._numbers = numbers
        self._palette = palette
        self.shape: tuple[int, ...] = (*numbers.shape, 3)
        self.axes, self.dtype, self.marks = numbers.axes + "S", palette.dtype, numbers.marks

    def read(self, box: Sequence[slice]) -> Array:
        return self._palette[self._numbers.read(box[:-1]), box[-1]]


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
        self.marks = upright_marks(index.marks)

    def read(self, box: Sequence[slice]) -> Array:
        return decode_pixels(self._data, self._name, self._header).reshape(self.shape)[tuple(box)]


class TiffArray:
    """The array of a TIFF file as ``tifffile.imread`` returns it; see ``ArrayFile``."""

    def __init__(self, content: Content, index: TiffIndex) -> None:
        self._content = content
        self._index = index
        self.shape, self.axes, self.dtype, self.marks = index.shape, index.axes, index.dtype, index.marks

    @functools.cached_property
    def page(self) -> Any:
        """The page of tifffile that describes all pages."""
        self._content.file.seek(0)
        with library_errors(self._content.name):
            return open_tiff(self._content.file).pages[self._index.keyframe]

    def read(self, box: Sequence[slice]) -> Array:
        if self._index.block is not None:
            return self._content.mapped(self._index.block, self.shape, self.dtype)[tuple(box)]

        # The last axes are those of a page, and the others number the pages. Axes of length 1 may be anywhere.
        planes, _, height, width, samples = self.page.shaped
        axes = [(length, part) for length, part in zip(self.shape, box, strict=True) if length > 1]
        within = [axes.pop()[1] if length > 1 else slice(0, 1) for length in (samples, width, height, planes)][::-1]
        numbers = [0]
        for length, part in axes:
            numbers = [number * length + place for number in numbers for place in range(part.start, part.stop)]

        result = np.empty((len(numbers), *map(_length, within)), self.page.dtype)
        for number, target in zip(numbers, result, strict=True):
            if number >= len(self._index.pieces) or MISSING in self._index.pieces[number, 1, :1]:
                raise ValueError(f"{self._content.name}: expected page {number}, but it is missing. Copy it again")
            with self._content_of(number) as content:
                self._read_page(content, self._index.pieces[number], within, target)
        return result.reshape([_length(part) for part in box])

    @contextlib.contextmanager
    def _content_of(self, number: int) -> Iterator[Content]:
        """Give the block the file with a page."""
        if number not in self._index.elsewhere:
            yield self._content
            return
        path = Path(self._index.elsewhere[number])
        with path.open("rb") as file:
            yield Content(path, file)

    def _read_page(self, content: Content, page: Array, box: Sequence[slice], target: Array) -> None:
        """Fill ``target`` with the part (planes, rows, columns, samples) of a page of ``TiffIndex.pieces``."""
        form = self.page
        planes, rows, columns, samples = box
        plane_count, _, height, width, sample_count = form.shaped
        if form.is_final and page.shape[1] == 1:  # one strip may be the whole of a large page
            shape = (plane_count, height, width, sample_count)
            target[...] = content.mapped(int(page[0, 0]), shape, self.dtype)[tuple(box)]
            return

        piece_height, piece_width = (form.tilelength, form.tilewidth) if form.is_tiled else (form.rowsperstrip, width)
        down, across = math.ceil(height / piece_height), math.ceil(width / piece_width)
        pieces = itertools.product(
            range(planes.start, planes.stop), _overlaps(rows, piece_height), _overlaps(columns, piece_width)
        )
        for plane, (row, rows_from, rows_to), (column, columns_from, columns_to) in pieces:
            piece = self._piece(content, page, (plane * down + row) * across + column)
            values = form.nodata if piece is None else piece[rows_from, columns_from, samples]
            target[plane - planes.start, rows_to, columns_to] = values

    def _piece(self, content: Content, page: Array, index: int) -> Array | None:
        """Decode a strip or tile as (h, w, samples); None if a sparse file omits it."""
        with library_errors(self._content.name):
            offset, count = page[:, index].tolist()
        if not offset or not count:
            return None
        data = content.read(offset, count)
        with library_errors(self._content.name):
            return self.page.decode(data, index, jpegtables=self.page.jpegtables)[0][0]


def _length(part: slice) -> int:
    return int(part.stop - part.start)


def _overlaps(part: slice, step: int) -> Iterator[tuple[int, slice, slice]]:
    """Yield each piece of length ``step`` that ``part`` touches: its number, and the overlap in it and in ``part``."""
    for number in range(part.start // step, math.ceil(part.stop / step)):
        origin = number * step
        start, stop = max(part.start, origin), min(part.stop, origin + step)
        yield number, slice(start - origin, stop - origin), slice(start - part.start, stop - part.start)
