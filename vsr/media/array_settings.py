"""The bands, axes and value range of a network's training data. The weights alone do not record them.

`vsr restore` and `vsr test` read and write files by these settings, and refuse values that are far from that range.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, get_args

import numpy as np

from vsr.media.array_files import Array
from vsr.media.arrays import ArrayRules, Axes, advice_on_units
from vsr.utils.levels import in_unit_range


@dataclass(frozen=True, kw_only=True)
class ArraySettings:
    """The options ``color: bands``, ``arrays`` and ``val.show_bands``.

    ``vsr.load_network`` stores the settings as ``network.array_settings``, unless they are the defaults.

    Raises:
        ValueError: A range or the axes are invalid.
    """

    bands: bool = False
    range: tuple[float, ...] | None = None
    lq_range: tuple[float, ...] | None = None
    axes: Axes | None = None
    clip: bool = False
    unbounded: bool = False
    floats: bool = False
    show_bands: tuple[int, ...] = ()

    def __post_init__(self) -> None:
        if self.axes not in (None, *get_args(Axes)):
            raise ValueError(f"axes: expected hwc, chw or thw, got {self.axes!r}.")
        self._rules(self.range, "--range")  # raises ValueError for an invalid range
        self._rules(self.lq_range, "--lq-range")

    @property
    def input_rules(self) -> ArrayRules:
        return self.result_rules if self.lq_range is None else self._rules(self.lq_range, "--lq-range")

    @property
    def result_rules(self) -> ArrayRules:
        return self._rules(self.range, "--range")

    def _rules(self, ends: tuple[float, ...] | None, flag: str) -> ArrayRules:
        if ends is not None and len(ends) != 2:
            raise ValueError(f"{flag}: expected two numbers, low and high, got {ends}.")
        stated = None if ends is None else (ends[0], ends[1])
        flags = {"range_option": flag, "axes_option": "--axes", "clip_option": "--clip"}
        return ArrayRules(stated, self.axes, self.clip, self.unbounded, self.floats, **flags)


def range_text(ends: tuple[float, ...] | None) -> str:
    """Return a range as an option file states it."""
    return "of the file's type" if ends is None else "[{:.9g}, {:.9g}]".format(*ends)


def array_settings_of(network: object) -> ArraySettings:
    """Return ``network.array_settings``, or the defaults if the network has no such attribute."""
    settings = getattr(network, "array_settings", None)
    return settings if isinstance(settings, ArraySettings) else ArraySettings()


# --- values that are far from the range ---------------------------------------------------------------

SAMPLED = 5  # number of frames whose values are compared with the range
_MOST_VALUES = 100_000  # values sampled from each frame
# The next four limits are multiples of the range's width.
_FARTHEST = 10  # largest distance of the median from the middle of the range
_WIDEST = 5  # largest spread of the middle 80 % of the values
_NARROWEST = 0.01  # smallest spread of the middle 99.8 % of the values, with ``unbounded``
_ONE_GREY = 1 / 255  # smallest spread of all values, without ``unbounded``
_NORMALISED = 2  # floats up to this magnitude count as normalised to about [0, 1]


def check_values(
    pictures: Iterable[Array],
    name: str | Path,
    rules: ArrayRules,
    dtype: np.dtype[Any] | None,
    *,
    noise: float = 0,
    may_be_flat: bool = False,
) -> None:
    """Raise ValueError if the values seem to be in other units than the training range, ``rules.range``.

    Args:
        pictures: One picture, or some frames from all over a clip, as the network would get them.
        dtype: The type of the stored values, if it is known.
        noise: The lowest noise level in training, as a fraction of the range's width.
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
    # True if there are more distinct values than integers between low and high.
    has_fractions = len(np.unique(unit_values.clip(least, most))) > high - low + 2
    is_normalised = has_fractions and max(-low, high) <= _NORMALISED and width * _NARROWEST >= 1
    is_far = abs(median - 0.5) > _FARTHEST or upper - lower > _WIDEST
    if rules.unbounded:
        is_flat = most - least < max(_NARROWEST, noise)
    else:  # Use the extremes: a dark recording may have a few bright spots, and the advised range must include them.
        is_flat = max(extremes) - min(extremes) < _ONE_GREY
        low, high = start + min(extremes) * width, start + max(extremes) * width
    is_flat = is_flat and len(samples) > 1 and not may_be_flat  # a single picture may be an empty tile
    if is_normalised or is_far or is_flat:
        advice = advice_on_units(low, high, rules, is_whole=limits is not None)
        if not (is_normalised or is_far):
            advice += ". If the values of the training were as faint, state the range of the training"
        raise ValueError(f"{expected}, got {low:.6g} to {high:.6g}. {advice}.")
