"""Group runs into the variants of an ablation: the runs of a variant differ only in their seed."""

import re
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from vsr.config.dump import flatten
from vsr.reports.runs import OWN, Run
from vsr.runs.folder import root_of
from vsr.runs.membership import Membership, read_membership
from vsr.utils.text import and_more


@dataclass(frozen=True)
class Variant:
    """A name, and one run for each seed."""

    name: str
    runs: Sequence[Run]


def _membership(run: Run) -> Membership | None:
    """Return the stored variant of a run, or of the run whose weights a test measured; None if there is none."""
    if run.is_test and run.weights is not None:
        return read_membership(root_of(run.weights))
    return read_membership(run.root)


def variants_of(runs: Sequence[Run], baseline: str | None = None) -> list[Variant]:
    """Return the variants of these runs, the baseline first; empty if no variant has a second seed.

    Args:
        baseline: Name of a variant or of one of its runs; None: that of the sweep, or else the first variant.

    Raises:
        ValueError: No variant has this name.
    """
    groups = [part for group in _group_by(runs, _settings) for part in _with_distinct_seeds(group)]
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


def _group_by(runs: Sequence[Run], key: Callable[[Run], Hashable]) -> list[list[Run]]:
    groups: dict[Hashable, list[Run]] = {}
    for run in runs:
        groups.setdefault(key(run), []).append(run)
    return list(groups.values())


def _settings(run: Run) -> Hashable:
    """Return what is equal for the runs of one variant."""
    if membership := _membership(run):
        return membership.variant, run.is_test
    if not run.options:
        return run.root
    # Paths such as that of the tested weights contain the name of the run.
    own_folder = re.compile(rf"(?<=[/\\]){re.escape(run.root.name)}(?=[/\\])")
    ignored = (*OWN, "manual_seed")
    options = tuple((key, own_folder.sub("", text)) for key, text in flatten(run.options) if key not in ignored)
    return options, run.cost  # the cost tells most edits of a network's code apart


def _with_distinct_seeds(group: list[Run]) -> list[list[Run]]:
    """Split runs of equal options if a seed repeats: then their code differed, and only their names show it."""
    if not _repeats_a_seed(group):
        return [group]
    parts: list[list[Run]] = []
    for part in _group_by(group, _name_without_seed):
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
    if membership := _membership(group[0]):
        return membership.variant
    return _name_without_seed(group[0])


def _with_distinct_names(variants: Sequence[Variant]) -> list[Variant]:
    names = [variant.name for variant in variants]
    return [replace(each, name=each.runs[0].name) if names.count(each.name) > 1 else each for each in variants]


def _place_in_sweep(variant: Variant) -> int:
    """Return a key that sorts a sweep's baseline first; variants without a sweep keep their order."""
    membership = _membership(variant.runs[0])
    if membership is None:
        return 0
    return -1 if membership.baseline else membership.number
