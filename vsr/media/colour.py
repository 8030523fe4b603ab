"""Colour of video: interpret a frame's tags, fill in missing ones, convert to RGB, and keep the metadata of HDR10.

The conversion gives RGB with the transfer curve and the primaries of BT.709, unless it is asked to keep HDR.
"""

import functools
import struct
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from av import VideoFrame
from av.sidedata.sidedata import Type
from numpy.typing import NDArray

# Code points of ITU-T H.273, which ffmpeg uses as well.
UNKNOWN = 2
MATRICES = {1: "bt709", 4: "fcc", 5: "bt470", 6: "smpte170m", 7: "smpte240m", 9: "bt2020"}
RGB = 0
HDR = {16: "PQ", 18: "HLG"}
WIDE_PRIMARIES = {9: "BT.2020", 11: "DCI-P3", 12: "Display P3"}
UNKNOWN_RANGE, FULL_RANGE = 0, 2

# For PyAV's own conversions. PyAV keeps a converter per Python thread. A forked process that frees it would wait
# forever for ffmpeg's threads, which do not exist there.
ONE_THREAD = 1

HD_SIZE = (1280, 577)  # (long side, short side): a picture is HD if it reaches either
# Rounded to the nearest value, with interpolated chroma. ffmpeg's default is darker by 1.2 of 255.
_EXACT = "flags=bicubic+accurate_rnd+full_chroma_int"


class Colour(NamedTuple):
    """The colour tags of a frame, as code points of H.273."""

    matrix: int
    range: int
    transfer: int
    primaries: int

    @classmethod
    def of(cls, frame: VideoFrame) -> "Colour":
        return cls(int(frame.colorspace), int(frame.color_range), int(frame.color_trc), int(frame.color_primaries))

    @property
    def hdr(self) -> str | None:
        """The name of the HDR transfer curve; None for SDR."""
        return HDR.get(self.transfer)

    @property
    def beyond_bt709(self) -> str | None:
        """The name of the HDR curve or wide gamut; None if BT.709 covers everything."""
        if self.hdr:
            return f"HDR ({self.hdr})"
        return f"a wide gamut ({WIDE_PRIMARIES[self.primaries]})" if self.primaries in WIDE_PRIMARIES else None

    def to_rgb(self, width: int, height: int, *, is_rgb: bool, grey: bool, keep_hdr: bool = False) -> str:
        """Return the arguments of ffmpeg's ``scale`` filter for converting frames of this size.

        Video without a tagged matrix is assumed to be BT.601 in SD sizes, BT.709 in HD, and BT.2020 for HDR. HDR
        highlights and colours outside BT.709 are compressed, not clipped.

        Args:
            is_rgb: The pixels are not YUV, so they have no matrix.
            grey: The pixels are grey: a missing range then means full range, as written by ffmpeg and OpenCV.
            keep_hdr: Convert only the matrix, and keep transfer curve and primaries.

        Raises:
            ValueError: ffmpeg cannot convert this matrix.
        """
        parts = [_EXACT]
        if not is_rgb:
            if self.matrix not in (*MATRICES, UNKNOWN, RGB):
                raise ValueError(f"colours with the matrix number {self.matrix} of ITU-T H.273")
            matrix = MATRICES.get(self.matrix) or ("bt2020" if self.hdr else MATRICES[matrix_of_size(width, height)])
            parts.append(f"in_color_matrix={matrix}")
            full = self.range == FULL_RANGE or (grey and self.range == UNKNOWN_RANGE)
            parts.append(f"in_range={'full' if full else 'limited'}")
        if not keep_hdr and self.beyond_bt709:
            if self.primaries == UNKNOWN:
                parts.append("in_primaries=bt2020")
            parts.append("out_transfer=bt709:out_primaries=bt709:out_color_matrix=bt709:intent=perceptual")
        return ":".join(parts)


