"""Run NAFSSR's attention a few rows at a time. CUDA does not need this: its fused attention stores no weights."""

from collections.abc import Callable
from functools import partial
from typing import Any

from torch import Tensor

from vsr.archs import nafssr
from vsr.archs.fast.nafnet import are_images_on_cpu, on_a_cpu
from vsr.archs.fast.stereo_fusion import is_pointwise, rows_at_once
from vsr.archs.stereo_fusion import Views, in_rows
from vsr.ops.fast_paths import Example, replaces, small_images

replaces(nafssr.NAFNetSR, "forward", when=are_images_on_cpu)(on_a_cpu)


def _is_too_large(fusion: Any, left: Tensor, _: Tensor) -> bool:
    if left.is_cuda or fusion.rows:
        return False
    return rows_at_once(left) < left.shape[2] and is_pointwise(fusion)


@replaces(nafssr.SCAM, "exchange", when=_is_too_large, example=Example(small_images))
def _exchange(written: Callable[..., Views], fusion: Any, left: Tensor, right: Tensor) -> Views:
    return in_rows(partial(written, fusion), left, right, rows_at_once(left))
