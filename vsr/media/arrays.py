"""Read .npy and TIFF files as pictures and clips with any number of bands.

In memory a picture is (h, w, c): uint8 or uint16 over the whole range of the type, or float32 in [0, 1]. Only
``ArrayRules.unbounded`` lets floats exceed that range. ``array_writing`` writes results in the form of an input.
"""

import contextlib
import itertools
import logging
import math
import re
from collections.abc import Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np

from vsr.media.array_files import NPY_START, START_BYTES, Array, ArrayFile, Content, NpyFile, other_format
from vsr.media.image_headers import TIFF
from vsr.media.tiff_marks import TiffMarks
from vsr.utils.text import amount

log = logging.getLogger(__name__)

_TIFF_LETTERS = {"Y": "h", "X": "w", "S": "c", "C": "c", "E": "c", "T": "t"}  # E: wavelengths
_LAYOUTS = ("hw", "hwc", "chw", "thw", "thwc", "tchw", "cthw")
_SLICES = "Save each slice in its own file, for example with numpy.save"
_PLANES = "Save the frames of each plane as a stack of their own, in Fiji with Image > Hyperstacks > Make Subset"
_POSITIONS = (
    "Save each position as a stack of its own: in Micro-Manager choose a separate file for each position, or in "
    "Python write each of numpy.moveaxis(tifffile.imread(FILE), {axis}, 0) with "
    "tifffile.imwrite(NEW, stack, metadata={{'axes': '{axes}'}})"
)
MOST_COLOURS = 4  # RGB and alpha: a last axis of up to this length is never the width of a frame

Axes = Literal["hwc", "chw", "thw"]

_LARGEST_MARK = 1e38  # The limit of float32 is a common no-data value, and programs round it differently.
_CHANNEL_IN_NAME = re.compile(r"(?<![a-z])(c|ch|chan|channel)_?\d+(?=.*\.tiff?$)", re.IGNORECASE)
_MOST_OUTLIERS = 0.1  # largest share of a picture's values for which an error advises clipping
_NAMED = 3  # a process logs the names of this many clipped pictures

_counts: dict[str, int] = {}  # picture -> number of clipped values; a picture may be read several times


@dataclass(frozen=True)
class ArrayRules:
    """How the values and axes of array files become pictures.

    Attributes:
        range: The file values that become 0 and 1. None: uint8 and uint16 span their type, and other values must lie
            in [0, 1].
        axes: The order of axes in files that do not state it. None: (h, w, c), unless the shape makes that doubtful.
            'thw': read a stack as a clip, even if a TIFF labels its pages as slices or as 5 or more unnamed channels.
        clip: Clamp values outside the range. Otherwise they raise an error.
        unbounded: Use the range only for scaling. Inputs and results may exceed it, and are not clipped.
        floats: Results are float32, whatever the type of their input.
        range_option, axes_option, clip_option: The option or flag that errors name.
    """

    range: tuple[float, float] | None = None
    axes: Axes | None = None
    clip: bool = False
    unbounded: bool = False
    floats: bool = False
    range_option: str = "arrays.range"
    axes_option: str = "arrays.axes"
    clip_option: str = "arrays.clip: true"

    def __post_init__(self) -> None:
        if self.range is None:
            return
        if len(self.range) != 2 or not -math.inf < self.range[0] < self.range[1] < math.inf:
            raise ValueError(f"{self.range_option}: expected two finite numbers, low before high, got {self.range}")

    @property
    def describes_pictures(self) -> bool:
        """Whether the rules also affect an ordinary grey or RGB TIFF, which must then be read as an array."""
        return self.range is not None or self.axes == "thw"

    @property
    def keeps_outliers(self) -> bool:
        """Whether values outside the range are kept unchanged. ``clip`` overrides ``unbounded``."""
        return self.unbounded and not self.clip

    def range_of(self, dtype: np.dtype[Any]) -> tuple[float, float]:
        """Return the values that are 0 and 1 in a file of this type."""
        if self.range is not None:
            return self.range
        return (0, np.iinfo(dtype).max) if dtype in (np.uint8, np.uint16) else (0, 1)


