"""Validation during training: when it runs, what it logs and stores, and when it stops a run early.

At its end, a run shows the PSNR of its input beside its own. A fine-tuning also measures the weights that it started
from, and ``log_verdict`` reports the gain.
"""

import functools
import logging
import math
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import numpy as np
import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.config.sections.datasets import validation_keys
from vsr.engine.evaluation.definitions import check_directions
from vsr.engine.evaluation.evaluate import evaluate, save_outputs
from vsr.engine.evaluation.frame_pictures import frame_writer, pictures_of
from vsr.engine.evaluation.methods import input_of, network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.machines.folders import collect_pictures, weights_of_rank_0
from vsr.engine.run_folder import RunFolder
from vsr.engine.validating.best_weights import BestWeights, Remeasured, note_infinite_values
from vsr.engine.validating.callback import Callback, Validated
from vsr.models.restoration import RestorationModel
from vsr.models.validation.inference_parts import OnFrame, meter_of, restore_and_measure
from vsr.processes import dist
from vsr.reports.costs import cost_to_store
from vsr.reports.measured import Cost, finite, write_newest
from vsr.reports.results import Results
from vsr.reports.tracking.log import TrainLog
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.validations import BestValue, StartValue, ValidationState, read_state, since_improvement, write_state
from vsr.runs.weights.of_run import definition_of_start, trades_metric_for_texture
from vsr.utils.devices import device_name
from vsr.utils.files import atomic_write
from vsr.utils.log_names import IN_LOG, apart_from
from vsr.utils.names import STARTING_WEIGHTS, VALIDATION, VALIDATION_STATE
from vsr.utils.records import totals
from vsr.utils.trash import remove

log = logging.getLogger(__name__)

_PSNR_TYPES = ("calculate_psnr", "calculate_psnr_left")


