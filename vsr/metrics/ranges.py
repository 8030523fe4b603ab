"""Decide which value is white in two images: by an argument, or by the ground truth, and never by the result."""

import math

import numpy as np

from vsr.interfaces import Array

WHITE_OF_TYPES = {"uint8": 255.0, "uint16": 65535.0}
OVERSHOOT = 2.0  # times white: networks and resampling exceed white, but not by this factor
UNDERSHOOT = -0.25  # times white: they also go below black. Lower values point to [-1, 1]
ROUNDING = 1e-3  # by which floats in [0, 1] may exceed 1
DARKEST = 16.0  # the luma of black; darker floats in [0, 255] are recognised only if they are whole numbers
ADVICE = "Pass data_range, the value of white, or convert both images to uint8"


def white_of(restored: Array, target: Array, data_range: float | None) -> float:
    """Return the value of white in both arrays.

    Raises:
        ValueError: ``target`` leaves the range open, or ``restored`` seems to have another one.
    """
    if data_range is not None:
        return checked_range(data_range)
    if restored.dtype == target.dtype and target.dtype.name in WHITE_OF_TYPES:
        return WHITE_OF_TYPES[target.dtype.name]
    if target.dtype.kind == "f" and not target.any() and restored.any():
        raise ValueError(f"target: expected values that show its range, [0, 1] or [0, 255], got only 0. {ADVICE}.")
    white = _white_of_target(target)
    if _has_another_range(restored, target, white):
        raise ValueError(
            f"restored: expected the range of the target, [0, {white:g}], got {_described(restored)}. "
            "Scale one of them, or pass data_range if the values are as they should be."
        )
    return white


def checked_range(data_range: float) -> float:
    """Return the argument ``data_range``; raise ValueError unless it can be the value of white."""
    if not 0 < data_range < math.inf:
        raise ValueError(f"data_range: expected the value of white, such as 1 or 255, got {data_range}.")
    return float(data_range)


def _white_of_target(target: Array) -> float:
    if target.dtype.name in WHITE_OF_TYPES:
        return WHITE_OF_TYPES[target.dtype.name]
    lowest, highest = float(target.min()), float(target.max())
    if math.isnan(highest):  # the metric is NaN in any range
        return 255.0
    if target.dtype.kind == "f" and lowest >= UNDERSHOOT and highest <= 1 + ROUNDING:
        return 1.0
    fits_255 = lowest >= UNDERSHOOT * 255 and highest <= OVERSHOOT * 255
    if fits_255 and (highest >= DARKEST or (lowest >= 0 and np.array_equal(target, np.rint(target)))):
        return 255.0
    raise ValueError(f"target: expected the range [0, 1] or [0, 255], got {_described(target)}. {ADVICE}.")


def _has_another_range(restored: Array, target: Array, white: float) -> bool:
    if restored.dtype.name in WHITE_OF_TYPES:
        return WHITE_OF_TYPES[restored.dtype.name] != white
    if white == 1:
        return bool(restored.mean() > OVERSHOOT)  # the mean, as an unstable network has single wild values
    return bool(0 < restored.max() <= OVERSHOOT and target.max() >= DARKEST)


def _described(image: Array) -> str:
    return f"{image.dtype} from {image.min():g} to {image.max():g}"
