"""Find the bands, the type and the range of the values in array files, for `vsr data check`."""

import math
import os
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from vsr.data.files.array_parts import strips
from vsr.data.files.picture_files import Source
from vsr.media.arrays import ArrayRules, Crop, count_outside, not_finite_text, outside_text, read_stored, spans_type
from vsr.media.image_decoding import decode_pixels
from vsr.media.images import Array, checked_header, read_bytes
from vsr.utils.text import amount

CHECKED_BYTES = 1 << 31  # of GT, and of LQ, of one set, besides the sample that is decoded


class Values(NamedTuple):
    """What a file holds, before it is mapped to [0, 1].

    Args:
        low, high: The range of the finite values; infinite if there is none.
        outside: The number of finite values outside the range.
        fault: Why a data set cannot use the values; '': it can.
    """

    bands: int
    dtype: str
    low: float
    high: float
    not_finite: int
    outside: int
    fault: str


def values_of(source: Source, rules: ArrayRules) -> Values:
    """Read a whole image, strip by strip; raise ValueError or OSError if it cannot be read."""
    low, high, not_finite, outside, size = math.inf, -math.inf, 0, 0, 0
    for strip in _stored(source, rules):
        finite = strip[np.isfinite(strip)] if strip.dtype.kind == "f" else strip
        size += strip.size
        not_finite += strip.size - finite.size
        outside += count_outside(finite, rules)
        if finite.size:
            low, high = min(low, finite.min().item()), max(high, finite.max().item())
    name = source.path if source.frame is None else f"{source.path}, frame {source.frame}"
    fault = ""
    if not_finite:
        fault = f"{not_finite_text(name, not_finite, rules)}."
    elif outside and not (rules.clip or rules.unbounded):
        no_data = source.header.marks.no_data if source.header else None
        fault = outside_text(name, strip.dtype, (low, high), outside, size, rules, no_data)
    return Values(strip.shape[2], strip.dtype.name, low, high, not_finite, outside, fault)


def within_budget(sources: Iterable[Source], rules: ArrayRules) -> tuple[list[Source], bool]:
    """Return the first images whose values may stop a run, of up to CHECKED_BYTES, and whether these are all."""
    chosen: list[Source] = []
    left = CHECKED_BYTES
    for source in sources:
        if size := _bytes_to_check(source, rules):
            left -= size
            if left < 0:
                return chosen, False
            chosen.append(source)
    return chosen, True


def _bytes_to_check(source: Source, rules: ArrayRules) -> int:
    """Return the size of an image whose values may stop a run; 0 if its type cannot hold such values."""
    header = source.header
    if header is None:  # an ordinary picture, with color: bands
        return 0 if rules.range is None else os.path.getsize(source.path)
    return 0 if spans_type(header.dtype, rules) else math.prod(header.size) * header.bands * header.dtype.itemsize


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
    outside = sum(values.outside for values in found)
    if outside and rules.clip:
        images = sum(values.outside > 0 for values in found)
        text += f". arrays.clip changes {amount(outside, 'value')} in {amount(images, 'image')}"
    elif outside and rules.unbounded:
        text += f". arrays.unbounded keeps {amount(outside, 'value')} outside"
    elif outside and rules.range is not None:
        wider = math.floor(min(low, rules.range[0])), math.ceil(max(high, rules.range[1]))
        text += (
            f", which leaves {amount(outside, 'value')} outside. For outliers set {rules.clip_option}; else set "
            f"{rules.range_option} to {list(wider)} or wider"
        )
    elif outside:
        text += f". Set {rules.range_option} to [{math.floor(low)}, {math.ceil(high)}] or wider"
    return text
