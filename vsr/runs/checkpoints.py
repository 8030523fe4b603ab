"""Read the checkpoints of a run, and find the steps that they belong to."""

import contextlib
import logging
from collections.abc import Collection
from pathlib import Path

import torch
from torch import Tensor

from vsr.runs.folder import numbered_weights, read_log, root_of
from vsr.runs.origin import read_origin, weights_digest
from vsr.runs.validations import ValidationState, read_state
from vsr.utils import names

log = logging.getLogger(__name__)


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


def step_of(path: Path, state: ValidationState | None = None) -> int | None:
    """Return the step of a checkpoint in a run folder; None if it is unknown. ``state``: instead of the stored one."""
    if path.name != names.BEST_WEIGHTS:
        return next((step for step, file in numbered_weights(path.parent).items() if file.name == path.name), None)
    root = root_of(path)
    digests = checkpoint_digests(path)
    with contextlib.suppress(ValueError, OSError):
        state = state or read_state(root)
    if state and state.best and state.weights in (None, *digests):
        return state.best.step
    return validated_step(root, digests)


def validated_step(root: Path, digests: Collection[str]) -> int | None:
    """Return the step at which a run has validated weights with one of these digests; None if it has not."""
    for entry in read_log(root / names.LOG):
        origin = read_origin(entry.get("origin"))
        if origin and origin.weights in digests:
            return int(entry["step"])
    return None
