"""An ablation: group runs into variants that differ only in their seed, and compare each with the baseline.

Each variant gets its mean over the seeds, and its paired difference with a confidence interval.
"""

import math
import re
import statistics
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from vsr.config.effects import chosen_values
from vsr.config.fields import Effect
from vsr.runs.differences import Part, differences
from vsr.runs.record import Record
from vsr.tools.comparing.checks import own_test
from vsr.tools.comparing.comparable import of_measurement, of_training, telling_pairs
from vsr.tools.comparing.notes import Note, aspects, column_title, joined
from vsr.tools.comparing.runs import Run, higher_is_better, metrics_of
from vsr.tools.tables.columns import Column, Columns
from vsr.utils.text import and_more

OF_A_VARIANT: tuple[Effect, ...] = ("rates", "result", "length", "measurement")
# A difference in these parts of a record makes another variant. Different step counts in equal train.hours do not.
CHOSEN: tuple[Part, ...] = ("options", "source", "output", "start")

CONFIDENCE = 0.95

INTERVAL = f"{CONFIDENCE * 100:.0f} % interval"


@dataclass(frozen=True)
class Variant:
    """A name, and one run for each seed; ``compare_variants`` adds the mean hours of their training."""

    name: str
    runs: Sequence[Run]
    hours: float | None = None


def variants_of(runs: Sequence[Run], baseline: str | None = None) -> list[Variant]:
    """Return the variants of these runs, the baseline first; empty if no variant has a second seed.

    Args:
        baseline: Name of a variant or of one of its runs; None: that of the sweep, or else the first variant.

    Raises:
        ValueError: No variant has this name.
    """
    groups = [part for group in _group_by_variant(runs) for part in _with_distinct_seeds(group)]
    if all(len(group) == 1 for group in groups):
        return []
    variants = _with_distinct_names([Variant(_name_of(group), group) for group in groups])
    variants.sort(key=_place_in_sweep)
    if baseline is None:
        return variants
    for variant in variants:
        if baseline == variant.name or any(Path(baseline).name == run.root.name for run in variant.runs):
            return [variant, *(other for other in variants if other is not variant)]
    names = and_more([variant.name for variant in variants], 8)
    raise ValueError(f"--baseline: expected one of {names}, got {baseline}.")


def _group_by_variant(runs: Sequence[Run]) -> list[list[Run]]:
    """Put each run into the first group in which it agrees with every run.

    Agreeing with one run is not enough: a run without a record of its code agrees with runs of any code.
    """
    candidates = [_Candidate(run, _without_own_name(run)) for run in runs]
    has_versions = any(candidate.record.kept for candidate in candidates)  # --keep may have accepted other numbers
    groups: list[_Group] = []
    shelves: dict[object, list[_Group]] = {}  # buckets, so that a run is compared only with groups that may match
    for candidate in candidates:
        run = candidate.run
        if run.membership:
            shelf = shelves.setdefault(run.membership.variant, [])
        else:
            shelf = shelves.setdefault(None if has_versions else tuple(candidate.numbers.items()), [])
        group = next((group for group in shelf if all(map(candidate.agrees_with, group.speakers.values()))), None)
        if group is None:
            group = _Group([], {})
            groups.append(group)
            shelf.append(group)
        group.runs.append(run)
        group.speakers.setdefault(frozenset(run.facts), candidate)
    return [group.runs for group in groups]


class _Group(NamedTuple):
    """The runs of a variant. ``speakers`` has one representative run for each set of recorded facts."""

    runs: list[Run]
    speakers: dict[frozenset[str], "_Candidate"]


