"""Means over seeds, and paired differences with a confidence interval."""

import math
import statistics
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

CONFIDENCE = 0.95


class Verdict(StrEnum):
    """What the seeds show about a variant, compared with the baseline."""

    BETTER = "better"
    WORSE = "worse"
    NOISE = "cannot be told from noise"


@dataclass(frozen=True)
class Estimate:
    """The mean of a metric over seeds; ``spread`` is their standard deviation, None for a single seed."""

    mean: float
    spread: float | None
    seeds: int


@dataclass(frozen=True)
class Difference:
    """A variant minus the baseline: the mean over the seeds that both have.

    Args:
        margin: Half the width of the confidence interval; None for a single seed.
    """

    mean: float
    margin: float | None

    def verdict(self, *, higher_is_better: bool) -> Verdict | None:
        """Return BETTER or WORSE only if the interval excludes 0; None for one seed, which shows no noise."""
        if self.margin is None:
            return None
        if abs(self.mean) <= self.margin:
            return Verdict.NOISE
        if (self.mean > 0) == higher_is_better:
            return Verdict.BETTER
        return Verdict.WORSE


def estimate(by_seed: Mapping[int, float]) -> Estimate:
    """Return the mean and the spread of finite values."""
    values = list(by_seed.values())
    spread = statistics.stdev(values) if len(values) > 1 else None
    return Estimate(statistics.fmean(values), spread, len(values))


def paired_difference(variant: Mapping[int, float], baseline: Mapping[int, float]) -> Difference | None:
    """Compare finite values seed by seed, with Student's t interval; None if no seed is in both.

    Runs with the same seed see the same samples, so their difference varies less than either of them.
    """
    from scipy.special import stdtrit  # here: only tables of several seeds need it

    differences = {seed: value - baseline[seed] for seed, value in variant.items() if seed in baseline}
    if not differences:
        return None
    found = estimate(differences)
    if found.spread is None:
        return Difference(found.mean, None)
    quantile = float(stdtrit(found.seeds - 1, (1 + CONFIDENCE) / 2))
    return Difference(found.mean, quantile * found.spread / math.sqrt(found.seeds))
