"""TSPANv2: a GPU fuses the convolutions of each SPAN in it at once."""

from vsr.archs import tspan
from vsr.archs.fast.span import fused_at_once, is_on_gpu, tiny_image
from vsr.ops.fast_paths import Example, replaces

replaces(tspan.TemporalSPANBlock, "forward", when=is_on_gpu, example=Example(tiny_image, extremes=False))(fused_at_once)
