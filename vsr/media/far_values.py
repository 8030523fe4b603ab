"""Refuse values that are far from the range with which a network was trained, for `vsr restore` and `vsr test`."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import numpy as np

from vsr.media.array_files import Array
from vsr.media.array_settings import range_text
from vsr.media.arrays import ArrayRules, advice_on_units
from vsr.utils.levels import in_unit_range

SAMPLED = 5  # frames whose values are compared with the range
_MOST_VALUES = 100_000  # of each of them
# In widths of the range:
_FARTHEST = 10  # from the range to the median
_WIDEST = 5  # of the middle 80 % of the values
_NARROWEST = 0.01  # of nearly all values of a recording
_ONE_GREY = 1 / 255  # of all its values
_NORMALISED = 2  # the largest size of floats that were scaled to 1


def check_values(
    pictures: Iterable[Array],
    name: str | Path,
    rules: ArrayRules,
    dtype: np.dtype[Any] | None,
    *,
    noise: float = 0,
    may_be_flat: bool = False,
) -> None:
    """Raise ValueError if values are in other units than the range of the rules, which is that of a training.

    Args:
        pictures: One picture, or some frames from all over a clip, as the network would get them.
        dtype: The type of the stored values, if it is known.
        noise: The weakest noise of the training, in widths of the range.
        may_be_flat: Accept several frames whose values hardly differ.
    """
    if rules.range is None:
        return
    expected = f"{name}: expected values like those of the training, in {range_text(rules.range)}"
    start, width = rules.range[0], rules.range[1] - rules.range[0]
    limits = np.iinfo(dtype) if dtype is not None and dtype.kind in "iu" else None
    if limits and 2 * limits.max < start + width / 2:  # such as 8 bits for a range of 10 or more
        advice = advice_on_units(limits.min, limits.max, rules, is_whole=True)
        raise ValueError(f"{expected}, got {dtype}, which ends at {limits.max}. {advice}.")

    rng = np.random.default_rng(0)
    samples, extremes = [], []
    for values in (picture.ravel() for picture in pictures if picture.size):
        samples.append(in_unit_range(rng.choice(values, min(values.size, _MOST_VALUES))))
        extremes += in_unit_range(np.array([values.min(), values.max()])).tolist()
    if not samples:
        return
    unit_values = np.concatenate(samples, dtype=np.float64)
    least, lower, median, upper, most = np.quantile(unit_values, [0.001, 0.1, 0.5, 0.9, 0.999]).tolist()
    if least == most:  # blank
        return

    low, high = start + least * width, start + most * width
    has_fractions = len(np.unique(unit_values.clip(least, most))) > high - low + 2  # more than whole numbers fit there
    is_normalised = has_fractions and max(-low, high) <= _NORMALISED and width * _NARROWEST >= 1
    is_far = abs(median - 0.5) > _FARTHEST or upper - lower > _WIDEST
    if rules.unbounded:
        is_flat = most - least < max(_NARROWEST, noise)
    else:  # a few bright spots make it a dark recording, and the advised range has to hold them
        is_flat = max(extremes) - min(extremes) < _ONE_GREY
        low, high = start + min(extremes) * width, start + max(extremes) * width
    is_flat = is_flat and len(samples) > 1 and not may_be_flat  # a single picture may be an empty tile
    if is_normalised or is_far or is_flat:
        advice = advice_on_units(low, high, rules, is_whole=limits is not None)
        if not (is_normalised or is_far):
            advice += ". If the values of the training were as faint, state the range of the training"
        raise ValueError(f"{expected}, got {low:.6g} to {high:.6g}. {advice}.")