class Validation:
    """Validates at the configured steps, keeps the best weights, and stores its state for a resume. Start at ``run``.

    Every process constructs it and calls its methods; rank 0 writes.

    Attributes:
        stopped_at: The step at which val.early_stop or the callback finishes the run; the same on all processes.
    """

    def __init__(
        self,
        options: Options,
        model: RestorationModel,
        sets: Sequence[LoadedSet],
        folder: RunFolder,
        progress: TrainLog,
        stop: StopRequest,
        callback: Callback | None = None,
    ) -> None:
        self.options = options
        self.model = model
        self.sets = sets
        self.folder = folder
        self.progress = progress
        self.stop = stop
        self.callback = callback or Callback()
        self.stopped_at: int | None = None
        self._train = options.training
        self._best = BestWeights(model, sets, folder)
        self._state = ValidationState()  # as it was last read or stored
        self._is_unwritten = False  # True: storing it has failed, so the file is outdated
        self._newest: tuple[LoadedSet, Results] | None = None  # of the set that selects the best weights
        self._first_frames: dict[str, tuple[str, np.ndarray]] = {}  # key and picture by set, for TensorBoard
        self._explained: list[object] = []  # the column layouts that the log has already explained
        if options.val.metrics and options.datasets.keys() == {"train"}:
            log.info("val.metrics: nothing is measured, as there is no validation set. Add datasets.val")

    def due(self, step: int) -> bool:
        """Return whether the run validates after ``step``; step 0 is before the first one."""
        if not validation_keys(self.options.datasets):
            return False
        val = self.options.val
        last_step = self._train.total_iter
        if step == last_step or step in val.val_at:
            return True
        if step <= 0 or val.val_freq is None or step % val.val_freq != 0:
            return False
        if self._train.fraction is None:
            return True
        return last_step - step > val.val_freq / 10  # a scaled interval may end just before the last step

    def run(self, step: int) -> None:
        """Validate on every set; log, show and save the results. If the run is asked to stop, discard them."""
        state = self._load_state()
        self._best.note_changed_files(state)
        set_results = []
        for val_set in self.sets:
            results = self._run_on(val_set, state, step)
            if results is None:
                break
            set_results.append(results)
        if len(set_results) == len(self.sets):
            self._record(state, set_results, step)

    def _run_on(self, val_set: LoadedSet, state: ValidationState, step: int) -> Results | None:
        """Evaluate the network on one set, log its table and save its pictures; None if the run is asked to stop."""
        on_frame = self._on_frame(val_set, step)
        results = evaluate(network_of(self.model), val_set, on_frame, stop=self.stop, among=self.sets)
        if results is None:
            return None
        note_infinite_values(state, results)
        results = self._best.comparable(state, val_set, results)
        if val_set is self._best.selecting_set:
            self._newest = (val_set, results)
        self._log_table(results, step)

        self._show_first_frame(val_set, step)
        save_outputs(self.model, val_set, functools.partial(self._writer, step=step), stop=self.stop)
        collect_pictures(self.folder.root, required=False)
        dist.wait_for_all()  # rank 0 needs minutes for the fingerprint of large sets
        return results

    def _record(self, state: ValidationState, set_results: Sequence[Results], step: int) -> None:
        """Write the results of a complete validation, keep the best weights, and decide whether to stop early."""
        with_mean = self._best.with_mean(set_results)
        remeasured = self._best.refresh(state, with_mean)
        for results in set_results:
            self._log_totals(results, step, remeasured)
        for mean in with_mean[len(set_results) :]:  # not in log.jsonl, where `vsr table` would mistake it for a set
            self.progress.scalars({f"val/{mean.name}/{name}": value for name, value in mean.totals.items()}, step)
        if dist.is_main():
            self.progress.guarded("the values of each frame", self._write_frame_values, set_results, step, again=True)
            self._best.update(state, with_mean, step)
            self._extend_history(state, with_mean, step)
            state.step = step
            self._decide_stop(state, step)
            self._store_state(state)
            best = self._best_of_first_metric()
            if best and best.step == step:
                self.write_more(f"best_{self._best.first_metric}", step)
        self._ask_callback(state, set_results, step)
        self._agree_on_stop()

    def _ask_callback(self, state: ValidationState, set_results: Sequence[Results], step: int) -> None:
        """Call the callback, now that the results are stored, and record if it finishes the run."""
        metrics = {results.name: dict(results.totals) for results in set_results}
        if not self.callback.wants_stop(Validated(name=self.options.name, step=step, metrics=metrics)):
            return
        if step == 0:
            log.info("callback: has returned True before the first step; a run can finish only after one")
        elif dist.is_main() and step < self._train.total_iter:
            state.stopped_at = step
            state.by_callback = True
            self._store_state(state)

    # ---------------------------------------------------------------- start and end of a run

    def catch_up(self, start: int, *, keep: bool = False) -> None:
        """Validate step ``start`` if that was interrupted, or if the sets or metrics of a finished run have changed.

        With ``keep``, a run that a callback has finished continues.
        """
        state = self._load_state()
        stored = state.to_json()
        if start == 0 and not self.model.roll_backs:  # any stored results are from an attempt that saved no state
            self._best.drop(state)
            state = ValidationState()
            self._best.follow(state)
            self.progress.guarded("the starting weights", keep_starting_weights, self.model, self.folder.root)

        if self.sets:
            check_directions(self.model, self._best.selection.metric)

        was_interrupted = state.step is None or state.step < start
        if state.step is not None and state.step > start:  # the run was rolled back, or resumes from an earlier state
            state.step = start
            state.history = [(step, value) for step, value in state.history if step <= start]
        state.by_callback = state.by_callback and not keep
        self._decide_stop(state, start)
        if dist.is_main() and state.to_json() != stored:
            self._store_state(state)

        is_redefined = False
        if start == self._train.total_iter or state.stopped_at is not None:
            is_redefined = dist.is_main() and self._best.is_redefined(state)
            dist.wait_for_all()  # for the fingerprints
        if self.due(start) and dist.any_process(was_interrupted or is_redefined):
            self.run(start)
        else:
            self._agree_on_stop()

    def compare_with_input(self) -> None:
        """At the end of a run, log the PSNR of the enlarged input beside that of the last weights."""
        model = self.model
        if self._newest is None:
            return
        val_set, results = self._newest
        enlarged = input_of(model, val_set)
        kinds = {name: entry.metric.type for name, entry in self.options.val.metrics.items()}
        name = next((name for name in results.totals if kinds.get(name) in _PSNR_TYPES), None)
        is_shown = results.baseline is not None  # each validation has shown the baseline
        if enlarged is None or name is None or is_shown:
            return

        meter = replace(meter_of(model), metrics={name: model.metrics[name]})  # other metrics may take minutes
        try:
            if not val_set.compares_input(model):  # LQ has other bands than GT
                return
            with val_set.batches(model, f"{val_set.name}, input", stop=self.stop) as batches:
                records = restore_and_measure(model, batches, restore=enlarged.restore, meter=meter)
        except Exception as error:  # whatever a user's classes raise: the run is complete, and must not fail now
            log.info("could not compare the last weights with the input: %s", error)
            return
        if not self.stop.asked():
            log.info(
                "%s on %s: %.2f dB with the last weights, and %.2f dB with %s",
                name, val_set.name, results.totals[name], totals(records, [name]).get(name, math.nan),
                "bicubic upsampling" if model.enlarges > 1 else "the input itself",
            )  # fmt: skip

    def compare_with_start(self) -> None:
        """At the end of a fine-tuning, compare its weights with those that it started from."""
        if self.options.path.pretrain_network_g is None or not self.sets:
            return
        state = self._load_state()
        if measure_start(self._best, state) and dist.is_main():
            self._store_state(state)
            log_verdict(self._best, state)

    # ---------------------------------------------------------------- early stopping

    def _extend_history(self, state: ValidationState, set_results: Sequence[Results], step: int) -> None:
        """Record the value that selects the best weights; values of another definition are dropped."""
        set_name, metric = self._best.selection
        history_of = [set_name, metric, state.definitions[set_name].get(str(metric))]
        if state.history_of != history_of:
            state.history = []
        state.history_of = history_of
        state.history = [(earlier, value) for earlier, value in state.history if earlier < step]
        totals = next(results.totals for results in set_results if results.name == set_name)
        if metric in totals:
            state.history.append((step, finite(totals[metric])))

    def _decide_stop(self, state: ValidationState, step: int) -> None:
        """Record whether the run finishes after ``step``. A callback's request to stop there takes precedence."""
        state.by_callback = state.by_callback and state.stopped_at == step
        state.stopped_at = step if state.by_callback else self._early_stop(state, step)

    def _early_stop(self, state: ValidationState, step: int) -> int | None:
        """Return ``step`` if val.early_stop finishes the run after it, and else None."""
        rule = self.options.val.early_stop
        if rule is None or not self.sets or not 0 < step < self._train.total_iter:
            return None
        metric = self._best.selection.metric
        if metric is None or not state.history or state.history[-1][0] != step:
            return None
        idle = since_improvement(state.history, rule.min_delta, higher=self._best.higher_is_better(metric))
        thaw = self._train.freeze.until if self._train.freeze else None
        if thaw and state.stopped_at != step:  # count patience from the unfreezing; a finished run stays finished
            idle = min(idle, sum(validated >= thaw for validated, _ in state.history))
        return step if idle >= rule.patience else None

    def _agree_on_stop(self) -> None:
        self.stopped_at = dist.broadcast_json(self._state.stopped_at)
        rule = self.options.val.early_stop
        if self.stopped_at and self._state.by_callback:
            log.info(
                "stopped early at step %d by a callback. To continue, add --keep, or keep=True in Python",
                self.stopped_at,
            )
        elif self.stopped_at and rule:
            set_name, metric = self._best.selection
            log.info(
                "stopped early at step %d: %s on %s has not improved by more than %g in %d validations. To continue, "
                "raise val.early_stop.patience, or set val.early_stop=null",
                self.stopped_at, metric, set_name, rule.min_delta, rule.patience,
            )  # fmt: skip

    # ---------------------------------------------------------------- logs and pictures

    def _log_table(self, results: Results, step: int) -> None:
        """Print the totals of a set, and write its table to the log file. Only the first table explains its columns."""
        log.info("step %d  %s", step, results.line())
        columns = (dict(results.definitions), None if results.baseline is None else results.beside)
        log.debug("step %d\n%s", step, results.table(explained=columns not in self._explained))
        if columns not in self._explained:
            self._explained.append(columns)

    def _log_totals(self, results: Results, step: int, remeasured: Remeasured | None) -> None:
        """Write the totals of a set to log.jsonl and the trackers."""
        alone = {f"{name}_alone": value for name, value in results.totals_alone.items()}
        values = results.totals | apart_from(results.totals, alone)
        values |= apart_from(values, self.model.compare(results.name, results.totals, results.baselines))
        self.progress.scalars({f"val/{results.name}/{name}": value for name, value in values.items()}, step)
        entry = _log_entry(results, step, values)
        if remeasured and results.name in remeasured.results:
            again = remeasured.results[results.name]
            entry["best_again"] = _log_entry(again, remeasured.step, again.totals)
        self.progress.write(entry)

    def _write_frame_values(self, set_results: Sequence[Results], step: int) -> None:
        device = device_name(self.model.device)
        write_newest(self.folder.root / VALIDATION, set_results, device=device, step=step, cost=self._cost)

    @functools.cached_property
    def _cost(self) -> Cost:
        return cost_to_store(self.options.network_g.as_option(), self.model.network_g)

    def _on_frame(self, val_set: LoadedSet, step: int) -> OnFrame | None:
        """Return the callback for each restored frame. It keeps the first for TensorBoard, and saves all if asked."""
        self._first_frames.pop(val_set.name, None)
        save = None
        if self.options.val.save_img:
            save = self._writer(val_set.name, step=step, val_set=val_set)
        if not (save or self.progress.shows_pictures):
            return None

        def on_frame(key: str, restored: np.ndarray) -> None:
            if self.progress.shows_pictures:
                self._first_frames.setdefault(val_set.name, (key, restored))
            if save:
                save(key, restored)

        return on_frame

    def _writer(self, name: str, *, step: int, val_set: LoadedSet | None = None) -> OnFrame:
        """Return a function that saves pictures in visualization/NAME/STEP; a failure does not stop the run."""
        write = frame_writer(self.folder.visualization / name / str(step), self.options.val.suffix, val_set)
        return lambda key, picture: self.progress.guarded("a picture of validation", write, key, picture, again=True)

    def _show_first_frame(self, val_set: LoadedSet, step: int) -> None:
        """Show a frame in TensorBoard and trackers: input upsampled, restored, ground truth, side by side."""
        if val_set.name not in self._first_frames:
            return
        key, restored = self._first_frames.pop(val_set.name)
        pictures = [picture for picture in pictures_of(val_set, self.model, key, restored) if picture is not None]
        tag = f"val/{val_set.name}/{key} (input, restored, ground truth)"
        self.progress.image(tag, np.concatenate(pictures, axis=1), step)

    # ---------------------------------------------------------------- further results of the model class

    def write_more(self, name: str, step: int) -> None:
        """Let the model class write additional files beside the state or the weights of this step."""
        if self.sets and dist.is_main():
            self.progress.guarded("Results", self._write_more, name, step, again=True)

    def _write_more(self, name: str, step: int) -> None:
        dataset = self._best.selecting_set.dataset
        best = self._best_of_first_metric()
        pictures = self.model.write_results(
            self.folder.root, name, dataset, step=step, best=best.value if best else None
        )
        for tag, picture in pictures.items():
            self.progress.image(tag, picture, step)

    def _best_of_first_metric(self) -> BestValue | None:
        """Return the best value of the first metric, on the set that selects the best weights."""
        bests = self._state.bests.get(self._best.selection.set, {})
        return bests.get(str(self._best.first_metric))

    # ---------------------------------------------------------------- the stored state

    def _store_state(self, state: ValidationState) -> None:
        self._state = state
        self._is_unwritten = False
        try:
            write_state(self.folder.root, state)
        except OSError as error:
            self._is_unwritten = True
            log.warning("could not store the validation results; validation will rerun after a restart: %s", error)

    def _load_state(self) -> ValidationState:
        """Return the results of this run's earlier validations; rank 0's on every process."""
        if dist.is_main() and not self._is_unwritten:
            try:
                self._state = read_state(self.folder.root)
            except (ValueError, OSError) as error:
                log.warning("%s: ignored, as it could not be read: %s", self.folder.root / VALIDATION_STATE, error)
                self._state = ValidationState()
        self._state = ValidationState.from_json(dist.broadcast_json(self._state.to_json()))
        self._best.follow(self._state)
        return self._state


