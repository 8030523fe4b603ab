"""Write, find and read the saved frames of validations and tests: pictures, or arrays in the form of the data."""

import dataclasses
import os
from pathlib import Path

import numpy as np

from vsr.config.schema import ArrayOptions
from vsr.data.files.picture_files import PicturesAndArrays, Source
from vsr.data.files.reading import Reading
from vsr.media.array_writing import from_unit_range, result_form, result_type, write_array
from vsr.media.arrays import ArrayHeader, array_header
from vsr.media.images import Array, checked_header, read_bytes
from vsr.media.png_pixels import encode_png
from vsr.media.tiff_marks import TIFF_SUFFIXES, TiffMarks
from vsr.reports.file_names import FRAME_SUFFIXES, frame_file
from vsr.utils.files import atomic_write
from vsr.utils.levels import in_unit_range

_BANDS_OF_PNG = (1, 3, 4)


def reading_of_results(color: str, arrays: ArrayOptions) -> Reading:
    """Return how restored frames are stored: like GT, and with the bands last unless arrays.axes says otherwise."""
    return Reading(color, dataclasses.replace(arrays, axes=arrays.axes or "hwc"))


def source_for_result(lq: Source, reading: Reading) -> Source | None:
    """Return the file format for the result of an LQ without GT: that of LQ, widened if arrays.range needs it."""
    of_lq, of_result = reading.rules(of_lq=True), reading.rules()
    if of_lq.range == of_result.range:
        return lq
    if lq.header is None:
        return None
    return lq._replace(header=dataclasses.replace(lq.header, dtype=result_type(lq.header.dtype, of_lq, of_result)))


def save_frame(path: Path, frame: Array, like: Source | None, reading: Reading, marks: TiffMarks | None = None) -> None:
    """Save a restored frame in the format, type and range of a file of its data set.

    Pictures of any format are saved as PNG, which is lossless. Data that a PNG cannot hold are saved as .npy, and a
    picture with ``marks`` as TIFF.

    Args:
        path: The path with the suffix .png, which is replaced for arrays.
        frame: (h, w, c): uint8, uint16, or floats in [0, 1].
        like: The file of the data set; None: the data set names no files.
        reading: The way of reading, from ``reading_of_results``.
        marks: The TIFF metadata of the frame, such as its position and calibration.
    """
    rules = reading.rules()
    header = like.header if like else None
    marks = marks and dataclasses.replace(marks, no_data=None)  # data sets and metrics take it as a normal value
    if header is None and (pixels := _as_picture(frame, like, reading)) is not None:
        if marks is None:
            with atomic_write(path) as file:
                file.write(encode_png(pixels))  # a fourth band is stored as alpha
        else:
            from vsr.media.photo_files import Photo, write_photo  # few frames have marks

            write_photo(path.with_suffix(".tif"), Photo(pixels, marks=marks))
        return
    if header is None:
        kind = frame.dtype if rules.range is None else np.dtype(np.float32)
        height, width, bands = frame.shape
        layout = "chw" if rules.axes == "chw" else "hwc"
        header = ArrayHeader(height, width, bands, frames=None, dtype=kind, layout=layout)
    suffix = header.suffix if marks is None else ".tif"
    header, rules = result_form(dataclasses.replace(header, marks=marks or TiffMarks()), rules, rules)
    write_array(path.with_suffix(suffix), in_unit_range(frame), header, rules, same_area=True)


def _as_picture(frame: Array, like: Source | None, reading: Reading) -> Array | None:
    """Return the pixels of a PNG for a frame; None if it needs an array."""
    unchanged = None if frame.dtype.kind == "f" else frame  # a PNG holds no floats
    if not reading.scales_pictures:
        return unchanged
    if like is None or frame.shape[2] not in _BANDS_OF_PNG or reading.arrays.floats:
        return None
    rules = reading.rules()
    if rules.range is None:
        return unchanged
    if not os.path.isfile(like.path):  # in an LMDB or a video
        return None
    bits = checked_header(read_bytes(like.path), like.path, most_bits=16).bits
    return from_unit_range(in_unit_range(frame), np.dtype(np.uint8 if bits <= 8 else np.uint16), rules)


def saved_file(folder: Path, suffix: str | None, key: str) -> Path | None:
    """Return the saved frame of a key, in any format; None if there is none."""
    path = frame_file(folder, suffix, key)
    candidates = (path.with_suffix(each) for each in FRAME_SUFFIXES)
    return next((file for file in candidates if file.is_file()), None)


def read_saved(path: Path, reading: Reading) -> Array:
    """Read a saved frame as (h, w, c): uint8, uint16 or float32 in [0, 1]; RGB unless the run has `color: bands`."""
    is_float_tiff = reading.arrays.floats and path.suffix in TIFF_SUFFIXES
    if is_float_tiff and (shown := array_header(path, reading.rules()).marks.display_range):  # see result_form
        arrays = dataclasses.replace(reading.arrays, range=list(shown))
        reading = dataclasses.replace(reading, arrays=arrays)
    return PicturesAndArrays(reading).read(str(path), None)
