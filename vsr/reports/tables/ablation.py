"""Compare the variants of an ablation with its baseline, over several seeds."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from vsr.reports.checks import differences, own_test
from vsr.reports.runs import higher_is_better, metrics_of
from vsr.reports.tables.intervals import CONFIDENCE, Difference, Estimate, Verdict, estimate, paired_difference
from vsr.reports.tables.variants import Variant

Column = tuple[str, str]  # the names of a set and of a metric
INTERVAL = f"{CONFIDENCE * 100:.0f} % interval"


@dataclass(frozen=True)
class Score:
    """A variant's result in one column; the baseline has no difference and no verdict."""

    estimate: Estimate
    difference: Difference | None = None
    verdict: Verdict | None = None

    def mean_text(self, places: int) -> str:
        """Return '31.20 ± 0.05'."""
        mean = f"{self.estimate.mean:.{places}f}"
        if self.estimate.spread is None:
            return mean
        return f"{mean} ± {self.estimate.spread:.{places}f}"

    def difference_text(self, places: int) -> str:
        """Return '+0.12 (+0.03 to +0.21)', or '' without a difference."""
        if self.difference is None:
            return ""
        mean = self.difference.mean
        margin = self.difference.margin
        if margin is None:
            return f"{mean:+z.{places}f} (one seed)"
        return f"{mean:+z.{places}f} ({mean - margin:+.{places}f} to {mean + margin:+.{places}f})"


@dataclass(frozen=True, kw_only=True)
class Ablation:
    """The results of all variants.

    Args:
        variants: The baseline first. Their runs are the finished ones, or the tests of these.
        scores: Of each variant, in the same order.
        method: Lines that say how the figures were computed.
        doubts: A line for each run or value that is not counted.
    """

    variants: Sequence[Variant]
    columns: Sequence[Column]
    scores: Sequence[Mapping[Column, Score]]
    method: Sequence[str]
    doubts: Sequence[str]

    def verdicts(self) -> list[str]:
        """Return a sentence for each variant and verdict."""
        baseline = self.variants[0].name
        phrases = {
            Verdict.BETTER: f"is better than {baseline}",
            Verdict.WORSE: f"is worse than {baseline}",
            Verdict.NOISE: f"differs from {baseline} by an amount that {Verdict.NOISE}",
        }
        lines = []
        for variant, scores in zip(self.variants, self.scores, strict=True):
            for verdict, phrase in phrases.items():
                columns = [column for column, score in scores.items() if score.verdict is verdict]
                if columns:
                    where = ", ".join(f"{metric} on {set_name}" for set_name, metric in columns)
                    lines.append(f"{variant.name} {phrase}: {where}")
        return lines


def compare_variants(variants: Sequence[Variant]) -> Ablation:
    """Return each variant's mean over its seeds, and its paired difference to the first variant."""
    doubts = [f"{run.name}: not counted, as it is unfinished" for v in variants for run in v.runs if not run.finished]
    finished = [replace(variant, runs=[run for run in variant.runs if run.finished]) for variant in variants]
    measured = _tests_if_all_have_one(finished)
    runs = [run for variant in measured for run in variant.runs]
    columns = metrics_of(runs)

    scores: list[dict[Column, Score]] = [{} for _ in measured]
    for column in columns:
        baseline = measured[0]
        baseline_values = _values(baseline, column)
        higher = higher_is_better(runs, column[1])
        for number, variant in enumerate(measured):
            values = _values(variant, column)
            doubts += _missing(variant, column, values)
            if not values:
                continue
            score = Score(estimate(values))
            comparable = variant is not baseline and not differences([*baseline.runs, *variant.runs], *column)
            if comparable and (difference := paired_difference(values, baseline_values)):
                score = Score(score.estimate, difference, difference.verdict(higher_is_better=higher))
            scores[number][column] = score
    return Ablation(variants=measured, columns=columns, scores=scores, method=_method(measured), doubts=doubts)


def _tests_if_all_have_one(variants: Sequence[Variant]) -> list[Variant]:
    """Replace training runs by their tests, all or none: a test has the best weights, a validation the last ones."""
    tested = []
    for variant in variants:
        tests = [run if run.is_test else own_test(run) for run in variant.runs]
        if None in tests:
            return list(variants)
        tested.append(replace(variant, runs=[test for test in tests if test is not None]))
    return tested


def _values(variant: Variant, column: Column) -> dict[int, float]:
    """Return the newest value of each run that has a finite one, by seed."""
    values = {}
    for run in variant.runs:
        part = run.latest(*column)
        if part is not None and math.isfinite(part.totals[column[1]]):
            values[run.seed] = part.totals[column[1]]
    return values


def _missing(variant: Variant, column: Column, values: Mapping[int, float]) -> list[str]:
    set_name, metric = column
    lacking = [run for run in variant.runs if run.seed not in values]
    return [f"{run.name}: not counted for {metric} on {set_name}, as it has no finite value" for run in lacking]


def _method(variants: Sequence[Variant]) -> list[str]:
    tested = all(run.is_test for variant in variants for run in variant.runs)
    source = "tests" if tested else "last validations"
    lines = [
        f"Mean ± standard deviation of the {source} over the seeds",
        f"Difference to {variants[0].name}: paired by seed, with its {INTERVAL} (Student's t)",
    ]
    if len(variants) > 2:
        lines.append("Each interval holds by itself: of 20 variants without effect, about one seems to differ")
    return lines
