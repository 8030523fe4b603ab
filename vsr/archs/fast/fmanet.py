"""The last steps of FMA-Net in tiles: their kernels and enlarged features take 5 KB per pixel each."""

from collections.abc import Callable
from functools import partial
from typing import Any

from torch import Tensor, nn

from vsr.archs import fmanet, fmanet_blocks
from vsr.archs.fast.fmanet_blocks import FRAME, TILE, keeps_size
from vsr.archs.fast.tiles import tiled
from vsr.ops.fusion import Source, is_conv, is_plain, replaces

FILTERED = Source(fmanet, "NetR.filtered", "NetR.regrouped", "to_clip", "up_filter", digest="d4d3f110")
DETAIL = Source(fmanet, "NetR.detail", "Upsampler.forward", digest="36bf6774")
ACTIVATION = Source(fmanet_blocks, "lrelu", digest="a023bc17")


@replaces(fmanet.NetR, "filtered")
def _filtered(written: Callable[..., Tensor], network: Any, warped: Tensor, fused: Tensor) -> Tensor:
    layers = network.r_conv
    plain = type(network) is fmanet.NetR and is_plain(layers, nn.Sequential) and len(layers) == 3
    if not (plain and all(map(_is_local, layers)) and FILTERED.unchanged() and FRAME.unchanged()):
        return written(network, warped, fused)
    reach = max(3, network.us_kernel_size // 2)
    return tiled(partial(written, network), warped, fused, cpu_tile=TILE, reach=reach, scale=network.scale)


def _is_local(layer: nn.Module) -> bool:
    return is_plain(layer, nn.LeakyReLU) or (is_plain(layer, fmanet_blocks.FrameConv) and keeps_size(layer, 1, 3, 3))


@replaces(fmanet.NetR, "detail")
def _detail(written: Callable[..., Tensor], network: Any, features: Tensor) -> Tensor:
    layers = (*network.upsample.children(), network.res_conv2)
    plain = is_plain(network.upsample, fmanet_blocks.Upsampler) and all(is_conv(layer, 3) for layer in layers)
    if not (plain and DETAIL.unchanged() and ACTIVATION.unchanged()):
        return written(network, features)
    return tiled(partial(written, network), features, cpu_tile=TILE, reach=2, scale=network.scale)
