"""Select and keep the best weights of a run, and the best value of each metric."""

import contextlib
import logging
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from torch import Tensor, nn

from vsr.data.inventory import compare_inventories
from vsr.engine import checkpoint
from vsr.engine.evaluation.definitions import origin_of
from vsr.engine.evaluation.evaluate import evaluate
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.machines.folders import weights_of_rank_0
from vsr.engine.run_folder import RunFolder
from vsr.engine.states import abandoned
from vsr.models.restoration import RestorationModel
from vsr.models.validation.measures import higher_is_better
from vsr.processes import dist
from vsr.reports.results import Best, Results, decimals_of, format_bests
from vsr.runs.checkpoints import checkpoint_digests, checkpoint_entries, step_of, weights_digest
from vsr.runs.origin import Origin
from vsr.runs.validations import BestCheckpoint, BestValue, ValidationState, beats
from vsr.utils import names
from vsr.utils.names import TRAIN_LOG
from vsr.utils.records import Record
from vsr.utils.text import some

log = logging.getLogger(__name__)


class Selection(NamedTuple):
    """The set and the metric that select the best weights. ``set`` may also name the mean of several sets."""

    set: str
    metric: str | None  # None: the run has no metrics


@dataclass(frozen=True)
class Remeasured:
    """The results from measuring the best weights again, by set name. ``step`` is the step of those weights."""

    results: Mapping[str, Results]
    step: int