@dataclass(frozen=True)
class _Candidate:
    """A run, and what decides its variant."""

    run: Run
    record: Record

    @cached_property
    def numbers(self) -> dict[str, float]:
        """The numeric options that the user has chosen. They are a fast way to tell the runs of a search apart."""
        chosen = chosen_values(self.record.options, OF_A_VARIANT)
        return {key: value for key, value in chosen.items() if type(value) in (int, float)}

    def agrees_with(self, other: "_Candidate") -> bool:
        """Return whether both runs are seeds of one variant."""
        ours = self.run.membership
        theirs = other.run.membership
        if ours and theirs:
            return ours.variant == theirs.variant and self.run.is_test == other.run.is_test
        if ours or theirs or not (self.run.options and other.run.options):
            return False
        # If the code was not recorded, only a different cost (parameters, MACs) reveals an edit.
        if self.run.cost and other.run.cost and self.run.cost != other.run.cost:
            return False
        if self.numbers != other.numbers and not (self.record.kept or other.record.kept):
            return False
        found = differences(self.record, other.record, OF_A_VARIANT)
        if self.run.is_test and self.run.trained.record.options:  # compare the code of their trainings instead
            found = [each for each in found if each.part != "source"]
        found = [each for each in found if each.part != "source" or each.affects != "measurement"]
        return not any(difference.part in CHOSEN for difference in found)


def _without_own_name(run: Run) -> Record:
    """Return the record of a run without its name in paths, such as in that of the tested weights."""
    own_folder = re.compile(rf"(?<=[/\\]){re.escape(run.root.name)}(?=[/\\])")

    def without_name(value: Any) -> Any:
        if isinstance(value, Mapping):
            return {key: without_name(entry) for key, entry in value.items()}
        return own_folder.sub("", value) if isinstance(value, str) else value

    record = run.record
    if record.start and record.start.run is None and own_folder.search(str(run.weights)):
        record = replace(record, start=None)  # the weights lie in its own folder, and have no training record
    return replace(record, options=without_name(record.options))


def _with_distinct_seeds(group: list[Run]) -> list[list[Run]]:
    """Split a group in which a seed repeats. Its runs must differ in their code, which only their names show."""
    if not _repeats_a_seed(group):
        return [group]
    by_name: dict[str, list[Run]] = {}
    for run in group:
        by_name.setdefault(_name_without_seed(run), []).append(run)
    parts: list[list[Run]] = []
    for part in by_name.values():
        if _repeats_a_seed(part):
            parts += [[run] for run in part]
        else:
            parts.append(part)
    return parts


def _repeats_a_seed(runs: Sequence[Run]) -> bool:
    return len({run.seed for run in runs}) < len(runs)


def _name_without_seed(run: Run) -> str:
    """Return 'edvr' for the names edvr_seed=1, edvr_s1 and edvr-1 of a run with seed 1."""
    return re.sub(rf"[_./-]?(seed|(?<=[_./-])s)?[=_-]?(?<!\d){run.seed}$", "", run.name) or run.name


def _name_of(group: Sequence[Run]) -> str:
    if membership := group[0].membership:
        return membership.variant
    return _name_without_seed(group[0])


def _with_distinct_names(variants: Sequence[Variant]) -> list[Variant]:
    counts = Counter(variant.name for variant in variants)
    return [replace(each, name=each.runs[0].name) if counts[each.name] > 1 else each for each in variants]


def _place_in_sweep(variant: Variant) -> int:
    """Return a key that sorts a sweep's baseline first; variants without a sweep keep their order."""
    membership = variant.runs[0].membership
    if membership is None:
        return 0
    return -1 if membership.baseline else membership.number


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
    """Add the scores of clips and of means. Such a column gets a score only if each of its sets has one."""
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
    if not columns:  # one of the two has no mean, which another note reports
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
    """Group the columns by their differences. Return (columns, differences) as text for each group."""
    columns: dict[str, list[str]] = {}
    for (set_name, metric), reasons in found.items():
        columns.setdefault(", ".join(reasons), []).append(f"{metric} on {set_name}")
    return [(", ".join(each), text) for text, each in columns.items()]


def _tests_if_all_have_one(variants: Sequence[Variant]) -> tuple[list[Variant], list[str]]:
    """Replace the training runs by their tests, but only if every run has a test.

    A test measures the best checkpoint and a validation the last one, so the two must not be mixed. If only some runs
    have a test, also return the names of the runs without one.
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
