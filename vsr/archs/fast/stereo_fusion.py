"""Stereo attention in inference, some rows at a time: each row has b x w x w attention weights."""

from collections.abc import Callable
from functools import partial
from typing import Any

import torch
from torch import Tensor

from vsr.archs import stereo_fusion
from vsr.archs.nafnet import LayerNorm2d
from vsr.archs.stereo_fusion import Views, in_rows
from vsr.ops import comparison
from vsr.ops.fast_paths import Example, is_conv, is_plain, replaces, small_images

WEIGHTS, GPU_WEIGHTS = 2**24, 2**28  # most attention weights in memory: 64 MiB on a CPU, 1 GiB elsewhere
BIPAM_COPIES = 6  # tensors of that size at BiPAM's memory peak: scores, weights of both directions, derived tensors


def rows_at_once(view: Tensor, *, copies: int = 1) -> int:
    """Return how many rows of (b, c, h, w) fit the limit with ``copies`` attention maps each; h with autograd on."""
    b, _, h, w = view.shape
    if torch.is_grad_enabled() or view.is_meta:
        return h
    if comparison.is_running():
        return 2
    most = WEIGHTS if view.device.type == "cpu" else GPU_WEIGHTS
    per_row = max(1, copies * b * w * w)
    return min(h, max(1, most // per_row))


def is_pointwise(fusion: torch.nn.Module) -> bool:
    """Whether the layers of a fusion module treat each pixel separately."""
    return all(is_conv(layer, 1) or is_plain(layer, LayerNorm2d) for layer in fusion.children())


def _is_too_large(fusion: Any, left: Tensor, _: Tensor) -> bool:
    return rows_at_once(left, copies=BIPAM_COPIES) < left.shape[2] and is_pointwise(fusion)


@replaces(stereo_fusion.BiPAM, "forward", when=_is_too_large, example=Example(small_images))
def _bipam(written: Callable[..., Views], fusion: Any, left: Tensor, right: Tensor) -> Views:
    return in_rows(partial(written, fusion), left, right, rows_at_once(left, copies=BIPAM_COPIES))
