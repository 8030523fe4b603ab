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
from typing import Any, Literal

import numpy as np

TIFF_SUFFIXES = (".tif", ".tiff")
TIME_STEPS = ("finterval", "TimeIncrement")  # the time between frames, as ImageJ and OME name it
_NO_DATA = 42113  # GDAL's tag for the value of missing pixels
INCH, _CENTIMETRE = 2, 3  # values of the tag ResolutionUnit

# ImageJ
_OF_IMAGEJ = ("unit", "yunit", "zunit", "tunit", "spacing", "finterval", "fps", "mode", "vunit")
_OF_VALUES = ("cf", "c0", "c1", "c2", "c3", "c4", "zeroclip")  # ImageJ's function from stored to shown values
_STRAIGHT_LINE = 0  # a value of cf
_SIGNED = 32768  # ImageJ adds it to int16, before it applies that function
_TYPES_OF_IMAGEJ = (np.uint8, np.uint16, np.int16, np.float32)

# OME-TIFF
_SECONDS = {"s": 1, "ms": 1e-3, "µs": 1e-6, "ns": 1e-9, "min": 60, "h": 3600}  # by OME's units of time
_JITTER = 0.5  # of the mean time between frames: a recording with larger deviations has no interval
_PLANE_OF_OME = re.compile(r"<(?:\w+:)?Plane\s([^>]*)>")
_ATTRIBUTE = re.compile(r"(\w+)=\"([^\"]*)\"")
_OF_OME = re.compile(r"\b((?:PhysicalSize[XYZ]|TimeIncrement)(?:Unit)?)=\"([^\"]*)\"")
_CHANNEL_OF_OME = re.compile(r"<(?:\w+:)?Channel\s[^>]*?\bName=\"([^\"]*)\"")
_TYPES_OF_OME = (*_TYPES_OF_IMAGEJ, np.int8, np.int32, np.uint32, np.float64)

# GeoTIFF: the codes of its tags, and their types as letters of the module struct
PIXEL_SCALE, TIE_POINTS, TRANSFORMATION, KEYS = 33550, 33922, 34264, 34735
CAMERA_MODEL = 50844  # the rational polynomial coefficients (RPC) of a satellite's scene
_TYPES = {PIXEL_SCALE: "d", TIE_POINTS: "d", TRANSFORMATION: "d", KEYS: "H", 34736: "d", 34737: "s", CAMERA_MODEL: "d"}
_OFFSETS, _SCALES = [3, 2], [8, 7]  # the entries of the camera model for columns and rows
_RASTER_TYPE, _PIXEL_IS_POINT = 1025, 2  # a key, and its value if coordinates name the centres of pixels