def matrix_of_size(width: int, height: int) -> int:
    """Return the matrix that players assume for an untagged video of this size: BT.709 for HD, BT.601 for SD."""
    return 1 if max(width, height) >= HD_SIZE[0] or min(width, height) >= HD_SIZE[1] else 6


def is_grey(picture: NDArray[np.uint8] | NDArray[np.uint16]) -> bool:
    """Return whether the channels of a picture (h, w, 3) are equal, up to the rounding of a conversion from YUV."""
    level = 1 if picture.dtype == np.uint8 else 257
    sparse_first = (picture[::16, ::16], picture)  # most pictures fail the first test
    return all(_largest_spread(part) <= level for part in sparse_first)


def _largest_spread(picture: NDArray[np.uint8] | NDArray[np.uint16]) -> int:
    """Return the largest difference between the channels of a pixel. np.ptp is slow along an axis of length 3."""
    planes = list(np.moveaxis(picture, 2, 0))
    return int((functools.reduce(np.maximum, planes) - functools.reduce(np.minimum, planes)).max())


# --- the metadata of HDR10 ----------------------------------------------------------------------------

LIGHT_OPTIONS = {"libx265": "x265-params", "libsvtav1": "svtav1-params"}  # encoders that can write it
_PARAMETERS = {"libx265": ("master-display", "max-cll"), "libsvtav1": ("mastering-display", "content-light")}
_DISPLAY = struct.Struct("=22i")  # ffmpeg's AVMasteringDisplayMetadata: ten fractions and two flags


@dataclass(frozen=True)
class HdrLight:
    """The mastering display and the light levels of an HDR10 video.

    Args:
        display: x and y of red, green, blue and white, then the minimum and maximum luminance in cd/m²; None: unknown.
        levels: Maximum luminance of a pixel, and maximum of the frame average, in cd/m²; None: unknown.
    """

    display: tuple[float, ...] | None
    levels: tuple[int, int] | None

    @classmethod
    def of(cls, frame: VideoFrame) -> "HdrLight | None":
        """Return the metadata of a decoded frame, or None."""
        display = _mastering_display(frame)
        levels = None
        data = frame.side_data.get(Type.CONTENT_LIGHT_LEVEL)
        if data is not None:
            brightest, average = struct.unpack("=2I", bytes(data)[:8])
            levels = (brightest, average)
        return cls(display, levels) if display or levels else None

    def options(self, encoder: str) -> list[str]:
        """Return the parameters, as name=value, for writing this with an encoder of ``LIGHT_OPTIONS``."""
        is_x265 = encoder == "libx265"
        display_name, levels_name = _PARAMETERS[encoder]
        parameters = []
        if self.display:
            *colours, darkest, brightest = self.display
            if is_x265:  # it takes integers, in units of 0.00002 and of 0.0001 cd/m²
                colours = [round(value * 50000) for value in colours]
                light = f"({round(brightest * 10000)},{round(darkest * 10000)})"
            else:
                colours = [round(value, 5) for value in colours]
                light = f"({round(brightest, 4)},{round(darkest, 4)})"
            red, green, blue, white = (f"({x},{y})" for x, y in zip(colours[::2], colours[1::2], strict=True))
            parameters.append(f"{display_name}=G{green}B{blue}R{red}WP{white}L{light}")
        if self.levels:
            of_pixel, of_frame = self.levels
            parameters.append(f"{levels_name}={of_pixel},{of_frame}")
        return parameters


def _mastering_display(frame: VideoFrame) -> tuple[float, ...] | None:
    data = frame.side_data.get(Type.MASTERING_DISPLAY_METADATA)
    if data is None:
        return None
    *parts, has_colours, has_light = _DISPLAY.unpack(bytes(data)[: _DISPLAY.size])
    if not (has_colours and has_light):
        return None
    return tuple(top / bottom for top, bottom in zip(parts[::2], parts[1::2], strict=True))
