"""RealViformer's feed-forward network, with the kernel for its depthwise convolution and gate."""

from collections.abc import Callable

import torch
from torch import Tensor

from vsr.archs import realviformer
from vsr.ops.fusion import Source, replaces
from vsr.ops.gate import gated_depthwise

WRITTEN = Source(realviformer, "FeedForward.forward", digest="2cfe5078")
NORM = Source(realviformer, "ChannelNorm.forward", digest="762a382c")


@replaces(realviformer.FeedForward, "forward")
def _feed_forward(written: Callable[..., Tensor], block: realviformer.FeedForward, x: Tensor) -> Tensor:
    if not WRITTEN.unchanged():
        return written(block, x)
    out: Tensor = block.project_out(gated_depthwise(block.dwconv, block.project_in(x)))
    return out


@replaces(realviformer.ChannelNorm, "forward")
def _norm(written: Callable[..., Tensor], norm: realviformer.ChannelNorm, x: Tensor) -> Tensor:
    if x.device.type != "cpu" or x.dtype != torch.float32 or "bias" in norm.body or not NORM.unchanged():
        return written(norm, x)
    variance = (x - x.mean(1, keepdim=True)).square().mean(1, keepdim=True)  # var() takes ten times as long
    weight: Tensor = norm.body["weight"]
    return x * (variance + 1e-5).rsqrt() * weight[:, None, None]
