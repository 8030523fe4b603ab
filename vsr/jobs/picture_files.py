"""Read and encode the files of a job: photos in grey or RGB, and arrays with any bands."""

import contextlib
import dataclasses
import io
import logging
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np

from vsr.data.files.picture_files import holds_array
from vsr.interfaces import Array
from vsr.jobs.names import listed
from vsr.media.array_files import ARRAY_SUFFIXES, unread_array_format
from vsr.media.array_settings import ArraySettings
from vsr.media.array_writing import from_unit_range, result_form, with_no_data, write_into
from vsr.media.arrays import (
    ArrayHeader,
    ArrayRules,
    Axes,
    array_header,
    missing_values,
    read_stored,
    to_unit_range,
    with_black_gaps,
)
from vsr.media.image_headers import Header
from vsr.media.photo_files import FORMATS, QUALITY, Photo, encode_photo, format_of, photo_header, read_photo
from vsr.media.tiff_marks import TIFF_SUFFIXES, TiffMarks, marks_of_picture
from vsr.utils.levels import three_bands

log = logging.getLogger(__name__)

LOST_PLACE = "%s: the result loses the georeferencing, which only a file that ends in .tif holds"


@dataclass(frozen=True)
class PictureFiles:
    """Reads files as the data sets of a run with these options do, and encodes their results in the same form."""

    arrays: ArraySettings = field(default_factory=ArraySettings)

    def is_array(self, path: Path) -> bool:
        """Return whether a file is read as an array, with the range and the axes."""
        return holds_array(str(path), as_stored=self.arrays.bands or self.arrays.input_rules.describes_pictures)

    def takes_range(self, path: Path) -> bool:
        """Return whether ``arrays.range`` applies to a file's stored values. Ordinary 8-bit pictures are exempt."""
        if self.is_array(path):
            return True
        if path.suffix.lower() not in FORMATS:
            return False
        if self.arrays.bands or self.arrays.input_rules.range is None:
            return self.arrays.bands
        if self.arrays.unbounded:
            return True
        with contextlib.suppress(ValueError, OSError):  # reported when the file is read
            header = photo_header(path, limit=False)
            return header.bits > 8 and header.white is None  # a PGM states its own range
        return False

    def is_clip(self, path: Path) -> bool:
        """Return whether a file is an array of frames."""
        with contextlib.suppress(ValueError, OSError):  # reported when the file is read
            if self.is_array(path):
                has_stacks = self.arrays.axes == "thw"
                header = array_header(path, ArrayRules(axes="thw" if has_stacks else "hwc"))  # chw has the same frames
                is_document = "I" in header.tiff_axes and not self.arrays.bands and not has_stacks  # scanned pages
                return header.frames is not None and not is_document
        return False

    def header(self, path: Path, *, limit: bool = True) -> Header | ArrayHeader:
        """Describe a file without decoding it; see ``photo_header`` and ``array_header``."""
        if other := unread_array_format(path):
            raise ValueError(f"{path}: expected a picture, a .npy or a TIFF file, got {other}")
        header = array_header(path, self.arrays.input_rules) if self.is_array(path) else photo_header(path, limit=limit)
        may_be_turned = isinstance(header, ArrayHeader) or header.orientation != 1
        if may_be_turned and path.suffix.lower() in TIFF_SUFFIXES:
            marks = header.marks if isinstance(header, ArrayHeader) else marks_of_picture(path)
            if marks and marks.has_lost_place:
                raise ValueError(
                    f"{path}: expected a GeoTIFF without the tag Orientation, got one that it turns, so that the "
                    "result would lose the georeferencing. Remove the tag with `gdal_translate FILE NEW.tif`"
                )
        if isinstance(header, ArrayHeader) and header.frames not in (None, 1):
            raise ValueError(
                f"{path}: expected one picture, got {header.frames} pages or frames. Save each in its own file, or "
                "name this file as the only input, with --bands, to restore it as a clip"
            )
        return header

    def marks(self, path: Path) -> TiffMarks | None:
        """Return the georeferencing, the calibration and the resolution of a TIFF file."""
        if path.suffix.lower() not in TIFF_SUFFIXES:
            return None
        return array_header(path, self.arrays.input_rules).marks if self.is_array(path) else marks_of_picture(path)

    def warn_of_lost_place(self, sources: Iterable[Path], results: Iterable[str | Path]) -> None:
        """Warn of the results that cannot keep the georeferencing of their sources."""
        pairs = zip(sources, results, strict=True)
        others = [source for source, result in pairs if Path(result).suffix.lower() not in TIFF_SUFFIXES]
        if placed := [source for source in others if (marks := self.marks(source)) and marks.geo]:
            log.warning(LOST_PLACE, listed(placed))

    def read(self, path: Path, *, limit: bool = True) -> Photo:
        """Read a photo. ``Photo.array`` is set for an array file, and for a picture that ``takes_range``."""
        rules = self.arrays.input_rules
        if self.is_array(path):
            return self.photo_of(read_stored(path, rules), path, array_header(path, rules))
        photo = read_photo(path, limit=limit)
        if not (self.arrays.bands or self.takes_range(path)):
            no_data = photo.marks.no_data if photo.marks and not photo.has_alpha else None
            return dataclasses.replace(photo, missing=missing_values(photo.pixels, no_data))
        height, width, bands = photo.pixels.shape
        form = ArrayHeader(height, width, bands, frames=None, dtype=photo.pixels.dtype, layout="hwc")
        return Photo(to_unit_range(photo.pixels, path, rules), array=form)

    def photo_of(self, values: Array, name: str | Path, header: ArrayHeader) -> Photo:
        """Return the values of an array file, or of one of its frames, as a photo; missing data are black."""
        missing = missing_values(values, header.marks.no_data)
        return Photo(with_black_gaps(values, name, self.arrays.input_rules, missing), array=header, missing=missing)

    def encode(self, name: str | Path, photo: Photo, *, quality: int = QUALITY) -> bytes:
        """Return the content of a result's file. The pixels of an array are floats in [0, 1].

        Raises:
            ValueError: The format of the name cannot hold so many bands.
        """
        suffix = Path(name).suffix.lower()
        if photo.array is None:
            no_data = photo.marks.no_data if photo.marks and not photo.has_alpha else None
            pixels = with_no_data(photo.pixels, photo.missing, no_data)
            return encode_photo(name, dataclasses.replace(photo, pixels=pixels), quality=quality)
        if suffix in ARRAY_SUFFIXES:
            file = io.BytesIO()
            values = self.file_values(photo.pixels, photo.array, photo.missing)
            write_into(file, name, [values], None, self.result_form(photo.array)[0], same_area=True)
            return file.getvalue()
        bands = photo.pixels.shape[2]
        if not holds_bands(name, bands):
            raise ValueError(f"{name}: expected a name that ends in .npy or .tif for {bands} bands, got '{suffix}'.")
        if self.keeps_values(name, photo.array):
            levels = self.file_values(photo.pixels, photo.array, photo.missing)
        else:
            levels = from_unit_range(photo.pixels, np.dtype(f"uint{format_of(name).bits}"), ArrayRules())
            if photo.missing is not None:
                levels = with_no_data(levels, photo.missing, 0)
        return encode_photo(name, Photo(levels), quality=quality)

    def result_form(self, like: ArrayHeader) -> tuple[ArrayHeader, ArrayRules]:
        """Return the header and the rules of the result of an input."""
        return result_form(like, self.arrays.input_rules, self.arrays.result_rules)

    def file_values(self, picture: Array, like: ArrayHeader, missing: Array | None = None) -> Array:
        """Map a result in [0, 1] to the range of GT and the type of its input, and mark the ``missing`` data."""
        header, rules = self.result_form(like)
        return with_no_data(from_unit_range(picture, header.dtype, rules), missing, like.marks.no_data)

    def keeps_values(self, name: str | Path, like: ArrayHeader) -> bool:
        """Return whether a format can store the ``file_values``. Other formats map the range to black and white."""
        if Path(name).suffix.lower() in ARRAY_SUFFIXES:
            return True
        dtype = self.result_form(like)[0].dtype
        return dtype in (np.uint8, np.uint16) and 8 * dtype.itemsize <= format_of(name).bits

    def of_results(self, name: str | Path, like: ArrayHeader | None) -> "PictureFiles":
        """Return a reader for result files named like ``name``, whose input had the header ``like``."""
        if like is None:
            return PictureFiles(ArraySettings(axes="hwc"))
        ends = self.result_form(like)[1].range if self.keeps_values(name, like) else None
        settings = dataclasses.replace(self.arrays, bands=True, range=ends, lq_range=None)
        is_stack = like.layout == "thw" or "Z" in like.tiff_axes
        axes: Axes = "thw" if is_stack else "chw" if "chw" in like.layout.replace("t", "") else "hwc"
        return PictureFiles(dataclasses.replace(settings, axes=axes))

    def shown(self, picture: Array) -> Array:
        """Return three bands of a picture, uint8 (h, w, 3)."""
        return three_bands(picture, self.arrays.show_bands)

    def shown_pair(self, source: Path, result: Path) -> tuple[Photo, Photo]:
        """Read a photo and its result for a comparison."""
        before = self.read(source)
        after = self.of_results(result, before.array).read(result, limit=False)
        if before.array is None:
            return before, dataclasses.replace(after, array=None)
        return Photo(self.shown(before.pixels)), Photo(self.shown(after.pixels))


def holds_bands(name: str | Path, bands: int) -> bool:
    """Return whether the format of a file name can store this many bands. A picture's fourth band is alpha."""
    return Path(name).suffix.lower() in ARRAY_SUFFIXES or bands in (1, 3) or (bands == 4 and format_of(name).alpha)
