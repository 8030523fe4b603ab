"""Validation during training: schedule, reports, and selection of the best weights."""

import functools
import json
import logging
import math
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np
from torch import Tensor

from vsr.config import Options
from vsr.data.inventory import compare_inventories
from vsr.engine import checkpoint
from vsr.engine.evaluate import EvaluationSet, evaluate, frame_writer, higher_is_better
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.run_folder import RunFolder
from vsr.engine.states import abandoned
from vsr.models.restoration import OnFrame, RestorationModel
from vsr.processes import dist
from vsr.reports import best
from vsr.reports.best import Memory, beats
from vsr.reports.ema_lag import warn_of_lagging_average
from vsr.reports.log import TrainLog
from vsr.reports.measured import finite, write_newest
from vsr.reports.origin import Origin, weights_digest
from vsr.reports.results import Best, format_bests
from vsr.reports.summary import Results
from vsr.utils.devices import device_name
from vsr.utils.files import atomic_write
from vsr.utils.text import some

log = logging.getLogger(__name__)


@dataclass
class Validation:
    """Validates at the configured steps, keeps the best weights, and remembers the best values across a resume.

    A best value is valid for one definition and one file of weights. If either has changed, the best weights are
    measured again before they compete.
    """

    options: Options
    model: RestorationModel
    sets: Sequence[EvaluationSet]
    folder: RunFolder
    progress: TrainLog
    stop: StopRequest
    stopped_at: int | None = None  # step at which val.early_stop finishes the run; the same on all processes
    _unwritten: Memory | None = None  # results that could not be stored
    _known: Mapping[str, Any] = field(default_factory=dict)  # current value of ``_memory``
    _checked: bool = False  # whether this process has compared the file of the best weights with its digest

    def due(self, step: int) -> bool:
        """Return whether the run validates after ``step``."""
        return should_validate(self.options, step)

    def with_state(self, step: int) -> None:
        """Write the model's results that belong to a training state."""
        self.write_more("last", step)

    def catch_up(self, start: int) -> None:
        """Validate now if the validation of ``start`` was interrupted, or a finished run is measured in another way."""
        assert self.options.train is not None
        memory = self._memory()
        if start == 0 and not self.model.roll_backs:  # what is there comes from an attempt that saved no state
            self._drop_best(memory)
            memory = {}
        elif not self.sets and self._best_file.exists() and start < self.options.train.total_iter:
            log.warning("%s: is not updated without a validation set, but other commands prefer it", self._best_file)
        last, changed = memory.get("step", -1), False
        if last > start:  # the run was rolled back, or continues from an earlier state
            memory = {**memory, "step": start, "course": [e for e in memory.get("course", ()) if e[0] <= start]}
        memory = self._with_stop(memory, start)
        ended = start == self.options.train.total_iter or "stopped_at" in memory
        if dist.is_main():
            if memory != self._known:
                self._remember(memory)
            changed = ended and self._redefined(memory)
        if ended:
            dist.wait_for_all()
        if self.due(start) and dist.any_process(last < start or changed):
            self.run(start)
        else:
            self._agree_on_stop()

    def run(self, step: int) -> None:
        """Validate on every set; log, show and save the results. If the run is asked to stop, discard them."""
        assert self.options.train is not None
        memory, found = self._memory(), list[Results]()
        self._note_files(memory)
        shown: dict[str, dict[str, np.ndarray]] = {}  # the first frame of each set, for TensorBoard and trackers
        on_frame = functools.partial(self._on_frame, step=step, shown=shown)
        for part, results in evaluate(self.model, self.sets, on_frame, stop=self.stop):
            _note_infinite(memory, results)
            found.append(self._counted(memory, part, results))
            log.info("step %d\n%s", step, found[-1].table())
            for key, restored in shown[part.name].items():
                self._show(part, key, restored, step)
            dist.wait_for_all()  # rank 0 needs minutes for the fingerprint of large sets
        if self.model.inference_network is self.model.network_ema:
            warn_of_lagging_average(self.options.train.ema_decay, step, "validation has measured")
        if len(found) == len(self.sets):
            self._record(memory, found, step)

    def _record(self, memory: Memory, found: Sequence[Results], step: int) -> None:
        """Write the results of a complete validation, keep the best weights, and decide whether to stop early."""
        valid = not dist.is_main() or self._best_is_valid(memory, found)
        earlier = self._measure_best(memory) if dist.any_process(not valid) else None
        for results in found:
            values = {**results.totals, **self.model.compare(results.name, results.totals, results.baselines)}
            self.progress.scalars({f"val/{results.name}/{name}": value for name, value in values.items()}, step)
            again = {"best_again": _entry(*earlier)} if earlier and earlier[0].name == results.name else {}
            self.progress.write({**_entry(results, step), **values, **again})
        if dist.is_main():
            write = functools.partial(write_newest, device=device_name(self.model.device), step=step)
            self.progress.guarded("the values of each frame", write, self.folder.root / "validation", found, again=True)
            self._keep_best(memory, found, step)
            self._extend_course(memory, found, step)
            self._remember(self._with_stop({**memory, "step": step}, step))
            if self._best_of_first().get("step") == step:
                self.write_more(f"best_{self._first()}", step)
        self._agree_on_stop()

    # ---------------------------------------------------------------- early stopping

    def _extend_course(self, memory: Memory, found: Sequence[Results], step: int) -> None:
        """Record the value that selects the best weights; values of another definition are dropped."""
        name, metric = self._picks
        totals = next(results.totals for results in found if results.name == name)
        of = [name, metric, memory["definitions"][name].get(metric)]
        course = [entry for entry in memory.get("course", ()) if entry[0] < step and memory.get("course_of") == of]
        memory |= {"course_of": of, "course": [*course, [step, finite(totals[metric])]] if metric in totals else course}

    def _with_stop(self, memory: Memory, step: int) -> Memory:
        """Return ``memory`` with 'stopped_at' if and only if val.early_stop finishes the run after ``step``."""
        assert self.options.train is not None
        memory = {key: value for key, value in memory.items() if key != "stopped_at"}
        rule, course = self.options.val.early_stop, memory.get("course")
        if not (rule and self.sets and course) or course[-1][0] != step or not 0 < step < self.options.train.total_iter:
            return memory
        idle = best.since_improvement(course, rule.min_delta, higher=self._higher.get(str(self._picks[1]), True))
        return memory | {"stopped_at": step} if idle >= rule.patience else memory

    def _agree_on_stop(self) -> None:
        self.stopped_at = dist.broadcast_json(self._known.get("stopped_at"))
        if self.stopped_at and (rule := self.options.val.early_stop):
            log.info(
                "stopped early at step %d: %s on %s has not improved by more than %g in %d validations. To continue, "
                "raise val.early_stop.patience, or set val.early_stop=null",
                self.stopped_at, *self._picks[::-1], rule.min_delta, rule.patience,
            )  # fmt: skip

    # ---------------------------------------------------------------- definitions

    def _counted(self, memory: Memory, part: EvaluationSet, results: Results) -> Results:
        """Return the results with their origin, and without the values of frames that were infinite before.

        So all validations of a run are totals of the same frames: a black frame cannot select the best weights.
        """
        skipped = {name: set(keys) for name, keys in memory.get("uncounted", {}).get(part.name, {}).items()}
        records = [
            replace(r, metrics={n: v for n, v in r.metrics.items() if math.isinf(v) or r.key not in skipped.get(n, ())})
            for r in results.records
        ]
        digest = weights_digest(self.model.inference_network.state_dict()) if dist.is_main() else None
        return replace(results, records=records, origin=self._origin(memory, part, digest) if digest else None)

    def _origin(self, memory: Memory, part: EvaluationSet, weights: str) -> Origin:
        origin = part.origin(self.model, weights, memory.get("revisions", {}).get(part.name, 0))
        return replace(origin, uncounted={n: len(k) for n, k in memory.get("uncounted", {}).get(part.name, {}).items()})

    def _definitions(self, origin: Origin) -> dict[str, str]:
        """Return, by metric, what must stay the same for a best value to remain valid."""
        return {name: f"{origin.definition(name)} {'max' if up else 'min'}" for name, up in self._higher.items()}

    def _note_files(self, memory: Memory) -> None:
        """Count a revision of each set whose files have changed; its fingerprint only covers some of them."""
        files, revisions = memory.setdefault("files", {}), memory.setdefault("revisions", {})
        for part in self.sets:
            now = self.folder.data.get(part.key)
            if now and compare_inventories(files.get(part.name) or now, now):
                revisions[part.name] = revisions.get(part.name, 0) + 1
                memory.get("uncounted", {}).pop(part.name, None)
            files[part.name] = now

    def _redefined(self, memory: Memory) -> bool:
        """Return whether the last validation had other definitions, or the best weights another choice."""
        if "definitions" not in memory or not self.sets:  # earlier versions stored none
            return False
        now = {part.name: self._definitions(self._origin(memory, part, "")) for part in self.sets}
        chosen = memory.get("best")
        other = chosen and (chosen["set"], chosen["metric"]) != self._picks
        return bool(other) or any(memory["definitions"].get(name) != known for name, known in now.items())

    # ---------------------------------------------------------------- best weights

    @property
    def _higher(self) -> dict[str, bool]:
        return {name: higher_is_better(self.options, self.model, name) for name in self.model.metrics}

    @property
    def _picks(self) -> tuple[str, str | None]:
        """The names of the set and the metric that select the best weights."""
        return self._best_set().name, self.options.val.best.metric or self._first()

    @property
    def _best_file(self) -> Path:
        return self.folder.models / checkpoint.BEST_WEIGHTS

    def _best_is_valid(self, memory: Memory, found: Sequence[Results]) -> bool:
        """Drop outdated best values; return whether the stored one still describes the file of the best weights."""
        chosen = memory.get("best")
        valid = chosen is not None and (chosen.get("set"), chosen["metric"]) == self._picks
        for results in found:
            assert results.origin is not None
            name, known = results.name, memory.get("bests", {}).get(results.name, {})
            before = memory.setdefault("definitions", {}).get(name, {})
            now = memory["definitions"][name] = self._definitions(results.origin)
            for metric in [metric for metric in known if before.get(metric, "") != now.get(metric)]:
                log.warning("%s: the earlier values of %s had another definition, or none was stored", name, metric)
                valid = valid and (name, metric) != self._picks
                del known[metric]
        if valid and not self._checked:
            valid = memory.get("weights") in best.checkpoint_digests(self._best_file)
        self._checked = True
        return valid or (chosen is None and not self._best_file.exists())

    def _measure_best(self, memory: Memory) -> tuple[Results, int] | None:
        """Measure the file of the best weights, and store its value in ``memory``; return the results and its step."""
        part, network, metric = self._best_set(), self.model.inference_network, str(self._picks[1])
        entries = best.checkpoint_entries(self._best_file)
        weights = (network is self.model.network_ema and entries.get("params_ema")) or entries.get("params", {})
        step = dist.broadcast_json(best.step_of(self._best_file, memory) if dist.is_main() and entries else None)
        results = None
        if not dist.any_process(step is None or _shapes(weights) != _shapes(network.state_dict())):
            with best.swapped(network, weights):
                ((_, results),) = evaluate(self.model, [part], lambda _: None)
                results = self._counted(memory, part, results)
        known = memory.setdefault("bests", {}).setdefault(part.name, {})
        known.pop(metric, None)
        if results is None or not math.isfinite(value := results.totals.get(metric, math.nan)):
            self._drop_best(memory)
            return None
        log.info("the best weights, of step %d, were measured again: %s is %.4f on %s", step, metric, value, part.name)
        known[metric] = {"step": step, "value": value}
        memory["best"] = {**known[metric], "set": part.name, "metric": metric}
        memory["weights"] = results.origin and results.origin.weights
        return results, step

    def _drop_best(self, memory: Memory) -> None:
        """Forget the best weights, and move their file aside."""
        memory.pop("best", None)
        if dist.is_main() and self._best_file.exists():
            moved = self._best_file.rename(abandoned(self.folder) / self._best_file.name)
            log.warning("%s: has no valid result of this run, and was moved to %s", self._best_file, moved)

    def write_more(self, name: str, step: int) -> None:
        """Let the model class write additional files beside the state or the weights of this step."""
        if self.sets and dist.is_main():
            self.progress.guarded("Results", self._write_more, name, step, again=True)

    def _write_more(self, name: str, step: int) -> None:
        dataset, value = self._best_set().dataset, self._best_of_first().get("value")
        for tag, picture in self.model.write_results(self.folder.root, name, dataset, step=step, best=value).items():
            self.progress.image(tag, picture, step)

    def _first(self) -> str | None:
        """Return the name of the first metric."""
        return next(iter(self.model.metrics), None)

    def _best_of_first(self) -> Mapping[str, Any]:
        """Return {step, value} of the best value of the first metric, on the set that picks the best weights."""
        found: Mapping[str, Any] = self._known.get("bests", {}).get(self._best_set().name, {}).get(self._first(), {})
        return found

    def _keep_best(self, memory: Memory, found: Sequence[Results], step: int) -> None:
        """Record in ``memory`` what has improved, keep the best weights, and log a table of best values."""
        picks, bests, table = self._picks, memory.setdefault("bests", {}), []
        for results in found:
            for metric, value in results.totals.items():
                known, selects = bests.setdefault(results.name, {}), (results.name, metric) == picks
                before = memory.get("best") if selects else known.get(metric)
                if beats(value, before, higher=self._higher[metric]):
                    if not selects:
                        before = {"step": step, "value": value}
                    elif self._save_best(step):
                        before = memory["best"] = {"step": step, "set": results.name, "metric": metric, "value": value}
                        memory["weights"] = results.origin and results.origin.weights
                if before:
                    known[metric] = {"step": before["step"], "value": before["value"]}
                shown = before or {"value": None, "step": None}
                table.append(Best(results.name, metric, value, shown["value"], shown["step"], picks=selects))
        chosen = next((entry.now for entry in table if entry.picks), None)
        if picks[1] is not None and (chosen is None or not math.isfinite(chosen)):
            what = "has no value" if chosen is None else f"is {chosen}"
            log.warning("no best checkpoint was saved: %s %s on %s", picks[1], what, picks[0])
        if table:
            log.info("step %d\n%s", step, format_bests(table))

    def _save_best(self, step: int) -> bool:
        try:
            checkpoint.save_weights(self.folder, self.model, checkpoint.BEST_WEIGHTS)
        except OSError as error:  # not fatal here: logger.on_save_error applies to states
            log.warning("step %d: could not save the best weights; the earlier ones stay. %s", step, error)
            return False
        return True

    def _best_set(self) -> EvaluationSet:
        """Return the set that selects the best weights."""
        key = self.options.val.best.set
        return next(val_set for val_set in self.sets if key in (None, val_set.key))

    def _on_frame(self, part: EvaluationSet, *, step: int, shown: dict[str, dict[str, np.ndarray]]) -> OnFrame:
        """Return the function to call with each restored frame: it keeps rank 0's first one, and saves all if asked."""
        root = self.folder.visualization / part.name / str(step)
        save = frame_writer(root, self.options.val.suffix) if self.options.val.save_img else None
        wanted = self.progress.shows_pictures
        first = shown[part.name] = {}

        def on_frame(key: str, restored: np.ndarray) -> None:
            if wanted and not first:
                first[key] = restored
            if save:
                self.progress.guarded("a picture of validation", save, key, restored, again=True)

        return on_frame

    def _show(self, val_set: EvaluationSet, key: str, restored: np.ndarray, step: int) -> None:
        """Show a frame in TensorBoard and trackers: input upsampled, restored, ground truth, side by side."""
        images = val_set.pictures(self.model, key, restored)
        strip = np.concatenate([image for image in images if image is not None], axis=1)
        self.progress.image(f"val/{val_set.name}/{key} (input, restored, ground truth)", strip, step)

    def _remember(self, memory: Memory) -> None:
        self._unwritten, self._known = None, memory
        try:
            with atomic_write(self.folder.root / best.MEMORY, "w") as file:
                json.dump(memory, file)
        except OSError as error:
            self._unwritten = memory
            log.warning("could not store the validation results; validation will rerun after a restart: %s", error)

    def _memory(self) -> Memory:
        """Results of earlier validations of this run: the last step, and the best one; rank 0's on every process."""
        memory: Memory = {}
        if self._unwritten is not None:
            memory = self._unwritten
        elif dist.is_main():
            try:
                memory = best.read_memory(self.folder.root)
            except (ValueError, OSError) as error:
                log.warning("%s: ignored, as it could not be read: %s", self.folder.root / best.MEMORY, error)
        self._known = memory = dict(dist.broadcast_json(memory))
        return memory