@dataclass(frozen=True)
class TiffMarks:
    """The tags of a TIFF that its result keeps, and its mark for missing data.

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
    no_data: float | None = field(default=None, compare=False)  # NaN equals nothing
    is_turned: bool = False
    has_lost_place: bool = False

    @property
    def is_stated(self) -> bool:
        """Whether the file has georeferencing or a calibration, which only a TIFF can keep."""
        return bool(self.geo or self.calibration)

    def shown_range(self, ends: tuple[float, float], dtype: np.dtype[Any]) -> tuple[float, float] | None:
        """Return a range of stored values as ImageJ shows it; None unless ``value_function`` is a rising line."""
        function = self.value_function
        if function.get("cf") != _STRAIGHT_LINE or function.get("c1", 0) <= 0 or function.get("zeroclip"):
            return None
        low, high = (function.get("c0", 0) + function["c1"] * (end + _SIGNED * (dtype == np.int16)) for end in ends)
        return low, high

    def cropped(self, height: int, width: int) -> "TiffMarks":
        """Return the marks of the upper left part of this size."""
        return dataclasses.replace(self, size=(height, width))

    def resolution_for(self, height: int, width: int) -> tuple[float, float] | None:
        """Return the resolution after the picture is resized to this size."""
        if self.resolution is None:
            return None
        return self.resolution[0] * width / self.size[1], self.resolution[1] * height / self.size[0]

    def geo_tags_for(self, height: int, width: int) -> list[tuple[Any, ...]]:
        """Return tifffile's ``extratags`` for the picture after it is resized to this size."""
        tags = _resized_geo_tags(self.geo, width / self.size[1], height / self.size[0])
        return tags if self.no_data is None else [*tags, (_NO_DATA, "s", 0, f"{self.no_data:.17g}".encode(), True)]

    def arguments_for(self, shape: tuple[int, ...], dtype: np.dtype[Any], axes: str) -> dict[str, Any]:
        """Return the arguments of ``tifffile.imwrite`` that write the marks, rescaled to an array of this shape."""
        height, width = shape[axes.index("Y")], shape[axes.index("X")]
        is_rgb24 = axes.endswith("S") and shape[-1] == 3 and dtype == np.uint8
        metadata: dict[str, Any] = {"axes": axes}
        arguments: dict[str, Any] = {"metadata": metadata, "extratags": self.geo_tags_for(height, width)}
        if self.resolution:
            arguments["resolution"] = self.resolution_for(height, width)
            arguments["resolutionunit"] = self.resolution_unit
        channels = shape[axes.index("C")] if "C" in axes else 1
        is_imagej = self.dialect == "imagej" and dtype in _TYPES_OF_IMAGEJ and ("S" not in axes or is_rgb24)
        if "S" not in axes:
            arguments |= self._colour_arguments(dtype, is_imagej=is_imagej)
        if is_imagej:
            arguments["imagej"] = True
            metadata |= self._imagej_metadata(dtype, axes, channels)
        elif self.dialect == "ome" and dtype in _TYPES_OF_OME:
            arguments["ome"] = True
            metadata |= self._ome_metadata(shape, axes, channels)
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

    def _ome_metadata(self, shape: tuple[int, ...], axes: str, channels: int) -> dict[str, Any]:
        metadata = dict(self.calibration)
        across, down = shape[axes.index("X")] / self.size[1], shape[axes.index("Y")] / self.size[0]
        for key, factor in (("PhysicalSizeX", across), ("PhysicalSizeY", down)):
            if key in metadata:
                metadata[key] /= factor
        if "Channel" in metadata and len(metadata["Channel"]["Name"]) != channels:  # the network has made others
            del metadata["Channel"]
        if "T" in axes and np.shape(self.times) == (shape[axes.index("T")], channels):
            of_planes = np.ravel(self.times, order="F" if axes.startswith("C") else "C")
            metadata["Plane"] = {"DeltaT": of_planes.tolist()}
        return metadata

    def _colour_arguments(self, dtype: np.dtype[Any], *, is_imagej: bool) -> dict[str, Any]:
        """Return the arguments with which a viewer shows grey values in the same colours."""
        if self.colour_table and (dtype == np.uint8 or (is_imagej and dtype != np.int16)):
            table = np.frombuffer(self.colour_table, np.uint16).reshape(3, -1)
            return {"colormap": table, "photometric": "palette" if dtype == np.uint8 else "minisblack"}
        return {"photometric": "miniswhite"} if self.is_inverted else {}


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
    times = _times_of_frames(file.ome_metadata) if file.is_ome else ()
    of_ome = _ome_calibration(file.ome_metadata, times) if file.is_ome else {}
    # Micro-Manager writes both descriptions. Fiji opens the file by that of ImageJ, which lacks the time.
    if file.is_ome and not (file.is_imagej and file.is_micromanager):
        names = _channel_names(file.ome_metadata)
        return dataclasses.replace(marks, dialect="ome", calibration=of_ome | names, times=times)
    settings = scanimage_settings(file)
    if not file.is_imagej and not settings:
        return marks

    # The results of ScanImage and Micro-Manager are written in ImageJ's format, too.
    interval = _frame_interval(of_ome, settings)
    calibration: dict[str, Any] = {"finterval": interval} if interval else {}
    if settings and marks.resolution_unit == _CENTIMETRE:  # in its own format, ImageJ ignores the tag ResolutionUnit
        calibration["unit"] = "cm"
    of_imagej = file.imagej_metadata or {}
    calibration |= {key: value for key, value in of_imagej.items() if key in _OF_IMAGEJ}
    # As in ImageJ, the function needs a unit, and applies neither to floats nor to RGB.
    has_function = "cf" in of_imagej and "vunit" in of_imagej and page.bitspersample <= 16 and page.samplesperpixel == 1
    tables = of_imagej.get("LUTs", [])  # tifffile puts a single one in no list
    return dataclasses.replace(
        marks,
        dialect="imagej",
        channel_tables=tuple(table.tobytes() for table in (tables if isinstance(tables, list) else [tables])),
        calibration=calibration,
        value_function={key: of_imagej[key] for key in _OF_VALUES if has_function and key in of_imagej},
        display_range=(of_imagej["min"], of_imagej["max"]) if {"min", "max"} <= of_imagej.keys() else None,
    )


def _ome_calibration(xml: str, times: tuple[tuple[float, ...], ...]) -> dict[str, Any]:
    """Return the pixel size and the frame interval in OME's XML. A missing interval is inferred from the ``times``."""
    texts = dict(_OF_OME.findall(xml))
    stated = {key: html.unescape(text) if key.endswith("Unit") else _number(text) for key, text in texts.items()}
    calibration = {key: value for key, value in stated.items() if value}
    if "TimeIncrement" not in calibration and (step := _regular_step(times)):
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
    return times if np.size(times) == len(planes) else ()  # else it has several images or slices