@dataclass(frozen=True)
class ArrayHeader:
    """The size, dtype, layout and metadata of an array file.

    Attributes:
        frames: The number of frames; None for a single picture.
        dtype: The type of the values, in native byte order.
        layout: The stored axes: hw, hwc, chw, thw, thwc, tchw or cthw.
        tiff_axes: tifffile's letters for them; '' for .npy.
        marks: The TIFF metadata that a result keeps, such as the georeferencing and the pixel size.
    """

    height: int
    width: int
    bands: int
    frames: int | None
    dtype: np.dtype[Any]
    layout: str
    tiff_axes: str = ""
    marks: TiffMarks = field(default_factory=TiffMarks, compare=False)

    @property
    def size(self) -> tuple[int, int]:
        return self.height, self.width

    @property
    def shape(self) -> tuple[int, ...]:
        """The lengths of the axes, in the order of the file."""
        lengths = {"t": self.frames or 1, "h": self.height, "w": self.width, "c": self.bands}
        return tuple(lengths[axis] for axis in self.layout)

    @property
    def bits(self) -> int:
        return 8 * self.dtype.itemsize

    @property
    def alpha(self) -> bool:
        """Always False. It lets callers treat this like the ``Header`` of a picture."""
        return False

    @property
    def suffix(self) -> str:
        return ".tif" if self.tiff_axes else ".npy"


class ShapeError(ValueError):
    """An array is readable, but its shape is neither a picture nor a clip under the given options."""


class Crop(NamedTuple):
    """A rectangle of a picture, in pixels."""

    top: int
    left: int
    height: int
    width: int


def array_header(path: str | Path, rules: ArrayRules) -> ArrayHeader:
    """Describe a .npy or TIFF file without reading its values.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: The file is truncated, has another format or unclear axes, or holds no real-valued picture or clip.
    """
    with open_array(path) as file:
        return _header(path, file, rules)


def read_array(path: str | Path, rules: ArrayRules, *, frame: int | None = None, crop: Crop | None = None) -> Array:
    """Read a picture or a frame of a clip as (h, w, c), mapped by ``to_unit_range``. Only ``crop`` is read.

    Raises:
        FileNotFoundError, ValueError: As in ``array_header`` and ``to_unit_range``, or a clip lacks ``frame``.
    """
    with open_array(path) as file:
        values = _read(path, file, _header(path, file, rules), frame, crop)
    name = path if frame is None else f"{path}, frame {frame}"
    return to_unit_range(values, name, rules, no_data=file.marks.no_data)


def read_stored(path: str | Path, rules: ArrayRules, *, frame: int | None = None, crop: Crop | None = None) -> Array:
    """Like ``read_array``, but return the values of the file unchanged and unchecked, in native byte order."""
    with open_array(path) as file:
        return _read(path, file, _header(path, file, rules), frame, crop)


def stored_frames(path: str | Path, rules: ArrayRules, frames: Iterable[int]) -> Generator[Array]:
    """Like ``read_stored`` for several frames. It opens the file once."""
    with open_array(path) as file:
        header = _header(path, file, rules)
        for frame in frames:
            yield _read(path, file, header, frame, None)


@contextlib.contextmanager
def open_array(path: str | Path) -> Iterator[ArrayFile]:
    """Open a .npy or TIFF file. The first bytes decide the format.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: It has another format, or is truncated or damaged.
    """
    if not Path(path).is_file():
        found = "a folder" if Path(path).is_dir() else "nothing"
        raise FileNotFoundError(f"{path}: expected a .npy or TIFF file, got {found}")
    with Path(path).open("rb") as file:
        start = file.read(START_BYTES)
        file.seek(0)
        if start.startswith(NPY_START):
            yield NpyFile(Content(path, file))
        elif start.startswith(TIFF):
            from vsr.media.array_tiff import open_tiff_array  # tifffile takes 0.1 s to import

            yield open_tiff_array(Content(path, file))
        else:
            raise ValueError(f"{path}: expected a .npy or TIFF file, got {other_format(path, start)}")


