"""NAFNet on a CPU: each block as two fused operators, which keep pixels in the cache through all their layers."""

import copy
import functools
import platform
from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs import nafnet
from vsr.ops import naf_block
from vsr.ops.comparison import noise
from vsr.ops.fast_paths import Example, is_conv, is_plain, replaces, small_images
from vsr.ops.winograd import in_layout_of
from vsr.utils import torch_private


def _has_kernels(block: nafnet.NAFBlock, x: Tensor) -> bool:
    return naf_block.usable(x) and _has_its_layers(block, x.shape[1])


@replaces(nafnet.NAFBlock, "forward", when=_has_kernels, example=Example(small_images, torch.float32))
def _block(written: Callable[..., Tensor], block: Any, x: Tensor) -> Tensor:
    depthwise = _pair(block.conv2) if isinstance(block.conv2, nn.Conv2d) else block.conv2.fused()
    mixed, means = naf_block.mix(x, _norm(block.norm1), _pair(block.conv1), depthwise)
    sca, scale = block.sca, None
    if is_plain(sca, nn.Sequential) and len(sca) == 2 and _pools_globally(sca[0]):
        scale = sca[1](means)
    elif sca is not None:
        scale = sca(mixed)
    if scale is not None and scale.shape != means.shape:  # as with local pooling
        mixed, scale = mixed * scale, None
    return naf_block.feed(
        x,
        mixed,
        scale,
        narrow=_pair(block.conv3),
        beta=block.beta,
        norm=_norm(block.norm2),
        wide=_pair(block.conv4),
        last=_pair(block.conv5),
        gamma=block.gamma,
    )


def _has_its_layers(block: Any, c: int) -> bool:
    """Whether the layers are the ones that the kernels compute, for c channels."""
    pointwise = ((block.conv1, 2 * c), (block.conv3, c), (block.conv4, 2 * c), (block.conv5, c))
    conv2, dropout = block.conv2, block.dropout
    return (
        all(is_conv(conv, 1) and _are((conv.weight, (k, c, 1, 1)), (conv.bias, (k,))) for conv, k in pointwise)
        and (
            (is_conv(conv2, 3, groups=2 * c) and conv2.weight.shape[:2] == (2 * c, 1))
            or (is_plain(conv2, nafnet.DepthwiseOverConv2d) and conv2.runs_as_one())
        )
        and _are((conv2.bias, (2 * c,)), (block.beta, (1, c, 1, 1)), (block.gamma, (1, c, 1, 1)))
        and all(
            is_plain(norm, nafnet.LayerNorm2d) and _are((norm.weight, (c,)), (norm.bias, (c,)))
            for norm in (block.norm1, block.norm2)
        )
        and (is_plain(dropout, nn.Identity) or (is_plain(dropout, nn.Dropout) and not dropout.training))
    )


def _are(*expected: tuple[object, tuple[int, ...]]) -> bool:
    """Whether all are tensors of float32, with these shapes."""
    return all(isinstance(x, Tensor) and x.shape == shape and x.dtype == torch.float32 for x, shape in expected)


def _pools_globally(layer: Any) -> bool:
    return is_plain(layer, nn.AdaptiveAvgPool2d) and layer.output_size in (1, (1, 1))


def _pair(conv: Any) -> naf_block.Pair:
    return conv.weight, conv.bias


def _norm(norm: Any) -> naf_block.Norm:
    return norm.weight, norm.bias, norm.eps


def _is_plain_step(_: nn.Module, up: Any, features: Tensor, skipped: Tensor) -> bool:
    if not (naf_block.usable(features) and is_plain(up, nn.Sequential) and len(up) == 2):
        return False
    conv, shuffle = up
    if not (is_conv(conv, 1) and conv.bias is None):
        return False
    if not (is_plain(shuffle, nn.PixelShuffle) and shuffle.upscale_factor == 2):
        return False
    b, c, h, w = features.shape
    k = len(conv.weight) // 4
    return _are((conv.weight, (4 * k, c, 1, 1)), (skipped, (b, k, 2 * h, 2 * w)))


def _small_step(_: nn.Module, up: nn.Module, features: Tensor, skipped: Tensor) -> tuple[nn.Module, Tensor, Tensor]:
    return up, noise(2, features.shape[1], 2, 3), noise(2, skipped.shape[1], 4, 6)


@replaces(nafnet.UNet, "enlarge", when=_is_plain_step, example=Example(_small_step, torch.float32, parts=()))
def _enlarge(written: Callable[..., Tensor], network: nn.Module, up: Any, features: Tensor, skipped: Tensor) -> Tensor:
    return naf_block.up(features, up[0].weight, skipped)


def are_images_on_cpu(_: nn.Module, x: Tensor) -> bool:
    return x.is_cpu and x.dim() == 4


@replaces(nafnet.UNet, "forward", when=are_images_on_cpu)
def on_a_cpu(written: Callable[..., Tensor], network: nn.Module, x: Tensor) -> Tensor:
    """Run a network of these blocks in their fastest type and memory format."""
    out = avoid_emulation(lambda network, x: written(network, laid_out(x)))(network, x)
    return in_layout_of(x, out) if isinstance(out, Tensor) else out


def laid_out(x: Tensor) -> Tensor:
    """On a CPU, convert images (b, c, h, w) to channels last, unless the compiled NAF kernels will run."""
    return x if x.device.type != "cpu" or naf_block.usable(x) else x.contiguous(memory_format=torch.channels_last)


def avoid_emulation(forward: Callable[[Any, Tensor], Tensor]) -> Callable[[Any, Tensor], Tensor]:
    """Decorate a network's ``forward``: on a CPU without instructions for bfloat16, let it compute in float32.

    There PyTorch's bfloat16 takes ten times as long as float32. The output keeps the input's type.
    """

    @functools.wraps(forward)
    def wrapper(network: Any, x: Tensor) -> Tensor:
        if torch.compiler.is_compiling() or x.device.type != "cpu":
            return forward(network, x)
        converted = x.dtype == torch.bfloat16
        automatic = torch.is_autocast_enabled("cpu") and torch.get_autocast_dtype("cpu") == torch.bfloat16
        if not (converted or automatic) or multiplies_bfloat16():
            return forward(network, x)
        with torch.autocast("cpu", enabled=False):
            if not converted:
                return forward(network, x)
            weights = (*network.parameters(), *network.buffers())
            # copy the modules instead of casting them in place, because other threads may be using them
            exact = copy.deepcopy(network, {id(weight): weight.float() for weight in weights})
            return forward(exact, x.float()).to(x.dtype)

    return wrapper


@functools.cache
def multiplies_bfloat16() -> bool:
    """Whether this CPU has instructions for products of bfloat16 that PyTorch uses: AVX512-BF16, AMX, or Arm's."""
    if platform.machine().lower() in ("x86_64", "amd64"):
        return torch_private.has_avx512_bfloat16() or torch_private.has_amx()
    return torch_private.has_mkldnn_bfloat16()
