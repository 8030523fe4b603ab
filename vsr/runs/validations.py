"""``validation.json`` in a run folder: the best values of a run, and its validation history."""

import json
import math
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from types import NoneType
from typing import Any

from vsr.utils import names
from vsr.utils.files import atomic_write, format_of

FORMAT = 2


@dataclass(frozen=True)
class BestValue:
    """The best value of a metric on a set, and the step that had it."""

    step: int
    value: float


@dataclass(frozen=True)
class BestCheckpoint:
    """The result that selected net_g_best.pth. A ``set`` of None is unknown."""

    step: int
    set: str | None
    metric: str
    value: float


@dataclass(frozen=True)
class StartValue:
    """The value of the best-checkpoint metric before the first step, and the definition by which it was measured."""

    definition: str
    value: float


@dataclass
class ValidationState:
    """The stored validation results of a run. Nested dicts are indexed as ``[set_name][metric_name]``.

    Args:
        step: The step of the last validation.
        bests: The best value of each metric.
        definitions: For each best value, a hash of how it was measured. The value is valid while this hash is the same.
        best: The result of net_g_best.pth.
        weights: The digest of the measured weights in that file; None: unknown.
        uncounted: Keys of the frames that do not count for a metric, since their value was infinite.
        files: The inventory of each set.
        revisions: How often the files of each set have changed.
        history: (step, value) of each validation, for the metric that selects the best weights; None: not finite.
        history_of: Set, name and definition of that metric.
        stopped_at: The step at which val.early_stop or a callback has finished the run.
        by_callback: Whether it was a callback.
        start: The value of the weights that a fine-tuning started from.
    """

    step: int | None = None
    bests: dict[str, dict[str, BestValue]] = field(default_factory=dict)
    definitions: dict[str, dict[str, str]] = field(default_factory=dict)
    best: BestCheckpoint | None = None
    weights: str | None = None
    uncounted: dict[str, dict[str, list[str]]] = field(default_factory=dict)
    files: dict[str, Any] = field(default_factory=dict)
    revisions: dict[str, int] = field(default_factory=dict)
    history: list[tuple[int, float | None]] = field(default_factory=list)
    history_of: list[str | None] | None = None
    stopped_at: int | None = None
    by_callback: bool = False
    start: StartValue | None = None

    def to_json(self) -> dict[str, Any]:
        """Return the content of validation.json, in which the history is called 'course'."""
        content = {"format": FORMAT, **asdict(self)}
        content["course"] = [list(entry) for entry in content.pop("history")]
        content["course_of"] = content.pop("history_of")
        if not self.uncounted:
            del content["uncounted"]
        if not self.by_callback:
            del content["by_callback"]
        return {key: value for key, value in content.items() if value is not None}

    @classmethod
    def from_json(cls, content: Any) -> "ValidationState":
        """Read the content of validation.json; raise ValueError if it is damaged."""
        try:
            return cls._parse(_upgraded(content))
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise ValueError("expected stored validation results, got something else") from error

    @classmethod
    def _parse(cls, content: Any) -> "ValidationState":
        state = cls(
            weights=content.get("weights"),
            files=_typed(content.get("files", {}), dict),
            revisions=_typed(content.get("revisions", {}), dict),
            history_of=content.get("course_of"),
            stopped_at=content.get("stopped_at"),
            by_callback=content.get("by_callback") is True,
        )
        if "step" in content:
            state.step = _typed(content["step"], int)
        for name, metrics in content.get("bests", {}).items():
            state.bests[name] = {metric: _best_value(entry) for metric, entry in metrics.items()}
        for name, metrics in content.get("definitions", {}).items():
            state.definitions[name] = _typed(metrics, dict)
        for name, metrics in content.get("uncounted", {}).items():
            state.uncounted[name] = _typed(metrics, dict)
        for step, value in content.get("course", ()):
            state.history.append((_typed(step, int), _typed(value, int, float, NoneType)))
        if best := _typed(content.get("best", {}), dict):
            result = _best_value(best)
            state.best = BestCheckpoint(result.step, best["set"], _typed(best["metric"], str), result.value)
        if start := content.get("start"):
            state.start = StartValue(start["definition"], _typed(start["value"], int, float))
        return state


def _upgraded(content: Any) -> Any:
    """Return the content of validation.json in today's format."""
    if format_of(content, FORMAT, names.VALIDATION_STATE) == FORMAT or not content.get("best"):
        return content
    return {**content, "best": {"set": None, **content["best"]}}


def _best_value(entry: Any) -> BestValue:
    return BestValue(_typed(entry["step"], int), _typed(entry["value"], int, float))


def _typed(value: Any, *types: type) -> Any:
    if type(value) not in types:
        raise TypeError(f"expected {types}, got {value!r}")
    return value


def read_state(root: Path) -> ValidationState:
    """Return the stored results of a run's validations; empty if it has none.

    Raises:
        ValueError, OSError: The file is damaged, or cannot be read.
    """
    if not (root / names.VALIDATION_STATE).is_file():
        return ValidationState()
    return ValidationState.from_json(json.loads((root / names.VALIDATION_STATE).read_text(encoding="utf-8")))


def read_state_or_empty(root: Path) -> ValidationState:
    """Like ``read_state``, but a damaged file counts as empty: the training reports it, and validates again."""
    try:
        return read_state(root)
    except (ValueError, OSError):
        return ValidationState()


def write_state(root: Path, state: ValidationState) -> None:
    """Write what ``read_state`` returns."""
    with atomic_write(root / names.VALIDATION_STATE, "w") as file:
        json.dump(state.to_json(), file)


def beats(value: float, best: BestValue | BestCheckpoint | None, *, higher: bool) -> bool:
    """Return whether ``value`` is better than the best one so far; a value that is not finite never is."""
    if not math.isfinite(value):
        return False
    if best is None:
        return True
    return value > best.value if higher else value < best.value


def since_improvement(course: Sequence[Sequence[Any]], min_delta: float, *, higher: bool) -> int:
    """Return the number of validations after the last one that improved by more than ``min_delta``.

    ``course`` has the (step, value) of each validation. A value of None (not finite) is not an improvement.
    """
    sign = 1 if higher else -1
    count = 0
    record = -math.inf
    for _, value in course:
        count += 1
        if value is not None and sign * value > record + min_delta:
            count = 0
            record = sign * value
    return count
