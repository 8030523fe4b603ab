"""What ``vsr.train`` and ``vsr.test`` return."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vsr.config import Options
from vsr.guesses import OF_TEST_RESULT, OF_TRAIN_RESULT, no_attribute
from vsr.runs.places import Place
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


@dataclass(frozen=True, kw_only=True)
class TrainResult:
    """A finished training run. It serves wherever weights are asked for.

    If a later run takes its name with ``fresh=True``, ``folder`` and ``weights`` follow it into its archive.

    Args:
        folder: The run folder.
        weights: The checkpoint that ``vsr.test`` and ``vsr.restore`` take from this folder: the best one by
            validation, or else the last one.
        step: The step of these weights; None if it is unknown.
        metrics: The validation results of these weights, by the name of the set and then of the metric; empty without
            a validation set. A value that is not finite is None.
        options: The options of the run, with the overrides.
        history: The logged steps and validations in their order, for ``pandas.DataFrame``. Each dict has ``step``; that
            of a step has the losses and ``lr``, and that of a validation the metrics, and its set's name in ``val``.
    """

    folder: FollowedPath = FollowedPath()
    weights: FollowedPath = FollowedPath()
    step: int | None
    metrics: dict[str, dict[str, float | None]]
    options: Options = field(repr=False)
    history: list[dict[str, Any]] = field(default_factory=list, repr=False)

    def __fspath__(self) -> str:
        return str(self.weights)

    if not TYPE_CHECKING:  # which then still finds a mistyped name

        def __getattr__(self, name):
            raise no_attribute(self, name, OF_TRAIN_RESULT)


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
    weights: FollowedPath = FollowedPath()
    metrics: dict[str, dict[str, float]]
    report: FollowedPath = FollowedPath()
    records: dict[str, list[Record]] = field(repr=False)

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            raise no_attribute(self, name, OF_TEST_RESULT)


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
