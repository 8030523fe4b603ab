"""Training MIA-VSR on a CPU: its blocks are computed twice, for a quarter of the memory."""

from collections.abc import Callable
from typing import Any

from torch import Tensor

from vsr.archs.miavsr import MaskSwinBlock
from vsr.ops.fusion import replaces
from vsr.ops.recompute import recomputed


@replaces(MaskSwinBlock, "forward")
def _block(written: Callable[..., Any], block: MaskSwinBlock, x: Tensor, *args: Any, **kwargs: Any) -> Any:
    if x.device.type != "cpu" or "forward" in vars(block):  # train.checkpoint_activations already recomputes it
        return written(block, x, *args, **kwargs)
    return recomputed(written, block, x, *args, **kwargs)
