"""Read a crop of the array in a TIFF file, decoding only the pages, strips and tiles that the crop overlaps.

``index_of`` finds the shape and the axes of the array, and the place of each page in the file. The tags of the file
decide whether it is a picture or an array; its codec does not.
"""

import contextlib
import dataclasses
import functools
import itertools
import math
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Literal

import numpy as np
import tifffile

from vsr.media.array_files import Array, Content
from vsr.media.image_decoding import decode_pixels
from vsr.media.image_headers import GREY, PALETTE, RGB, WHITE_IS_ZERO
from vsr.media.images import checked_header
from vsr.media.tiff_marks import TiffMarks, marks_of, upright_marks
from vsr.media.tiff_recordings import KIND, channels_in_turn, joined_frames, long_axes_of_ome, recording_in

MISSING = -1  # the byte count of the strips or tiles of a missing page


@dataclass(frozen=True)
class TiffIndex:
    """The one array of a TIFF file. It keeps no file open.

    Attributes:
        axes: The axes, in tifffile's letters.
        dtype: The type of the values, with the byte order of the file.
        keyframe: The number of the page whose tags apply to all pages.
        block: The offset of the values, if they are one uncompressed block. Then there are no ``pieces``.
        pieces: The offset and the byte count of each strip or tile, as (pages, 2, strips or tiles of a page).
        elsewhere: Maps the number of each page that is stored in another file to the path of that file.
        needs_picture_reader: The file is a picture that needs ``image_decoding``, such as a rotated one.
        palette: (256, 3) of uint8, if the values of a stack are indices into these colours, and not intensities.
    """

    shape: tuple[int, ...]
    axes: str
    dtype: np.dtype[Any]
    marks: TiffMarks
    keyframe: int
    block: int | None
    pieces: Array
    elsewhere: Mapping[int, str]
    needs_picture_reader: bool
    palette: Array | None


def open_tiff_array(content: Content) -> "TiffArray | TiffPicture | PaletteStack":
    """Return the reader that suits a TIFF file. Each one is an ``ArrayFile``."""
    index = index_of(content)
    if index.needs_picture_reader:
        return TiffPicture(content, index)
    array = TiffArray(content, index)
    return array if index.palette is None else PaletteStack(array, index.palette)


class PaletteStack:
    """A stack whose values are indices into a palette. It is read as RGB."""

    def __init__(self, numbers: "TiffArray", palette: Array) -> None:
        self._numbers = numbers
        self._palette = palette
        self.shape: tuple[int, ...] = (*numbers.shape, 3)
        self.axes, self.dtype, self.marks = numbers.axes + "S", palette.dtype, numbers.marks

    def read(self, box: Sequence[slice]) -> Array:
        return self._palette[self._numbers.read(box[:-1]), box[-1]]


