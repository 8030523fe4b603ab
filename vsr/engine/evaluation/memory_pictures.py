"""val.draw_memory: pictures of what the memory of a MemoryEDVR reads, for some samples of a set."""

import math
from collections.abc import Iterator
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.utils.data import default_collate

from vsr.engine.evaluation.frame_pictures import to_show
from vsr.engine.evaluation.sets import LoadedSet
from vsr.interfaces.network_spec import spec_of
from vsr.models.restoration import RestorationModel
from vsr.models.validation.weight_pictures import arrow_picture, drawn_indices, slot_pictures
from vsr.utils.levels import to_levels

SIDE = 64  # the side of the centre crop of the feature map that is drawn
PANEL_WIDTH = 384  # the minimum width of a panel, in pixels


def memory_pictures(eval_set: LoadedSet, model: RestorationModel) -> Iterator[tuple[str, np.ndarray]]:
    """Yield (key, picture) for samples spread evenly over the set. For a clip, the first window is drawn.

    Raises:
        ValueError: The network has no memory that can be drawn.
    """
    memory = _memory_of(model)
    center_index = spec_of(model.network_g).center_frame_idx
    for index in drawn_indices(len(eval_set.dataset), model.options.val.draw_memory):
        with torch.no_grad(), model.uncompiled():
            window = _middle(_window(eval_set, model, index), model)
            weights = _weights(model.inference_network, memory, window)
        center = to_levels(window[0, window.shape[1] // 2 if center_index is None else center_index], 8)
        yield eval_set.dataset.keys[index], _picture(weights[0], to_show(center, model.options), memory.slots)


def _memory_of(model: RestorationModel) -> Any:
    network = model.inference_network
    memories = [layer for layer in network.modules() if hasattr(layer, "look_up")]
    if not memories or spec_of(network).extra_inputs:
        raise ValueError(
            "val.draw_memory: expected a MemoryEDVR with a memory and without extra inputs, "
            f"got {model.options.network_g.type} of another kind. Set it to 0."
        )
    return memories[0]


def _window(eval_set: LoadedSet, model: RestorationModel, index: int) -> Tensor:
    """Return the LQ window (1, t, c, h, w) of a sample. A clip that is too short repeats its last frame."""
    length = spec_of(model.network_g).num_frame or 1
    if eval_set.reads_by_frame(model):
        available = len(eval_set.dataset.clips.clips[index])
        samples = [eval_set.dataset.frame(index, frame) for frame in range(min(length, available))]
    else:
        samples = [eval_set.dataset[index]]
    frames = torch.cat([model.prepare(default_collate([sample]))["lq"] for sample in samples], 1)
    return frames[:, [min(frame, frames.shape[1] - 1) for frame in range(length)]]


def _middle(window: Tensor, model: RestorationModel) -> Tensor:
    """Crop a window to a size that the network takes, and that needs no tiles."""
    spec = spec_of(model.network_g)
    largest = SIDE * 4 // model.enlarges  # with hr_in, the features have a quarter of the size of the frames
    for axis in (-2, -1):
        length = window.shape[axis]
        side = min(length, largest) // spec.size_multiple * spec.size_multiple
        window = window.narrow(axis, (length - side) // 2, side)
    return window


def _weights(network: nn.Module, memory: Any, window: Tensor) -> Tensor:
    """Run the network, and repeat its memory look-up to get the attention weights."""
    calls = []
    with memory.register_forward_pre_hook(lambda _, arguments: calls.append(arguments)):
        network.eval()(window)
    _, query, slots = calls[0]
    weights: Tensor = memory.look_up(query, slots)[1]
    return weights


def _picture(weights: Tensor, center: np.ndarray, slots: list[int]) -> np.ndarray:
    """Draw a column per memory slot: arrows for weights over positions, and a map of its share among the slots.

    Args:
        weights: (m,), (m, h, w) or (m, crop^2, h, w).
        center: The centre frame, uint8 RGB.
        slots: The frame of the window in each slot.
    """
    factor = math.ceil(PANEL_WIDTH / center.shape[1])
    center = center.repeat(factor, 0).repeat(factor, 1)
    rows = []
    if weights.dim() == 4:
        rows.append([arrow_picture(each, center, f"frame {slot}") for each, slot in zip(weights, slots, strict=True)])
        weights = weights.sum(1)
    if not (rows and torch.allclose(weights, torch.ones_like(weights), atol=1e-3)):
        rows.append(slot_pictures(weights, (center.shape[0], center.shape[1])))
    return np.concatenate([np.concatenate(row, 1) for row in rows])
