"""Choose the option ``arrays`` for noisy footage from its values, such as the counts of a microscope."""

import math
import statistics
from collections.abc import Sequence

import numpy as np

from vsr.config.schema import ArrayOptions
from vsr.data.inspect.pairing.bad_truth import noise_level
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.arrays import Axes
from vsr.media.images import Frame
from vsr.tools.new_recipe.items import Material

MOST_VALUES = 100_000  # of a frame that are looked at
BULK = 0.9  # the share of the values that shows how widely they spread
OUTLIER = 8  # times that spread from the median: a bead or a hot pixel
TAIL = 0.001  # the share of the other values that lies beyond each end of the range
DIM = 1 / 8  # of black to white: pictures that use less get a range
FINE_NOISE = 8  # counts. The result of weaker noise would lose over 0.1 dB by rounding, if a quarter of it is left


def arrays_for(whole: Material, frames: Sequence[Frame], axes: Axes | None) -> ArrayOptions:
    """Return how to read footage, of which ``frames`` are some with the values of its files.

    Ordinary videos and pictures get no range. A range clips nothing, so a bead or a brief event keeps its value.
    """
    if whole.is_lmdb:
        return ArrayOptions(axes=axes)
    low, high = robust_range(frames)
    clips = [item.footage[0] for item in whole.items]
    has_arrays = any(not clip.is_video and clip.files[0].lower().endswith(ARRAY_SUFFIXES) for clip in clips)
    has_videos = any(clip.is_video for clip in clips)
    if all(frame.dtype == np.uint8 for frame in frames):
        are_counts = high < DIM * 255 and not has_videos
        has_colours = any((frame != frame[..., :1]).any() for frame in frames if frame.shape[2] == 3)
        is_measured = are_counts or (has_arrays and not has_colours)
    else:
        is_measured = has_arrays or high - low < DIM * 65535
    if not is_measured:
        return ArrayOptions(axes=axes)

    noise = statistics.median(noise_level(frame.astype(np.float32)) / 255 for frame in frames)
    floats = noise < FINE_NOISE and not has_videos
    return ArrayOptions(range=[low, high], axes=axes, unbounded=True, floats=floats)


def robust_range(frames: Sequence[Frame]) -> tuple[float, float]:
    """Return round numbers between which nearly all values lie, apart from outliers."""
    generator = np.random.default_rng(0)
    values = np.concatenate([generator.choice(frame.ravel(), min(frame.size, MOST_VALUES)) for frame in frames])
    values = values.astype(np.float64)
    median = float(np.median(values))
    distances = np.abs(values - median)
    if not distances.any():
        return median, median + 1
    # Without the values that equal the median: most counts of single photons are 0.
    spread = float(np.quantile(distances[distances > 0], BULK, method="lower"))
    low, high = np.quantile(values[distances <= OUTLIER * spread], [TAIL, 1 - TAIL]).tolist()
    high = max(high, low + spread)
    digits = 1 - math.floor(math.log10(high - low))  # two of the width
    return round(low, digits), round(high, digits)