def _read(path: str | Path, file: ArrayFile, header: ArrayHeader, frame: int | None, crop: Crop | None) -> Array:
    parts = _parts(path, header, frame, crop or Crop(0, 0, *header.size))
    values = file.read([parts[axis] for axis in header.layout])
    order = [header.layout.index(axis) for axis in "thwc" if axis in header.layout]
    values = np.array(values.transpose(order), header.dtype, order="C")  # a copy: the file is not kept mapped
    return values.reshape(parts["h"].stop - parts["h"].start, -1, header.bands)


def to_unit_range(values: Array, name: str | Path, rules: ArrayRules, *, no_data: float | None = None) -> Array:
    """Map file values to float32 in [0, 1]. uint8 and uint16 that span their type are returned as they are.

    Args:
        no_data: The file's no-data value. It only affects the advice in an error.

    Raises:
        ValueError: A value is NaN, infinite, or outside the range without ``rules.clip`` or ``rules.unbounded``.
    """
    low, high = rules.range_of(values.dtype)
    if spans_type(values.dtype, rules):
        return values
    smallest, largest = values.min().item(), values.max().item()
    if not math.isfinite(smallest) or not math.isfinite(largest):
        raise ValueError(not_finite_text(name, values.size - int(np.count_nonzero(np.isfinite(values))), rules))
    lowest, highest = _accepted(values.dtype, rules)
    is_within = lowest <= smallest and largest <= highest
    if not is_within and not rules.keeps_outliers:
        count = count_outside(values, rules)
        if not rules.clip:
            raise ValueError(outside_text(name, values.dtype, (smallest, largest), count, values.size, rules, no_data))
        _note_clipped(name, count, values.size, f"[{low:.9g}, {high:.9g}]")
    if (low, high) == (0, 1) and is_within:
        return values.astype(np.float32, copy=False)
    mapped = values.astype(np.float64)
    mapped -= low
    mapped /= high - low
    if not rules.keeps_outliers:
        mapped.clip(0, 1, out=mapped)
    return mapped.astype(np.float32)


def missing_values(values: Array, no_data: float | None) -> Array | None:
    """Return a mask of the values that equal GDAL's no-data value; None if there are no such values."""
    if no_data is None:
        return None
    if math.isnan(no_data):
        missing = np.isnan(values)
    elif abs(no_data) > _LARGEST_MARK:
        missing = np.sign(no_data) * values > _LARGEST_MARK
    else:
        missing = values == no_data  # NumPy rounds the mark to the type of floats
    return missing if missing.any() else None


def with_black_gaps(values: Array, name: str | Path, rules: ArrayRules, missing: Array | None) -> Array:
    """Like ``to_unit_range``, but return 0 where the mask ``missing`` is true."""
    if missing is None:
        return to_unit_range(values, name, rules)
    picture = np.zeros(values.shape, values.dtype if spans_type(values.dtype, rules) else np.float32)
    if not missing.all():
        picture[~missing] = to_unit_range(values[~missing], name, rules)
    return picture


def spans_type(dtype: np.dtype[Any], rules: ArrayRules) -> bool:
    """Return whether the range is the full range of uint8 or uint16, so that no value needs checking or mapping."""
    return dtype in (np.uint8, np.uint16) and rules.range_of(dtype) == (0, np.iinfo(dtype).max)


def count_outside(values: Array, rules: ArrayRules) -> int:
    """Return the number of values outside the range."""
    lowest, highest = map(np.float64, _accepted(values.dtype, rules))
    return int(np.count_nonzero(values < lowest) + np.count_nonzero(values > highest))


def _accepted(dtype: np.dtype[Any], rules: ArrayRules) -> tuple[float, float]:
    """Return the ends of the range, widened by the rounding of ``dtype``: float32 cannot hold 0.3 exactly."""
    ends = list(rules.range_of(dtype))
    if dtype.kind == "f":
        with np.errstate(over="ignore"):
            ends += np.array(ends, dtype).tolist()
    return min(ends), max(ends)


def not_finite_text(name: str | Path, count: int, rules: ArrayRules) -> str:
    """Return the error message for a picture with ``count`` NaN or infinite values."""
    return (
        f"{name}: expected finite values, got {count} that are NaN or infinite. "
        f"Replace them by values within {rules.range_option}, for example with numpy.nan_to_num"
    )


