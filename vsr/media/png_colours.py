"""Convert the colour chunks of a PNG to an ICC profile, and convert any photo to sRGB.

Sources: PNG, third edition (W3C 2025), sections 4.3 and 11.3.2; ITU-T H.273, tables 2 and 3; ITU-R BT.2100.
"""

import struct
from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
from av import VideoFrame

from vsr.media.colour import FULL_RANGE, HDR, RGB, UNKNOWN, Colour
from vsr.media.image_headers import png_chunks
from vsr.media.pictures import Pictures

Array = npt.NDArray[Any]
Primaries = tuple[float, ...]  # x and y of white, red, green and blue

SRGB_PRIMARIES = (0.3127, 0.3290, 0.64, 0.33, 0.30, 0.60, 0.15, 0.06)
VALUES = np.linspace(0, 1, 1024)  # the points at which a transfer curve is sampled
_DATE = struct.pack(">6H", 2026, 1, 1, 0, 0, 0)  # fixed, so that equal jobs write equal files
_SIZES = {b"cICP": 4, b"mDCV": 24, b"cLLI": 8, b"sRGB": 1, b"gAMA": 4, b"cHRM": 32}  # of the chunks, in bytes
_UNIT = 100000  # gAMA and cHRM store their values multiplied by this
_D65, _C = SRGB_PRIMARIES[:2], (0.310, 0.316)
_NTSC = (*_D65, 0.630, 0.340, 0.310, 0.595, 0.155, 0.070)
_P3 = (0.680, 0.320, 0.265, 0.690, 0.150, 0.060)
_PRIMARIES: dict[int, Primaries] = {  # by code point
    1: SRGB_PRIMARIES,
    UNKNOWN: SRGB_PRIMARIES,
    4: (*_C, 0.67, 0.33, 0.21, 0.71, 0.14, 0.08),
    5: (*_D65, 0.64, 0.33, 0.29, 0.60, 0.15, 0.06),
    6: _NTSC,
    7: _NTSC,
    8: (*_C, 0.681, 0.319, 0.243, 0.692, 0.145, 0.049),
    9: (*_D65, 0.708, 0.292, 0.170, 0.797, 0.131, 0.046),
    11: (0.314, 0.351, *_P3),
    12: (*_D65, *_P3),
    22: (*_D65, 0.630, 0.340, 0.295, 0.605, 0.155, 0.077),
}
# Transfer curves by code point. The curves of SDR video count as sRGB, as they do when vsr reads a video.
_CURVES: dict[int, float | str] = {
    **dict.fromkeys((1, 6, 7, 13, 14, 15), "sRGB"),
    4: 2.2,
    5: 2.8,
    8: 1.0,
    17: 2.6,
    **HDR,
}
_HDR_WHITE = 203  # cd/m² of a white page (ITU-R BT.2408)


class _Space(NamedTuple):
    """A colour space.

    Args:
        curve: sRGB, PQ, HLG, or the exponent that maps values to light.
        narrow: Black is 16 and white 235, of 255.
    """

    primaries: Primaries = SRGB_PRIMARIES
    curve: float | str = "sRGB"
    narrow: bool = False

    def light(self, values: Array) -> Array:
        """Convert values in [0, 1] to linear light. HDR is clipped at SDR white."""
        if self.narrow:
            values = ((255 * values - 16) / 219).clip(0, 1)
        if self.curve == "PQ":
            root = values ** (1 / 78.84375)
            nits = 10000 * (np.maximum(root - 0.8359375, 0) / (18.8515625 - 18.6875 * root)) ** (16384 / 2610)
        elif self.curve == "HLG":
            bright = (np.exp((values - 0.55991073) / 0.17883277) + 0.28466892) / 12
            nits = 1000 * np.where(values <= 0.5, values**2 / 3, bright) ** 1.2
        elif isinstance(self.curve, str):
            return np.where(values <= 0.04045, values / 12.92, ((values + 0.055) / 1.055) ** 2.4)
        else:
            return values**self.curve
        return np.minimum(nits / _HDR_WHITE, 1)


class PngProfile(bytes):
    """An ICC profile equivalent to a PNG's colour chunks; empty for sRGB. A PNG result gets the chunks instead.

    Attributes:
        chunks: Their contents by name, without iCCP.
        embedded: The profile in iCCP.
    """

    chunks: Mapping[bytes, bytes]
    embedded: bytes | None


def png_profile(data: bytes, embedded: bytes | None, *, grey: bool) -> bytes | None:
    """Return the profile of a PNG. The order of precedence is cICP, iCCP (``embedded``), sRGB, gAMA with cHRM."""
    before_pixels = png_chunks(data, last=b"IDAT")
    chunks = {kind: data[at:end] for kind, at, end in before_pixels if end - at == _SIZES.get(kind)}
    if not chunks:
        return embedded
    space = _coded_space(chunks)
    if space is None and not embedded:
        space = _Space() if b"sRGB" in chunks else _measured_space(chunks)
    if space is None:
        profile = PngProfile(embedded or b"")
    elif space == _Space():
        profile = PngProfile()
    else:
        profile = PngProfile(build_profile(space.primaries, space.light(VALUES), grey=grey))
    profile.chunks, profile.embedded = chunks, embedded
    return profile


