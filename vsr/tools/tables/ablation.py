"""Compare the variants of an ablation with its baseline, over several seeds."""

import math
import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from vsr.tools.comparing.checks import own_test
from vsr.tools.comparing.comparable import of_measurement, of_training, telling_pairs
from vsr.tools.comparing.notes import Note, aspects, column_title, joined
from vsr.tools.comparing.runs import Run, higher_is_better, metrics_of
from vsr.tools.tables.columns import Column, Columns
from vsr.tools.tables.intervals import CONFIDENCE, Difference, Estimate, Verdict, estimate, paired_difference
from vsr.tools.tables.variants import Variant
from vsr.utils.text import and_more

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
        scores: The scores of each variant, in the same order.
        method: Lines that say how the results were computed.
        doubts: A note for each run or value that is not counted, and for each mean or verdict that is withheld.
    """

    variants: Sequence[Variant]
    columns: Sequence[Column]
    scores: Sequence[Mapping[Column, Score]]
    method: Sequence[str]
    doubts: Sequence[Note]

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
    doubts = [_unfinished(run, variant) for variant in variants for run in variant.runs if not run.finished]
    finished = [replace(variant, runs=[run for run in variant.runs if run.finished]) for variant in variants]
    tested, untested = _tests_if_all_have_one(finished)
    if untested:
        doubts.append(Note(f"no values of tests, as {and_more(untested, 3)} had none; `vsr sweep --test` adds them"))
    measured = [replace(variant, hours=_mean_hours(variant.runs)) for variant in tested]
    runs = [run for variant in measured for run in variant.runs]
    columns = metrics_of(runs)
    higher = {column: higher_is_better(runs, column[1]) for column in columns}

    values = []
    for variant in measured:
        of_variant, remarks = _values_of_one_experiment(variant, columns)
        values.append(of_variant)
        doubts += remarks

    scores = [{column: Score(estimate(by_seed)) for column, by_seed in each.items()} for each in values]
    for number, variant in enumerate(measured[1:], start=1):
        shared = [column for column in values[number] if column in values[0]]
        comparable, remarks = _comparable_columns(variant, measured[0], shared)
        doubts += remarks
        for column in comparable:
            difference = paired_difference(values[number][column], values[0][column])
            direction = higher[column]
            if direction is None:
                scores[number][column] = replace(scores[number][column], difference=difference)
                doubts.append(Note(f"{column[1]}: no verdict, as it has no direction. Add better: lower, or higher"))
                continue
            verdict = difference.verdict(higher_is_better=direction) if difference else None
            scores[number][column] = replace(scores[number][column], difference=difference, verdict=verdict)
            if verdict is None:
                text = f"{variant.name}: no verdict, as it shares fewer than two seeds with {measured[0].name}"
                doubts.append(Note(text, "too few seeds are paired for a confidence interval", (variant.name,)))
    doubts = list(dict.fromkeys(doubts))
    return Ablation(variants=measured, columns=columns, scores=scores, method=_method(measured), doubts=doubts)


def with_columns(ablation: Ablation, columns: Columns) -> Ablation:
    """Add the scores of clips and of means. They have a mean and a difference where all their sets have one."""
    further = {column: sets for column, sets in columns.sources.items() if column not in ablation.columns}
    if not further:
        return ablation
    runs = [run for variant in ablation.variants for run in variant.runs]
    higher = {metric: higher_is_better(runs, metric) for metric in {metric for _, metric in further}}
    values = [{run.seed: columns.of_run(run) for run in variant.runs} for variant in ablation.variants]

    def by_seed(number: int, column: Column) -> dict[int, float]:
        return {seed: own[column] for seed, own in values[number].items() if math.isfinite(own.get(column, math.nan))}

    scores = [dict(each) for each in ablation.scores]
    for number, own in enumerate(scores):
        for column, sets in further.items():
            found = by_seed(number, column)
            if not found or any(each not in own for each in sets):
                continue
            is_comparable = all(own[each].difference for each in sets)
            difference = paired_difference(found, by_seed(0, column)) if is_comparable else None
            direction = higher[column[1]]
            verdict = difference.verdict(higher_is_better=direction) if difference and direction is not None else None
            own[column] = Score(estimate(found), difference, verdict)
    return replace(ablation, scores=scores)


def not_counted(name: str, reason: str, variant: str, *, diverged: bool) -> Note:
    """Return the note on a run that has no part in the mean of its variant."""
    which = "diverged" if diverged else "did not complete the described experiment"
    return Note(f"{name}: not counted, as {reason}", f"runs that {which} are excluded", (variant,))


def _unfinished(run: Run, variant: Variant) -> Note:
    return not_counted(run.name, run.status.why_unfinished, variant.name, diverged=run.status.diverged)


def _mean_hours(runs: Sequence[Run]) -> float | None:
    known = [hours for run in runs if (hours := run.training_hours) is not None]
    return statistics.fmean(known) if known else None


def _values_of_one_experiment(
    variant: Variant, columns: Sequence[Column]
) -> tuple[dict[Column, dict[int, float]], list[Note]]:
    """Return the values by column and seed where the seeds may be averaged, and a note for all that is left out."""
    pairs = telling_pairs(variant.runs)
    if found := of_training(pairs, same_row=True):
        text = f"{variant.name}: no mean, as its seeds are not comparable: they differ in {', '.join(found)}"
        printed = f"no mean is given, as the runs differ in their {aspects(found)}"
        return {}, [Note(text, printed, (variant.name,))]
    values = {}
    remarks = []
    mixed = {column: found for column in columns if (found := of_measurement(pairs, *column))}
    for column in columns:
        by_seed = _values(variant, column)
        remarks += _missing(variant, column, by_seed)
        if by_seed and column not in mixed:
            values[column] = by_seed
    for where, reason in _by_reason(mixed):
        text = f"{variant.name}: no mean of {where}, as its seeds are not comparable: they differ in {reason}"
        printed = f"no mean of {_titles(mixed)} is given, as the runs were measured in different ways"
        remarks.append(Note(text, printed, (variant.name,)))
    return values, remarks


def _comparable_columns(
    variant: Variant, baseline: Variant, columns: Sequence[Column]
) -> tuple[list[Column], list[Note]]:
    """Return the columns in which a variant may be compared with the baseline, and why it may not in the others."""
    if not columns:  # one of them has no mean, which has a line of its own
        return [], []
    pairs = telling_pairs(baseline.runs, variant.runs)
    start = f"{variant.name}: not comparable with {baseline.name}"
    if found := of_training(pairs):
        printed = f"results are not comparable with {baseline.name}, which differs in its {aspects(found)}"
        return [], [Note(f"{start}, they differ in {', '.join(found)}", printed, (variant.name,))]
    unlike = {column: found for column in columns if (found := of_measurement(pairs, *column))}
    printed = f"results are not comparable with {baseline.name} in {_titles(unlike)}, as they were measured differently"
    texts = [f"{start} in {where}, they differ in {reason}" for where, reason in _by_reason(unlike)]
    remarks = [Note(text, printed, (variant.name,)) for text in texts]
    return [column for column in columns if column not in unlike], remarks


def _titles(columns: Iterable[Column]) -> str:
    return joined([column_title(*column) for column in columns])


def _by_reason(found: Mapping[Column, Sequence[str]]) -> list[tuple[str, str]]:
    """Return the columns that have the same differences, and these, both in words."""
    columns: dict[str, list[str]] = {}
    for (set_name, metric), reasons in found.items():
        columns.setdefault(", ".join(reasons), []).append(f"{metric} on {set_name}")
    return [(", ".join(each), text) for text, each in columns.items()]


def _tests_if_all_have_one(variants: Sequence[Variant]) -> tuple[list[Variant], list[str]]:
    """Replace training runs by their tests, all or none: a test has the best weights, a validation the last ones.

    Also return the names of the runs without a test, if others have one.
    """
    tests = {run.name: run if run.is_test else own_test(run) for variant in variants for run in variant.runs}
    if untested := [name for name, test in tests.items() if test is None]:
        return list(variants), untested if len(untested) < len(tests) else []
    return [replace(each, runs=[tests[run.name] or run for run in each.runs]) for each in variants], []


def _values(variant: Variant, column: Column) -> dict[int, float]:
    """Return the newest value of each run that has a finite one, by seed."""
    values = {}
    for run in variant.runs:
        part = run.latest(*column)
        if part is not None and math.isfinite(part.totals[column[1]]):
            values[run.seed] = part.totals[column[1]]
    return values


def _missing(variant: Variant, column: Column, values: Mapping[int, float]) -> list[Note]:
    set_name, metric = column
    lacking = [run.name for run in variant.runs if run.seed not in values]
    text = f"not counted for {metric} on {set_name}, as it has no finite value"
    printed = f"{column_title(*column)} has no finite value, and is excluded"
    return [Note(f"{name}: {text}", printed, (name,)) for name in lacking]


def had_equal_time(runs: Sequence[Run]) -> bool:
    return all(run.membership and run.membership.equal_time for run in runs)


def have_earlier_stage(runs: Sequence[Run]) -> bool:
    return any(run.trained.record.start and run.trained.record.start.run for run in runs)


def _steps(variant: Variant) -> str:
    steps = sorted({run.trained.step or 0 for run in variant.runs})
    return f"{steps[0]:,}" if len(steps) == 1 else f"{steps[0]:,} to {steps[-1]:,}"


def _method(variants: Sequence[Variant]) -> list[str]:
    tested = all(run.is_test for variant in variants for run in variant.runs)
    source = "tests" if tested else "last validations"
    lines = [
        f"Mean ± standard deviation of the {source} over the seeds",
        f"Difference to {variants[0].name}: paired by seed, with its {INTERVAL} (Student's t)",
    ]
    runs = [run for variant in variants for run in variant.runs]
    if runs and had_equal_time(runs):
        steps = (f"{variant.name}: {_steps(variant)}" for variant in variants if variant.runs)
        lines.append(f"The variants had the same time, not the same steps ({'; '.join(steps)})")
    if have_earlier_stage(runs):
        lines.append("The time of training is that of the last stage")
    if len(variants) > 2:
        lines.append("Each interval holds by itself: of 20 variants without effect, about one seems to differ")
    return lines
