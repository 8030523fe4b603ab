"""Check that runs are comparable. Tables, pages and sweep summaries do so before they average or rank any values.

The runs of one row may differ only in their seed. Rows may differ only in the options that the user has varied, and
must be evaluated on the same task in the same way. Each function returns the differences as text, such as
'train.total_iter (a: 30; b: 2)'.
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
MOST_VALUES = 6  # a message lists at most this many values for one difference

SOURCE = "the measured weights"


def of_training(pairs: Pairs, *, same_row: bool = False) -> list[str]:
    """Return how the trainings of these pairs differ. With ``same_row``, only the seed is allowed to differ."""
    return _described(pairs, partial(training_obstacles, same_row=same_row))


def state_other_lengths(pairs: Pairs) -> bool:
    """Return whether the pairs differ in an option that sets the training's length, such as train.total_iter."""
    obstacles = (obstacle for one, other in pairs for obstacle in training_obstacles(one, other, same_row=False))
    return any(obstacle.key.startswith(LENGTH) for obstacle in obstacles)


def of_task(pairs: Pairs, set_name: str, metric: str) -> list[str]:
    """Return how the pairs differ in the data set or the metric. Such differences change even the score of the LQ."""
    return _described(pairs, partial(task_obstacles, set_name=set_name, metric=metric))


def of_measurement(pairs: Pairs, set_name: str, metric: str) -> list[str]:
    """Return the differences of ``of_task``, and those in the inference settings, such as tiling."""
    methods = _described(pairs, partial(method_obstacles, set_name=set_name, metric=metric))
    return [*of_task(pairs, set_name, metric), *methods]


def telling_pairs(runs: Sequence[Run], others: Sequence[Run] = ()) -> list[tuple[Run, Run]]:
    """Return enough pairs to show all differences among ``runs``, or between ``runs`` and ``others`` if given.

    Comparing each run with the first is not enough. The first run may have an incomplete record, or another option may
    explain why it differs. Comparing all pairs takes minutes for a large search. So the pairs are grouped into kinds.
    Two pairs are of the same kind if the same ``Run.facts`` are known, and the same facts differ. Each run is compared
    once for each kind of pair that it is part of.
    """
    everyone = [*runs, *others]
    rows = _numbered_facts(everyone)
    # A set of runs is a bit mask with one bit per run, so that one operation compares a run with all other runs.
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
    """Map each value to the bit mask of the runs that have this value."""
    found: dict[Hashable, int] = defaultdict(int)
    for number, value in enumerate(values):
        found[value] |= 1 << number
    return found


def _numbered_facts(runs: Sequence[Run]) -> list[tuple[int, ...]]:
    """Return each run's facts as integers, which are equal for equal values, and 0 for unknown values.

    Facts that divide the runs into the same groups share one column.
    """
    columns = set()
    for key in {key for run in runs for key in run.facts}:
        numbers: dict[str | None, int] = {None: 0}
        columns.add(tuple(numbers.setdefault(run.facts.get(key), len(numbers)) for run in runs))
    return list(zip(*columns, strict=True))


def mixed_seeds(runs: Sequence[Run]) -> list[str]:
    """Return how the runs of one variant differ besides their seeds; [] if they do not."""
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
    # Compare exact definitions only if both runs have one. A description made from the options never equals one.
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
    """Return how two runs differ in their inference settings, such as tiling; [] for frames of another program."""
    first = one.latest(set_name, metric)
    second = other.latest(set_name, metric)
    if first is None or second is None or one.restored_by or other.restored_by:
        return []
    found = _unlike({SOURCE: _source(one, first)}, {SOURCE: _source(other, second)})
    if first.origin is None or second.origin is None:
        return [*found, *_of_val(one, other, has_methods=False)]
    return [*found, *_unlike(_method(first.origin), _method(second.origin)), *_of_val(one, other, has_methods=True)]


def _source(run: Run, part: Measured) -> str:
    """Return which checkpoint of a training was measured; '' for a standalone test, or if it is the final one."""
    if not run.is_test:
        return "the last, as it has no test"
    is_selected = run.trained_by and part.checkpoint == BEST_WEIGHTS and part.step != run.trained.step
    return "the best" if is_selected else ""


def _unlike(ours: Mapping[str, object], theirs: Mapping[str, object]) -> list[Obstacle]:
    """Return the keys whose values differ. An empty value is unknown, and does not count as a difference."""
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
        option = ".".join(each.key.split(".")[:2])  # such as val.best for the key val.best.metric
        if trait_at(option).compared in compared_here:
            yield Obstacle.of(each.key, each.before, each.now)


def _of_set(one: Run, other: Run, set_name: str) -> Iterator[Obstacle]:
    """Yield the data set's arguments that differ and change the task, such as the frame interval in prediction."""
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
