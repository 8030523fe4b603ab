"""Carry the metadata of a TIFF over to its restored version, which may have more pixels.

"Marks" are the metadata that vsr keeps: the georeferencing of a GeoTIFF, the pixel size and frame interval of ImageJ
and OME-TIFF, colour tables, and the value for missing data. ``marks_of`` reads them. ``TiffMarks.arguments_for``
rescales them for writing: after x4, a pixel of 10 m becomes one of 2.5 m.
"""

import contextlib
import dataclasses
import html
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np

TIFF_SUFFIXES = (".tif", ".tiff")
TIME_STEPS = ("finterval", "TimeIncrement")  # the time between frames, as ImageJ and OME name it
_NO_DATA = 42113  # GDAL's tag for the value of missing pixels
# Values of the tag ResolutionUnit
INCH = 2
_CENTIMETRE = 3

# ImageJ
_OF_IMAGEJ = ("unit", "yunit", "zunit", "tunit", "spacing", "finterval", "fps", "mode", "vunit")
_OF_VALUES = ("cf", "c0", "c1", "c2", "c3", "c4", "zeroclip")  # ImageJ's function from stored to shown values
_STRAIGHT_LINE = 0  # the value of cf for a linear function
_SIGNED = 32768  # ImageJ adds it to int16, before it applies that function
_TYPES_OF_IMAGEJ = (np.uint8, np.uint16, np.int16, np.float32)

# OME-TIFF
_SECONDS = {"s": 1, "ms": 1e-3, "µs": 1e-6, "ns": 1e-9, "min": 60, "h": 3600}  # by OME's units of time
_JITTER = 0.5  # if a gap between frames deviates from the mean gap by this fraction, there is no fixed frame interval
_PLANE_OF_OME = re.compile(r"<(?:\w+:)?Plane\s([^>]*)>")
_ATTRIBUTE = re.compile(r"(\w+)=\"([^\"]*)\"")
_OF_OME = re.compile(r"\b((?:PhysicalSize[XYZ]|TimeIncrement)(?:Unit)?)=\"([^\"]*)\"")
_CHANNEL_OF_OME = re.compile(r"<(?:\w+:)?Channel\s[^>]*?\bName=\"([^\"]*)\"")
_TYPES_OF_OME = (*_TYPES_OF_IMAGEJ, np.int8, np.int32, np.uint32, np.float64)

# GeoTIFF: the codes of its tags, and their types as letters of the module struct
PIXEL_SCALE = 33550
TIE_POINTS = 33922
TRANSFORMATION = 34264
KEYS = 34735
CAMERA_MODEL = 50844  # the rational polynomial coefficients (RPC) of a satellite's scene
_TYPES = {PIXEL_SCALE: "d", TIE_POINTS: "d", TRANSFORMATION: "d", KEYS: "H", 34736: "d", 34737: "s", CAMERA_MODEL: "d"}
_OFFSETS = [3, 2]  # the entries of the camera model with the offsets of columns and rows
_SCALES = [8, 7]  # the entries with the scales of columns and rows
_RASTER_TYPE = 1025  # a key in the tag KEYS
_PIXEL_IS_POINT = 2  # its value if coordinates name the centres of pixels, and not their corners


class ExtraTag(NamedTuple):
    """An entry of ``extratags`` of ``tifffile.imwrite``."""

    code: int
    letter: str  # the tag's type, as a letter of the module struct
    length: int  # 0 for a text, which tifffile measures itself
    value: Any
    first_page_only: bool = True


