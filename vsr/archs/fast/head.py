"""The output layers in tiles. They have 64 channels at the output's size: 2 GB a tensor for a 4K frame."""

from collections.abc import Callable
from typing import Any

from torch import Tensor

from vsr.archs import head
from vsr.archs.fast.tiles import tiled
from vsr.ops.fusion import Source, is_conv, replaces
from vsr.ops.winograd import convolve

TILE = 64  # largest side in pixels of the features on a CPU; four times enlarged, a tile takes 19 MB
WRITTEN = Source(head, "OutputLayers.upsample", "last_step", digest="0a4356b9")


@replaces(head.OutputLayers, "upsample")
def _upsample(written: Callable[..., Tensor], network: Any, x: Tensor) -> Tensor:
    if not WRITTEN.unchanged():
        return written(network, x).contiguous()
    scale = network.enlarges_by
    steps = [(network.upconv1, 0.1, 2)] if scale == 4 else []
    steps += [(network.upconv2, 0.1, head.last_step(scale)), (network.conv_hr, 0.1, 1), (network.conv_last, 1.0, 1)]
    if not all(is_conv(layer, 3) for layer, _, _ in steps):
        return written(network, x).contiguous()

    def run(part: Tensor) -> Tensor:
        for layer, slope, factor in steps:
            part = convolve(layer, part, slope, shuffle=factor)
        return part

    return tiled(run, x, cpu_tile=TILE, reach=2, scale=scale).contiguous()
