"""Spread the degradations of a small test set from mild to strong, instead of leaving them to chance.

A clip that happens to get next to no damage has a far higher PSNR than the others. It then rules their mean, and
rewards a network that does nothing.
"""

import functools
import statistics
from collections.abc import Sequence

import numpy as np

from vsr.data.augment import Planes
from vsr.data.degradations.pipeline import Degradations

DRAWS = 32  # that are tried; a larger set uses each of them several times
MILDEST = 0.2  # share of their mean squared error; a draw that does less damage is dropped
FRAMES = 2  # of the clip on which they are tried
SIDE = 48  # of its frames, in LQ pixels
RECTANGLES = 150


def spread_draws(degradations: Degradations | None, names: Sequence[str], *, is_train: bool = False) -> dict[str, str]:
    """Return, for each clip or image, the name by which to draw its degradations. The first gets the mildest ones.

    The damage of a draw is measured, so this works for any list, whatever its arguments mean.

    Raises:
        ValueError: The set has no degradations, or is a training set.
    """
    if is_train or degradations is None or not degradations.stages:
        got = "a training set" if is_train else "no degradations"
        raise ValueError(f"spread_degradations: expected a test set with degradations, got {got}. Remove it.")
    clean = _degraded(Degradations([], scale=degradations.scale), "")
    tried = [f"draw {number}" for number in range(DRAWS)]
    errors = {draw: float(np.square(_degraded(degradations, draw) - clean).mean()) for draw in tried}
    least = MILDEST * statistics.fmean(errors.values())
    draws = sorted((draw for draw in tried if errors[draw] >= least), key=errors.__getitem__)
    draws_per_name = len(draws) / len(names)
    return {name: draws[int((number + 0.5) * draws_per_name)] for number, name in enumerate(names)}


def _degraded(degradations: Degradations, draw: str) -> Planes:
    """Return the LQ (t, 3, SIDE, SIDE) of a pan over rectangles, with white at 1."""

    def read(position: int, _: None) -> Planes:
        return np.roll(_rectangles(SIDE * degradations.scale), position, axis=2)

    sources = [degradations.neighbours_of(position, FRAMES) for position in range(FRAMES)]
    keys = [f"/{draw}/{position}" for position in range(FRAMES)]  # no real frame has these, so none is found in a cache
    return np.stack([frame.lq for frame in degradations.degrade_whole(read, sources, (SIDE, SIDE), draw, keys)])


@functools.cache
def _rectangles(side: int) -> Planes:
    """Return a picture (3, side, side) with edges and flat areas, so that blur and noise both show."""
    rng = np.random.default_rng(0)
    picture = np.full((3, side, side), 0.5, np.float32)
    for _ in range(RECTANGLES):
        top, left = rng.integers(side, size=2)
        height, width = rng.integers(1, side // 3, size=2)
        colour = rng.uniform(0.2, 0.8) + rng.uniform(-0.03, 0.03, (3, 1, 1))  # pale, or every codec would look harsh
        picture[:, top : top + height, left : left + width] = colour
    return picture
