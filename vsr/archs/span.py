"""SPAN: the swift parameter-free attention network for super-resolution (Wan et al., CVPRW 2024, arXiv:2311.12770)."""

from collections.abc import Mapping, Sequence
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import channel_mean, check_images, check_positive
from vsr.archs.edsr import check_range
from vsr.interfaces import Network
from vsr.ops.fast_paths import is_conv, is_plain
from vsr.ops.folding import Reparameterized
from vsr.registry import NETWORKS


class FusedConv(nn.Module):
    """A 3x3 convolution whose weights are computed from others, and so are not trained."""

    weight: Tensor
    bias: Tensor

    def __init__(self, channels_in: int, channels_out: int) -> None:
        super().__init__()
        self.register_buffer("weight", torch.zeros(channels_out, channels_in, 3, 3))
        self.register_buffer("bias", torch.zeros(channels_out))

    def forward(self, x: Tensor) -> Tensor:
        return F.conv2d(x, self.weight, self.bias, padding=1)


class Conv3XC(Reparameterized):
    """A 3x3 convolution that is trained as three consecutive convolutions in parallel with a fourth, and runs as one.

    The three (1x1 to twice the channels, 3x3, 1x1) have no activation in between, so all four fold into one
    convolution. Gradients flow through its fused weights to the four layers. ``eval_conv`` stores the fused weights for
    checkpoints. It is updated by ``eval()``, and when a state_dict is loaded or saved.

    Args:
        channels_in, channels_out: Channels of the input and of the output.
    """

    def __init__(self, channels_in: int, channels_out: int) -> None:
        super().__init__()
        self.sk = nn.Conv2d(channels_in, channels_out, 1)
        self.conv = nn.Sequential(
            nn.Conv2d(channels_in, 2 * channels_in, 1),
            nn.Conv2d(2 * channels_in, 2 * channels_out, 3),
            nn.Conv2d(2 * channels_out, channels_out, 1),
        )
        self.eval_conv = FusedConv(channels_in, channels_out)
        self.register_state_dict_pre_hook(_fuse)
        self.register_load_state_dict_pre_hook(_add_branches)
        self.register_load_state_dict_post_hook(_fuse)

    def branches(self, x: Tensor) -> Tensor:
        """Map (b, channels_in, h, w) to (b, channels_out, h, w)."""
        return self.conv(F.pad(x, (1, 1, 1, 1))) + self.sk(x)

    def can_fuse(self) -> bool:
        if not is_plain(self.conv, nn.Sequential) or len(self.conv) != 3:
            return False
        layers = zip((*self.conv, self.sk), (1, 3, 1, 1), strict=True)
        return all(is_conv(layer, side, padded=False) and layer.bias is not None for layer, side in layers)

    # Fast path: _fused in fast/span.py
    def fused(self, least: torch.dtype = torch.float32) -> tuple[Tensor, Tensor]:
        """Return the weight and the bias of the equivalent convolution, computed in the dtype ``least`` or wider."""
        dtype = self.sk.weight.dtype
        weight, bias = merged(*(tensor.to(torch.promote_types(dtype, least)) for tensor in self.trained()))
        return weight.to(dtype), bias.to(dtype)

    def trained(self) -> list[Tensor]:
        """Return the weight and the bias of each of the four convolutions."""
        layers: Any = (*self.conv, self.sk)
        return [tensor for layer in layers for tensor in (layer.weight, layer.bias)]

    def train(self, mode: bool = True) -> "Conv3XC":
        if not mode:
            _fuse(self)
        return super().train(mode)


def merged(*trained: Tensor) -> tuple[Tensor, Tensor]:
    """Fold the weights and biases from ``Conv3XC.trained`` into the weight and bias of one convolution."""
    w1, b1, w2, b2, w3, b3, skip, b4 = trained
    narrow, widen = w3[:, :, 0, 0], w1[:, :, 0, 0]
    weight = torch.einsum("onyx,ni->oiyx", torch.einsum("om,mnyx->onyx", narrow, w2), widen)
    return weight + F.pad(skip, (1, 1, 1, 1)), narrow @ (w2.sum((2, 3)) @ b1 + b2) + b3 + b4


@torch.no_grad()
def _fuse(conv: Any, *_: Any) -> None:
    """Compute ``eval_conv`` of a Conv3XC."""
    if torch.compiler.is_compiling() or not conv.can_fuse():  # a traced program keeps the earlier values
        return
    weight, bias = conv.exact_weights()
    conv.eval_conv.weight.copy_(weight)
    conv.eval_conv.bias.copy_(bias)


