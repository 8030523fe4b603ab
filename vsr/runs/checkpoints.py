"""Read the checkpoints of a run, and find their digests (hashes) and their steps."""

import contextlib
import hashlib
import logging
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from vsr.runs.folder import is_of_run, numbered_weights, read_log, root_of
from vsr.runs.origin import DIGITS, digest_of, read_origin
from vsr.runs.record import NO_WEIGHTS, Start, read_record
from vsr.runs.status import status_of
from vsr.runs.validations import ValidationState, read_state
from vsr.utils import names
from vsr.utils.files import sha256
from vsr.utils.tensor_bytes import tensor_bytes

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
    """Return the step of a run's checkpoint, or None if unknown. ``state`` replaces the stored validation state."""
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


def weights_digest(weights: Mapping[str, Any]) -> str:
    """Return a digest of the tensors' shapes and values, which is the same in every file format and naming scheme."""
    digests = []
    for _, tensor, content in tensor_bytes(weights):
        digest = hashlib.sha256(str(tuple(tensor.shape)).encode())
        digest.update(content)
        digests.append(digest.hexdigest())
    return digest_of(sorted(digests))


def start_of(weights: Path | None) -> Start | None:
    """Describe the initial weights of a run; ``weights`` None means random. Return None if the path is not a file."""
    if weights is None:
        return Start(digest=NO_WEIGHTS)
    if not weights.is_file():
        return None
    # Hash the tensors if the format allows it, because two files with the same weights may differ in their bytes.
    digests = checkpoint_digests(weights)
    digest = digest_of(sorted(digests)) if digests else sha256(weights)[:DIGITS]
    if not is_of_run(weights):
        return Start(digest=digest)
    return Start(digest=digest, run=read_record(root_of(weights)), cut_at=_cut_at(weights))


def _cut_at(weights: Path) -> int | None:
    """Return the step of a run's checkpoint, unless it is the best or the last one of a finished run."""
    root = root_of(weights)
    status = status_of(root)
    steps = {path.name: step for step, path in numbered_weights(root / names.MODELS).items()}
    step = steps.get(weights.name, status.step)
    return None if status.finished and step == status.step else step
