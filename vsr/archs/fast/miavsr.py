"""Train MIA-VSR on a CPU with activation checkpointing of its blocks, which needs a quarter of the memory."""

from vsr.archs.miavsr import MaskSwinBlock
from vsr.ops.fast_paths import replaces
from vsr.ops.recompute import may_recompute_on_cpu, recomputed_on_cpu

replaces(MaskSwinBlock, "forward", when=may_recompute_on_cpu)(recomputed_on_cpu)
