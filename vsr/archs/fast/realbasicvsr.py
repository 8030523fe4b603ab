"""Skip RealBasicVSR's SpyNet on a CPU if its flow is always zero, as vsr initialises it without pretrained weights."""

from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs import realbasicvsr
from vsr.ops import winograd
from vsr.ops.comparison import noise
from vsr.ops.fast_paths import Example, is_plain, replaces

PARTS = (realbasicvsr._SpyNet, realbasicvsr._Level, realbasicvsr._ConvReLU)
LAYERS = (nn.ModuleList, nn.Sequential, nn.ReLU, nn.Conv2d, winograd.Conv2d)


def _ends_in_zeros(network: realbasicvsr._SpyNet, clip: Tensor) -> bool:
    if not clip.is_cpu or any(layer.requires_grad or layer.any() for layer in network.last_layers()):
        return False
    return all(is_plain(part, *PARTS, *LAYERS) for part in network.modules())


def _two_frames(_: Any, clip: Tensor) -> tuple[Tensor]:
    return (noise(1, 2, clip.shape[2], 8, 8),)


EXAMPLE = Example(_two_frames, torch.float32, extremes=False, kept=realbasicvsr._SpyNet.last_layers)


@replaces(realbasicvsr._SpyNet, "along", when=_ends_in_zeros, example=EXAMPLE)
def _along(written: Callable[..., Any], network: realbasicvsr._SpyNet, clip: Tensor) -> Any:
    b, t, _, h, w = clip.shape
    flow = clip.new_zeros(b, t - 1, 2, h, w, dtype=torch.promote_types(clip.dtype, torch.float32))
    return flow, flow
