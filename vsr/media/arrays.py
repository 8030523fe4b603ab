"""Read .npy and TIFF files as pictures and clips with any number of bands.

In memory a picture is (h, w, c): uint8 or uint16 over the whole range of the type, or float32 in [0, 1].
``array_writing`` writes results in the form of an input.
"""

import math
from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np

from vsr.media.array_content import Array
from vsr.media.array_files import ArrayFile, NpyFile, open_array
from vsr.media.geo_tags import GeoTag

_TIFF_LETTERS = {"Y": "h", "X": "w", "S": "c", "C": "c", "E": "c", "T": "t"}  # E: wavelengths
_LAYOUTS = ("hw", "hwc", "chw", "thw", "thwc", "tchw")
_SLICES = "Save each slice in its own file, for example with numpy.save"


@dataclass(frozen=True)
class ArrayRules:
    """How the values and axes of array files become pictures.

    Attributes:
        range: The file values that become 0 and 1. None: uint8 and uint16 span their type, and other values must lie
            in [0, 1].
        axes: The order of axes in files that do not state it. None: (h, w, c), unless the shape makes that doubtful.
        range_option, axes_option: The option or flag that errors name.
    """

    range: tuple[float, float] | None = None
    axes: Literal["hwc", "chw"] | None = None
    range_option: str = "arrays.range"
    axes_option: str = "arrays.axes"

    def __post_init__(self) -> None:
        if self.range is None:
            return
        if len(self.range) != 2 or not -math.inf < self.range[0] < self.range[1] < math.inf:
            raise ValueError(f"{self.range_option}: expected two finite numbers, low before high, got {self.range}")

    def range_of(self, dtype: np.dtype[Any]) -> tuple[float, float]:
        """Return the values that are 0 and 1 in a file of this type."""
        if self.range is not None:
            return self.range
        return (0, np.iinfo(dtype).max) if dtype in (np.uint8, np.uint16) else (0, 1)


@dataclass(frozen=True)
class ArrayHeader:
    """What an array file holds, and in which form.

    Attributes:
        frames: None for a single picture.
        dtype: In native byte order.
        layout: The stored axes: hw, hwc, chw, thw, thwc or tchw.
        tiff_axes: tifffile's letters for them; '' for .npy.
        geo_tags: The place of a GeoTIFF.
    """

    height: int
    width: int
    bands: int
    frames: int | None
    dtype: np.dtype[Any]
    layout: str
    tiff_axes: str = ""
    geo_tags: tuple[GeoTag, ...] = field(default=(), compare=False)

    @property
    def size(self) -> tuple[int, int]:
        return self.height, self.width

    @property
    def bits(self) -> int:
        return 8 * self.dtype.itemsize

    @property
    def alpha(self) -> bool:
        """As in the header of a picture: no band is alpha."""
        return False

    @property
    def suffix(self) -> str:
        return ".tif" if self.tiff_axes else ".npy"


class Crop(NamedTuple):
    """A rectangle of a picture, in pixels."""

    top: int
    left: int
    height: int
    width: int


def array_header(path: str | Path, rules: ArrayRules, *, data: bytes | None = None) -> ArrayHeader:
    """Describe a .npy or TIFF file without reading its values. ``data`` is its content, if it is not on disk.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: It is truncated, of another format, no picture or clip of real numbers, or its axes are unclear.
    """
    with open_array(path, data) as file:
        return _header(path, file, rules)


def read_array(
    path: str | Path,
    rules: ArrayRules,
    *,
    frame: int | None = None,
    crop: Crop | None = None,
    data: bytes | None = None,
) -> Array:
    """Read a picture or a frame of a clip as (h, w, c), mapped by ``to_unit_range``. Only ``crop`` is read.

    Raises:
        FileNotFoundError, ValueError: As in ``array_header`` and ``to_unit_range``, or a clip lacks ``frame``.
    """
    values = read_stored(path, rules, frame=frame, crop=crop, data=data)
    return to_unit_range(values, path if frame is None else f"{path}, frame {frame}", rules)


def read_stored(
    path: str | Path,
    rules: ArrayRules,
    *,
    frame: int | None = None,
    crop: Crop | None = None,
    data: bytes | None = None,
) -> Array:
    """Like ``read_array``, but return the values of the file unchanged and unchecked, in native byte order."""
    with open_array(path, data) as file:
        return _read(path, file, _header(path, file, rules), frame, crop)


def stored_frames(path: str | Path, rules: ArrayRules, frames: Iterable[int]) -> Generator[Array]:
    """Like ``read_stored`` for several frames. It opens the file once: that takes time for a TIFF of many pages."""
    with open_array(path) as file:
        header = _header(path, file, rules)
        for frame in frames:
            yield _read(path, file, header, frame, None)


def _read(path: str | Path, file: ArrayFile, header: ArrayHeader, frame: int | None, crop: Crop | None) -> Array:
    parts = _parts(path, header, frame, crop or Crop(0, 0, *header.size))
    values = file.read([parts[axis] for axis in header.layout])
    order = [header.layout.index(axis) for axis in "thwc" if axis in header.layout]
    values = np.array(values.transpose(order), header.dtype, order="C")  # a copy: the file is not kept mapped
    return values.reshape(parts["h"].stop - parts["h"].start, -1, header.bands)