class BestWeights:
    """Keeps net_g_best.pth, and the best values in a ``ValidationState``.

    A best value is valid only for one definition of the metric and one checkpoint file. If either has changed, the best
    weights are measured again before new results are compared with them.
    """

    def __init__(self, model: RestorationModel, sets: Sequence[LoadedSet], folder: RunFolder) -> None:
        self.model = model
        self.sets = sets
        self.folder = folder
        self.file = folder.models / names.BEST_WEIGHTS
        self._file_checked = False  # whether this process has compared the file with its stored digest
        self._has_named_log = False
        self._default_metric = self.first_metric

    @property
    def selecting_sets(self) -> Sequence[LoadedSet]:
        keys = self.model.options.val.best.sets
        return [val_set for val_set in self.sets if val_set.key in keys] if keys else self.sets[:1]

    @property
    def selecting_set(self) -> LoadedSet:
        """The first of ``selecting_sets``, for whatever needs the samples of one set."""
        return self.selecting_sets[0]

    @property
    def first_metric(self) -> str | None:
        return next(iter(self.model.metrics), None)

    @property
    def selection(self) -> Selection:
        name = name_of_mean([val_set.name for val_set in self.selecting_sets])
        return Selection(name, self.model.options.val.best.metric or self._default_metric)

    def with_mean(self, found: Sequence[Results]) -> list[Results]:
        """Return the results of some sets, followed by the mean of the selecting sets if there are several."""
        selecting = [val_set.name for val_set in self.selecting_sets]
        if len(selecting) == 1:
            return list(found)
        return [*found, mean_of_sets([results for results in found if results.name in selecting])]

    def follow(self, state: ValidationState) -> None:
        """Choose the metric for a run whose val.best names none."""
        self._default_metric = self.model.selecting_metric(state.best.metric if state.best else None)

    def direction(self, metric: str) -> bool | None:
        """Return whether a higher value is better; None: the metric does not say."""
        return higher_is_better(self.model.options, self.model.metrics, metric)

    def higher_is_better(self, metric: str) -> bool:
        """Return ``direction``, and True if it is unknown. A run that accepts such a metric keeps its highest value."""
        return self.direction(metric) is not False

    # ---------------------------------------------------------------- comparable values

    def note_changed_files(self, state: ValidationState) -> None:
        """Raise the revision of each set whose files have changed, since its fingerprint covers only some files."""
        for val_set in self.sets:
            if self._has_other_files(state, val_set):
                state.revisions[val_set.name] = state.revisions.get(val_set.name, 0) + 1
                state.uncounted.pop(val_set.name, None)
            state.files[val_set.name] = self.folder.data.get(val_set.key)

    def _has_other_files(self, state: ValidationState, val_set: LoadedSet) -> bool:
        now = self.folder.data.get(val_set.key)
        before = state.files.get(val_set.name)
        return bool(now and before and compare_inventories(before, now))

    def comparable(self, state: ValidationState, val_set: LoadedSet, results: Results) -> Results:
        """Return the results with their origin, and without the values of frames that were infinite before.

        All validations of a run then average the same frames, so a black frame's infinite PSNR cannot pick the best.
        """
        uncounted = {metric: set(keys) for metric, keys in state.uncounted.get(val_set.name, {}).items()}
        records = _counted(results.records, uncounted)
        alone = None if results.alone is None else _counted(results.alone, uncounted)
        origin = None
        if dist.is_main():
            origin = self._origin(state, val_set, weights_digest(self.model.inference_network.state_dict()))
        return replace(results, records=records, alone=alone, origin=origin)

    def _origin(self, state: ValidationState, val_set: LoadedSet, weights: str) -> Origin:
        origin = origin_of(val_set, self.model, weights, state.revisions.get(val_set.name, 0))
        uncounted = {metric: len(keys) for metric, keys in state.uncounted.get(val_set.name, {}).items()}
        return replace(origin, uncounted=uncounted)

    def _definitions(self, origin: Origin) -> dict[str, str]:
        """Return, by metric, what must stay the same for a best value to remain valid."""
        directions = {metric: "max" if self.higher_is_better(metric) else "min" for metric in self.model.metrics}
        return {metric: f"{origin.definition(metric)} {direction}" for metric, direction in directions.items()}

    def is_redefined(self, state: ValidationState) -> bool:
        """Return whether the metrics, the sets or the selection have changed since the last validation."""
        if not state.definitions or not self.sets:
            return False
        if state.best and (state.best.set, state.best.metric) != self.selection:
            return True
        return any(
            state.definitions.get(val_set.name) != self._definitions(self._origin(state, val_set, ""))
            or self._has_other_files(state, val_set)
            for val_set in self.sets
        )

    def evaluate_weights(self, state: ValidationState, weights: Mapping[str, Tensor]) -> dict[str, Results]:
        """Measure other weights on the selecting sets, by name; {} if they do not fit. Every process calls it."""
        network = self.model.inference_network
        if dist.any_process(_shapes(weights) != _shapes(network.state_dict())):
            return {}
        found = []
        with _swapped(network, weights):
            for val_set in self.selecting_sets:
                results = evaluate(network_of(self.model), val_set, with_alone=False)
                assert results is not None, "nothing stops it"
                found.append(self.comparable(state, val_set, results))
        return {results.name: results for results in self.with_mean(found)}

    # ---------------------------------------------------------------- before new results are compared

    def refresh(self, state: ValidationState, found: Sequence[Results]) -> Remeasured | None:
        """Drop outdated best values, and measure the best weights again if necessary. Every process calls it."""
        is_outdated = False
        if dist.is_main():
            self._drop_outdated_values(state, found)
            is_outdated = self._is_outdated(state)
        if not dist.any_process(is_outdated):
            return None
        return self._measure_again(state)

    def _drop_outdated_values(self, state: ValidationState, found: Sequence[Results]) -> None:
        for results in found:
            assert results.origin is not None, "rank 0 knows it"
            before = state.definitions.get(results.name, {})
            now = self._definitions(results.origin)
            state.definitions[results.name] = now
            bests = state.bests.get(results.name, {})
            for metric in list(bests):
                if before.get(metric, "") != now.get(metric):
                    log.info(
                        "%s: the earlier values of %s had another definition, or none was stored", results.name, metric
                    )
                    del bests[metric]

    def _is_outdated(self, state: ValidationState) -> bool:
        """Return whether the stored result no longer describes the file of the best weights."""
        checks_file = not self._file_checked
        self._file_checked = True
        if state.best is None:
            return self.file.exists()
        if state.best.set != self.selection.set or state.best.metric != self.selection.metric:
            return True
        if state.best.metric not in state.bests.get(self.selection.set, {}):  # dropped for its definition
            return True
        return checks_file and state.weights not in checkpoint_digests(self.file)

    def _measure_again(self, state: ValidationState) -> Remeasured | None:
        """Measure the file of the best weights, and store its value; without a finite value, drop the file."""
        set_name = self.selection.set
        metric = str(self.selection.metric)
        entries = checkpoint_entries(weights_of_rank_0(self.file))
        weights = entries.get("params", {})
        if self.model.inference_network is self.model.network_ema:
            weights = entries.get("params_ema") or weights
        step = dist.broadcast_json(step_of(self.file, state) if dist.is_main() and entries else None)
        found = {} if step is None else self.evaluate_weights(state, weights)
        results = found.get(set_name)

        bests = state.bests.setdefault(set_name, {})
        bests.pop(metric, None)
        if results is None or not math.isfinite(results.totals.get(metric, math.nan)):
            self.drop(state)
            return None
        value = results.totals[metric]
        log.info("the best weights, of step %d, were measured again: %s is %.4f on %s", step, metric, value, set_name)
        bests[metric] = BestValue(step, value)
        state.best = BestCheckpoint(step, set_name, metric, value)
        state.weights = results.origin.weights if results.origin else None
        return Remeasured(found, step)

    def drop(self, state: ValidationState) -> None:
        """Forget the best weights, and move their file aside."""
        state.best = None
        if dist.is_main() and self.file.exists():
            moved = self.file.rename(abandoned(self.folder) / self.file.name)
            log.info("%s: has no valid result of this run, and was moved to %s", self.file, moved)

    # ---------------------------------------------------------------- new results

    def update(self, state: ValidationState, found: Sequence[Results], step: int) -> None:
        """Record what has improved, save the weights if they are the best, and log a table; rank 0 calls it."""
        table = []
        for results in found:
            for metric, value in results.totals.items():
                selects = (results.name, metric) == self.selection
                bests = state.bests.setdefault(results.name, {})
                if selects:
                    self._update_checkpoint(state, results, metric, step)
                    if state.best:
                        bests[metric] = BestValue(state.best.step, state.best.value)
                elif self.direction(metric) is None:
                    bests.pop(metric, None)
                elif beats(value, bests.get(metric), higher=self.higher_is_better(metric)):
                    bests[metric] = BestValue(step, value)
                row = Best(results.name, metric, value, best=None, step=None, picks=selects)
                if metric in bests:
                    row = replace(row, best=bests[metric].value, step=bests[metric].step)
                table.append(row)
        self._warn_of_missing_value(next((row.now for row in table if row.picks), None))
        if table:
            log.debug("step %d\n%s", step, format_bests(table))
        if best := state.best:
            shown = f"{best.value:.{decimals_of([best.value])}f}"
            hint = "" if self._has_named_log else f". The table of each set is in {TRAIN_LOG}"
            self._has_named_log = True
            log.info("best so far: %s %s on %s, at step %d%s", best.metric, shown, best.set, best.step, hint)

    def _update_checkpoint(self, state: ValidationState, results: Results, metric: str, step: int) -> None:
        value = results.totals[metric]
        if not beats(value, state.best, higher=self.higher_is_better(metric)):
            return
        try:
            checkpoint.save_weights(self.folder, self.model, names.BEST_WEIGHTS)
        except OSError as error:  # not fatal here: logger.on_save_error applies to states
            log.warning("step %d: could not save the best weights; the earlier ones stay. %s", step, error)
            return
        state.best = BestCheckpoint(step, results.name, metric, value)
        state.weights = results.origin.weights if results.origin else None

    def _warn_of_missing_value(self, value: float | None) -> None:
        """Warn unless the selecting metric has a finite ``value``."""
        set_name, metric = self.selection
        if metric is None:
            return
        if value is None:
            advice = ""
            if metric in self.model.metrics and self.model.metrics[metric].needs_gt:
                advice = ". It needs GT: give the set dataroot_gt, or name another metric in val.best.metric"
            log.warning("no best checkpoint was saved: %s has no value on %s%s", metric, set_name, advice)
        elif not math.isfinite(value):
            log.warning("no best checkpoint was saved: %s is %s on %s", metric, value, set_name)


