"""Choose a network for a task or take that of a checkpoint, and find the largest batch that fits a device."""

from typing import Any, NamedTuple

import torch
from torch import nn

from vsr.inference.complexity import allocated_by, input_channels
from vsr.inference.inputs import valid_side
from vsr.interfaces import Network, temporal_of, with_defaults
from vsr.utils.memory import free_memory
from vsr.weights.find import find_weights
from vsr.weights.load import build_network, find_option
from vsr.weights.published import TABLE

USED = 0.6  # share of the free memory to plan for; the rest is for losses, workspaces and fragmentation
COPIES = 4  # of the parameters: gradients, two moments of Adam, and the moving average
TRIED_FRAMES = 3  # of a clip


class Chosen(NamedTuple):
    """A network with its option, and its checkpoint for path.pretrain_network_g, if any."""

    network: nn.Module
    option: dict[str, Any]
    weights: str | None


class Sizes(NamedTuple):
    """The samples of a step, their frames, and their side in LQ pixels."""

    batch: int
    frames: int
    crop: int


def choose_network(scale: int, *, photos: bool, weights: str | None) -> Chosen:
    """Return the network of a checkpoint, or else one that trains well without any download.

    Raises:
        FileNotFoundError, ValueError: See ``load_network``; or it does not restore single videos or images.
    """
    option: dict[str, Any]
    if weights is not None:
        file = find_weights(weights)
        option, weights = find_option(file), weights if weights in TABLE else file.as_posix()
    elif not photos:
        option = {"type": "EDVR", "num_feat": 64, "num_frame": 5, "with_tsa": False}
        option |= {"hr_in": True, "with_predeblur": True} if scale == 1 else {"scale": scale}
    elif scale > 1:
        option = {"type": "MSRResNet", "num_feat": 64, "num_block": 16, "upscale": scale}
    else:
        option = {"type": "NAFNet", "width": 32, "enc_blk_nums": [2, 2, 4, 8], "middle_blk_num": 12}
        option |= {"dec_blk_nums": [2, 2, 2, 2]}
    network = build_network(option)
    stated = with_defaults(network, Network, scale=scale)
    if stated.kind != "restoration" or input_channels(network) not in (1, 3):
        raise ValueError(
            f"--from: expected a network for videos or images, got {option['type']} ({stated.kind}, "
            f"{input_channels(network)} channels). Start from one of its recipes: vsr recipes list."
        )
    if stated.scale != scale:
        raise ValueError(f"--from: expected scale {scale} for this --task, got weights of scale {stated.scale}.")
    return Chosen(network, option, weights)


def fitting_sizes(network: nn.Module, device: torch.device, *, side: int, frames: int) -> Sizes:
    """Return the usual sizes for a network, reduced to fit the data and the device; small ones for a CPU.

    Args:
        side, frames: The largest LQ crop and the longest sample that the data allow.

    Raises:
        ValueError: Not even one small sample fits into the memory.
    """
    temporal, stated = temporal_of(network), with_defaults(network, Network, num_frame=1, scale=1)
    batch, length = {"image": (16, 1), "window": (8, stated.num_frame), "clip": (4, 15)}[temporal]
    crop = 256 if stated.scale == 1 else 64
    if device.type == "cpu":
        batch, length, crop = batch // 4, 5 if temporal == "clip" else length, crop // 2
    length = max(2, min(length, frames)) if temporal == "clip" else length
    per_pixel = _bytes_per_pixel(network, device if device.type == "cuda" else torch.device("cpu"))
    room = USED * free_memory(device) - COPIES * sum(parameter.nbytes for parameter in network.parameters())
    for size in (valid_side(network, size) for size in range(crop, 0, -8)):
        fit = room / (per_pixel * size**2 * (length if temporal == "clip" else 1))
        if fit >= 1 and (size <= side or size == valid_side(network, 8)):
            return Sizes(min(batch, int(fit)), length, size)
    raise ValueError(f"{device}: expected free memory for one small sample, got too little. Choose a smaller network.")


def _bytes_per_pixel(network: nn.Module, device: torch.device) -> float:
    """Measure the memory of training on a small sample: per LQ pixel, and for a clip network per frame."""
    temporal, stated = temporal_of(network), with_defaults(network, Network, num_frame=1, scale=1, frames_first=None)
    side = valid_side(network, 64 if stated.scale == 1 else 32)
    frames = {"image": (), "window": (stated.num_frame,), "clip": (TRIED_FRAMES,)}[temporal]
    sample = torch.rand(1, *frames, input_channels(network), side, side, device=device)
    network.to(device).train()
    forward = network if stated.frames_first is None else stated.frames_first()

    def step() -> None:
        forward(sample).mean().backward()

    step()  # allocates the gradients
    return allocated_by(step, device) / side**2 / (TRIED_FRAMES if temporal == "clip" else 1)
