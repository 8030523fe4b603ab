"""Shared blocks on a CPU: the convolution's kernel also applies the ReLU, the sum or the pixel shuffle after it."""

from collections.abc import Callable
from typing import Any

from torch import Tensor, nn

from vsr.archs import blocks
from vsr.ops.fusion import Source, is_plain, replaces
from vsr.ops.winograd import Conv2d

RESIDUAL = Source(blocks, "ResidualBlockNoBN.forward", digest="879e36e0")


@replaces(blocks.ResidualBlockNoBN, "forward", RESIDUAL)
def _residual_block(written: Callable[..., Tensor], block: Any, x: Tensor) -> Tensor:
    if not (is_plain(block.conv1, Conv2d) and is_plain(block.conv2, Conv2d)) or block.res_scale != 1:
        return written(block, x)
    return block.conv2(block.conv1(x, slope=0.0), add=x)  # type: ignore[no-any-return]


@replaces(blocks.Upsample, "forward")
def _upsample(written: Callable[..., Tensor], steps: Any, x: Tensor) -> Tensor:
    layers = list(steps)
    plain = all(is_plain(layer, nn.PixelShuffle if i % 2 else Conv2d) for i, layer in enumerate(layers))
    if not plain or len(layers) % 2 or written is not nn.Sequential.forward:
        return written(steps, x)
    for conv, shuffle in zip(layers[::2], layers[1::2], strict=True):
        x = conv(x, shuffle=shuffle.upscale_factor)
    return x
