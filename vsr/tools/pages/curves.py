"""The curves of several runs: one colour for each variant, with the mean of its seeds and a band around it."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from vsr.reports.measured import finite
from vsr.reports.pages.rendering import Band, Chart, Level, Line
from vsr.reports.runs import Curve
from vsr.tools.comparing.comparable import mixed_seeds
from vsr.tools.comparing.runs import Run, metrics_of
from vsr.tools.tables.ablation import Variant

HOW_TO_READ = "Line: the mean of a variant's seeds. Band: from its lowest to its highest seed. Dashed: a run by itself."


@dataclass(frozen=True, kw_only=True)
class RunGroup:
    """Runs that share a colour: the seeds of a variant, or a single run.

    Args:
        runs: The numbers of these runs among all runs.
        averaged: The runs that may be averaged.
        is_mixed: The runs differ in more than their seed, so they are not averaged.
    """

    name: str
    runs: Sequence[int]
    averaged: Sequence[int] = ()
    is_mixed: bool = False

    @property
    def label(self) -> str:
        """The name for a legend."""
        return f"{self.name} (no mean: its runs differ)" if self.is_mixed else self.name


class Curves:
    """Makes the lines of the charts that compare runs.

    Args:
        variants: The variants of these runs; empty: each run has its own colour.
    """

    def __init__(self, runs: Sequence[Run], variants: Sequence[Variant]) -> None:
        self.runs = runs
        numbers = {id(run): number for number, run in enumerate(runs)}
        self.groups = [_group(variant, numbers) for variant in variants]
        grouped = {number for group in self.groups for number in group.runs}
        self.groups += [RunGroup(name=runs[n].name, runs=[n]) for n in range(len(runs)) if n not in grouped]

    @property
    def has_seeds(self) -> bool:
        """Whether some runs share a colour."""
        return len(self.groups) < len(self.runs)

    def colour(self, run: int) -> int:
        return next(colour for colour, group in enumerate(self.groups) if run in group.runs)

    def lines(self, curves: Sequence[Curve | None]) -> list[Line]:
        """Return the lines of a chart, given a curve or None for each run."""
        lines = []
        for colour, group in enumerate(self.groups):
            own = {run: curve for run in group.runs if (curve := curves[run]) and curve.steps}
            # As in the table, a seed that ends without a finite value does not count.
            seeds = {run: own[run] for run in group.averaged if run in own and finite(own[run].values[-1]) is not None}
            mean = _mean_line(group.name, seeds, colour)
            if mean is not None:
                lines.append(mean)
                own |= {run: _rest(curve, mean.x[-1]) for run, curve in seeds.items()}
            is_seed = len(group.runs) > 1
            for run, curve in own.items():
                if curve.steps:
                    name = self.runs[run].name
                    lines.append(Line(name, curve.steps, curve.values, colour=colour, dashed=is_seed, run=run))
        return lines

    def over_steps(self, curves: Sequence[Curve | None]) -> list[Line]:
        """Return ``lines`` with no more points than a chart can show."""
        return [line.with_fewer_points() for line in self.lines(curves)]

    def validation_charts(self) -> dict[tuple[str, str], Chart]:
        """Return a chart for each set and metric."""
        charts = {}
        logged = (pair for run in self.runs for pair in run.validation)
        for name, metric in dict.fromkeys([*metrics_of(self.runs), *logged]):
            lines = self.over_steps([run.validation.get((name, metric)) for run in self.runs])
            charts[name, metric] = Chart(f"{metric}, {name}", lines, level=_baseline(self.runs, name, metric))
        return charts


def _group(variant: Variant, numbers: Mapping[int, int]) -> RunGroup:
    finished = [run for run in variant.runs if run.finished]
    is_mixed = bool(mixed_seeds(finished))
    return RunGroup(
        name=variant.name,
        runs=[numbers[id(run)] for run in variant.runs],
        averaged=[] if is_mixed else [numbers[id(run)] for run in finished],
        is_mixed=is_mixed,
    )


def _mean_line(name: str, seeds: Mapping[int, Curve], colour: int) -> Line | None:
    """Return the mean over the range that all seeds cover; None without two seeds or such a range.

    Seeds with equal time budgets log at different steps, so each curve is interpolated linearly.
    """
    if len(seeds) < 2:
        return None
    first = max(curve.steps[0] for curve in seeds.values())
    last = min(curve.steps[-1] for curve in seeds.values())
    steps = sorted({step for curve in seeds.values() for step in curve.steps if first <= step <= last})
    if not steps:
        return None
    values = np.array([np.interp(steps, curve.steps, _with_nan(curve)) for curve in seeds.values()])
    band = Band(values.min(0).tolist(), values.max(0).tolist())
    mean = values.mean(0).tolist()
    runs = list(seeds)
    return Line(f"{name}, mean of {len(runs)}", steps, mean, colour=colour, run=runs[0], band=band, seeds=runs)


def _with_nan(curve: Curve) -> list[float]:
    return [math.nan if (known := finite(value)) is None else known for value in curve.values]


def _rest(curve: Curve, step: float) -> Curve:
    """Return the part of a curve after a step. It starts at the last point that is not after this step."""
    if curve.steps[-1] <= step:
        return Curve()
    start = sum(each <= step for each in curve.steps) - 1
    return Curve(curve.steps[start:], curve.values[start:])


def _baseline(runs: Sequence[Run], set_name: str, metric: str) -> Level | None:
    """Return the value of the unprocessed input, from the first run that has measured it."""
    for run in runs:
        part = run.measured.get(set_name)
        if part and math.isfinite(part.baseline.get(metric, math.nan)):
            return Level(part.beside, part.baseline[metric])
    return None
