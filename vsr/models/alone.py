"""Restore each frame as if it had no neighbours, and each view without the other one: ``val.compare_alone``."""

from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor

from vsr.interfaces import has_frames, spec_of
from vsr.interfaces.network_io import flows_among
from vsr.models.extra_inputs import is_image
from vsr.models.restoration import RestorationModel
from vsr.models.validation.inference_parts import Batch, OnDemand, Restorer
from vsr.weights.model_class import replaces

# A clip network gets this many copies of each frame, the length of a Vimeo-90K clip. With as many copies as the clip
# has frames, the time would grow with the square of the clip's length.
COPIES = 7


def check_alone(model: RestorationModel, sample: Batch, where: str) -> None:
    """Raise ValueError if val.compare_alone makes no sense for this model and a sample of the data set ``where``."""
    spec = spec_of(model.network_g)
    network = model.options.network_g.type
    if replaces(model, "restored"):
        reason = f"{model.options.model_type}, which runs its own validation"
    elif "interval" in sample:
        reason = "frame prediction, where no input is the frame itself"
    elif model.of_pairs:
        if getattr(model.network_g, "kind", None) == "stereo":
            return
        reason = f"{network}, which sees one view"
    elif spec.temporal == "image" or spec.num_frame == 1:
        reason = f"{network}, which sees one frame"
    elif sample["lq"].dim() != 4:
        reason = f"{where}, which has single images"
    else:
        return
    raise ValueError(f"val.compare_alone: expected false for {reason}, got true. Remove it.")


def describe_alone(model: Restorer) -> str:
    """Describe the input of the network in ``restore_alone``, for messages."""
    if model.of_pairs:
        return "the other view replaced by the view itself"
    replaced = "every neighbour replaced by the frame itself"
    if spec_of(model.network_g).temporal == "clip":
        return f"{replaced}, in a short clip of its copies"
    return replaced


def restore_alone(model: Restorer, batch: Batch) -> Tensor:
    """Restore a prepared batch of size 1 without neighbours. Extra inputs are repeated like LQ, and flows are zero."""
    entries = batch.data if isinstance(batch, OnDemand) else batch  # clips stay on the host
    if model.of_pairs:
        left = _restore(model, batch, _one_view(model, entries, 0)).chunk(2, 1)[0]
        right = _restore(model, batch, _one_view(model, entries, 1)).chunk(2, 1)[1]
        return torch.cat((left, right), 1)

    length = entries["lq"].shape[1]
    if "frames" not in entries:  # a window
        return _restore(model, batch, _one_frame(model, entries, length // 2, length))

    spec = spec_of(model.network_g)
    copies = spec.num_frame or COPIES
    frames = []
    for index in range(length):
        still = _one_frame(model, entries, index, copies)
        if spec.temporal == "window" and not replaces(model, "restore"):
            del still["frames"]  # one window is enough
        else:
            still["frames"] = [entries["frames"][index]] * copies
        restored = _restore(model, batch, still)
        middle = restored[:, copies // 2] if restored.dim() == 5 else restored
        frames.append(middle.to("cpu", copy=True))  # a view would keep all the copies in memory
    return torch.stack(frames, 1)


def _restore(model: Restorer, batch: Batch, entries: dict[str, Any]) -> Tensor:
    """Restore ``entries`` in place of those of ``batch``."""
    if not isinstance(batch, OnDemand):
        return model.restore_at_precision(entries)
    changed = OnDemand(entries)
    changed.device = batch.device
    return model.restore_at_precision(changed)


def _one_frame(model: Restorer, entries: Mapping[str, Any], index: int, copies: int) -> dict[str, Any]:
    """Return a batch whose clip consists of ``copies`` copies of frame ``index``."""
    lq = entries["lq"]
    still = dict(entries)
    for name, entry in entries.items():
        if isinstance(entry, Tensor) and has_frames(entry, lq, batched=True):
            still[name] = entry[:, index : index + 1].expand(-1, copies, -1, -1, -1).contiguous()
    for name in _flows(model, entries):
        flow = still[name]
        if flow.dim() == 6:  # between the frames of a clip
            still[name] = flow.new_zeros(len(flow), 2, copies - 1, *flow.shape[3:])
        else:
            still[name] = torch.zeros_like(flow)
    return still


def _one_view(model: Restorer, entries: Mapping[str, Any], view: int) -> dict[str, Any]:
    """Return a batch whose stereo pairs hold the same view twice. The channel layout is that of ``per_view``."""
    twice = dict(entries)
    for name, entry in entries.items():
        if is_image(entry, entries["lq"]) and entry.shape[1] % 2 == 0:
            twice[name] = entry.chunk(2, 1)[view].repeat(1, 2, 1, 1)
    return twice | {name: torch.zeros_like(entries[name]) for name in _flows(model, entries)}


def _flows(model: Restorer, entries: Mapping[str, Any]) -> list[str]:
    spec = spec_of(model.network_g)
    return flows_among({name: entries[name] for name in spec.extra_inputs if name in entries}, spec.flow_inputs)