class TiffPicture:
    """A single picture, read as a viewer shows it: upright, in grey or RGB. It may use a palette or JPEG."""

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
        """The ``tifffile.TiffPage`` whose tags apply to all pages."""
        self._content.file.seek(0)
        with library_errors(self._content.name):
            return open_tiff(self._content.file).pages[self._index.keyframe]

    def read(self, box: Sequence[slice]) -> Array:
        if self._index.block is not None:
            return self._content.mapped(self._index.block, self.shape, self.dtype)[tuple(box)]

        # The last axes lie within a page, and the leading axes select the page. Axes of length 1 may be anywhere.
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
        """Yield the open file that holds this page."""
        if number not in self._index.elsewhere:
            yield self._content
            return
        path = Path(self._index.elsewhere[number])
        with path.open("rb") as file:
            yield Content(path, file)

    def _read_page(self, content: Content, page: Array, box: Sequence[slice], target: Array) -> None:
        """Read ``box`` (planes, rows, columns, samples) into ``target``. ``page`` is from ``TiffIndex.pieces``."""
        form = self.page
        planes, rows, columns, samples = box
        plane_count, _, height, width, sample_count = form.shaped
        if form.is_final and page.shape[1] == 1:  # memory-map it, since one strip may hold a whole large page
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
    """Yield (number, slice in the piece, slice in ``part``) for each ``step``-long piece that overlaps ``part``."""
    for number in range(part.start // step, math.ceil(part.stop / step)):
        origin = number * step
        start, stop = max(part.start, origin), min(part.stop, origin + step)
        yield number, slice(start - origin, stop - origin), slice(start - part.start, stop - part.start)


# --- what a file holds, and where its pages lie -------------------------------------------------------

_UNSIGNED = 1  # a value of the tag SampleFormat
_MANY_PAGES = 16  # the index of a file with fewer pages is not cached
_MOST_KEPT = 4096  # indexes in the cache of one process
_SMOOTH = 0.05  # a colour table is smooth if adjacent entries differ by less than this on average (black to white is 1)
_kept: dict[tuple[Any, ...], "TiffIndex"] = {}


def open_tiff(file: str | Path | IO[bytes]) -> Any:
    """Open only this file as a ``TiffFile``, even if its OME or Micro-Manager metadata refer to other files."""
    opened: Any = tifffile.TiffFile(file, _multifile=False, is_mmstack=False, is_scanimage=False)
    # Set this after opening. Otherwise tifffile extrapolates the page offsets of older ScanImage files, and misses the
    # last page.
    opened.is_scanimage = bool(opened.pages) and opened.pages.first.is_scanimage
    return opened


def is_picture(series: Any) -> bool:
    """Return whether a tifffile series is one grey or colour picture, with optional alpha, of 1 to 8 or 16 bits."""
    page = series.keyframe
    if page.sampleformat != _UNSIGNED or not (page.bitspersample <= 8 or page.bitspersample == 16):
        return False
    if page.photometric not in (GREY, RGB):  # such as a palette; the reader of pictures refuses further pages
        return series.size == page.size or not _may_be_intensities(page)
    colours = 3 if page.photometric == RGB else 1
    may_be_alpha = page.photometric == RGB or all(page.extrasamples)  # 0 marks a further band
    has_alpha = page.samplesperpixel == colours + 1 and may_be_alpha
    return bool(series.size == page.size and (page.samplesperpixel == colours or has_alpha))


def holds_one_picture(file: Any, *, as_stored: bool) -> bool:
    """Return whether a ``TiffFile`` is read as an ordinary picture, and not as an array.

    Args:
        as_stored: The options state a range, bands or axes, so a single picture is read as an array, too. The result
            is then True only for several pages of colours, such as CMYK, which the reader of pictures refuses.
    """
    if file.pages.is_multipage:  # avoid scanning all pages of a long stack
        first = file.pages.first
        is_stack = first.photometric == GREY and file.pages[1].hash == first.hash
        if is_stack or file.is_micromanager or file.is_scanimage:
            return False
    series = (_arrays(file, file.series) or file.series)[0]
    return is_picture(series) and not (as_stored and series.size == series.keyframe.size)


def _may_be_intensities(page: Any) -> bool:
    """Return whether a page holds one intensity per pixel, which a viewer inverts or shows in false colours."""
    is_plain = page.samplesperpixel == 1 and page.bitspersample >= 8
    return bool(is_plain and (page.photometric == WHITE_IS_ZERO or _colour_table(page) is not None))


def index_of(content: Content) -> TiffIndex:
    """Return the index of a file. The index of a long clip is cached, because making it visits every page.

    Raises:
        ValueError: The file is truncated or damaged, or has several arrays.
    """
    state = os.fstat(content.file.fileno())
    stamp = str(content.name), state.st_ino, state.st_size, state.st_mtime_ns, state.st_ctime_ns
    if known := _kept.get(stamp):
        return known
    with contextlib.ExitStack() as other_files:
        with library_errors(content.name):
            file = open_tiff(content.file)
            recording = other_files.enter_context(recording_in(file, content.name))
            arrays = _arrays(file, file.series if recording is None else [recording])
        series = _only_series(content, arrays)
        index = _index(content, file, series)
    if series.size >= _MANY_PAGES * series.keyframe.size:
        if len(_kept) >= _MOST_KEPT:
            _kept.clear()  # one operation, so threads need no lock
        _kept[stamp] = index
    return index


@contextlib.contextmanager
def library_errors(name: str | Path) -> Iterator[None]:
    """Turn an error of tifffile into a ValueError with the file's name."""
    try:
        yield
    except MemoryError:
        raise
    except Exception as error:  # damaged files raise many kinds of exception
        raise ValueError(
            f"{name}: expected a TIFF that tifffile can read, got: {error}. It is truncated or damaged; copy it again"
        ) from error


def _index(content: Content, file: Any, series: Any) -> TiffIndex:
    page = series.keyframe
    bits = page.bitspersample
    if page.dtype is None or (bits == 24 and page.dtype.kind != "f"):  # imagecodecs unpacks these wrongly
        raise ValueError(f"{content.name}: expected integers or floats, got an unknown type of {bits} bits")
    content.check_reaches(max(map(sum, zip(page.dataoffsets, page.databytecounts, strict=False)), default=0))
    with library_errors(content.name):
        block = None if series.kind == KIND else series.dataoffset
        marks = marks_of(file, page)
    _check_complete(content, file, series, block)
    is_as_stored = page.photometric in (GREY, RGB) and bits >= 8 and not marks.is_turned
    shape, axes = _dimensions(content, file, series)
    with library_errors(content.name):
        needs_picture_reader = is_picture(series) and series.size == page.size and not is_as_stored
        table = None if needs_picture_reader else _colour_table(page)
        palette = None
        # A smooth table, such as Fiji's Fire, only colours intensities. Any other palette makes the values indices.
        if table is not None and page.photometric == PALETTE and not (marks.value_function or _is_smooth(table)):
            palette, table = (table.T >> 8).astype(np.uint8), None
        marks = dataclasses.replace(
            marks,
            colour_table=b"" if table is None else table.tobytes(),
            is_inverted=page.photometric == WHITE_IS_ZERO and not needs_picture_reader,
        )
        return TiffIndex(
            shape=shape,
            axes=axes,
            dtype=np.dtype(page.dtype).newbyteorder(file.byteorder),
            marks=marks,
            keyframe=0 if series.kind == KIND else page.index,
            block=block,
            pieces=_pieces(series) if block is None else np.empty(0),
            elsewhere=_elsewhere(series) if series.kind == KIND else {},
            needs_picture_reader=needs_picture_reader,
            palette=palette,
        )


def _colour_table(page: Any) -> Array | None:
    """Return the table (3, 256) of uint16 of a page; ImageJ also stores one for 16 bits and floats."""
    if page.colormap is None or np.shape(page.colormap) != (3, 256):
        return None
    table = np.asarray(page.colormap, np.uint16)
    return table if table.max() > 255 else table * 257  # some programs store 8 bits


def _is_smooth(table: Array) -> bool:
    """Return whether close values have similar colours, as in Fiji's Green or Fire, and unlike in a GIF."""
    used = table[:, : np.flatnonzero(table.any(0)).max(initial=1) + 1]  # a short palette is filled with black
    steps = np.abs(np.diff(used / 65535))
    return bool(steps.mean() < _SMOOTH)


def _pieces(series: Any) -> Array:
    count = len(series.keyframe.dataoffsets)
    pieces = np.full((len(series), 2, count), MISSING, np.int64)
    for of_page, page in zip(pieces, series, strict=True):
        if page is not None and len(page.dataoffsets) == len(page.databytecounts) == count:
            of_page[:] = page.dataoffsets, page.databytecounts
    return pieces


def _elsewhere(series: Any) -> dict[int, str]:
    pages = ((number, page) for number, page in enumerate(series) if page is not None)
    return {number: page.parent.filehandle.path for number, page in pages if page.parent is not series.parent}


def _dimensions(content: Content, file: Any, series: Any) -> tuple[tuple[int, ...], str]:
    """Return the shape and the axes. tifffile calls an unnamed axis of pages I; the file's description may name it.

    Raises:
        ValueError: The pages belong to several channels, but it is unclear to which.
    """
    shape, axes = tuple(series.shape), str(series.axes)
    if len(shape) > 4 or {"T", "Z"} <= set(axes):  # such as TZCYX with one slice
        kept = [place for place, axis in enumerate(axes) if shape[place] > 1 or axis in "YX"]
        shape, axes = tuple(shape[place] for place in kept), "".join(axes[place] for place in kept)
    if not axes.startswith("I") or "C" in axes:
        return shape, axes
    with library_errors(content.name):
        long = long_axes_of_ome(file) if file.is_ome else []
        channels = channels_in_turn(file)
    if len(long) == 1:  # a part of an OME-TIFF
        return shape, long[0] + axes[1:]
    if channels > 1 and shape[0] % channels == 0:
        return (shape[0] // channels, channels, *shape[1:]), "IC" + axes[1:]
    if channels > 1 or "C" in long:
        raise ValueError(
            f"{content.name}: expected all pages of the channels that its description states, got {shape[0]} that do "
            "not fit it. Mark the channels in Fiji, with Image > Hyperstacks > Stack to Hyperstack, and save it again"
        )
    return shape, axes


def _check_complete(content: Content, file: Any, series: Any, block: int | None) -> None:
    """Raise ValueError for a truncated file: tifffile would return the remaining pages as if they were all."""
    size, page = math.prod(series.shape), series.keyframe
    if block is not None:
        content.check_reaches(block + size * page.dtype.itemsize)
        if size > page.size and series.kind in ("shaped", "imagej", "ome"):  # these formats state their number of pages
            return
    with library_errors(content.name):
        link = file.pages.next_page_offset  # file position of the last page's pointer to the next page
    ends = [0, content.size] if file.is_scanimage else [0]  # ScanImage writes that pointer before the next page
    order: Literal["little", "big"] = "little" if file.byteorder == "<" else "big"
    if link is None or int.from_bytes(content.read(link, file.tiff.offsetsize), order) not in ends:
        raise ValueError(
            f"{content.name}: expected more than {len(file.pages)} page(s), but the next one is missing. "
            "The file is truncated; copy it again"
        )
    stated_pages = 1 if series.kind == KIND else (file.imagej_metadata or {}).get("images", 1)
    if stated_pages * page.size > size:  # ImageJ may write a header for the first page only
        raise ValueError(f"{content.name}: expected all pages of ImageJ, got fewer. Copy the file again")


def _arrays(file: Any, all_series: list[Any]) -> list[Any]:
    """Return the arrays of a file. Previews and GDAL's overviews and masks do not count."""
    arrays = [series for series in all_series if not series.keyframe.is_reduced and not series.keyframe.is_mask]
    joined = joined_frames(file, arrays) if len(arrays) > 1 else None
    return arrays if joined is None else [joined]


def _only_series(content: Content, arrays: list[Any]) -> Any:
    if not arrays:
        raise ValueError(f"{content.name}: expected a TIFF with a picture, got none. It is truncated; copy it again")
    if len(arrays) > 1:
        shapes = ", ".join(str(series.shape) for series in arrays[:3])
        raise ValueError(
            f"{content.name}: expected one array, got {len(arrays)}, starting with {shapes}. "
            "Save each in its own file: in Python they are tifffile.imread(FILE, series=0), series=1 and so on"
        )
    return arrays[0]
