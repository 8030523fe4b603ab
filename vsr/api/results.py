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

_NOT_IN_HISTORY = ("keys", "origin", "best_again")  # keys of log.jsonl that are not values of a step


class FollowedPath:
    """A path field of a result that follows its file when the run folder is archived."""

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
    """A path field of a result that keeps pointing to the same weights, even if their run is resumed."""

    def __get__(self, result: object, _: type | None = None) -> Path:
        path = super().__get__(result)
        content: Content | None = vars(result).get("_content")
        return content.find(path) if content else path

    def __set__(self, result: object, path: Path) -> None:
        super().__set__(result, path)
        vars(result)["_content"] = Content.of(Path(path))


@dataclass(frozen=True, kw_only=True)
class TrainResult:
    """A finished training run. You can pass it to any argument that takes weights.

    If a later run reuses the name with ``fresh=True``, this run is archived, and ``folder`` and ``weights`` point into
    the archive. If the run is resumed and finds better weights, ``weights`` points to the checkpoint of ``step``. If
    that checkpoint does not exist, the result can no longer be passed as weights.

    Args:
        folder: The run folder.
        weights: The checkpoint that ``vsr.test`` and ``vsr.restore`` take from this folder: the best one by
            validation, or else the last one.
        step: The step of these weights; None if it is unknown.
        metrics: The validation results of these weights, as ``metrics[set_name][metric_name]``. Only the sets and
            metrics in ``options`` are included. A value that is not finite is None.
        options: The options of the run, with the overrides.
        history: The logged training steps and validations in order, for ``pandas.DataFrame``. Each dict has ``step``. A
            training step adds the losses and ``lr``. A validation adds the metrics, and the set's name as ``val``.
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
        # None: not on this machine
        if place.root is not None and not os.path.lexists(place.root) and not weights.exists():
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

    __test__ = False  # pytest must not collect this class

    folder: FollowedPath = FollowedPath()
    weights: FollowedWeights = FollowedWeights()
    metrics: dict[str, dict[str, float]]
    report: FollowedPath = FollowedPath()
    records: dict[str, list[Record]] = field(repr=False)


def history_of(entries: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the history in a log.jsonl. If a resumed run repeated steps, the later entries replace the earlier."""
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