def to_unit_range(values: Array, name: str | Path, rules: ArrayRules) -> Array:
    """Map file values to float32 in [0, 1]. uint8 and uint16 that span their type are returned as they are.

    Raises:
        ValueError: A value is NaN, infinite or outside the range.
    """
    low, high = rules.range_of(values.dtype)
    if values.dtype in (np.uint8, np.uint16) and (low, high) == (0, np.iinfo(values.dtype).max):
        return values
    _check_values(values, name, rules)
    if (low, high) == (0, 1):
        return values.astype(np.float32, copy=False)
    mapped = values.astype(np.float64)
    mapped -= low
    mapped /= high - low
    return mapped.clip(0, 1, out=mapped).astype(np.float32)  # clips only the rounding that _check_values allows


def _check_values(values: Array, name: str | Path, rules: ArrayRules) -> None:
    smallest, largest = values.min().item(), values.max().item()
    if not math.isfinite(smallest) or not math.isfinite(largest):
        count = values.size - np.count_nonzero(np.isfinite(values))
        raise ValueError(
            f"{name}: expected finite values, got {count} that are NaN or infinite. "
            f"Replace them by values within {rules.range_option}, for example with numpy.nan_to_num"
        )
    low, high = rules.range_of(values.dtype)
    ends = [low, high]
    if values.dtype.kind == "f":  # a file cannot hold an end such as 0.3 exactly
        with np.errstate(over="ignore"):
            ends += np.array(ends, values.dtype).tolist()
    if min(ends) <= smallest and largest <= max(ends):
        return
    found = f"{values.dtype} from {smallest:.9g} to {largest:.9g}"
    if rules.range is None:
        advice = f"Set {rules.range_option} to the lowest and highest value of all your data"
    else:
        advice = f"Widen {rules.range_option}, or clip the values in the file"
    raise ValueError(f"{name}: expected values in [{low:.9g}, {high:.9g}], got {found}. {advice}")


def _parts(path: str | Path, header: ArrayHeader, frame: int | None, crop: Crop) -> dict[str, slice]:
    """Return the part to read of each axis."""
    if frame is None and header.frames not in (None, 1):
        raise ValueError(
            f"{path}: expected one picture, got a clip or volume of {header.frames} frames. "
            f"Use it where a clip is expected. Or: {_SLICES}"
        )
    first = frame or 0
    if not 0 <= first < (header.frames or 1):
        raise ValueError(f"{path}: expected frame {frame}, got {header.frames or 1} frames")
    top, left, height, width = crop
    if not (0 <= top < top + height <= header.height and 0 <= left < left + width <= header.width):
        raise ValueError(f"{path}: expected a size that holds {crop}, got {header.height} x {header.width}")
    rows, columns = slice(top, top + height), slice(left, left + width)
    return {"t": slice(first, first + 1), "h": rows, "w": columns, "c": slice(0, header.bands)}


def _header(path: str | Path, file: ArrayFile, rules: ArrayRules) -> ArrayHeader:
    if file.dtype.kind not in "buif":
        advice = "Save the real and imaginary parts as two bands" if file.dtype.kind == "c" else "Convert it"
        raise ValueError(f"{path}: expected integers or floats, got {file.dtype}. {advice}")
    if len(file.shape) not in (2, 3, 4) or min(file.shape) < 1:
        advice = f". vsr reads no volumes. {_SLICES}" if len(file.shape) > 4 else ""
        raise ValueError(f"{path}: expected (h, w), (h, w, c) or a clip (t, h, w, c), got {file.shape}{advice}")
    layout = _layout(path, file, rules)
    lengths = dict(zip(layout, file.shape, strict=True))
    return ArrayHeader(
        height=lengths["h"],
        width=lengths["w"],
        bands=lengths.get("c", 1),
        frames=lengths.get("t"),
        dtype=file.dtype.newbyteorder("="),
        layout=layout,
        tiff_axes="" if isinstance(file, NpyFile) else file.axes,
        geo_tags=file.geo_tags,
    )


def _layout(path: str | Path, file: ArrayFile, rules: ArrayRules) -> str:
    """Name the axes of a file: as it states them, or else as the rules do."""
    if "Z" in file.axes:
        raise ValueError(f"{path}: expected a picture or a clip, got a volume {file.axes} {file.shape}. {_SLICES}")
    if len(file.shape) == 2:
        return "hw"
    stated = "".join(_TIFF_LETTERS.get(letter, "?") for letter in file.axes)
    if len(stated) == 4 and "c" in stated[1:] and stated[0] == "?":
        stated = "t" + stated[1:]
    if stated in _LAYOUTS:
        return stated
    if "c" in stated or "t" in stated[1:]:
        raise ValueError(
            f"{path}: expected the axes of a picture or a clip, got {file.axes} {file.shape}. "
            "Save it as (h, w, c) or (t, h, w, c)"
        )

    time = "t" * (len(file.shape) - 3)
    if rules.axes is not None:
        return time + rules.axes
    first, second, last = file.shape[-3:]
    has_bands_last = last < min(first, second) or first == second != last
    if has_bands_last and "I" not in file.axes:  # I: plain pages, each of which is a picture
        return time + "hwc"
    raise ValueError(
        f"{path}: expected a clear axis of channels, got the shape {file.shape}. Set {rules.axes_option} to hwc "
        "(channels last) or chw (channels first, or one per page). A grey clip needs the shape (t, h, w, 1); "
        "save a volume as one file per slice"
    )
