"""Fast paths of the shared blocks. On a CPU, a convolution is fused with the activation, sum or shuffle after it."""

from collections.abc import Callable
from typing import Any

from torch import Tensor, nn

from vsr.archs import blocks
from vsr.archs.fast.tiles import tiled
from vsr.ops.fast_paths import Example, is_conv, is_plain, replaces, small_images
from vsr.ops.gate import gated_depthwise
from vsr.ops.winograd import Conv2d

TILE = 96  # largest side in pixels on a CPU


def _is_plain_residual(block: Any, x: Tensor) -> bool:
    return x.is_cpu and block.res_scale == 1 and is_plain(block.conv1, Conv2d) and is_plain(block.conv2, Conv2d)


@replaces(blocks.ResidualBlockNoBN, "forward", when=_is_plain_residual, example=Example(small_images))
def _residual_block(written: Callable[..., Tensor], block: Any, x: Tensor) -> Tensor:
    out: Tensor = block.conv2(block.conv1(x, slope=0.0), add=x)
    return out


def _are_plain_steps(steps: blocks.Upsample, x: Tensor) -> bool:
    layers = list(steps)
    if not x.is_cpu or len(layers) % 2:
        return False
    convolves = all(is_plain(layer, Conv2d) for layer in layers[::2])
    return convolves and all(is_plain(layer, nn.PixelShuffle) for layer in layers[1::2])


@replaces(blocks.Upsample, "forward", when=_are_plain_steps, example=Example(small_images))
def _upsample(written: Callable[..., Tensor], steps: Any, x: Tensor) -> Tensor:
    layers = list(steps)
    for conv, shuffle in zip(layers[::2], layers[1::2], strict=True):
        x = conv(x, shuffle=shuffle.upscale_factor)
    return x


def _is_plain_feed_forward(block: blocks.FeedForward, _: Tensor) -> bool:
    pointwise = is_conv(block.project_in, 1) and is_conv(block.project_out, 1)
    return pointwise and is_conv(block.dwconv, 3, groups=len(block.project_in.weight))


@replaces(blocks.FeedForward, "forward", when=_is_plain_feed_forward, example=Example(small_images))
def _feed_forward(written: Callable[..., Tensor], block: blocks.FeedForward, x: Tensor) -> Tensor:
    """Fuse the depthwise convolution and the gate. Run in tiles, because the hidden channels are five times as many."""

    def run(part: Tensor) -> Tensor:
        out: Tensor = block.project_out(gated_depthwise(block.dwconv, block.project_in(part)))
        return out

    return tiled(run, x, cpu_tile=TILE, reach=1, scale=1)
