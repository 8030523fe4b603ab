"""Describe on which task and in which way a value was measured, so that two runs can be compared in that."""

import math
from collections.abc import Iterator, Mapping
from typing import Any

from vsr.config.effects import differences as option_differences
from vsr.config.traits import trait_at
from vsr.reports.measured import Measured
from vsr.runs.differences import differences
from vsr.runs.origin import Origin
from vsr.runs.record import Record
from vsr.tools.comparing.runs import Run
from vsr.tools.comparing.same_training import Obstacle
from vsr.utils.names import BEST_WEIGHTS

SOURCE = "the measured weights"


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
