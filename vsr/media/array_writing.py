"""Write results as .npy or TIFF, in the type, axes and range of an input."""

import dataclasses
import itertools
from collections.abc import Iterable
from pathlib import Path
from typing import IO, Any

import numpy as np

from vsr.media.array_files import ARRAY_SUFFIXES, NPY, Array
from vsr.media.arrays import ArrayHeader, ArrayRules, missing_values
from vsr.media.tiff_marks import TiffMarks
from vsr.utils.files import atomic_write

_TIFF_LETTERS = {"t": "T", "h": "Y", "w": "X", "c": "S"}
_FEWEST_LEVELS = 255  # a narrower range, such as [0, 1], is meant for floats
_MOST_TIFF_BYTES = 2**32 - 2**25  # larger data need BigTIFF


def result_type(dtype: np.dtype[Any], of_input: ArrayRules, of_result: ArrayRules) -> np.dtype[Any]:
    """Return the dtype of a result: the input's dtype, or float32 if that dtype cannot hold the result's range."""
    if of_result.floats:
        return np.dtype(np.float32)
    if of_input.range == of_result.range:
        return dtype
    if _holds_range(dtype, *of_result.range_of(dtype)):
        return dtype
    return np.dtype(np.float32)


def _holds_range(dtype: np.dtype[Any], low: float, high: float) -> bool:
    if dtype.kind == "b":
        return False
    lowest, highest = _limits(dtype)
    has_enough_levels = dtype.kind == "f" or high - low >= _FEWEST_LEVELS
    return lowest <= low and high <= highest and has_enough_levels


def _limits(dtype: np.dtype[Any]) -> tuple[float, float]:
    """Return the lowest and the highest value of a type of floats or integers."""
    limits = np.finfo(dtype) if dtype.kind == "f" else np.iinfo(dtype)
    return float(limits.min), float(limits.max)


def result_form(like: ArrayHeader, of_input: ArrayRules, of_result: ArrayRules) -> tuple[ArrayHeader, ArrayRules]:
    """Return the header and the rules with which the result of an input is written.

    A TIFF of ImageJ may have a calibration function, which turns its stored integers into physical values, such as
    Hounsfield units. ImageJ ignores that function for floats. So a result of floats stores the physical values. That
    needs a linear, rising function: with any other, the result keeps the integer type and the function.
    """
    dtype = result_type(like.dtype, of_input, of_result)
    like = dataclasses.replace(like, marks=dataclasses.replace(like.marks, display_range=None))
    is_same_unit = like.dtype.kind != "f" and of_input.range == of_result.range
    loses_function = bool(like.marks.value_function) and dtype.kind == "f" and is_same_unit
    if not loses_function:
        return dataclasses.replace(like, dtype=dtype), of_result
    shown = like.marks.shown_range(of_result.range_of(like.dtype), like.dtype)
    if shown is None:
        return like, of_result
    marks = dataclasses.replace(like.marks, value_function={}, display_range=shown)
    return dataclasses.replace(like, dtype=dtype, marks=marks), dataclasses.replace(of_result, range=shown)


def from_unit_range(picture: Array, dtype: np.dtype[Any], rules: ArrayRules) -> Array:
    """Map floats in [0, 1] to the values of a file of this type, rounded for integers.

    The values are clamped to the range. With ``rules.unbounded``, they are only clamped to the limits of the dtype.
    """
    low, high = rules.range_of(dtype)
    values = picture.astype(np.float64)
    values *= high - low
    values += low
    if rules.unbounded and dtype.kind != "b":
        low, high = _limits(dtype)
    if dtype.kind != "f":
        values.round(out=values)
        low = np.ceil(low)
        high = np.floor(high)
    if dtype.kind != "b":  # the range may be wider than the type
        lowest, highest = _limits(dtype)
        low = max(low, lowest)
        high = min(high, highest)
    return values.clip(low, high, out=values).astype(dtype)