@dataclass(frozen=True)
class TiffMarks:
    """The metadata of a TIFF that the restored file keeps, including the no-data value.

    Attributes:
        size: The height and width of the picture that the marks describe.
        geo: The georeferencing tags of a GeoTIFF, by their codes.
        resolution: Pixels per unit, across and down.
        resolution_unit: The unit, as in the tag: 1 none, 2 inch, 3 centimetre.
        dialect: The format of the tag ImageDescription, if it is that of ImageJ or OME.
        calibration: The entries of that description that give units, distances in space and time, and OME's channels.
        value_function: The entries of ImageJ's function from the stored integers to the values that it shows.
        colour_table: The colours in which a viewer shows grey values: 3 x 256 of uint16.
        channel_tables: ImageJ's LUTs, one for each channel: 3 x 256 of uint8.
        is_inverted: Whether a viewer shows 0 as white.
        times: OME's DeltaT in seconds, for each channel of each frame.
        display_range: The values that ImageJ shows as black and white.
        no_data: The value of pixels without data, as GDAL states it.
        is_turned: Whether a viewer rotates or flips the stored pixels.
        has_lost_place: Whether a GeoTIFF was rotated upright, which made its georeferencing invalid.
    """

    size: tuple[int, int] = (1, 1)
    geo: Mapping[int, Any] = field(default_factory=dict)
    resolution: tuple[float, float] | None = None
    resolution_unit: int = INCH
    dialect: Literal["", "imagej", "ome"] = ""
    calibration: Mapping[str, Any] = field(default_factory=dict)
    value_function: Mapping[str, Any] = field(default_factory=dict)
    colour_table: bytes = b""
    channel_tables: tuple[bytes, ...] = ()
    is_inverted: bool = False
    times: tuple[tuple[float, ...], ...] = field(default=(), compare=False)
    display_range: tuple[float, float] | None = field(default=None, compare=False)
    no_data: float | None = field(default=None, compare=False)  # not compared, because NaN differs from itself
    is_turned: bool = False
    has_lost_place: bool = False

    @property
    def is_stated(self) -> bool:
        """Whether the file has georeferencing or a calibration, which only a TIFF can keep."""
        return bool(self.geo or self.calibration)

    def shown_range(self, ends: tuple[float, float], dtype: np.dtype[Any]) -> tuple[float, float] | None:
        """Return the calibrated values of two stored values; None unless ImageJ's function is linear and rising."""
        function = self.value_function
        intercept = function.get("c0", 0)
        slope = function.get("c1", 0)
        if function.get("cf") != _STRAIGHT_LINE or slope <= 0 or function.get("zeroclip"):
            return None
        offset = _SIGNED if dtype == np.int16 else 0
        low, high = (intercept + slope * (end + offset) for end in ends)
        return low, high

    def cropped(self, height: int, width: int) -> "TiffMarks":
        """Return the marks of the upper left part of this size."""
        return dataclasses.replace(self, size=(height, width))

    def resolution_for(self, height: int, width: int) -> tuple[float, float] | None:
        """Return the resolution after the picture is resized to this size."""
        if self.resolution is None:
            return None
        across, down = self.resolution
        old_height, old_width = self.size
        return across * width / old_width, down * height / old_height

    def geo_tags_for(self, height: int, width: int) -> list[ExtraTag]:
        """Return the georeferencing and the mark for missing data, after the picture is resized to this size."""
        old_height, old_width = self.size
        tags = _resized_geo_tags(self.geo, width / old_width, height / old_height)
        if self.no_data is not None:
            tags.append(ExtraTag(_NO_DATA, "s", 0, f"{self.no_data:.17g}".encode()))
        return tags

    def arguments_for(self, shape: tuple[int, ...], dtype: np.dtype[Any], axes: str) -> dict[str, Any]:
        """Return the arguments of ``tifffile.imwrite`` that write the marks, rescaled to an array of this shape."""
        lengths = dict(zip(axes, shape, strict=True))
        height = lengths["Y"]
        width = lengths["X"]
        channels = lengths.get("C", 1)
        metadata: dict[str, Any] = {"axes": axes}
        arguments: dict[str, Any] = {"metadata": metadata, "extratags": self.geo_tags_for(height, width)}
        if self.resolution:
            arguments["resolution"] = self.resolution_for(height, width)
            arguments["resolutionunit"] = self.resolution_unit

        is_rgb24 = axes.endswith("S") and lengths["S"] == 3 and dtype == np.uint8
        is_imagej = self.dialect == "imagej" and dtype in _TYPES_OF_IMAGEJ and ("S" not in axes or is_rgb24)
        if "S" not in axes:
            arguments |= self._colour_arguments(dtype, is_imagej=is_imagej)
        if is_imagej:
            arguments["imagej"] = True
            metadata |= self._imagej_metadata(dtype, axes, channels)
        elif self.dialect == "ome" and dtype in _TYPES_OF_OME:
            arguments["ome"] = True
            metadata |= self._ome_metadata(lengths, axes, channels)
        return arguments

    def _imagej_metadata(self, dtype: np.dtype[Any], axes: str, channels: int) -> dict[str, Any]:
        metadata = {key: _escaped(value) for key, value in self.calibration.items()}
        if "S" not in axes and len(self.channel_tables) == channels:
            metadata["LUTs"] = [np.frombuffer(table, np.uint8).reshape(3, -1) for table in self.channel_tables]
        if dtype.kind != "f":
            metadata |= self.value_function
        elif self.display_range:
            metadata["min"], metadata["max"] = self.display_range
        return metadata

    def _ome_metadata(self, lengths: Mapping[str, int], axes: str, channels: int) -> dict[str, Any]:
        metadata = dict(self.calibration)
        old_height, old_width = self.size
        if "PhysicalSizeX" in metadata:
            metadata["PhysicalSizeX"] /= lengths["X"] / old_width
        if "PhysicalSizeY" in metadata:
            metadata["PhysicalSizeY"] /= lengths["Y"] / old_height
        # The network has changed the number of channels.
        if "Channel" in metadata and len(metadata["Channel"]["Name"]) != channels:
            del metadata["Channel"]
        if "T" in axes and np.shape(self.times) == (lengths["T"], channels):
            times = np.array(self.times)
            if axes.startswith("C"):  # the pages of one channel follow each other
                times = times.T
            metadata["Plane"] = {"DeltaT": times.ravel().tolist()}
        return metadata

    def _colour_arguments(self, dtype: np.dtype[Any], *, is_imagej: bool) -> dict[str, Any]:
        """Return the arguments with which a viewer shows grey values in the same colours."""
        if self.colour_table:
            table = np.frombuffer(self.colour_table, np.uint16).reshape(3, -1)
            if dtype == np.uint8:
                return {"colormap": table, "photometric": "palette"}
            if is_imagej and dtype != np.int16:
                return {"colormap": table, "photometric": "minisblack"}
        if self.is_inverted:
            return {"photometric": "miniswhite"}
        return {}