def _coded_space(chunks: Mapping[bytes, bytes]) -> _Space | None:
    """Return what cICP states; None if it is missing or unknown, in which case viewers use the other chunks."""
    primaries, transfer, matrix, is_full = chunks.get(b"cICP", bytes(4))
    if primaries not in _PRIMARIES or transfer not in _CURVES or matrix != RGB:
        return None
    return _Space(_PRIMARIES[primaries], _CURVES[transfer], narrow=not is_full)


def _measured_space(chunks: Mapping[bytes, bytes]) -> _Space:
    """Return what gAMA and cHRM state. Programs write a gamma of 1 / 2.2 and rounded primaries for sRGB."""
    space = _Space()
    gamma = int.from_bytes(chunks.get(b"gAMA", b""), "big") / _UNIT
    if gamma and abs(gamma - 1 / 2.2) > 0.01:
        space = space._replace(curve=1 / gamma)
    primaries = tuple(value / _UNIT for value in struct.unpack(">8I", chunks.get(b"cHRM", bytes(32))))
    red, green, blue = np.reshape(primaries[2:], (3, 2))
    is_triangle = abs(np.linalg.det([green - red, blue - red])) > 0.001
    is_valid = is_triangle and primaries[1] > 0 and max(primaries) <= 1
    if is_valid and not np.allclose(primaries, SRGB_PRIMARIES, atol=0.002):
        space = space._replace(primaries=primaries)
    return space


def to_srgb(pixels: Array, profile: bytes | None) -> Array:
    """Convert a picture (h, w, 1 or 3), uint8 or uint16, from its colour profile to sRGB."""
    if not profile:
        return pixels
    if pixels.shape[2] == 1:
        return to_srgb(pixels.repeat(3, 2), profile)[..., 1:2]
    if isinstance(profile, PngProfile) and (space := _coded_space(profile.chunks)):
        primaries, transfer = profile.chunks[b"cICP"][:2]
        if transfer in HDR and not space.narrow:
            return _tone_mapped(pixels, Colour(RGB, FULL_RANGE, transfer, primaries))
    from imagecodecs import cms_profile

    converted = _transformed(pixels, for_rgb(bytes(profile)), cms_profile("srgb"), "rgb")
    return pixels if converted is None else converted  # a damaged profile counts as sRGB, as it does in viewers


def _tone_mapped(rgb: Array, colour: Colour) -> Array:
    """Tone-map an HDR picture in the same way as the frames of a video."""
    pixels = "rgb24" if rgb.dtype == np.uint8 else "rgb48le"
    frame = VideoFrame.from_ndarray(np.ascontiguousarray(rgb), format=pixels)
    frame.colorspace, frame.color_range, frame.color_trc, frame.color_primaries = colour
    (picture,) = Pictures("an HDR picture", "", pixels, quiet=True).convert([frame])
    return picture


# --- ICC profiles, with Little CMS -----------------------------------------------------------------


def build_profile(primaries: Primaries, light: Array, *, grey: bool = False) -> bytes:
    """Return an ICC profile. ``light`` is the linear light, 0 to 1, at evenly spaced values such as ``VALUES``."""
    from imagecodecs import cms_profile

    white, *colours = ([x, y, 1.0] for x, y in np.reshape(primaries, (4, 2)))
    curve = np.rint(light * 65535).astype(np.uint16)
    flat = np.ravel(colours).tolist()
    kind, of_colours = ("gray", None) if grey else ("rgb", flat)
    profile = cms_profile(kind, whitepoint=white, primaries=of_colours, transferfunction=curve)
    return profile[:24] + _DATE + profile[36:]


def for_rgb(profile: bytes) -> bytes:
    """Return a profile that is valid in an RGB file: viewers ignore a grey one there."""
    if profile[16:20] != b"GRAY":
        return profile
    ramp = np.rint(VALUES * 65535).astype(np.uint16)[None]
    light = _transformed(ramp, profile, build_profile(SRGB_PRIMARIES, VALUES, grey=True), "gray")
    return profile if light is None else build_profile(SRGB_PRIMARIES, light[0] / 65535)


def _transformed(pixels: Array, source: bytes, target: bytes, space: str) -> Array | None:
    from imagecodecs import CmsError, cms_transform

    try:
        return cms_transform(np.ascontiguousarray(pixels), source, target, colorspace=space, outcolorspace=space)
    except CmsError:
        return None
