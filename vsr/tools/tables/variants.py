"""Group runs into the variants of an ablation: the runs of a variant differ only in their seed."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from vsr.config.effects import chosen_values
from vsr.config.fields import Effect
from vsr.runs.differences import Part, differences
from vsr.runs.record import Record
from vsr.tools.comparing.runs import Run
from vsr.utils.text import and_more

OF_A_VARIANT: tuple[Effect, ...] = ("rates", "result", "length", "measurement")
# What a user chooses makes another variant. What befalls a run, such as its steps within train.hours, does not.
CHOSEN: tuple[Part, ...] = ("options", "source", "output", "start")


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
    """Put each run into the first group with all of whose runs it agrees: what is unknown of one proves nothing."""
    candidates = [_Candidate(run, _without_own_name(run)) for run in runs]
    has_versions = any(candidate.record.kept for candidate in candidates)  # which may have other numbers
    groups: list[_Group] = []
    shelves: dict[object, list[_Group]] = {}  # so that a run is compared only with the groups that may take it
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
    """The runs of a variant. Among those of which the same facts are known, the first one speaks for all."""

    runs: list[Run]
    speakers: dict[frozenset[str], "_Candidate"]


@dataclass(frozen=True)
class _Candidate:
    """A run, and what decides its variant."""

    run: Run
    record: Record

    @cached_property
    def numbers(self) -> dict[str, float]:
        """The numbers that the user has chosen. They tell the runs of a search apart at a glance."""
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
        # In runs whose code is unchecked only the cost shows an edit of the code.
        if self.run.cost and other.run.cost and self.run.cost != other.run.cost:
            return False
        if self.numbers != other.numbers and not (self.record.kept or other.record.kept):
            return False
        found = differences(self.record, other.record, OF_A_VARIANT)
        if self.run.is_test and self.run.trained.record.options:  # the code of their runs decides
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
        record = replace(record, start=None)  # weights of its own, of which nothing more is known
    return replace(record, options=without_name(record.options))


def _with_distinct_seeds(group: list[Run]) -> list[list[Run]]:
    """Split runs of equal options if a seed repeats: then their code differed, and only their names show it."""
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