def marks_of(file: Any, page: Any) -> TiffMarks:
    """Read the marks of a ``tifffile.TiffPage``, which belongs to the ``TiffFile`` ``file``."""
    marks = TiffMarks(
        size=(page.imagelength, page.imagewidth),
        geo=_geo_tags(page),
        resolution=_resolution(page),
        resolution_unit=int(page.resolutionunit),
        no_data=_number(page.tags.valueof(_NO_DATA, "")),
        is_turned=page.tags.valueof("Orientation", 1) != 1,
    )
    of_ome: dict[str, Any] = {}
    if file.is_ome:
        times = _times_of_frames(file.ome_metadata)
        of_ome = _ome_calibration(file.ome_metadata, times)
        # Micro-Manager writes both descriptions. Fiji uses the ImageJ description, which lacks the time.
        if not (file.is_imagej and file.is_micromanager):
            names = _channel_names(file.ome_metadata)
            return dataclasses.replace(marks, dialect="ome", calibration=of_ome | names, times=times)

    of_scanimage = scanimage_settings(file)
    if not file.is_imagej and not of_scanimage:
        return marks

    # The results of ScanImage and Micro-Manager are written in ImageJ's format, too.
    calibration: dict[str, Any] = {}
    interval = _frame_interval(of_ome, of_scanimage)
    if interval:
        calibration["finterval"] = interval
    if of_scanimage and marks.resolution_unit == _CENTIMETRE:  # in its own format, ImageJ ignores ResolutionUnit
        calibration["unit"] = "cm"

    of_imagej = file.imagej_metadata or {}
    calibration |= {key: value for key, value in of_imagej.items() if key in _OF_IMAGEJ}
    return dataclasses.replace(
        marks,
        dialect="imagej",
        calibration=calibration,
        channel_tables=_channel_tables(of_imagej),
        value_function=_value_function(of_imagej, page),
        display_range=_display_range(of_imagej),
    )


