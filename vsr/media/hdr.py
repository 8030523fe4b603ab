"""HDR10 metadata: the mastering display and the light levels."""

import struct
from dataclasses import dataclass

from av import VideoFrame
from av.sidedata.sidedata import Type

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
