"""NAFSSR's attention in rows. CUDA's fused attention stores no weights, and takes whole views."""

from collections.abc import Callable
from functools import partial
from typing import Any

from torch import Tensor

from vsr.archs import nafssr
from vsr.archs.fast.nafnet import on_a_cpu
from vsr.archs.fast.stereo_fusion import is_pointwise, rows_at_once
from vsr.archs.stereo_fusion import Views, in_rows
from vsr.ops.fusion import Source, replaces

SCAM = Source(nafssr, "SCAM.exchange", "LayerNorm2d.forward", digest="c2a7e33a")

replaces(nafssr.NAFNetSR, "forward")(on_a_cpu)


@replaces(nafssr.SCAM, "exchange", SCAM)
def _exchange(written: Callable[..., Views], fusion: Any, left: Tensor, right: Tensor) -> Views:
    if left.is_cuda or fusion.rows or not is_pointwise(fusion):
        return written(fusion, left, right)
    return in_rows(partial(written, fusion), left, right, rows_at_once(left))
