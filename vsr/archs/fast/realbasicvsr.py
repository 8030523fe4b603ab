"""RealBasicVSR without the weights of SpyNet: its flow is zero, which takes no time on a CPU."""

from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs import realbasicvsr, spynet
from vsr.ops import winograd
from vsr.ops.fusion import Source, is_plain, replaces

WRITTEN = Source(spynet, "SpyNet.forward", "SpyNet._between", "BasicModule.forward", digest="f77e6f8f")
PARTS = (realbasicvsr._SpyNet, realbasicvsr._Level, realbasicvsr._ConvReLU)
LAYERS = (nn.ModuleList, nn.Sequential, nn.ReLU, nn.Conv2d, winograd.Conv2d)


@replaces(realbasicvsr._SpyNet, "along")
def _along(written: Callable[..., Any], network: realbasicvsr._SpyNet, clip: Tensor) -> Any:
    if clip.device.type != "cpu" or any(layer.requires_grad or layer.any() for layer in network.last_layers()):
        return written(network, clip)
    if not (WRITTEN.unchanged() and all(is_plain(part, *PARTS, *LAYERS) for part in network.modules())):
        return written(network, clip)
    b, t, _, h, w = clip.shape
    flow = clip.new_zeros(b, t - 1, 2, h, w, dtype=torch.promote_types(clip.dtype, torch.float32))
    return flow, flow