def outside_text(
    name: str | Path,
    dtype: np.dtype[Any],
    extremes: tuple[float, float],
    count: int,
    size: int,
    rules: ArrayRules,
    no_data: float | None = None,
) -> str:
    """Return the error for a picture with ``count`` of its ``size`` values outside the range."""
    low, high = rules.range_of(dtype)
    is_marked = no_data is not None and not low <= no_data <= high and np.isclose(extremes, no_data, 1e-6).any()
    if is_marked:
        advice = (
            f"{no_data:.9g} is the file's mark for missing data: fill these pixels, or set {rules.clip_option}, which "
            "gives them the nearest end of the range"
        )
    elif rules.range is None:
        advice = f"Set {rules.range_option} to the lowest and highest value of all your data"
    elif count > _MOST_OUTLIERS * size:
        advice = f"That is {count / size:.0%} of them. {advice_on_units(*extremes, rules, is_whole=dtype.kind != 'f')}"
    else:
        advice = (
            f"For outliers, such as hot pixels, set {rules.clip_option}. Another {rules.range_option} changes all "
            "values that the network gets, so it needs weights that were trained with it"
        )
    return (
        f"{name}: expected values in [{low:.9g}, {high:.9g}], got {dtype} from {extremes[0]:.9g} to {extremes[1]:.9g}, "
        f"with {amount(count, 'value')} outside. {advice}"
    )


def advice_on_units(low: float, high: float, rules: ArrayRules, *, is_whole: bool) -> str:
    """Return advice on the range to state for data in other units, whose values span ``low`` to ``high``."""
    ends: tuple[float, float]
    # Sensor counts: advise the full bit depth, which also fits the frames that were not sampled.
    if is_whole and 0 <= round(low) < high / 2:
        ends = 0, 2 ** round(high).bit_length() - 1
    else:
        digits = 1 - math.floor(math.log10(high - low or abs(high) or 1))
        ends = round(low - 0.51 / 10**digits, digits), round(high + 0.51 / 10**digits, digits)
    first, last = (np.format_float_positional(end, trim="-") for end in ends)
    stated = f" {first} {last}" if rules.range_option.startswith("--") else f": [{first}, {last}]"
    return (
        f"For the same kind of data in other units, state their range: {rules.range_option}{stated}. "
        "Other data need weights of their own"
    )


def _parts(path: str | Path, header: ArrayHeader, frame: int | None, crop: Crop) -> dict[str, slice]:
    """Return the slice to read along each axis."""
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
    if "R" in file.axes and ("T" in file.axes or rules.axes == "thw"):
        axis = file.axes.index("R")
        advice = _POSITIONS.format(axis=axis, axes=file.axes.replace("R", ""))
        raise ShapeError(f"{path}: expected one position of the stage, got {file.shape[axis]}. {advice}")
    if {"T", "Z"} <= set(file.axes):
        raise ShapeError(
            f"{path}: expected the frames of one plane, got a volume over time, {file.axes} {file.shape}. {_PLANES}"
        )
    if len(file.shape) not in (2, 3, 4) or min(file.shape) < 1:
        advice = ". Save each clip of a batch, or each slice of a volume, in its own file" * (len(file.shape) > 4)
        raise ShapeError(f"{path}: expected (h, w), (h, w, c) or a clip (t, h, w, c), got {file.shape}{advice}")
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
        marks=file.marks,
    )


