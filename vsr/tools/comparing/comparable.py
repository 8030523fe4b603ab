"""The one check before any mean, verdict or bold value. Tables, pages and the summaries of sweeps all use it.

The seeds of a row are the same experiment. Rows differ only in what the user has varied, and were measured on the same
task in the same way. Each function returns the differences in words, such as 'train.total_iter (a: 30; b: 2)'.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from vsr.config.effects import differences as option_differences
from vsr.config.traits import trait_at
from vsr.reports.measured import Measured
from vsr.runs.differences import differences
from vsr.runs.origin import Origin
from vsr.runs.record import Record
from vsr.tools.comparing.runs import Run, metrics_of
from vsr.tools.comparing.same_training import LENGTH, Obstacle, training_obstacles
from vsr.utils.names import BEST_WEIGHTS
from vsr.utils.text import and_more, natural_key

Pairs = Sequence[tuple[Run, Run]]
MOST_VALUES = 6  # that are named for one difference

SOURCE = "the measured weights"


def of_training(pairs: Pairs, *, same_row: bool = False) -> list[str]:
    """Return in what the training of these pairs differs; with ``same_row`` the user has varied only the seed."""
    return _described(pairs, partial(training_obstacles, same_row=same_row))


def state_other_lengths(pairs: Pairs) -> bool:
    """Return whether ``of_training`` names an option of the length, such as train.total_iter."""
    obstacles = (obstacle for one, other in pairs for obstacle in training_obstacles(one, other, same_row=False))
    return any(obstacle.key.startswith(LENGTH) for obstacle in obstacles)


def of_task(pairs: Pairs, set_name: str, metric: str) -> list[str]:
    """Return what differs between these pairs in the set or the metric, so that even their input scores otherwise."""
    return _described(pairs, partial(task_obstacles, set_name=set_name, metric=metric))


def of_measurement(pairs: Pairs, set_name: str, metric: str) -> list[str]:
    """Return ``of_task``, and what differs between these pairs in their way to restore."""
    methods = _described(pairs, partial(method_obstacles, set_name=set_name, metric=metric))
    return [*of_task(pairs, set_name, metric), *methods]


def telling_pairs(runs: Sequence[Run], others: Sequence[Run] = ()) -> list[tuple[Run, Run]]:
    """Return the pairs that show all differences among ``runs``, or else between these and ``others``.

    Comparing each run with the first is not enough: less may be known of that one, or another option may explain why it
    differs. Comparing all pairs takes minutes for a large search. So a pair is of a kind, which is the facts that each
    run has and those in which they differ. Each run is compared once for each kind of pair that it is part of.
    """
    everyone = [*runs, *others]
    rows = _numbered_facts(everyone)
    # A set of runs is a number with one bit for each run, so that one operation compares a run with all the others.
    with_facts = _runs_by_value([tuple(map(bool, row)) for row in rows])
    with_value = [_runs_by_value(column) for column in zip(*rows, strict=True)]
    firsts = (1 << len(runs)) - 1
    seconds = (1 << len(everyone)) - 1 - firsts if others else firsts

    pairs = set()
    for number, row in enumerate(rows):
        partners = (seconds if number < len(runs) else firsts) & ~(1 << number)
        kinds = [partners & each for each in with_facts.values()]
        earlier = (1 << number) - 1
        for alike in (earlier, *(by_value[value] for by_value, value in zip(with_value, row, strict=True))):
            kinds = [part for kind in kinds for part in (kind & alike, kind & ~alike) if part]
        for kind in kinds:
            first = (kind & -kind).bit_length() - 1  # the lowest bit
            pairs.add((min(number, first), max(number, first)))
    return [(everyone[one], everyone[other]) for one, other in sorted(pairs)]


def _runs_by_value(values: Sequence[Hashable]) -> dict[Hashable, int]:
    """Return for each value the bits of the runs that have it."""
    found: dict[Hashable, int] = defaultdict(int)
    for number, value in enumerate(values):
        found[value] |= 1 << number
    return found


def _numbered_facts(runs: Sequence[Run]) -> list[tuple[int, ...]]:
    """Return a number for each run and fact: equal for equal values, 0 if unknown. Facts that vary alike are one."""
    columns = set()
    for key in {key for run in runs for key in run.facts}:
        numbers: dict[str | None, int] = {None: 0}
        columns.add(tuple(numbers.setdefault(run.facts.get(key), len(numbers)) for run in runs))
    return list(zip(*columns, strict=True))


def mixed_seeds(runs: Sequence[Run]) -> list[str]:
    """Return why the seeds of a variant are not one experiment; empty if they are."""
    pairs = telling_pairs(runs)
    found = of_training(pairs, same_row=True)
    for column in metrics_of(runs):
        found += of_measurement(pairs, *column)
    return list(dict.fromkeys(found))


def _described(pairs: Pairs, find: Callable[[Run, Run], Sequence[Obstacle]]) -> list[str]:
    values: dict[str, dict[str, str]] = {}  # by key, and by the name of a run
    for one, other in pairs:
        for obstacle in find(one, other):
            of_key = values.setdefault(obstacle.key, {})
            of_key.setdefault(one.name, obstacle.one)
            of_key.setdefault(other.name, obstacle.other)

    described = []
    for key, of_key in values.items():
        names: dict[str, list[str]] = {}  # by their value
        for name, value in of_key.items():
            names.setdefault(value, []).append(name)
        for each in names.values():
            each.sort(key=natural_key)
        by_value = [f"{and_more(each, 3)}: {value}" for value, each in names.items()]
        if len(by_value) > MOST_VALUES:
            by_value[MOST_VALUES:] = [f"and {len(by_value) - MOST_VALUES} more"]
        described.append(f"{key} ({'; '.join(by_value)})")
    return described


def task_obstacles(one: Run, other: Run, set_name: str, metric: str) -> list[Obstacle]:
    """Return how two runs differ in what they have measured; empty if one of them lacks the value."""
    first = one.latest(set_name, metric)
    second = other.latest(set_name, metric)
    if first is None or second is None:
        return []
    # An exact definition and a description from the options never read alike.
    are_exact = bool(one.definition(set_name, metric) and other.definition(set_name, metric))
    ours = _task(one, first, set_name, metric, exact=are_exact)
    theirs = _task(other, second, set_name, metric, exact=are_exact)
    return [*_unlike(ours, theirs), *_of_set(one, other, set_name)] or _of_code(one, other)


def _of_code(one: Run, other: Run) -> list[Obstacle]:
    """Return the code of metrics and sets that was edited between the two measurements."""
    ours = Record(options={}, measuring=one.record.measuring, version=one.record.version)
    theirs = Record(options=other.options, measuring=other.record.measuring, version=other.record.version)
    return [Obstacle(each.key, each.before, each.now) for each in differences(ours, theirs)]


def method_obstacles(one: Run, other: Run, set_name: str, metric: str) -> list[Obstacle]:
    """Return how two runs differ in their way to restore, such as in tiles; that of another program is unknown."""
    first = one.latest(set_name, metric)
    second = other.latest(set_name, metric)
    if first is None or second is None or one.restored_by or other.restored_by:
        return []
    found = _unlike({SOURCE: _source(one, first)}, {SOURCE: _source(other, second)})
    if first.origin is None or second.origin is None:
        return [*found, *_of_val(one, other, has_methods=False)]
    return [*found, *_unlike(_method(first.origin), _method(second.origin)), *_of_val(one, other, has_methods=True)]


def _source(run: Run, part: Measured) -> str:
    """Return which weights stand for a training run; '' for a test, and where the best weights are the last ones."""
    if not run.is_test:
        return "the last, as it has no test"
    is_selected = run.trained_by and part.checkpoint == BEST_WEIGHTS and part.step != run.trained.step
    return "the best" if is_selected else ""


def _unlike(ours: Mapping[str, object], theirs: Mapping[str, object]) -> list[Obstacle]:
    """Return the aspects that differ; one that is empty is unknown."""
    known = [key for key in ours if ours[key] and theirs[key]]
    return [Obstacle(key, str(ours[key]), str(theirs[key])) for key in known if ours[key] != theirs[key]]


def _task(run: Run, part: Measured, set_name: str, metric: str, *, exact: bool) -> dict[str, object]:
    return {
        "definition": run.definition(set_name, metric) if exact else run.described.get(metric),
        "totals": part.origin.totals if part.origin else run.option("val.totals"),
        "files": part.data,
        "LQ": part.origin and part.origin.lq,
        "frames counted": _counted(run.measured.get(set_name), metric),
    }


def _method(origin: Origin) -> dict[str, object]:
    options = [f"val.{option}" for option in origin.method.split(", ") if option]
    return {
        "the method of inference": ", ".join(options) or "plain",
        "the tiles that val.auto_tile chose": "none" if origin.auto_tile == 0 else origin.auto_tile,
    }


def _counted(part: Measured | None, metric: str) -> int:
    if part is None:
        return 0
    return sum(not math.isinf(record.metrics.get(metric, math.inf)) for record in part.records)


def _of_val(one: Run, other: Run, *, has_methods: bool) -> Iterator[Obstacle]:
    sections = [run.options.get("val") for run in (one, other)]
    if not all(sections) or sections[0] == sections[1]:
        return
    compared_here = ("as_set",) if has_methods else ("as_set", "as_applied")
    for each in option_differences({"val": sections[0]}, {"val": sections[1]}, ["measurement"]):
        option = ".".join(each.key.split(".")[:2])  # val.best of val.best.metric
        if trait_at(option).compared in compared_here:
            yield Obstacle.of(each.key, each.before, each.now)


def _of_set(one: Run, other: Run, set_name: str) -> Iterator[Obstacle]:
    """Yield the arguments of a set that make it another task, such as the size and the interval of prediction."""
    key, ours = _section(one, set_name)
    other_key, theirs = _section(other, set_name)
    if not ours or not theirs:
        return
    if ours == theirs:
        first = one.record.data.get(key)
        second = other.record.data.get(other_key)
        if first and second and not first.has_same_content(second):
            yield Obstacle(f"the content of datasets.{key}", str(first), str(second))
        return

    same_type = ours.get("type") == theirs.get("type")
    prefix = f"datasets.{key}."
    for each in option_differences({"datasets": {key: ours}}, {"datasets": {key: theirs}}, ["measurement"]):
        name = each.key.removeprefix(prefix).partition(".")[0]
        is_shared = same_type or (name in ours and name in theirs)  # classes have arguments of their own
        trait = trait_at(prefix + name, one.options)
        if is_shared and trait.compared != "never" and not trait.locates:
            yield Obstacle.of(each.key, each.before, each.now)


def _section(run: Run, set_name: str) -> tuple[str, Mapping[str, Any]]:
    """Return the key and the options of the set with this name; they are empty if they are unknown."""
    for key, section in (run.options.get("datasets") or {}).items():
        if key != "train" and isinstance(section, Mapping) and (section.get("name") or key) == set_name:
            return key, section
    return "", {}
