"""Capture the results of a validation that a model class runs itself, without changing what it computes.

Per-frame values are captured from its calls of metric functions, and totals from its calls to TensorBoard.
"""

import contextlib
import functools
import math
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from vsr.compat import importing
from vsr.compat.metrics import calculate_metric
from vsr.config import Component
from vsr.registry import METRICS
from vsr.utils.records import Record, totals

WHOLE_SET = "whole set"  # key of the single record that is used if the per-frame values do not average to the totals
_TOLERANCE = 1e-5  # relative; forks add up in float32


@dataclass(frozen=True)
class Value:
    """The result of one call of a metric. ``sample`` is the key of the sample that the model read last."""

    sample: str
    metric: str
    value: float


class Board:
    """A dummy TensorBoard writer that keeps the last scalar of each tag."""

    def __init__(self) -> None:
        self.scalars: dict[str, Any] = {}

    def add_scalar(self, tag: str, scalar_value: Any, *_: Any, **__: Any) -> None:
        self.scalars[tag] = scalar_value

    def __getattr__(self, name: str) -> Callable[..., None]:
        if not name.startswith("add_") and name not in ("flush", "close"):
            raise AttributeError(name)
        return lambda *_, **__: None


class Listener:
    """Records the results of the metrics of val.metrics.

    Args:
        metrics: The metrics, by their names in val.metrics.
        on_value: Called with the name and the value of each result.
    """

    def __init__(self, metrics: Mapping[str, Component], on_value: Callable[[str, float], None]) -> None:
        self._metrics = metrics
        self._on_value = on_value
        self._calls = Counter[str]()
        self._inside = False  # a metric may call another one, as those of stereo pairs do

    @contextlib.contextmanager
    def listening(self, modules: Iterable[str]) -> Iterator[None]:
        """Patch the metric functions with recording wrappers, in these modules and in the fork's modules."""
        recording = {id(function): self._recording(function, kind) for kind, function in self._functions()}
        replaced = []
        for names in _namespaces(modules):
            for name, function in list(names.items()):
                if id(function) in recording:
                    replaced.append((names, name, function))
                    names[name] = recording[id(function)]
        try:
            yield
        finally:
            for names, name, function in replaced:
                names[name] = function

    def _functions(self) -> Iterator[tuple[str | None, Callable[..., Any]]]:
        """Yield (metric type, function) for each function that a validation may call. The type None means any type."""
        yield None, calculate_metric
        layer = vars(sys.modules[importing.LAYER]) if importing.LAYER in sys.modules else {}
        for kind in {metric.type for metric in self._metrics.values()}:
            entry = METRICS.get(kind) if kind in METRICS.names() else None
            if function := getattr(entry, "function", layer.get(kind)):
                yield kind, function

    def _recording(self, function: Callable[..., Any], kind: str | None) -> Callable[..., Any]:
        @functools.wraps(function)
        def recording(*args: Any, **kwargs: Any) -> Any:
            if self._inside:
                return function(*args, **kwargs)
            self._inside = True
            try:
                result = function(*args, **kwargs)
            finally:
                self._inside = False
            option = {"type": kind, **kwargs} if kind else kwargs.get("opt", args[-1] if args else {})
            self._record(option, as_number(result))
            return result

        return recording

    def _record(self, option: Mapping[str, Any], value: float | None) -> None:
        """Report a value under its name in val.metrics. Several names may share a type, with different arguments."""
        of_type = [name for name, metric in self._metrics.items() if metric.type == option.get("type")]
        alike = [name for name in of_type if all(option.get(k) == v for k, v in self._metrics[name].args.items())]
        if of_type and value is not None:
            name = min(alike or of_type, key=self._calls.__getitem__)
            self._calls[name] += 1
            self._on_value(name, value)


def _namespaces(modules: Iterable[str]) -> Iterator[dict[str, Any]]:
    """Yield the dicts in which code looks up a metric: globals of modules, and the registry of a copy of BasicSR."""
    fork = importing.installed()
    of_fork = [name for name in sys.modules if fork and fork.owns(name)]
    for module in {*modules, *of_fork, importing.LAYER, "vsr.compat.models"} & sys.modules.keys():
        names = vars(sys.modules[module])
        yield names
        yield getattr(names.get("METRIC_REGISTRY"), "_obj_map", {})


def as_number(value: Any) -> float | None:
    """Return a number, an array or a tensor with one value as a float; None for anything else."""
    try:
        return float(value.item() if hasattr(value, "item") else value)
    except (TypeError, ValueError, RuntimeError):
        return None


def stated_totals(model: Any, board: Board, names: Iterable[str], values: Sequence[Value]) -> dict[str, float]:
    """Return the totals that a model logged, or else left in ``metric_results``. ``values`` are this rank's values."""
    stated = {}
    results = getattr(model, "metric_results", None)
    for name in names:
        reported = [value for tag, value in board.scalars.items() if tag.rpartition("/")[2] == name]
        # NAFNet reports its totals with the losses.
        candidates = [*reported[-1:], getattr(model, "log_dict", {}).get(f"m_{name}")]
        left = as_number(results.get(name)) if isinstance(results, Mapping) else None
        heard = [value.value for value in values if value.metric == name]
        is_sum = left is not None and heard and _is_close(left, sum(heard))
        candidates += [] if is_sum else [left]
        total = next((number for number in map(as_number, candidates) if number is not None), None)
        if total is not None:
            stated[name] = total
    return stated


def as_records(values: Sequence[Value], stated: Mapping[str, float], *, of_images: bool) -> list[Record]:
    """Return one record per frame if their means equal the ``stated`` totals; otherwise one record with the totals."""
    frames = _by_frame(values)
    of_images = of_images and len(frames) == len({value.sample for value in values})
    names = {value.metric for value in values}
    for pooled in (False, True):
        records = [Record(key, metrics, of_images, pooled) for key, metrics in frames.items()]
        found = totals(records, names)
        if all(name in found and _is_close(found[name], total) for name, total in stated.items()):
            return records
    return [Record(WHOLE_SET, {**found, **stated}, image=True)]


def _by_frame(values: Sequence[Value]) -> dict[str, dict[str, float]]:
    """Return the metrics by frame key. Several results of a metric for one sample count as its frames, in order."""
    samples: dict[str, dict[str, list[float]]] = {}
    for value in values:
        samples.setdefault(value.sample, {}).setdefault(value.metric, []).append(value.value)
    frames = {}
    for sample, metrics in samples.items():
        count = max(map(len, metrics.values()))
        for number in range(count):
            key = sample if count == 1 else f"{sample}/{number:08d}"
            frames[key] = {name: results[number] for name, results in metrics.items() if number < len(results)}
    return frames


def _is_close(a: float, b: float) -> bool:
    return math.isclose(a, b, rel_tol=_TOLERANCE) or (math.isnan(a) and math.isnan(b))
