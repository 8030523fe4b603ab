"""What ``vsr.train`` and ``vsr.test`` return."""

import os
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.runs.origin import read_origin
from vsr.runs.places import REPLACED, Content, Place, moved_away, refuse_lost, replaced
from vsr.utils.log_names import IN_LOG
from vsr.utils.records import Record

_NOT_IN_HISTORY = ("keys", "origin", "best_again")  # of log.jsonl: they are no values of one step


class FollowedPath:
    """A field of a result that stays the path of the same file when the folder of that file is archived."""

    def __set_name__(self, _: type, name: str) -> None:
        self._name = name

    def __get__(self, result: object, _: type | None = None) -> Path:
        if result is None:
            raise AttributeError(self._name)  # for dataclasses: the field has no default
        place: Place = vars(result)[self._name]
        return place.now()

    def __set__(self, result: object, path: Path) -> None:
        vars(result)[self._name] = Place.of(Path(path))


class FollowedWeights(FollowedPath):
    """A field of a result that stays the path of the same weights, also when their run continues."""

    def __get__(self, result: object, _: type | None = None) -> Path:
        path = super().__get__(result)
        content: Content | None = vars(result).get("_content")
        return content.find(path) if content else path

    def __set__(self, result: object, path: Path) -> None:
        super().__set__(result, path)
        vars(result)["_content"] = Content.of(Path(path))


@dataclass(frozen=True, kw_only=True)
class TrainResult:
    """A finished training run. It serves wherever weights are asked for.

    If a later run takes its name with ``fresh=True``, ``folder`` and ``weights`` follow it into its archive. If the run
    continues and finds better weights, ``weights`` becomes the checkpoint of ``step``. Without such a file, the result
    no longer serves as weights.

    Args:
        folder: The run folder.
        weights: The checkpoint that ``vsr.test`` and ``vsr.restore`` take from this folder: the best one by
            validation, or else the last one.
        step: The step of these weights; None if it is unknown.
        metrics: The validation results of these weights, by the name of the set and then of the metric; only those
            that were measured on the sets and by the metrics of ``options``. A value that is not finite is None.
        options: The options of the run, with the overrides.
        history: The logged steps and validations in their order, for ``pandas.DataFrame``. Each dict has ``step``; that
            of a step has the losses and ``lr``, and that of a validation the metrics, and its set's name in ``val``.
    """

    folder: FollowedPath = FollowedPath()
    weights: FollowedWeights = FollowedWeights()
    step: int | None
    metrics: dict[str, dict[str, float | None]]
    options: Options = field(repr=False)
    history: list[dict[str, Any]] = field(default_factory=list, repr=False)

    def __fspath__(self) -> str:
        weights = self.weights
        if weights.stem.endswith(REPLACED):
            raise replaced(self.folder, f"the weights of step {self.step}")
        refuse_lost(weights)
        place: Place = vars(self)["folder"]
        if place.root is not None and not os.path.lexists(place.root) and not weights.exists():  # None: never seen here
            raise moved_away(self.folder, "nothing")
        return str(weights)


@dataclass(frozen=True, kw_only=True)
class TestResult:
    """A finished test. If a later test or run archives its files, the paths follow them.

    Args:
        folder: The folder with the restored frames and the tables.
        weights: The checkpoint that was measured.
        metrics: The totals, by the name of the set and then of the metric.
        report: The page with the values and the before/after sliders.
        records: The key and the metrics of each frame, by the name of the set.
    """

    __test__ = False  # for pytest, in programs that import this name

    folder: FollowedPath = FollowedPath()
    weights: FollowedWeights = FollowedWeights()
    metrics: dict[str, dict[str, float]]
    report: FollowedPath = FollowedPath()
    records: dict[str, list[Record]] = field(repr=False)


def history_of(entries: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the entries of a log.jsonl that count. A run that repeats steps replaces what it has logged of them."""
    history: list[dict[str, Any]] = []
    for entry in entries:
        step = entry["step"]
        while history and history[-1]["step"] > step:
            history.pop()
        of_this_step: list[dict[str, Any]] = []
        while history and history[-1]["step"] == step:
            of_this_step.insert(0, history.pop())
        if "val" in entry:  # otherwise the step was trained again, and its validations are outdated, too
            history += [earlier for earlier in of_this_step if earlier.get("val") != entry["val"]]
        history.append({name: value for name, value in entry.items() if name not in _NOT_IN_HISTORY})
    return history


def metrics_of(
    entries: Iterable[dict[str, Any]], step: int | None, sets: Collection[str]
) -> dict[str, dict[str, float | None]]:
    """Return the validation results of a step from a log.jsonl, by the name of the set and then of the metric.

    A value counts only if it was measured as in the newest validation: the sets or the metrics may have changed.
    """
    newest: dict[str, dict[str, Any]] = {}
    of_step: dict[str, list[dict[str, Any]]] = {name: [] for name in sets}
    for entry in entries:
        if entry.get("val") not in sets:
            continue
        newest[entry["val"]] = entry
        of_step[entry["val"]] += [each for each in (entry.get("best_again"), entry) if each and each["step"] == step]

    metrics: dict[str, dict[str, float | None]] = {}
    for name, candidates in of_step.items():
        for entry in candidates:
            values = {key: value for key, value in entry.items() if _is_present_value(key, entry, newest[name])}
            if values:
                metrics.setdefault(name, {}).update({IN_LOG.stated(key): value for key, value in values.items()})
    return metrics


def _is_present_value(key: str, entry: dict[str, Any], newest: dict[str, Any]) -> bool:
    if key in ("step", "val", *_NOT_IN_HISTORY) or key not in newest:
        return False
    then = read_origin(entry.get("origin"))
    now = read_origin(newest.get("origin"))
    if then is None or now is None:
        return then is now
    metric = IN_LOG.stated(key)
    return then.definition(metric) == now.definition(metric)
