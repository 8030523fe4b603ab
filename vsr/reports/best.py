"""The best values of a run, stored in ``validation.json``, and the checkpoints that its results belong to."""

import contextlib
import json
import logging
import math
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.reports.log import read_log
from vsr.reports.origin import read_origin, weights_digest
from vsr.weights.find import BEST_WEIGHTS, numbered_weights

log = logging.getLogger(__name__)

MEMORY = "validation.json"

# step: of the last validation; bests: {set: {metric: {step, value}}}; definitions: {set: {metric: definition}} of
# these; best: {step, set, metric, value} of net_g_best.pth; weights: its digest; uncounted: {set: {metric: [key]}};
# files: {set: inventory}; revisions: {set: how often its files have changed}; course: [[step, value]] of the
# metric that selects the best weights; course_of: its set, name and definition; stopped_at: step of an early stop
Memory = dict[str, Any]


def read_memory(root: Path) -> Memory:
    """Return the stored results of a run's validations; empty if it has none.

    Raises:
        ValueError, OSError: The file is damaged, or cannot be read.
    """
    if not (root / MEMORY).is_file():
        return {}
    memory: Memory = json.loads((root / MEMORY).read_text(encoding="utf-8"))
    try:
        entries = [entry for metrics in memory.get("bests", {}).values() for entry in metrics.values()]
        if best := memory.get("best"):
            entries.append(best)
            str.lower(best["metric"])
        tables = [table for name in ("definitions", "uncounted") for table in memory.get(name, {}).values()]
        tables += [memory.get(name, {}) for name in ("best", "files", "revisions")]
        fits = all(type(entry["step"]) is int and type(entry["value"]) in (int, float) for entry in entries)
        fits = fits and all(
            type(step) is int and type(value or 0.0) is float for step, value in memory.get("course", ())
        )
        fits = fits and type(memory.get("step", 0)) is int and all(isinstance(table, dict) for table in tables)
    except (AttributeError, KeyError, TypeError):
        fits = False
    if not fits:
        raise ValueError("expected stored validation results, got something else")
    return memory


def beats(value: float, best: Mapping[str, Any] | None, *, higher: bool) -> bool:
    """Return whether ``value`` is better than the best one so far; a value that is not finite never is."""
    if not math.isfinite(value):
        return False
    return best is None or (value > best["value"] if higher else value < best["value"])


def since_improvement(course: Sequence[Sequence[Any]], min_delta: float, *, higher: bool) -> int:
    """Return the number of validations after the last one that improved by more than ``min_delta``.

    ``course`` has their steps and values; None, for a value that is not finite, is no improvement.
    """
    count, record = 0, -math.inf
    for _, value in course:
        count += 1
        if value is not None and (signed := value if higher else -value) > record + min_delta:
            count, record = 0, signed
    return count


def stopped_early(root: Path, step: int) -> bool:
    """Return whether val.early_stop has finished the run in this folder at ``step``."""
    try:
        return read_memory(root).get("stopped_at") == step
    except (ValueError, OSError):
        return False


def checkpoint_entries(path: Path) -> dict[str, dict[str, Tensor]]:
    """Return ``params`` and ``params_ema`` of a run's checkpoint; empty if it is missing or has another form."""
    try:
        content = torch.load(path, map_location="cpu", weights_only=True)
        return {name: dict(content[name]) for name in ("params", "params_ema") if name in content}
    except Exception as error:  # torch.load raises many kinds
        log.debug("%s: is no checkpoint of a run: %s", path, error)
        return {}


def checkpoint_digests(path: Path) -> set[str]:
    """Return the digests of the trained and the averaged weights in a run's checkpoint."""
    return {weights_digest(weights) for weights in checkpoint_entries(path).values()}


def step_of(path: Path, memory: Memory | None = None) -> int | None:
    """Return the step of a checkpoint in a run folder; None if it is unknown. ``memory``: instead of the stored one."""
    if path.name != BEST_WEIGHTS:
        return next((step for step, file in numbered_weights(path.parent).items() if file.name == path.name), None)
    root, digests = path.absolute().parent.parent, checkpoint_digests(path)
    with contextlib.suppress(ValueError, OSError):
        memory = memory or read_memory(root)
    if memory and memory.get("best") and memory.get("weights") in (None, *digests):  # earlier versions stored no digest
        return int(memory["best"]["step"])
    origins = ((entry["step"], read_origin(entry.get("origin"))) for entry in read_log(root / "log.jsonl"))
    return next((int(step) for step, origin in origins if origin and origin.weights in digests), None)


@contextlib.contextmanager
def swapped(network: nn.Module, weights: Mapping[str, Tensor]) -> Iterator[None]:
    """Give a network other weights within this block."""
    kept = {name: value.to("cpu", copy=True) for name, value in network.state_dict().items()}
    try:
        network.load_state_dict(weights)
        yield
    finally:
        network.load_state_dict(kept)