def with_branches(weights: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Add equivalent branch weights to a checkpoint that has only ``eval_conv``, as those of the NTIRE challenges do.

    The fused kernel goes into the 3x3 convolution, between two identity 1x1 convolutions, so that it can be fine-tuned.
    """
    complete = dict(weights)
    for name, weight in weights.items():
        prefix = name.removesuffix("eval_conv.weight")
        bias = weights.get(f"{prefix}eval_conv.bias")
        if prefix == name or bias is None or any(key.startswith((f"{prefix}conv.", f"{prefix}sk.")) for key in weights):
            continue
        outputs, inputs = weight.shape[:2]
        branches = {
            "sk": (weight.new_zeros(outputs, inputs, 1, 1), bias.new_zeros(outputs)),
            "conv.0": (torch.eye(2 * inputs, inputs).to(weight)[..., None, None], bias.new_zeros(2 * inputs)),
            "conv.1": (F.pad(weight, (0, 0, 0, 0, 0, inputs, 0, outputs)), bias.new_zeros(2 * outputs)),
            "conv.2": (torch.eye(outputs, 2 * outputs).to(weight)[..., None, None], bias.clone()),
        }
        for layer, pair in branches.items():
            complete[f"{prefix}{layer}.weight"], complete[f"{prefix}{layer}.bias"] = pair
    return complete


def _add_branches(_: nn.Module, weights: dict[str, Tensor], prefix: str, *__: Any) -> None:
    weights.update(with_branches({name: value for name, value in weights.items() if name.startswith(prefix)}))


class SPAB(nn.Module):
    """Three convolutions whose output is also used for weighting it: attention without parameters."""

    def __init__(self, channels: int) -> None:
        super().__init__()
        self.c1_r = Conv3XC(channels, channels)
        self.c2_r = Conv3XC(channels, channels)
        self.c3_r = Conv3XC(channels, channels)

    def forward(self, x: Tensor) -> tuple[Tensor, Tensor]:
        """Map (b, c, h, w) to the same shape; also return the features after the first convolution."""
        first = F.silu(self.c1_r(x), inplace=not self.training)
        out = self.c3_r(F.silu(self.c2_r(first), inplace=not self.training))
        return (out + x).mul_(torch.sigmoid(out) - 0.5), first


@NETWORKS.register
class SPAN(Network):
    """Fast image super-resolution by six blocks of parameter-free attention and one pixel shuffle.

    The weights of each 3x3 convolution are computed from four trained ones (``Conv3XC``). So it trains more than four
    times as many parameters as the 0.4 million that it runs with.

    Args:
        num_in_ch: Channels of the input.
        num_out_ch: Channels of the output, which may be more or fewer than num_in_ch.
        feature_channels: Feature channels: 48 as published; 26 to 32 are usual for video.
        upscale: Output size / input size: any whole number from 1 up.
        norm: Subtract ``rgb_mean`` from the image, and multiply by img_range. False: use the pixels unchanged, as many
            networks of neosr and traiNNer-redux do. Their checkpoints have the key ``no_norm``.
        img_range, rgb_mean: Range of the pixels, and the mean colour in [0, 1]: one value per channel, or one for all.
    """

    checkpointed = (SPAB,)
    channels_last = True
    mean: Tensor

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        num_out_ch: int = 3,
        feature_channels: int = 48,
        upscale: int = 4,
        norm: bool = True,
        img_range: float = 255.0,
        rgb_mean: Sequence[float] = (0.4488, 0.4371, 0.4040),
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, num_out_ch=num_out_ch, feature_channels=feature_channels, upscale=upscale)
        check_range(img_range)
        self.num_in_ch, self.scale, self.norm, self.img_range = num_in_ch, upscale, norm, img_range
        if norm:
            self.register_buffer("mean", channel_mean(rgb_mean, num_in_ch), persistent=False)
        else:
            self.register_buffer("no_norm", torch.zeros(1))
        self.conv_1 = Conv3XC(num_in_ch, feature_channels)
        self.block_1 = SPAB(feature_channels)
        self.block_2 = SPAB(feature_channels)
        self.block_3 = SPAB(feature_channels)
        self.block_4 = SPAB(feature_channels)
        self.block_5 = SPAB(feature_channels)
        self.block_6 = SPAB(feature_channels)
        self.conv_cat = nn.Conv2d(4 * feature_channels, feature_channels, 1)
        self.conv_2 = Conv3XC(feature_channels, feature_channels)
        self.upsampler = nn.Sequential(
            nn.Conv2d(feature_channels, upscale**2 * num_out_ch, 3, padding=1), nn.PixelShuffle(upscale)
        )

    # Fast path: fused_at_once in fast/span.py
    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, num_in_ch, h, w), RGB in [0, 1], to (b, num_out_ch, upscale*h, upscale*w)."""
        check_images(x, self.num_in_ch)
        shallow = _in_float32(self.conv_1, (x - self.mean) * self.img_range if self.norm else x)
        first, _ = self.block_1(shallow)
        features = first
        for block in (self.block_2, self.block_3, self.block_4, self.block_5):
            features, _ = block(features)
        features, inner = self.block_6(features)
        features = _in_float32(self.conv_cat, torch.cat((shallow, self.conv_2(features), first, inner), 1))
        return _in_float32(self.upsampler, features)


def _in_float32(layer: nn.Module, x: Tensor) -> Tensor:
    """Call a layer in float32, even under autocast, when it is trained on a GPU.

    SPAN has no global skip connection, so these layers carry the whole image. In bfloat16 they shift the colours, which
    changes the direction of a trained network's gradient.
    """
    if not (layer.training and x.is_cuda and torch.is_autocast_enabled("cuda")):
        return layer(x)  # type: ignore[no-any-return]
    with torch.autocast("cuda", enabled=False):
        return layer(x.float())  # type: ignore[no-any-return]