def _channel_tables(of_imagej: Mapping[str, Any]) -> tuple[bytes, ...]:
    tables = of_imagej.get("LUTs", [])
    if not isinstance(tables, list):  # tifffile returns a single table without a list
        tables = [tables]
    return tuple(table.tobytes() for table in tables)


def _value_function(of_imagej: Mapping[str, Any], page: Any) -> dict[str, Any]:
    """Return ImageJ's calibration function. As in ImageJ, it needs a unit, and applies neither to floats nor to RGB."""
    is_stated = "cf" in of_imagej and "vunit" in of_imagej
    has_grey_integers = page.bitspersample <= 16 and page.samplesperpixel == 1
    if not (is_stated and has_grey_integers):
        return {}
    return {key: of_imagej[key] for key in _OF_VALUES if key in of_imagej}


def _display_range(of_imagej: Mapping[str, Any]) -> tuple[float, float] | None:
    if "min" in of_imagej and "max" in of_imagej:
        return of_imagej["min"], of_imagej["max"]
    return None


def _ome_calibration(xml: str, times: tuple[tuple[float, ...], ...]) -> dict[str, Any]:
    """Return the pixel size and the frame interval in OME's XML. A missing interval is inferred from the ``times``."""
    calibration = {}
    for key, text in dict(_OF_OME.findall(xml)).items():
        value = html.unescape(text) if key.endswith("Unit") else _number(text)
        if value:
            calibration[key] = value

    step = _regular_step(times)
    if step and "TimeIncrement" not in calibration:
        calibration |= {"TimeIncrement": step, "TimeIncrementUnit": "s"}
    return calibration


def _times_of_frames(xml: str) -> tuple[tuple[float, ...], ...]:
    """Return the time stamps in OME's XML (DeltaT) in seconds, by frame and channel; empty if one is missing."""
    planes = [dict(_ATTRIBUTE.findall(plane)) for plane in _PLANE_OF_OME.findall(xml)]
    frames: dict[int, dict[int, float]] = {}
    try:
        for plane in planes:
            seconds = float(plane["DeltaT"]) * _SECONDS[html.unescape(plane.get("DeltaTUnit", "s"))]
            frames.setdefault(int(plane["TheT"]), {})[int(plane["TheC"])] = seconds
        times = tuple(tuple(frames[time][channel] for channel in sorted(frames[0])) for time in range(len(frames)))
    except (KeyError, ValueError):
        return ()
    if np.size(times) != len(planes):  # the file has several images or slices
        return ()
    return times


def _regular_step(times: tuple[tuple[float, ...], ...]) -> float:
    """Return the seconds between two frames; 0 if they vary widely."""
    steps = np.diff([of_channels[0] for of_channels in times])
    is_regular = steps.size and np.all(np.abs(steps - steps.mean()) < _JITTER * steps.mean())
    if not is_regular:
        return 0
    return float(f"{steps.mean():.9g}")  # drop the rounding errors of the differences


def _channel_names(xml: str) -> dict[str, Any]:
    """Return the names of the channels of OME's first image as tifffile's metadata; empty if they have none."""
    first_image, _, _ = xml.partition("Pixels>")
    names = [html.unescape(name) for name in _CHANNEL_OF_OME.findall(first_image)]
    if not names:
        return {}
    return {"Channel": {"Name": names}}


def scanimage_settings(file: Any) -> dict[str, Any]:
    """Return the settings of ScanImage 2016 or later from a ``TiffFile``; empty for other files."""
    if not file.is_scanimage:
        return {}
    import tifffile

    software = file.pages.first.software  # repeats the settings of the header, which other programs do not copy
    settings = tifffile.matlabstr2py(software) if software.startswith("SI.") else {}
    settings = file.scanimage_metadata.get("FrameData", settings)
    return settings if isinstance(settings, dict) else {}


def _frame_interval(of_ome: Mapping[str, Any], of_scanimage: Mapping[str, Any]) -> float:
    """Return the seconds between two frames; 0 if they are not stated."""
    scans_per_second = of_scanimage.get("SI.hRoiManager.scanFrameRate")
    if scans_per_second:
        scans_per_frame = of_scanimage.get("SI.hScan2D.logAverageFactor", 1)  # ScanImage saves the mean of these scans
        return float(scans_per_frame / scans_per_second)
    unit = of_ome.get("TimeIncrementUnit", "s")
    return float(of_ome.get("TimeIncrement", 0) * _SECONDS.get(unit, 0))


