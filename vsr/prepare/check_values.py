"""Find the bands, the type and the range of the values in array files, for `vsr data check`."""

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from vsr.data.files.array_parts import strips
from vsr.data.files.picture_files import Source
from vsr.media.arrays import ArrayRules, Crop, read_stored, to_unit_range
from vsr.media.image_decoding import decode_pixels
from vsr.media.images import Array, checked_header, read_bytes
from vsr.utils.text import amount


class Values(NamedTuple):
    """What a file holds, before it is mapped to [0, 1].

    Args:
        low, high: Of the finite values; infinite if there is none.
        fault: Why a data set cannot use the values; '': it can.
    """

    bands: int
    dtype: str
    low: float
    high: float
    not_finite: int
    fault: str

    @property
    def is_out_of_range(self) -> bool:
        return bool(self.fault) and not self.not_finite


def values_of(source: Source, rules: ArrayRules) -> Values:
    """Read a whole image, strip by strip; raise ValueError or OSError if it cannot be read."""
    low, high, not_finite = math.inf, -math.inf, 0
    for strip in _stored(source, rules):
        finite = strip[np.isfinite(strip)] if strip.dtype.kind == "f" else strip
        not_finite += strip.size - finite.size
        if finite.size:
            low, high = min(low, finite.min().item()), max(high, finite.max().item())
    name = source.path if source.frame is None else f"{source.path}, frame {source.frame}"
    fault = ""
    if not_finite:
        fault = (
            f"{name}: expected finite values, got {not_finite} that are NaN or infinite. Replace them by values "
            f"within {rules.range_option}, for example with numpy.nan_to_num."
        )
    else:
        try:
            to_unit_range(np.array([low, high], strip.dtype), name, rules)
        except ValueError as error:
            fault = str(error)
    return Values(strip.shape[2], strip.dtype.name, low, high, not_finite, fault)


def _stored(source: Source, rules: ArrayRules) -> Iterator[Array]:
    if source.header is None:
        data = read_bytes(source.path)
        yield decode_pixels(data, source.path, checked_header(data, source.path, most_bits=16))
        return
    for strip in strips(source.header.size, source.header.bands * source.header.dtype.itemsize):
        yield read_stored(source.path, rules, frame=source.frame, crop=Crop(*strip))


def describe_values(side: str, found: Sequence[Values], rules: ArrayRules) -> str:
    """Sum up the files of GT or LQ, and advise a range if some of their values lie outside the present one."""
    bands = " or ".join(amount(count, "band") for count in sorted({values.bands for values in found}))
    types = sorted({values.dtype for values in found})
    low, high = min(values.low for values in found), max(values.high for values in found)
    span = f"values from {low:.6g} to {high:.6g}" if low <= high else "no finite value"
    text = f"{side}: {bands} of {' and '.join(types)}, {span} in {amount(len(found), 'decoded image')}"
    if not_finite := sum(values.not_finite for values in found):
        text += f", and {not_finite} NaN or infinite"
    ranges = dict.fromkeys("[{:.6g}, {:.6g}]".format(*rules.range_of(np.dtype(name))) for name in types)
    text += f"; {' and '.join(ranges)} becomes [0, 1]"
    if any(values.is_out_of_range for values in found):
        text += f". Set {rules.range_option} to [{math.floor(low)}, {math.ceil(high)}] or wider; --full reads all files"
    return text
