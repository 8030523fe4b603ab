"""Stereo attention in inference, some rows at a time: each row has b x w x w attention weights."""

from collections.abc import Callable
from functools import partial
from typing import Any

import torch
from torch import Tensor

from vsr.archs import stereo_fusion
from vsr.archs.nafnet import LayerNorm2d
from vsr.archs.stereo_fusion import Views, in_rows
from vsr.ops.fusion import Source, is_conv, is_plain, replaces

WEIGHTS, GPU_WEIGHTS = 2**24, 2**28  # most attention weights in memory: 64 MiB on a CPU, 1 GiB elsewhere
BIPAM = Source(stereo_fusion, "BiPAM.forward", "LayerNorm2d.forward", digest="4e527f03")


def rows_at_once(view: Tensor, *, copies: int = 1) -> int:
    """Return the rows of a view (b, c, h, w) whose weights fit ``copies`` times; all, if gradients keep them anyway."""
    b, _, h, w = view.shape
    most = WEIGHTS if view.device.type == "cpu" else GPU_WEIGHTS
    return h if torch.is_grad_enabled() or view.is_meta else min(h, max(1, most // max(1, copies * b * w * w)))


def is_pointwise(fusion: torch.nn.Module) -> bool:
    """Whether the layers of a fusion module treat each pixel separately."""
    return all(is_conv(layer, 1) or is_plain(layer, LayerNorm2d) for layer in fusion.children())


@replaces(stereo_fusion.BiPAM, "forward", BIPAM)
def _bipam(written: Callable[..., Views], fusion: Any, left: Tensor, right: Tensor) -> Views:
    if not is_pointwise(fusion):
        return written(fusion, left, right)
    rows = rows_at_once(left, copies=6)  # at the memory peak: scores, weights both ways, derived tensors
    return in_rows(partial(written, fusion), left, right, rows)