def with_no_data(values: Array, missing: Array | None, no_data: float | None) -> Array:
    """Return the result's values (h, w, c), set to ``no_data`` exactly where the input has no data.

    Args:
        missing: The input's mask from ``missing_values``. Its size and number of bands may differ from the result's.
    """
    if no_data is None:
        return values
    values = _without_mark(values, no_data)
    if missing is None:
        return values
    mark = np.clip(no_data, *_limits(values.dtype)).astype(values.dtype)
    return np.where(_resized_mask(missing, values.shape), mark, values)


def _without_mark(values: Array, no_data: float) -> Array:
    """Move valid values that equal ``no_data`` by one step. If ``no_data`` is 0, a black shadow becomes 1."""
    is_mark = missing_values(values, no_data)
    if is_mark is None:
        return values
    _, highest = _limits(values.dtype)
    direction = 1 if no_data < highest else -1
    mark = values[is_mark][0]
    if values.dtype.kind == "f":
        return np.where(is_mark, np.nextafter(mark, mark + direction), values)
    return np.where(is_mark, int(mark) + direction, values)


def _resized_mask(mask: Array, shape: tuple[int, ...]) -> Array:
    """Resize a mask (h, w, c) by nearest neighbours. If the number of bands differs, merge the bands into one."""
    if mask.shape[2] != shape[2]:
        mask = np.asarray(mask.any(2, keepdims=True))
    for axis in (0, 1):
        old_length = mask.shape[axis]
        new_length = shape[axis]
        nearest = (2 * np.arange(new_length) + 1) * old_length // (2 * new_length)  # to the centre of each new pixel
        mask = mask.take(nearest, axis)
    return mask


def write_array(
    path: str | Path, picture: Array, like: ArrayHeader, rules: ArrayRules, *, same_area: bool = False
) -> None:
    """Write floats (h, w, c) in [0, 1] atomically, with the type and axes of ``like`` and the range of ``rules``.

    The suffix decides between .npy and TIFF. The size and the bands are those of ``picture``. For ``same_area`` see
    ``write_into``.
    """
    with atomic_write(Path(path)) as file:
        write_into(file, path, [from_unit_range(picture, like.dtype, rules)], None, like, same_area=same_area)


def write_stored(path: str | Path, frames: Iterable[Array], count: int | None, like: ArrayHeader) -> None:
    """Write raw frames (h, w, c) with the axes of ``like``. ``count`` is the clip's length; None: one picture."""
    with atomic_write(Path(path)) as file:
        write_into(file, path, frames, count, like)


def write_into(
    file: IO[bytes],
    name: str | Path,
    frames: Iterable[Array],
    count: int | None,
    like: ArrayHeader,
    *,
    same_area: bool = False,
) -> None:
    """Like ``write_stored`` for an open, empty file. The suffix of ``name`` decides the format.

    Args:
        same_area: The frames cover the same area as ``like``, so a TIFF keeps the ``TiffMarks`` of ``like``.
    """
    suffix = Path(name).suffix
    if suffix.lower() not in ARRAY_SUFFIXES:
        raise ValueError(f"{name}: expected a suffix among {', '.join(ARRAY_SUFFIXES)}, got '{suffix}'")
    frames = iter(frames)
    first = next(frames)
    is_npy = suffix.lower() == NPY
    layout = _layout(like, first.shape[2], is_clip=count is not None, is_npy=is_npy)
    marks = like.marks if same_area else TiffMarks()
    axes = _tiff_axes(like, layout)
    is_imagej = marks.dialect == "imagej" and not is_npy
    if is_imagej and "S" in axes and first.dtype != np.uint8:  # ImageJ's RGB has 8 bits, so each band gets a page
        layout = layout.replace("hwc", "chw")
        axes = axes.replace("S", "").replace("YX", "CYX")
    lengths = dict(zip("thwc", (count or 1, *first.shape), strict=True))
    shape = tuple(lengths[axis] for axis in layout)

    if is_npy:
        header = {"descr": np.lib.format.dtype_to_descr(first.dtype), "fortran_order": False, "shape": shape}
        np.lib.format.write_array_header_1_0(file, header)
    else:
        _start_tiff(file, shape, first.dtype, axes, marks)
    start = file.tell()
    for time, frame in zip(range(lengths["t"]), itertools.chain([first], frames), strict=True):
        assert (frame.shape, frame.dtype) == (first.shape, first.dtype), "frames of a clip have one form"
        if layout == "cthw":
            for channel, plane in enumerate(frame.transpose(2, 0, 1)):
                file.seek(start + (channel * lengths["t"] + time) * plane.nbytes)
                file.write(plane.tobytes())
        elif "chw" in layout:
            file.write(np.ascontiguousarray(frame.transpose(2, 0, 1)).data)
        else:
            file.write(np.ascontiguousarray(frame).data)


