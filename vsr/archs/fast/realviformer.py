"""RealViformer's norm on a CPU."""

from collections.abc import Callable

import torch
from torch import Tensor

from vsr.archs import realviformer
from vsr.ops.fast_paths import Example, replaces, small_images


def _is_bias_free_on_cpu(norm: realviformer.ChannelNorm, x: Tensor) -> bool:
    return x.is_cpu and x.dtype == torch.float32 and "bias" not in norm.body


@replaces(realviformer.ChannelNorm, "forward", when=_is_bias_free_on_cpu, example=Example(small_images))
def _norm(written: Callable[..., Tensor], norm: realviformer.ChannelNorm, x: Tensor) -> Tensor:
    variance = (x - x.mean(1, keepdim=True)).square().mean(1, keepdim=True)  # var() takes ten times as long
    weight: Tensor = norm.body["weight"]
    return x * (variance + 1e-5).rsqrt() * weight[:, None, None]
