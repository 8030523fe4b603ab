"""How far a run has come, and whether it is finished. Start at ``status_of``."""

import zipfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.runs.budget import read_budget
from vsr.runs.folder import by_step, numbered_weights, read_log, read_options
from vsr.runs.validations import ValidationState, read_state_or_empty
from vsr.utils import names
from vsr.utils.files import read_json


@dataclass(frozen=True, kw_only=True)
class Status:
    """The progress of a training run.

    Args:
        step: The step of the newest checkpoint; in a folder without checkpoints, the newest logged one. None: it has
            neither.
        last_step: The step with which the run finishes, unless val.early_stop ends it; None: unknown.
        awaits_validation: The run has a validation set, and has not validated ``step``.
        stopped_early: val.early_stop or a callback has ended it at ``step``.
        stopped_by_callback: It was a callback.
        diverged: Whether the run has ended because its values were no longer finite.
    """

    step: int | None
    last_step: int | None
    awaits_validation: bool
    stopped_early: bool
    stopped_by_callback: bool = False
    diverged: bool = False

    @property
    def finished(self) -> bool:
        """Whether the run has saved and validated its last step, or has stopped early."""
        if self.step is None:
            return False
        if self.stopped_early:
            return True
        return self.step >= (self.last_step or 0) and not self.awaits_validation and not self.diverged

    @property
    def why_unfinished(self) -> str:
        """The reason for a message: 'it is unfinished (20 of 30 steps)', or 'it has diverged'."""
        if self.diverged:
            return "it has diverged"
        of_total = f" of {self.last_step:,}" if self.last_step else ""
        return f"it is unfinished ({self.step or 0:,}{of_total} steps)"


def status_of(root: Path, options: Options | None = None, *, last_step: int | None = None) -> Status:
    """Return the status of the run in a folder, which may be missing, or a copy of the logs alone.

    Args:
        options: The options of the run. They name its sets, and its length if the folder does not.
        last_step: The step that the caller asks for; None: the one that the run was last started with.
    """
    started = read_options(root)
    asked = to_data(options) if options else started
    validation = read_state_or_empty(root)

    states = by_step(root / names.STATES)
    if states and (root / names.BUDGET).exists():
        complete = [step for step, state in states.items() if names.description_of(state).exists()]
        step = max(complete, default=None)
        validated = validation.step
    else:
        step, validated = _progress_without_records(root, validation)

    sets = asked.get("datasets") or {}
    has_sets = any(key != "train" and not (section or {}).get("test_only") for key, section in sets.items())
    is_validated = validated is not None and validated >= (step or 0)
    stopped_early = step is not None and validation.stopped_at == step
    return Status(
        step=step,
        last_step=last_step or _last_step(root, started or asked, step),
        awaits_validation=has_sets and not is_validated,
        stopped_early=stopped_early,
        stopped_by_callback=stopped_early and validation.by_callback,
        diverged=(root / names.DIVERGED).exists(),
    )


def missing_files(root: Path) -> list[str]:
    """Return the files of a run that are missing or truncated, judging by its other files, as after a partial copy.

    Training states are not checked, because a result does not need them and users often delete them.
    """
    validation = read_state_or_empty(root)
    entries = list(read_log(root / names.LOG))
    validated = [entry["step"] for entry in entries if "val" in entry]
    models = root / names.MODELS
    saved = [step for step, state in by_step(root / names.STATES).items() if names.description_of(state).exists()]
    saved += numbered_weights(models)
    last_step = _last_step(root, read_options(root), max(saved, default=None))
    if last_step is not None and last_step in (validation.step, *validated[-1:]):  # it is saved before it is validated
        saved.append(last_step)

    weights = [names.BEST_WEIGHTS] if validation.best else []
    if saved:
        weights.append(names.weights_name(max(saved)))
    missing = [f"{names.MODELS}/{name}" for name in weights if not zipfile.is_zipfile(models / name)]
    lacks_validations = validation.step is not None and validation.step > max(validated, default=-1)
    lacks_end = last_step in saved and all(entry["step"] != last_step for entry in entries)  # the last step is logged
    if lacks_validations or lacks_end:
        missing.append(names.LOG)
    if validated and not (root / names.VALIDATION_STATE).is_file():
        missing.append(names.VALIDATION_STATE)
    return missing


def _progress_without_records(root: Path, validation: ValidationState) -> tuple[int | None, int | None]:
    """Return the newest saved step and the newest validated step, inferred from the checkpoints and the log.

    This serves runs of BasicSR, runs without budget.json or training states, and copies of only the logs.
    """
    logged = validated = None
    for entry in read_log(root / names.LOG):
        logged = entry["step"]
        if entry.get("val") is not None:
            validated = logged
    step = max(numbered_weights(root / names.MODELS), default=logged)
    if (root / names.MODELS / names.weights_name(names.LATEST)).exists():  # written after the last validation
        return step, step
    return step, validated if validation.step is None else validation.step


def _last_step(root: Path, options: Mapping[str, Any], step: int | None) -> int | None:
    if budget := read_budget(root):
        return budget.last_step
    # Without budget.json, only the .json file beside a training state has the scaled number of steps.
    train = options.get("train") or {}
    total = train.get("total_iter")
    if train.get("scale_iterations"):
        state = root / names.STATES / names.state_name(step or 0)
        total = read_json(names.description_of(state), dict).get("total")
    return total if type(total) is int else None
