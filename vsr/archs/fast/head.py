"""The output layers in tiles. They have 64 channels at the output's size: 2 GB a tensor for a 4K frame."""

import itertools
from collections.abc import Callable, Iterator
from typing import Any

import torch
from torch import Tensor

from vsr.archs import head
from vsr.ops.fusion import Source, is_conv, replaces
from vsr.ops.winograd import convolve

TILE = 64  # largest side in pixels of the features on a CPU; four times enlarged, a tile takes 19 MB
GPU_TILE = 384  # the same on other devices: 600 MB in float32, which keeps them busy
REACH = 2  # pixels of the features that the layers see around each one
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

    height, width = x.shape[2:]
    tile = TILE if x.device.type == "cpu" else GPU_TILE
    if torch.is_grad_enabled() or x.device.type == "meta" or height * width <= tile**2:
        return run(x).contiguous()
    strips = [
        torch.cat([run(x[..., rows, seen])[..., high, wide] for seen, wide in _spans(width, tile, scale)], 3)
        for rows, high in _spans(height, tile, scale)
    ]
    return torch.cat(strips, 2).contiguous()


def _spans(size: int, tile: int, scale: int) -> Iterator[tuple[slice, slice]]:
    """Cut a side into similar parts; yield the input of each, and the part of its output to keep."""
    count = -(-size // tile)
    for first, stop in itertools.pairwise(i * size // count for i in range(count + 1)):
        begin = max(0, first - REACH)
        yield slice(begin, stop + REACH), slice(scale * (first - begin), scale * (stop - begin))
