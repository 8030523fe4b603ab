"""Fast paths of FMA-Net. In inference, steps that need 5 KB per pixel or more run frame by frame or in tiles."""

from collections.abc import Callable
from functools import partial
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs import fmanet, fmanet_blocks
from vsr.archs.fast.tiles import needs_tiles, tiled
from vsr.archs.fmanet_blocks import RDB, RRDB, DenseLayer, per_frame
from vsr.ops.comparison import noise
from vsr.ops.fast_paths import Example, is_conv, is_plain, replaces, small_images
from vsr.ops.recompute import may_recompute_on_cpu, recomputed_on_cpu
from vsr.ops.winograd import Conv3d, keeps_size

TILE = 96  # largest side in pixels on a CPU

replaces(fmanet_blocks.MultiAttentionBlock, "forward", when=may_recompute_on_cpu)(recomputed_on_cpu)


def _is_frame_conv(layer: Any, side: int) -> bool:
    return is_plain(layer, Conv3d) and keeps_size(layer, 1, side, side)


def _two_frames(_: nn.Module, x: Tensor) -> tuple[Tensor]:
    return (noise(2, x.shape[1], 1, 3, 4),)


def _infers_on_gpu(block: Any, x: Tensor) -> bool:
    if not x.is_cuda or torch.is_grad_enabled() or torch.is_autocast_enabled() or x.dim() != 5 or x.shape[2] != 1:
        return False
    if not (is_plain(block.layer, nn.Sequential) and _is_frame_conv(block.conv, 1)):
        return False
    return all(is_plain(layer, DenseLayer) and _is_frame_conv(layer.conv, 3) for layer in block.layer)


@replaces(RDB, "forward", when=_infers_on_gpu, example=Example(_two_frames))
def _dense_block(written: Callable[..., Tensor], block: Any, x: Tensor) -> Tensor:
    """Write each layer's output into one preallocated buffer, instead of copying all channels with ``torch.cat``."""
    n, c, _, h, w = x.shape

    def frames(image: Tensor) -> Tensor:
        return image[0].unflatten(1, (n, h + 1))[:, :, :h].transpose(0, 1)

    # Stack the frames into one tall image, with a row of zeros after each, so that ``image[:, :c]`` is contiguous.
    image = x.new_empty(1, block.conv.in_channels, n * (h + 1), w)
    image[:, :, h :: h + 1].zero_()
    frames(image)[:, :c] = x.squeeze(2)
    for layer in block.layer:
        new = frames(per_frame(layer.conv, image[:, :c]))
        torch.ops.aten.leaky_relu.out(new, 0.2, out=frames(image).narrow(1, c, new.shape[1]))
        c += new.shape[1]
    return x + frames(per_frame(block.conv, image)).unsqueeze(2)


def _has_large_frames(blocks: RRDB, x: Tensor) -> bool:
    if not needs_tiles(x, cpu_tile=TILE):
        return False
    layers = (layer for child in blocks.children() for layer in child.modules())
    return all(is_plain(layer, RDB, DenseLayer, Conv3d, nn.Sequential, nn.ModuleList) for layer in layers)


@replaces(RRDB, "forward", when=_has_large_frames, example=Example(_two_frames, extremes=False))
def _dense_blocks(written: Callable[..., Tensor], blocks: RRDB, x: Tensor) -> Tensor:
    return torch.cat([written(blocks, frame) for frame in x.split(1)])


def _has_large_kernels(network: Any, warped: Tensor, _: Tensor) -> bool:
    if not (needs_tiles(warped, cpu_tile=TILE) and is_plain(network.r_conv, nn.Sequential)):
        return False
    return all(is_plain(layer, nn.LeakyReLU) or _is_frame_conv(layer, 3) for layer in network.r_conv)


def _small_clip(_: nn.Module, warped: Tensor, fused: Tensor) -> tuple[Tensor, Tensor]:
    return noise(1, *warped.shape[1:3], 3, 8), noise(1, fused.shape[1], 3, 8)


@replaces(
    fmanet.NetR, "filtered", when=_has_large_kernels, example=Example(_small_clip, parts=["r_conv"], extremes=False)
)
def _filtered(written: Callable[..., Tensor], network: Any, warped: Tensor, fused: Tensor) -> Tensor:
    reach = max(len(network.r_conv), network.us_kernel_size // 2)
    return tiled(partial(written, network), warped, fused, cpu_tile=TILE, reach=reach, scale=network.scale)


def _has_large_detail(network: Any, features: Tensor) -> bool:
    if not (needs_tiles(features, cpu_tile=TILE) and is_plain(network.upsample, fmanet_blocks.Upsampler)):
        return False
    return all(is_conv(layer, 3) for layer in (*network.upsample.children(), network.res_conv2))


@replaces(
    fmanet.NetR,
    "detail",
    when=_has_large_detail,
    example=Example(small_images, parts=["upsample", "res_conv2"], extremes=False),
)
def _detail(written: Callable[..., Tensor], network: Any, features: Tensor) -> Tensor:
    return tiled(partial(written, network), features, cpu_tile=TILE, reach=2, scale=network.scale)