def upright_marks(marks: TiffMarks) -> TiffMarks:
    """Return the marks of a picture after it is turned upright. A rotation or a flip discards all marks."""
    if marks.is_turned:
        return TiffMarks(has_lost_place=bool(marks.geo))
    return marks


def marks_of_picture(path: str | Path) -> TiffMarks | None:
    """Return the marks of an ordinary picture if it is a TIFF that has any."""
    if Path(path).suffix.lower() not in TIFF_SUFFIXES:
        return None
    import tifffile  # takes 0.1 s

    with contextlib.suppress(Exception), tifffile.TiffFile(path) as file:  # the reader of pictures reports damage
        marks = upright_marks(marks_of(file, file.pages.first))
        if marks.is_stated or marks.resolution or marks.has_lost_place or marks.no_data is not None:
            return marks
    return None


def _resolution(page: Any) -> tuple[float, float] | None:
    if "XResolution" not in page.tags:
        return None
    across, down = page.resolution
    is_placeholder = (across, down) == (1, 1) and not page.is_imagej  # for ImageJ it means one pixel per unit
    if across > 0 and down > 0 and not is_placeholder:
        return across, down
    return None


def _escaped(value: Any) -> Any:
    """Return an entry of ImageJ's description in ASCII, with Java's escapes."""
    import tifffile

    # Newer versions of tifffile escape the text themselves.
    if not isinstance(value, str) or tifffile.imagej_description((1, 1), unit="µ").isascii():
        return value
    return "".join(letter if letter.isascii() else f"\\u{ord(letter):04X}" for letter in value)


def _number(text: str) -> float | None:
    try:
        return float(text)
    except (TypeError, ValueError):
        return None


# --- georeferencing (OGC GeoTIFF 1.1) --------------------------------------------------------------


def _geo_tags(page: Any) -> dict[int, Any]:
    """Return the georeferencing tags of a page, by their codes."""
    tags = {}
    for code in _TYPES:
        if code in page.tags:
            value = page.tags.valueof(code)
            tags[code] = tuple(value) if isinstance(value, np.ndarray) else value
    return tags


def _resized_geo_tags(tags: Mapping[int, Any], factor_x: float, factor_y: float) -> list[ExtraTag]:
    """Return the tags that place the picture on the same ground after resizing by these factors."""
    values = dict(tags)
    keys = np.reshape(values.get(KEYS, ()), (-1, 4))[1:]  # the first row is a header
    names_centres = any(key == _RASTER_TYPE and value == _PIXEL_IS_POINT for key, _, _, value in keys)
    factors = np.array([factor_x, factor_y])
    shift = (factors - 1) / 2 * names_centres  # new position = factors * old position + shift

    if PIXEL_SCALE in values:
        values[PIXEL_SCALE] = np.array(values[PIXEL_SCALE]) / [*factors, 1]
    if TIE_POINTS in values:
        points = np.array(values[TIE_POINTS], float).reshape(-1, 6)
        points[:, :2] = points[:, :2] * factors + shift
        values[TIE_POINTS] = points
    if TRANSFORMATION in values:
        to_old = np.diag([*(1 / factors), 1, 1])
        to_old[:2, 3] = -shift / factors
        values[TRANSFORMATION] = np.reshape(values[TRANSFORMATION], (4, 4)) @ to_old
    if CAMERA_MODEL in values:  # RPC coordinates always refer to the centres of pixels
        model = np.array(values[CAMERA_MODEL], float)
        model[_OFFSETS] = model[_OFFSETS] * factors + (factors - 1) / 2
        model[_SCALES] *= factors
        values[CAMERA_MODEL] = model
    return [_extra_tag(code, value) for code, value in values.items()]


def _extra_tag(code: int, value: Any) -> ExtraTag:
    letter = _TYPES[code]
    if letter == "s":
        text = value.encode() if isinstance(value, str) else value
        return ExtraTag(code, letter, 0, text)
    numbers = np.ravel(value).tolist()
    return ExtraTag(code, letter, len(numbers), numbers)
