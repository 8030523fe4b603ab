"""Validation during training: schedule, reports, and selection of the best weights."""

import functools
import json
import logging
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np

from vsr.config import Options
from vsr.engine import checkpoint
from vsr.engine.evaluate import EvaluationSet, evaluate, frame_writer, higher_is_better
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.reports.log import TrainLog, read_log
from vsr.engine.reports.measured import write_newest
from vsr.engine.reports.results import Best, format_bests
from vsr.engine.reports.summary import Results
from vsr.engine.run_folder import RunFolder
from vsr.models.restoration import OnFrame, RestorationModel
from vsr.processes import dist
from vsr.utils.devices import device_name
from vsr.utils.files import atomic_write

log = logging.getLogger(__name__)


@dataclass
class Validation:
    """Validates at the configured steps, keeps the best weights, and remembers the best values across a resume."""

    options: Options
    model: RestorationModel
    sets: Sequence[EvaluationSet]
    folder: RunFolder
    progress: TrainLog
    stop: StopRequest
    _unwritten: dict[str, Any] | None = None  # results that could not be stored
    _known: Mapping[str, Any] = field(default_factory=dict)  # current value of ``_memory``

    def due(self, step: int) -> bool:
        """Return whether the run validates after ``step``."""
        return should_validate(self.options, step)

    def with_state(self, step: int) -> None:
        """Write the model's results that belong to a training state."""
        self.write_more("last", step)

    def catch_up(self, start: int) -> None:
        """Validate now if the run was stopped between a state and its validation, or if val.val_at has step 0."""
        memory = self._memory()
        last = memory.get("step", -1)
        if last > start and dist.is_main():  # the run was rolled back to an earlier state
            self._remember({**memory, "step": start})
        if self.due(start) and last < start:
            self.run(start)

    def run(self, step: int) -> None:
        """Validate on every set; log, show and save the results. If the run is asked to stop, discard them."""
        found: list[Results] = []
        shown: dict[str, dict[str, np.ndarray]] = {}  # the first frame of each set, for TensorBoard and trackers
        on_frame = functools.partial(self._on_frame, step=step, shown=shown)
        for part, results in evaluate(self.model, self.sets, on_frame, stop=self.stop):
            found.append(results)
            log.info("step %d\n%s", step, results.table())
            values = {**results.totals, **self.model.compare(part.name, results.totals, results.baselines)}
            self.progress.write({"step": step, "val": part.name, **values})
            self.progress.scalars({f"val/{part.name}/{name}": value for name, value in values.items()}, step)
            for key, restored in shown[part.name].items():
                self._show(part, key, restored, step)
        if len(found) < len(self.sets):
            return
        memory = self._memory()
        if dist.is_main():
            self.progress.guarded("the values of each frame", self._write_newest, found, step, again=True)
            self._keep_best(memory, {results.name: results.totals for results in found}, step)
            self._remember({**memory, "step": step})
            if self._best_of_first().get("step") == step:
                self.write_more(f"best_{self._first()}", step)
        dist.barrier()

    def _write_newest(self, found: Sequence[Results], step: int) -> None:
        write_newest(self.folder.root / "validation", found, device=device_name(self.model.device), step=step)

    def write_more(self, name: str, step: int) -> None:
        """Let the model class write additional files beside the state or the weights of this step."""
        if self.sets and dist.is_main():
            self.progress.guarded("Results", self._write_more, name, step, again=True)

    def _write_more(self, name: str, step: int) -> None:
        dataset = next(part.dataset for part in self.sets if part.name == self._best_set())
        best = self._best_of_first().get("value")
        for tag, picture in self.model.write_results(self.folder.root, name, dataset, step=step, best=best).items():
            self.progress.image(tag, picture, step)

    def _first(self) -> str | None:
        """Return the name of the first metric."""
        return next(iter(self.model.metrics), None)

    def _best_of_first(self) -> Mapping[str, Any]:
        """Return {step, value} of the best value of the first metric, on the set that picks the best weights."""
        best: Mapping[str, Any] = self._known.get("bests", {}).get(self._best_set(), {}).get(self._first(), {})
        return best

    def _keep_best(self, memory: dict[str, Any], measured: Mapping[str, Mapping[str, float]], step: int) -> None:
        """Record in ``memory`` what has improved, keep the best weights, and log a table of best values."""
        picks = (self._best_set(), self.options.val.best.metric or self._first())
        bests, table = memory.setdefault("bests", {}), []
        for set_name, means in measured.items():
            for metric, value in means.items():
                known, better = bests.setdefault(set_name, {}), higher_is_better(self.options, self.model, metric)
                if _beats(value, known.get(metric), higher=better):
                    known[metric] = {"step": step, "value": value}
                best = known.get(metric, {"value": None, "step": None})
                table.append(
                    Best(set_name, metric, value, best["value"], best["step"], picks=(set_name, metric) == picks)
                )
        chosen = measured.get(picks[0], {}).get(str(picks[1]))
        if chosen is None:
            if picks[1] is not None:
                log.warning("no best checkpoint was saved: %s has no value on %s", *picks[::-1])
        else:
            before = memory.get("best")
            if before and (before["metric"], before.get("set", picks[0])) != picks[::-1]:
                before = None  # it belongs to another metric or set
            if _beats(chosen, before, higher=higher_is_better(self.options, self.model, str(picks[1]))):
                try:
                    checkpoint.save_weights(self.folder, self.model, checkpoint.BEST_WEIGHTS)
                    memory["best"] = {"step": step, "set": picks[0], "metric": picks[1], "value": chosen}
                except OSError as error:  # not fatal here: logger.on_save_error applies to states
                    log.warning("step %d: could not save the best weights; the earlier ones stay. %s", step, error)
        if table:
            log.info("step %d\n%s", step, format_bests(table))

    def _best_set(self) -> str:
        """Return the name of the set that selects the best weights."""
        key = self.options.val.best.set
        return next(val_set.name for val_set in self.sets if key in (None, val_set.key))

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

    def _memory_file(self) -> Path:
        return self.folder.root / "validation.json"

    def _remember(self, memory: dict[str, Any]) -> None:
        self._unwritten, self._known = None, memory
        try:
            with atomic_write(self._memory_file(), "w") as file:
                json.dump(memory, file)
        except OSError as error:
            self._unwritten = memory
            log.warning("could not store the validation results; validation will rerun after a restart: %s", error)

    def _logged(self) -> dict[str, Any]:
        """Return the memory from log.jsonl. Without any memory, worse weights would replace the best ones."""
        bests: dict[str, Any] = {}
        last = -1
        for entry in read_log(self.folder.root / "log.jsonl"):
            if not isinstance(entry.get("val"), str):
                continue
            last, known = entry["step"], bests.setdefault(entry["val"], {})
            for name in self.model.metrics:
                value = entry.get(name)
                higher = higher_is_better(self.options, self.model, name)
                if isinstance(value, float) and _beats(value, known.get(name), higher=higher):
                    known[name] = {"step": last, "value": value}
        if not bests:
            return {}
        picks = (self._best_set(), self.options.val.best.metric or self._first())
        best = bests.get(picks[0], {}).get(picks[1])
        chosen = {"best": {**best, "set": picks[0], "metric": picks[1]}} if best else {}
        return {"step": last, "bests": bests, **chosen}

    def _memory(self) -> dict[str, Any]:
        """Results of earlier validations of this run: the last step, and the best one; rank 0's on every process."""
        memory: dict[str, Any] = {}
        if self._unwritten is not None:
            memory = self._unwritten
        elif dist.is_main() and self._memory_file().is_file():
            try:
                memory = _checked(json.loads(self._memory_file().read_text(encoding="utf-8")))
            except (ValueError, OSError) as error:
                memory = self._logged()
                known = "the best values are taken from log.jsonl" if memory else "starting without a best checkpoint"
                log.warning("%s: could not be read, %s: %s", self._memory_file(), known, error)
        self._known = memory = dict(dist.broadcast_json(memory))
        return memory