def should_validate(options: Options, step: int) -> bool:
    """Return whether a run validates after ``step``; step 0 is before the first one."""
    assert options.train is not None
    val = options.val
    regular = step > 0 and val.val_freq is not None and step % val.val_freq == 0
    measured = any(key != "train" for key in options.datasets)
    return measured and (regular or step in val.val_at or step == options.train.total_iter)


def _note_infinite(memory: Memory, results: Results) -> None:
    """Record the frames with an infinite value, unless no frame would be left to count."""
    for metric in results.totals:
        known = set(memory.get("uncounted", {}).get(results.name, {}).get(metric, ()))
        values = {r.key: r.metrics[metric] for r in results.records if metric in r.metrics and r.key not in known}
        new = [key for key, value in values.items() if math.isinf(value)]
        if 0 < len(new) < len(values):
            memory.setdefault("uncounted", {}).setdefault(results.name, {})[metric] = sorted([*known, *new])
            log.warning("%s: the run no longer counts %s of %s, which was infinite", results.name, metric, some(new))


def _entry(results: Results, step: int) -> dict[str, Any]:
    """Return the line of log.jsonl for the results of a set."""
    totals = {name: finite(value) for name, value in results.totals.items()}
    return {"step": step, "val": results.name, **totals, "origin": results.origin and asdict(results.origin)}


def _shapes(weights: Mapping[str, Tensor]) -> dict[str, tuple[int, ...]]:
    return {name: tuple(value.shape) for name, value in weights.items()}