def name_of_mean(names: Sequence[str]) -> str:
    """Return the name of the mean of these sets in the logs; for one set its own name."""
    return names[0] if len(names) == 1 else f"mean({', '.join(names)})"


def mean_of_sets(found: Sequence[Results]) -> Results:
    """Return the mean of the totals of sets, for the metrics that all of them have."""
    totals = [results.totals for results in found]
    shared = [metric for metric in totals[0] if all(metric in of_set for of_set in totals)]
    means = {metric: sum(of_set[metric] for of_set in totals) / len(totals) for metric in shared}
    name = name_of_mean([results.name for results in found])
    origins = [results.origin for results in found if results.origin]  # only rank 0 knows them
    return Results(
        name=name,
        records=[Record(name, means)],
        definitions=found[0].definitions,
        higher_is_better=found[0].higher_is_better,
        origin=_joined(origins) if origins else None,
    )


def _joined(origins: Sequence[Origin]) -> Origin:
    """Return an origin in which the definition of a metric changes if it does on any of the sets."""
    first = origins[0]
    definitions = {metric: " ".join(origin.definition(metric) for origin in origins) for metric in first.definitions}
    return replace(first, definitions=definitions)


def note_infinite_values(state: ValidationState, results: Results) -> None:
    """Record the frames with an infinite value, unless no frame would be left to count."""
    for metric in results.totals:
        uncounted = set(state.uncounted.get(results.name, {}).get(metric, ()))
        counted = [record for record in results.records if metric in record.metrics and record.key not in uncounted]
        infinite = [record.key for record in counted if math.isinf(record.metrics[metric])]
        if 0 < len(infinite) < len(counted):
            state.uncounted.setdefault(results.name, {})[metric] = sorted([*uncounted, *infinite])
            log.info("%s: the run no longer counts %s of %s, which was infinite", results.name, metric, some(infinite))


def _counted(records: Sequence[Record], uncounted: Mapping[str, set[str]]) -> list[Record]:
    """Return the records without the finite values of the frames that are ``uncounted`` for a metric."""
    kept = []
    for record in records:
        counted = {
            metric: value
            for metric, value in record.metrics.items()
            if math.isinf(value) or record.key not in uncounted.get(metric, ())
        }
        kept.append(replace(record, metrics=counted))
    return kept


def _shapes(weights: Mapping[str, Tensor]) -> dict[str, tuple[int, ...]]:
    return {name: tuple(value.shape) for name, value in weights.items()}


@contextlib.contextmanager
def _swapped(network: nn.Module, weights: Mapping[str, Tensor]) -> Iterator[None]:
    """Give a network other weights within this block."""
    kept = {name: value.to("cpu", copy=True) for name, value in network.state_dict().items()}
    try:
        network.load_state_dict(weights)
        yield
    finally:
        network.load_state_dict(kept)