def _regular_step(times: tuple[tuple[float, ...], ...]) -> float:
    """Return the seconds between two frames; 0 if they vary widely."""
    steps = np.diff([of_channels[0] for of_channels in times])
    is_regular = steps.size and np.all(np.abs(steps - steps.mean()) < _JITTER * steps.mean())
    return float(f"{steps.mean():.9g}") if is_regular else 0


def _channel_names(xml: str) -> dict[str, Any]:
    """Return the names of the channels of OME's first image as tifffile's metadata; empty if they have none."""
    names = _CHANNEL_OF_OME.findall(xml.partition("Pixels>")[0])
    return {"Channel": {"Name": [html.unescape(name) for name in names]}} if names else {}


def scanimage_settings(file: Any) -> dict[str, Any]:
    """Return the settings of ScanImage, 2016 or later, in a file of tifffile; none for other files."""
    if not file.is_scanimage:
        return {}
    import tifffile

    software = file.pages.first.software  # repeats the settings of the header, which other programs do not copy
    settings = tifffile.matlabstr2py(software) if software.startswith("SI.") else {}
    settings = file.scanimage_metadata.get("FrameData", settings)
    return settings if isinstance(settings, dict) else {}


def _frame_interval(of_ome: Mapping[str, Any], of_scanimage: Mapping[str, Any]) -> float:
    """Return the seconds between two frames; 0 if they are not stated."""
    if rate := of_scanimage.get("SI.hRoiManager.scanFrameRate"):
        return float(of_scanimage.get("SI.hScan2D.logAverageFactor", 1) / rate)  # it saves the mean of so many frames
    return float(of_ome.get("TimeIncrement", 0) * _SECONDS.get(of_ome.get("TimeIncrementUnit", "s"), 0))


def upright_marks(marks: TiffMarks) -> TiffMarks:
    """Return the marks that remain after a picture is rotated upright: none, if its pixels have moved."""
    return TiffMarks(has_lost_place=bool(marks.geo)) if marks.is_turned else marks


def marks_of_picture(path: str | Path) -> TiffMarks | None:
    """Return the marks of an ordinary picture if it is a TIFF that has any."""
    if Path(path).suffix.lower() not in TIFF_SUFFIXES:
        return None
    import tifffile  # takes 0.1 s

    with contextlib.suppress(Exception), tifffile.TiffFile(path) as file:  # the reader of pictures reports damage
        marks = upright_marks(marks_of(file, file.pages.first))
        has_any = marks.is_stated or marks.resolution or marks.has_lost_place or marks.no_data is not None
        return marks if has_any else None
    return None


def _resolution(page: Any) -> tuple[float, float] | None:
    if "XResolution" not in page.tags:
        return None
    across, down = page.resolution
    is_stated = across > 0 and down > 0 and ((across, down) != (1, 1) or page.is_imagej)
    return (across, down) if is_stated else None


def _escaped(value: Any) -> Any:
    """Return an entry of ImageJ's description in ASCII, with Java's escapes."""
    import tifffile

    if not isinstance(value, str) or tifffile.imagej_description((1, 1), unit="µ").isascii():  # newer ones escape it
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
    values = {code: page.tags.valueof(code) for code in _TYPES if code in page.tags}
    return {code: tuple(value) if isinstance(value, np.ndarray) else value for code, value in values.items()}


def _resized_geo_tags(tags: Mapping[int, Any], factor_x: float, factor_y: float) -> list[tuple[Any, ...]]:
    """Return tifffile's ``extratags`` that place the picture on the same ground after resizing by these factors."""
    values = dict(tags)
    keys = np.reshape(values.get(KEYS, ()), (-1, 4))[1:]
    names_centres = any(key[0] == _RASTER_TYPE and key[3] == _PIXEL_IS_POINT for key in keys)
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
    if CAMERA_MODEL in values:  # it always names the centres of pixels
        model = np.array(values[CAMERA_MODEL], float)
        model[_OFFSETS] = model[_OFFSETS] * factors + (factors - 1) / 2
        model[_SCALES] *= factors
        values[CAMERA_MODEL] = model
    return [_extra_tag(code, value) for code, value in values.items()]


def _extra_tag(code: int, value: Any) -> tuple[Any, ...]:
    if _TYPES[code] == "s":
        return code, "s", 0, value.encode() if isinstance(value, str) else value, True
    numbers = np.ravel(value).tolist()
    return code, _TYPES[code], len(numbers), numbers, True
