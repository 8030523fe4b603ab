"""RealViformer's feed-forward network, with the kernel for its depthwise convolution and gate."""

from collections.abc import Callable

from torch import Tensor

from vsr.archs import realviformer
from vsr.ops.fusion import Source, replaces
from vsr.ops.gate import gated_depthwise

WRITTEN = Source(realviformer, "FeedForward.forward", digest="2cfe5078")


@replaces(realviformer.FeedForward, "forward")
def _feed_forward(written: Callable[..., Tensor], block: realviformer.FeedForward, x: Tensor) -> Tensor:
    if not WRITTEN.unchanged():
        return written(block, x)
    out: Tensor = block.project_out(gated_depthwise(block.dwconv, block.project_in(x)))
    return out