def _log_entry(results: Results, step: int, values: Mapping[str, float]) -> dict[str, Any]:
    """Return the line of log.jsonl for these values of a set."""
    totals = {IN_LOG.stored(name): finite(value) for name, value in values.items()}
    origin = asdict(results.origin) if results.origin else None
    return {"step": step, "val": results.name, **totals, "origin": origin}


def keep_starting_weights(model: RestorationModel, root: Path) -> None:
    """Before the first step, save the weights of a run that starts from a checkpoint and has a validation set.

    The run needs a copy, since path.pretrain_network_g may be replaced or deleted before the run ends.
    """
    if not dist.is_main():
        return
    remove(root / STARTING_WEIGHTS)  # left by an attempt that saved no state
    options = model.options
    if options.path.pretrain_network_g is None or not validation_keys(options.datasets):
        return
    weights = {name: value.cpu() for name, value in model.inference_network.state_dict().items()}
    with atomic_write(root / STARTING_WEIGHTS, "wb") as file:
        torch.save({"params": weights}, file)


def measure_start(best: BestWeights, state: ValidationState) -> bool:
    """Set ``state.start`` by the present definition of the selecting metric; return whether it has a value.

    Every process calls it.
    """
    set_name, metric = best.selection
    if metric is None or not state.history or best.direction(metric) is None:
        return False
    definition = definition_of_start(state)
    if state.start is not None and state.start.definition == definition:
        return True
    log.info("measuring the weights that the run started from, on %s", set_name)
    weights = checkpoint_entries(weights_of_rank_0(best.folder.root / STARTING_WEIGHTS)).get("params", {})
    results = best.evaluate_weights(state, weights).get(set_name)
    if results is None:
        log.info("no verdict: the run has no %s", STARTING_WEIGHTS)
        return False
    value = results.totals.get(metric, math.nan)
    if not math.isfinite(value):
        log.info("no verdict: %s of the weights that the run started from is %s", metric, value)
        return False
    state.start = StartValue(definition, value)
    return True


def log_verdict(best: BestWeights, state: ValidationState) -> None:
    """Log how the best and the last weights compare with ``state.start``."""
    assert state.start is not None
    set_name, metric = best.selection
    higher_is_better = best.higher_is_better(str(metric))
    start = state.start.value
    last_step, last_value = state.history[-1]

    parts = [f"{start:.4f} with the starting weights"]
    if state.best:
        parts.append(f"{_with_gain(state.best.value, start)} with the best weights, of step {state.best.step}")
    if state.best is None or state.best.step != last_step:
        parts.append(f"{_with_gain(last_value, start)} with the last weights, of step {last_step}")
    direction = "higher" if higher_is_better else "lower"
    text = f"verdict: {metric} on {set_name} ({direction} is better) is {'; '.join(parts)}"
    if not best.model.options.path.strict_load_g:
        text += ". Tensors that the checkpoint lacked were untrained at the start"

    if trades_metric_for_texture(to_data(best.model.options), metric):
        text += ". This run trades such metrics for texture, so other commands use the last weights"
    log.info("%s", text)


def _with_gain(value: float | None, start: float) -> str:
    if value is None:
        return "not finite"
    return f"{value:.4f} ({value - start:+.4f})"
