"""Build ICC profiles from primaries and a curve, and convert pictures from any profile to sRGB.

Source: ICC.1:2022 (profiles of version 4.4), sections 7, 9 and 10, and annex E.
"""

import functools
import io
import struct
from typing import Any, cast

import numpy as np
import numpy.typing as npt
from PIL import Image, ImageCms

Array = npt.NDArray[Any]
Primaries = tuple[float, ...]  # x and y of white, red, green and blue

SRGB_PRIMARIES = (0.3127, 0.3290, 0.64, 0.33, 0.30, 0.60, 0.15, 0.06)
_D50 = np.array([0.9642, 1.0, 0.8249])  # XYZ of the white that all profiles refer to
_BRADFORD = np.array([[0.8951, 0.2664, -0.1614], [-0.7502, 1.7135, 0.0367], [0.0389, -0.0685, 1.0296]])
_HEADER = struct.Struct(">I4x4s4s4s4s6H4s28x12s48x")
_ENTRY = struct.Struct(">4sII")  # of a tag: its name, position and size


def build_profile(primaries: Primaries, curve: bytes, *, grey: bool = False, cicp: bytes = b"") -> bytes:
    """Return a profile.

    Args:
        curve: The tag that maps stored values to light: from ``table_curve``, or from another profile.
        cicp: The code points of ITU-T H.273, which viewers of HDR prefer to the curve.
    """
    adaptation, to_xyz = _matrices(primaries)
    tags = {b"desc": _text("Colours of the source"), b"cprt": _text("No copyright")}
    tags |= {b"wtpt": b"XYZ \0\0\0\0" + _fixed(_D50), b"chad": b"sf32\0\0\0\0" + _fixed(adaptation)}
    if grey:
        tags[b"kTRC"] = curve
    else:
        for name, column in zip((b"r", b"g", b"b"), to_xyz.T, strict=True):
            tags |= {name + b"XYZ": b"XYZ \0\0\0\0" + _fixed(column), name + b"TRC": curve}
        if cicp:
            tags[b"cicp"] = b"cicp\0\0\0\0" + cicp
    start = _HEADER.size + 4 + _ENTRY.size * len(tags)
    table = struct.pack(">I", len(tags))
    contents = b""
    for name, content in tags.items():
        table += _ENTRY.pack(name, start + len(contents), len(content))
        contents += content + bytes(-len(content) % 4)
    space = b"GRAY" if grey else b"RGB "
    date = (2026, 1, 1, 0, 0, 0)  # fixed, so that equal jobs write equal files
    header = _HEADER.pack(start + len(contents), b"\4\x40\0\0", b"mntr", space, b"XYZ ", *date, b"acsp", _fixed(_D50))
    return header + table + contents


def table_curve(light: Array) -> bytes:
    """Return the tag of a curve, from the light, 0 to 1, of evenly spaced values."""
    return b"curv\0\0\0\0" + struct.pack(">I", len(light)) + np.rint(light * 65535).astype(">u2").tobytes()


def for_rgb(profile: bytes) -> bytes:
    """Return a profile that is valid in an RGB file: viewers ignore a grey one there."""
    if profile[16:20] != b"GRAY":
        return profile
    entry = profile.find(b"kTRC", _HEADER.size, len(profile) - _ENTRY.size)
    if entry < 0:
        return profile
    _, start, size = _ENTRY.unpack_from(profile, entry)
    return build_profile(SRGB_PRIMARIES, profile[start : start + size])


def to_srgb_matrix(primaries: Primaries) -> Array:
    """Return the matrix from linear RGB with these primaries to linear sRGB."""
    return np.linalg.solve(_matrices(SRGB_PRIMARIES)[1], _matrices(primaries)[1])


@functools.lru_cache(8)
def srgb_transform(profile: bytes) -> ImageCms.ImageCmsTransform | None:
    """Return the conversion of RGB to sRGB; None if the profile is sRGB, or so damaged that viewers assume sRGB."""
    try:
        transform = ImageCms.buildTransform(io.BytesIO(for_rgb(profile)), ImageCms.createProfile("sRGB"), "RGB", "RGB")
    except ImageCms.PyCMSError:
        return None
    levels = np.arange(0, 256, 15, dtype=np.uint8)
    colours = np.stack(np.meshgrid(levels, levels, levels), -1).reshape(1, -1, 3)
    change = np.abs(transformed(colours, transform).astype(int) - colours)
    return transform if change.max() > 2 else None  # the profiles that are called sRGB differ by their rounding


def transformed(rgb: Array, transform: ImageCms.ImageCmsTransform) -> Array:
    """Convert a picture (h, w, 3), uint8 or uint16."""
    if rgb.dtype == np.uint8:
        return np.array(cast(Image.Image, ImageCms.applyTransform(Image.fromarray(rgb), transform)))
    # Pillow converts 8 bits: interpolate between the results for the levels below and above.
    below, rest = np.divmod(rgb, 257)
    low, high = (transformed(np.minimum(below + step, 255).astype(np.uint8), transform) for step in (0, 1))
    return low.astype(np.uint16) * (257 - rest) + high * rest


def _matrices(primaries: Primaries) -> tuple[Array, Array]:
    """Return the adaptation of XYZ from the white of the primaries to D50, and the matrix from RGB to adapted XYZ."""
    x, y = np.reshape(primaries, (4, 2)).T
    points = np.array([x, y, 1 - x - y])
    white, colours = points[:, 0] / y[0], points[:, 1:]
    gains = (_BRADFORD @ _D50) / (_BRADFORD @ white)
    adaptation = np.linalg.solve(_BRADFORD, gains[:, None] * _BRADFORD)
    return adaptation, adaptation @ (colours * np.linalg.solve(colours, white))


def _fixed(values: Array) -> bytes:
    return np.rint(values * 65536).astype(">i4").tobytes()


def _text(text: str) -> bytes:
    content = text.encode("utf-16-be")
    return struct.pack(">4s4xII4sII", b"mluc", 1, 12, b"enUS", len(content), 28) + content
