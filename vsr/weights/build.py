"""Build a network from its option."""

from collections.abc import Mapping
from typing import Any

import torch
from torch import nn

from vsr.interfaces import spec_of
from vsr.registry import NETWORKS, Option
from vsr.weights.input_kind import state_temporal
from vsr.weights.trained_with import PARTS_FROM


def build_network(option: Option) -> nn.Module:
    """Build a network from ``{"type": "EDVR", "num_feat": 64, ...}``, or from ``network_g`` of loaded options.

    It consists of PyTorch's own layers. For the speed of ``vsr.restore`` in a loop of your own, call
    ``vsr.ops.accelerate`` on it.
    """
    arguments = _with_downloads(NETWORKS.named(option))
    network: Any = NETWORKS.build(arguments)
    if not isinstance(network, nn.Module):
        raise ValueError(f"{type(network).__name__}: expected a network, a torch.nn.Module, got none. Inherit from it.")
    if arguments["type"] not in NETWORKS.table:
        state_temporal(network, arguments)
    return network


def _with_downloads(option: Mapping[str, Any]) -> dict[str, Any]:
    """Return the option with files instead of the published names and addresses of its pretrained parts."""
    named = {key: option[key] for key in PARTS_FROM if isinstance(option.get(key), str)}
    if not named or torch.get_default_device().type == "meta":  # nothing is loaded
        return dict(option)
    from vsr.weights.named import download, is_download

    return {**option, **{key: str(download(name)) for key, name in named.items() if is_download(name)}}


def list_networks() -> list[str]:
    """Return the names that ``network_g.type`` may have."""
    return NETWORKS.names()


def for_inference(network: nn.Module) -> nn.Module:
    """Switch a network to eval mode and to its fastest memory format; return it.

    ``channels_last`` was measured for inference on a CPU; training is slower with it.
    """
    if spec_of(network).channels_last and next(network.parameters()).device.type == "cpu":
        network.to(memory_format=torch.channels_last)  # type: ignore[call-overload]
    return network.eval()
