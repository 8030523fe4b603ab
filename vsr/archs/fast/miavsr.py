"""Training MIA-VSR on a CPU: its blocks are computed twice, for a quarter of the memory."""

from collections.abc import Callable
from typing import Any

from torch import Tensor

from vsr.archs.miavsr import MaskSwinBlock
from vsr.ops.fusion import is_hooked, replaces
from vsr.ops.recompute import recomputed


@replaces(MaskSwinBlock, "forward")
def _block(written: Callable[..., Any], block: MaskSwinBlock, x: Tensor, others: Tensor, before: Any) -> Any:
    if x.device.type != "cpu" or "forward" in vars(block) or any(map(is_hooked, block.modules())):
        return written(block, x, others, before)  # train.checkpoint_activations sets forward; hooks would fire twice
    return recomputed(written, block, x, others, before)