def _layout(like: ArrayHeader, bands: int, *, is_clip: bool, is_npy: bool) -> str:
    """Return the axes of the new file, such as 'thwc'. They follow ``like.layout`` where the frames allow it."""
    may_begin_with_bands = is_clip and not is_npy and like.marks.dialect != "imagej"  # ImageJ has only one order
    if like.layout == "cthw" and may_begin_with_bands:
        return like.layout

    picture = like.layout.replace("t", "")
    was_npy_stack = like.layout == "thw" and not like.tiff_axes
    would_look_like_a_picture = is_clip and is_npy and not was_npy_stack  # (t, h, w) could be read as (h, w, c)
    if picture == "hw" and (bands > 1 or would_look_like_a_picture):
        picture = "hwc"
    if bands == 1 and not is_npy and "S" in _tiff_axes(like, picture):  # one band: TIFF omits its axis S
        picture = "hw"
    return f"t{picture}" if is_clip else picture


def _tiff_axes(like: ArrayHeader, layout: str) -> str:
    """Return tifffile's letters for a layout. Bands are C if ``like`` has a page per band, else samples (S)."""
    letters = "".join(_TIFF_LETTERS[axis] for axis in layout)
    if "Z" in like.tiff_axes:  # frames that Fiji has saved as slices
        letters = letters.replace("T", "Z")
    had_bands_first = "chw" in like.layout.replace("t", "")
    if had_bands_first and like.tiff_axes and "S" not in like.tiff_axes:
        letters = letters.replace("S", "C")
    return letters


def _start_tiff(file: IO[bytes], shape: tuple[int, ...], dtype: np.dtype[Any], axes: str, marks: TiffMarks) -> None:
    """Write the header of an uncompressed TIFF, and seek to the start of its pixel data."""
    import tifffile  # takes 0.1 s

    is_rgb = "S" in axes and shape[axes.index("S")] == 3 and dtype in (np.uint8, np.uint16)
    arguments: dict[str, Any] = {"photometric": "rgb" if is_rgb else "minisblack"}
    if "S" in axes:
        arguments["planarconfig"] = "contig" if axes.endswith("S") else "separate"
    arguments |= marks.arguments_for(shape, dtype, axes)

    is_large = bool(np.prod(shape) * dtype.itemsize > _MOST_TIFF_BYTES)
    if arguments.get("imagej"):
        # ImageJ has no BigTIFF. For a large stack, it stores only the first page's header, followed by all values.
        arguments["truncate"] = is_large
    else:
        arguments["bigtiff"] = is_large

    place = tifffile.imwrite(
        tifffile.FileHandle(file, "wb", name="result.tif"),  # the file has no name of its own
        shape=shape,
        dtype=dtype,
        returnoffset=True,
        **arguments,
    )
    assert place is not None, "the values of an uncompressed file are contiguous"
    offset, _ = place
    file.seek(offset)
