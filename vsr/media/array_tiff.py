"""Read parts of the array in a TIFF file: only the pages, strips and tiles that a part touches."""

import contextlib
import itertools
import math
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import tifffile

from vsr.media.array_content import Array, Content
from vsr.media.geo_tags import geo_tags
from vsr.media.tiff_codecs import decode_piece, needs_own_decoder


class TiffArray:
    """The array of a TIFF file as ``tifffile.imread`` returns it; see ``ArrayFile``."""

    def __init__(self, content: Content) -> None:
        self._content = content
        with self._library_errors():
            self.file: Any = tifffile.TiffFile(content.file)
            all_series = self.file.series
        self._series = _only_series(content, all_series)
        self.page = self._series.keyframe  # describes all pages
        if self.page.dtype is None:
            bits = self.page.bitspersample
            raise ValueError(f"{content.name}: expected integers or floats, got an unknown type of {bits} bits")
        self.shape: tuple[int, ...] = tuple(self._series.shape)
        self.axes: str = self._series.axes
        self.dtype: np.dtype[Any] = np.dtype(self.page.dtype).newbyteorder(self.file.byteorder)
        ends = map(sum, zip(self.page.dataoffsets, self.page.databytecounts, strict=False))
        content.check_reaches(max(ends, default=0))
        with self._library_errors():
            self._offset: int | None = self._series.dataoffset  # of all pages, if they are one uncompressed block
            self.geo_tags = geo_tags(self.page)
        self._check_complete()

    def _check_complete(self) -> None:
        """Raise ValueError for a truncated file, of which tifffile takes the remaining pages for the whole array."""
        size = math.prod(self.shape)
        if self._offset is not None:
            self._content.check_reaches(self._offset + size * self.dtype.itemsize)
            if size > self.page.size and self._series.kind in ("shaped", "imagej", "ome"):  # these state their pages
                return
        with self._library_errors():
            link = self.file.pages.next_page_offset  # where the last page that was found names the next one
        if link is None or any(self._content.read(link, self.file.tiff.offsetsize)):
            raise ValueError(
                f"{self._content.name}: expected more than {len(self.file.pages)} page(s), but the next one is "
                "missing. The file is truncated; copy it again"
            )
        if (self.file.imagej_metadata or {}).get("images", 1) * self.page.size > size:  # it may link no further pages
            raise ValueError(f"{self._content.name}: expected all pages of ImageJ, got fewer. Copy the file again")

    def read(self, box: Sequence[slice]) -> Array:
        if self._offset is not None:
            return self._content.mapped(self._offset, self.shape, self.dtype)[tuple(box)]

        # The last axes are those of a page, and the others number the pages. Axes of length 1 may be anywhere.
        planes, _, height, width, samples = self.page.shaped
        axes = [(length, part) for length, part in zip(self.shape, box, strict=True) if length > 1]
        within = [axes.pop()[1] if length > 1 else slice(0, 1) for length in (samples, width, height, planes)][::-1]
        numbers = np.arange(math.prod(length for length, _ in axes)).reshape([length for length, _ in axes])
        numbers = np.ravel(numbers[tuple(part for _, part in axes)])

        result = np.empty((len(numbers), *map(_length, within)), self.page.dtype)
        for number, target in zip(numbers, result, strict=True):
            with self._library_errors():
                page = self._series[int(number)]
            if page is None:
                raise ValueError(f"{self._content.name}: expected page {number}, but it is missing. Copy it again")
            self._read_page(page, within, target)
        return result.reshape([_length(part) for part in box])

    def _read_page(self, page: Any, box: Sequence[slice], target: Array) -> None:
        """Fill ``target`` with the part (planes, rows, columns, samples) of a page."""
        form = self.page
        planes, rows, columns, samples = box
        plane_count, _, height, width, sample_count = form.shaped
        if form.is_final and len(page.dataoffsets) == 1:  # one strip may be the whole of a large page
            shape = (plane_count, height, width, sample_count)
            target[...] = self._content.mapped(page.dataoffsets[0], shape, self.dtype)[tuple(box)]
            return

        piece_height, piece_width = (form.tilelength, form.tilewidth) if form.is_tiled else (form.rowsperstrip, width)
        down, across = math.ceil(height / piece_height), math.ceil(width / piece_width)
        pieces = itertools.product(
            range(planes.start, planes.stop), _overlaps(rows, piece_height), _overlaps(columns, piece_width)
        )
        for plane, (row, rows_from, rows_to), (column, columns_from, columns_to) in pieces:
            stored_height = piece_height if form.is_tiled else min(piece_height, height - row * piece_height)
            index = (plane * down + row) * across + column
            piece = self._piece(page, index, (stored_height, piece_width, sample_count))
            values = form.nodata if piece is None else piece[rows_from, columns_from, samples]
            target[plane - planes.start, rows_to, columns_to] = values

    def _piece(self, page: Any, index: int, shape: tuple[int, int, int]) -> Array | None:
        """Decode a strip or tile as (h, w, samples); None if a sparse file omits it."""
        with self._library_errors():
            offset, count = page.dataoffsets[index], page.databytecounts[index]
        if not offset or not count:
            return None
        data = self._content.read(offset, count)
        with self._library_errors():
            if needs_own_decoder(self.page):
                return decode_piece(self.page, data, shape, self.dtype)
            piece: Array = self.page.decode(data, index, jpegtables=page.jpegtables)[0][0]
        return piece

    @contextlib.contextmanager
    def _library_errors(self) -> Iterator[None]:
        try:
            yield
        except MemoryError:
            raise
        except Exception as error:  # damaged files cause many kinds
            advice = "It is truncated or damaged; copy it again"
            if "imagecodecs" in str(error):
                advice = "Run `pip install imagecodecs`, or save the file with Deflate or LZW"
            raise ValueError(
                f"{self._content.name}: expected a TIFF that tifffile can read, got: {error}. {advice}"
            ) from error


def _only_series(content: Content, all_series: Sequence[Any]) -> Any:
    """Return the one array of a file. Previews and GDAL's overviews and masks do not count."""
    arrays = [series for series in all_series if not series.keyframe.is_reduced and not series.keyframe.is_mask]
    if not arrays:
        raise ValueError(f"{content.name}: expected a TIFF with a picture, got none. It is truncated; copy it again")
    if len(arrays) > 1:
        shapes = ", ".join(str(series.shape) for series in arrays[:3])
        raise ValueError(
            f"{content.name}: expected one array, got {len(arrays)}, starting with {shapes}. "
            "Stack them, or save each in its own file"
        )
    return arrays[0]


def _length(part: slice) -> int:
    return int(part.stop - part.start)


def _overlaps(part: slice, step: int) -> Iterator[tuple[int, slice, slice]]:
    """Yield each piece of length ``step`` that ``part`` touches: its number, and the overlap in it and in ``part``."""
    for number in range(part.start // step, math.ceil(part.stop / step)):
        origin = number * step
        start, stop = max(part.start, origin), min(part.stop, origin + step)
        yield number, slice(start - origin, stop - origin), slice(start - part.start, stop - part.start)
