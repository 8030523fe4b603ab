"""Keep the place on Earth of a GeoTIFF when its pixels get another size (OGC GeoTIFF 1.1)."""

from typing import Any, NamedTuple

import numpy as np

PIXEL_SCALE, TIE_POINTS, TRANSFORMATION, KEYS = 33550, 33922, 34264, 34735
CAMERA_MODEL = 50844  # the rational polynomial coefficients (RPC) of a satellite's scene
_TYPES = {PIXEL_SCALE: "d", TIE_POINTS: "d", TRANSFORMATION: "d", KEYS: "H", 34736: "d", 34737: "s", CAMERA_MODEL: "d"}
_OFFSETS, _SCALES = [3, 2], [8, 7]  # the entries of the camera model for columns and rows
_RASTER_TYPE, _PIXEL_IS_POINT = 1025, 2  # a key, and its value if coordinates name the centres of pixels


class GeoTag(NamedTuple):
    code: int
    value: Any


def geo_tags(page: Any) -> tuple[GeoTag, ...]:
    """Return the tags of a page of tifffile that state its place."""
    values = {code: page.tags.valueof(code) for code in _TYPES if code in page.tags}
    return tuple(
        GeoTag(code, tuple(value) if isinstance(value, np.ndarray) else value) for code, value in values.items()
    )


def resized_geo_tags(tags: tuple[GeoTag, ...], factor_x: float, factor_y: float) -> list[tuple[Any, ...]]:
    """Return tifffile's ``extratags`` for the same area with so many times the columns and rows."""
    values = {tag.code: tag.value for tag in tags}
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
