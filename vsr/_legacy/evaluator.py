"""``Evaluator``: a set that measures a model on itself. Today a ``Method`` measures a ``LoadedSet``."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, TypeVar

import numpy as np

from vsr.engine.evaluation.definitions import origin_of
from vsr.engine.evaluation.evaluate import evaluate as evaluate_set
from vsr.engine.evaluation.frame_pictures import pictures_of
from vsr.engine.evaluation.methods import INPUT, NETWORK, Method, alone_of, baselines_of, network_of
from vsr.engine.evaluation.progress import SetProgress
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.stopping import StopRequest
from vsr.models.restoration import RestorationModel
from vsr.models.support.inference_parts import OnFrame, Restore
from vsr.reports.summary import Results
from vsr.runs.origin import Origin
from vsr.utils.records import Record

Item = TypeVar("Item")


class Evaluator(LoadedSet):
    """Measures a model and its baselines on one section of ``datasets``."""

    beside = LoadedSet.baseline_kind

    def measure(
        self,
        model: RestorationModel,
        on_frame: OnFrame | None = None,
        *,
        stop: StopRequest | None = None,
        restore: Restore | None = None,
    ) -> list[Record]:
        method = network_of(model) if restore is None else Method(NETWORK, model, restore)
        return method.validate_on(self, on_frame, stop)

    def baseline(self, model: RestorationModel, *, stop: StopRequest | None = None) -> list[Record] | None:
        method = baselines_of(model, self).get(INPUT)
        return method.validate_on(self, stop=stop) if method else None

    def baselines(self, model: RestorationModel, *, stop: StopRequest | None = None) -> dict[str, list[Record]]:
        methods = baselines_of(model, self)
        return {name: method.validate_on(self, stop=stop) for name, method in methods.items() if name != INPUT}

    def alone(self, model: RestorationModel, *, stop: StopRequest | None = None) -> list[Record] | None:
        return alone_of(model).validate_on(self, stop=stop) if self.options.val.compare_alone else None

    def pictures(self, model: RestorationModel, key: str, restored: np.ndarray | None = None) -> tuple[Any, ...]:
        return pictures_of(self, model, key, restored)

    def origin(self, model: RestorationModel, weights: str, revision: int = 0) -> Origin:
        return origin_of(self, model, weights, revision)

    def try_one(self, model: RestorationModel) -> None:
        network_of(model).try_out(self)


def evaluate(
    model: RestorationModel,
    sets: Sequence[LoadedSet],
    on_frame: Callable[[Any], OnFrame | None],
    *,
    stop: StopRequest | None = None,
    restore: Callable[[Any], Restore] | None = None,
    with_alone: bool = True,
) -> Iterator[tuple[LoadedSet, Results]]:
    """Yield each set with its results."""
    for part in sets:
        method = Method(NETWORK, model, restore(part)) if restore else network_of(model)
        results = evaluate_set(method, part, on_frame(part), stop=stop, among=sets, with_alone=with_alone)
        if results is None:
            return
        yield part, results


def with_progress(items: Iterable[Item], name: str, count: int) -> Iterator[Item]:
    """Yield batches of ``count`` frames in all, and show the progress."""
    return SetProgress().of(items, name, count)
