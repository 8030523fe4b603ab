"""Training MIA-VSR on a CPU: its blocks are computed twice, for a quarter of the memory."""

from vsr.archs.miavsr import MaskSwinBlock
from vsr.ops.fusion import replaces
from vsr.ops.recompute import recomputed_on_cpu

replaces(MaskSwinBlock, "forward")(recomputed_on_cpu)
