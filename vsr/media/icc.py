"""Build ICC profiles from primaries and a curve, and convert pictures to sRGB, with Little CMS."""

import struct
from typing import Any

import numpy as np
import numpy.typing as npt

Array = npt.NDArray[Any]
Primaries = tuple[float, ...]  # x and y of white, red, green and blue

SRGB_PRIMARIES = (0.3127, 0.3290, 0.64, 0.33, 0.30, 0.60, 0.15, 0.06)
VALUES = np.linspace(0, 1, 1024)  # at which a curve is given
_DATE = struct.pack(">6H", 2026, 1, 1, 0, 0, 0)  # fixed, so that equal jobs write equal files


def build_profile(primaries: Primaries, light: Array, *, grey: bool = False) -> bytes:
    """Return a profile, from the light, 0 to 1, of evenly spaced values such as ``VALUES``."""
    from imagecodecs import cms_profile

    white, *colours = ([x, y, 1.0] for x, y in np.reshape(primaries, (4, 2)))
    curve = np.rint(light * 65535).astype(np.uint16)
    flat = np.ravel(colours).tolist()
    profile = cms_profile("gray" if grey else "rgb", whitepoint=white, primaries=flat, transferfunction=curve)
    return profile[:24] + _DATE + profile[36:]


def for_rgb(profile: bytes) -> bytes:
    """Return a profile that is valid in an RGB file: viewers ignore a grey one there."""
    if profile[16:20] != b"GRAY":
        return profile
    ramp = np.rint(VALUES * 65535).astype(np.uint16)[None]
    light = _transformed(ramp, profile, build_profile(SRGB_PRIMARIES, VALUES, grey=True), "gray")
    return profile if light is None else build_profile(SRGB_PRIMARIES, light[0] / 65535)


def in_srgb(rgb: Array, profile: bytes) -> Array:
    """Convert a picture (h, w, 3), uint8 or uint16. A damaged profile counts as sRGB, as it does in viewers."""
    from imagecodecs import cms_profile

    converted = _transformed(rgb, for_rgb(profile), cms_profile("srgb"), "rgb")
    return rgb if converted is None else converted


def _transformed(pixels: Array, source: bytes, target: bytes, space: str) -> Array | None:
    from imagecodecs import CmsError, cms_transform

    try:
        return cms_transform(np.ascontiguousarray(pixels), source, target, colorspace=space, outcolorspace=space)
    except CmsError:
        return None