def _layout(path: str | Path, file: ArrayFile, rules: ArrayRules) -> str:
    """Return the layout of a file, such as 'hwc', from its own axis labels or else from the rules."""
    if len(file.shape) == 2 and "Z" not in file.axes:
        return "hw"
    stated = "".join(_TIFF_LETTERS.get(letter, "?") for letter in file.axes)
    if rules.axes == "thw" and _is_stack(file):
        place = file.axes.find("Z")
        stated = "thw" if len(stated) == 3 else f"{stated[:place]}t{stated[place + 1 :]}"
    elif "Z" in file.axes:
        raise ShapeError(
            f"{path}: expected a picture or a clip, got a volume {file.axes} {file.shape}. If its slices are the "
            f"frames of a clip, set {rules.axes_option} to thw. Or: {_SLICES}"
        )
    if len(stated) == 4 and "c" in stated[1:] and stated[0] == "?":
        stated = "t" + stated[1:]
    if stated in _LAYOUTS:
        return stated
    if "c" in stated or "t" in stated[1:] or "Z" in file.axes:
        raise ShapeError(
            f"{path}: expected the axes of a picture or a clip, got {file.axes} {file.shape}. "
            "Save it as (h, w, c) or (t, h, w, c)"
        )

    time = "t" * (len(file.shape) - 3)
    if rules.axes in ("hwc", "chw"):
        return time + rules.axes
    first, second, last = file.shape[-3:]
    has_bands_last = last < min(first, second) or first == second != last
    may_be_recording = rules.unbounded and last > MOST_COLOURS  # (t, h, w) with many small frames
    if has_bands_last and "I" not in file.axes and not may_be_recording:  # I: plain pages, each of which is a picture
        return time + "hwc"
    if time:
        advice = "hwc for frames (t, h, w, c), or to chw for frames (t, c, h, w)"
    else:
        advice = (
            "thw if these are the grey frames of a clip. If it is one picture, set it to hwc (channels last) or chw "
            "(channels first, or one per page)"
        )
    raise ShapeError(
        f"{path}: expected a clear axis of channels, got the shape {file.shape}. Set {rules.axes_option} to {advice}"
    )


def _is_stack(file: ArrayFile) -> bool:
    """Return whether the pages of a file can be frames."""
    if len(file.shape) == 4:
        return "Z" in file.axes[:2]
    if file.axes.startswith("C"):  # by default, tifffile labels pages as channels
        return file.shape[0] > MOST_COLOURS and "Channel" not in file.marks.calibration
    return file.axes.endswith("YX") or (set(file.axes) == {"Q"} and file.shape[-1] > MOST_COLOURS)


def check_one_channel(folder: Path, names: Sequence[str]) -> None:
    """Raise ValueError if the sorted names of a clip's TIFFs show several channels, as t1_ch1.tif and t1_ch2.tif do."""
    parts = {name: _CHANNEL_IN_NAME.split(name, maxsplit=1) for name in names}  # before, the word, after
    frames = {name: (part[0], part[-1]) for name, part in parts.items() if len(part) > 1}
    in_order = [name for name in names if name in frames]
    # Files that are not adjacent in the order count as channels only if named ch or channel, since c01 may be a cell.
    by_frame = sorted((name for name in frames if len(parts[name][1]) > 1), key=frames.__getitem__)
    if len(set(frames.values())) < 2:  # the number after c is the frame number
        return
    for name, other in itertools.chain(itertools.pairwise(in_order), itertools.pairwise(by_frame)):
        if frames[name] == frames[other]:
            raise ValueError(
                f"{folder}: expected the frames of one channel, got one frame in two, {name} and {other}. Move each "
                "channel to a folder of its own, or save all as one hyperstack in Fiji."
            )


# --- values that arrays.clip and --clip have changed -----------------------------------------------


def _note_clipped(name: str | Path, count: int, size: int, ends: str) -> None:
    """Record that ``count`` of the ``size`` values read from a picture were clipped, and warn for the first few."""
    is_new = str(name) not in _counts
    _counts[str(name)] = max(count, _counts.get(str(name), 0))
    if is_new and len(_counts) <= _NAMED:
        more = ". Further pictures are clipped without a line of their own" * (len(_counts) == _NAMED)
        log.warning("%s: clipped %d of %d values to %s%s", name, count, size, ends, more)


@contextlib.contextmanager
def counting_clipped() -> Iterator[None]:
    """Count the values that this process clips in the block, and log the total if they are in several pictures."""
    _counts.clear()
    yield
    if len(_counts) > 1:
        log.warning("clipped %s in %s", amount(sum(_counts.values()), "value"), amount(len(_counts), "picture"))
    _counts.clear()
