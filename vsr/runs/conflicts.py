"""Find the differences that prevent a stored run from resuming, and format them for messages."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from vsr.config.traits import keys_that_decide, trait_at
from vsr.runs.differences import Difference, differences
from vsr.runs.record import TRAINING, Record
from vsr.runs.source import changed_lines, read_copy
from vsr.utils import names
from vsr.utils.source_files import Files, module_of

BUDGET_KEYS = keys_that_decide("budget")
# These options only decide how the samples of a step are split into batches.
SHARING_A_STEP = ("datasets.train.batch_size_per_gpu", "train.accumulate", "train.fit_batch")
EARLY_STOP = "val.early_stop"


def conflicts(before: Record, now: Record, reached: int, *, finished: bool) -> list[Difference]:
    """Return the differences that prevent a run at step ``reached`` from resuming with the record ``now``.

    A new length counts only if it is below ``reached``, drops the budget, or would have stopped a finished run sooner.

    Args:
        finished: The run has finished under its earlier options.
    """
    return min((_conflicts(version, now, reached, finished) for version in before.versions), key=len)


def _conflicts(before: Record, now: Record, reached: int, finished: bool) -> list[Difference]:
    found = differences(before, now, TRAINING)
    if before.samples and before.samples == now.samples:
        found = [each for each in found if each.key not in SHARING_A_STEP]
    of_length = [each for each in found if is_of_length(each, before, now)]
    takes_steps_back = now.steps is not None and now.steps < reached
    stated = [each.now for each in of_length if each.key in (*BUDGET_KEYS, "train.total_iter")]
    has_forgotten_budget = bool(stated) and not any(stated) and not (now.steps and now.steps == before.steps)
    would_have_stopped = finished and stops_sooner(now.options, before.options)
    if takes_steps_back or has_forgotten_budget or would_have_stopped:
        return found
    return [each for each in found if each not in of_length]


def is_of_length(change: Difference, before: Record, now: Record) -> bool:
    """Return whether a difference only changes the run's length, including the scheduler's steps if total_iter grew."""
    if change.affects == "length" or change.key in BUDGET_KEYS:
        return True
    old, new = ((each.options.get("train") or {}).get("total_iter", 0) for each in (before, now))
    return new > old and change.key.startswith("train.scheduler.") and bool(trait_at(change.key, now.options).steps)


def stops_sooner(options: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Return whether val.early_stop in ``options`` can stop a run earlier than val.early_stop in ``other``."""
    rule, other_rule = ((each.get("val") or {}).get("early_stop") for each in (options, other))
    if rule is None or other_rule is None:
        return rule is not None and bool(other)
    return bool(rule["patience"] < other_rule["patience"] or rule["min_delta"] > other_rule["min_delta"])


def edits_before_test(test: Record, trained: Record) -> list[Difference]:
    """Return the differences between the code of the test and the code in the record of the training."""
    return differences(trained, Record(options={}, source=test.source, version=test.version))


def described(changes: Sequence[object]) -> str:
    """Return differences in one line."""
    return "; ".join(map(str, changes))


def lines_of(changes: Sequence[Difference], before: Path | Files, now: Files, indent: str = "  ") -> str:
    """Return the edited lines behind these differences, each after a line break; ``before`` may be a run folder."""
    modules = {label.rpartition(".")[0] for change in changes for label in change.definitions}
    if not modules and not any(change.part == "output" for change in changes):
        return ""
    edited = {file: text for file, text in now.items() if not modules or module_of(file) in modules}
    return changed_lines(read_copy(before / names.SOURCE) if isinstance(before, Path) else before, edited, indent)