def should_validate(options: Options, step: int) -> bool:
    """Return whether a run validates after ``step``; step 0 is before the first one."""
    assert options.train is not None
    val = options.val
    regular = step > 0 and val.val_freq is not None and step % val.val_freq == 0
    measured = any(key != "train" for key in options.datasets)
    return measured and (regular or step in val.val_at or step == options.train.total_iter)


def _checked(memory: Any) -> dict[str, Any]:
    """Return the stored results of earlier validations; raise ValueError if the content is anything else."""
    try:
        entries = [entry for metrics in memory.get("bests", {}).values() for entry in metrics.values()]
        if best := memory.get("best"):
            entries.append(best)
            str.lower(best["metric"])
        fits = all(type(entry["step"]) is int and type(entry["value"]) in (int, float) for entry in entries)
        fits = fits and type(memory.get("step", 0)) is int and isinstance(memory.get("best", {}), dict)
    except (AttributeError, KeyError, TypeError):
        fits = False
    if not fits:
        raise ValueError("expected stored validation results, got something else")
    found: dict[str, Any] = memory
    return found


def _beats(value: float, best: Mapping[str, Any] | None, *, higher: bool) -> bool:
    """Return whether ``value`` is better than the best one so far; NaN never is."""
    if math.isnan(value):
        return False
    return best is None or (value > best["value"] if higher else value < best["value"])
