"""SPAN: the swift parameter-free attention network for super-resolution (Wan et al., CVPRW 2024, arXiv:2311.12770)."""

from collections.abc import Sequence
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import channel_mean, check_images, check_positive, last_in_eval
from vsr.archs.edsr import check_range
from vsr.interfaces import Network
from vsr.ops.winograd import Conv2d, conv2d, in_layout_of, usable
from vsr.registry import NETWORKS


def convolve(x: Tensor, weight: Tensor, bias: Tensor) -> Tensor:
    """Apply a 3x3 convolution that keeps the size."""
    return conv2d(x, weight, bias) if usable(x, weight) else F.conv2d(x, weight, bias, padding=1)


class FusedConv(nn.Module):
    """A 3x3 convolution whose weights are computed from others, and so are not trained."""

    weight: Tensor
    bias: Tensor

    def __init__(self, channels_in: int, channels_out: int) -> None:
        super().__init__()
        self.register_buffer("weight", torch.zeros(channels_out, channels_in, 3, 3))
        self.register_buffer("bias", torch.zeros(channels_out))

    def forward(self, x: Tensor) -> Tensor:
        return convolve(x, self.weight, self.bias)


class Conv3XC(nn.Module):
    """A 3x3 convolution that is trained as three consecutive convolutions in parallel with a fourth, and runs as one.

    The three (1x1 to twice the channels, 3x3, 1x1) have no activation in between, so they are equivalent to a single
    convolution. Training computes its weights in each step, and the four get their gradients through these. Inference
    uses ``eval_conv``, which is recomputed by ``eval()``, and when a state_dict is loaded or saved.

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
        self.register_load_state_dict_post_hook(_fuse)

    def forward(self, x: Tensor) -> Tensor:
        """Map (b, channels_in, h, w) to (b, channels_out, h, w)."""
        return convolve(x, *self.fused()) if self.training else self.eval_conv(x)

    def fused(self, least: torch.dtype = torch.float32) -> tuple[Tensor, Tensor]:
        """Return the weight and the bias of the equivalent convolution, computed in ``least`` or more bits."""
        dtype, device = self.sk.weight.dtype, self.sk.weight.device.type
        layers: Any = (*self.conv, self.sk)
        exact = torch.promote_types(dtype, least)
        (w1, b1), (w2, b2), (w3, b3), (skip, b4) = ((part.weight.to(exact), part.bias.to(exact)) for part in layers)
        narrow, widen = w3[:, :, 0, 0], w1[:, :, 0, 0]
        with torch.autocast("cpu" if device == "meta" else device, enabled=False):
            weight = torch.einsum("onyx,ni->oiyx", torch.einsum("om,mnyx->onyx", narrow, w2), widen)
            bias = narrow @ (w2.sum((2, 3)) @ b1 + b2) + b3 + b4
        return (weight + F.pad(skip, (1, 1, 1, 1))).to(dtype), bias.to(dtype)

    def train(self, mode: bool = True) -> "Conv3XC":
        if not mode:
            _fuse(self)
        return super().train(mode)


@torch.no_grad()
def _fuse(conv: Any, *_: Any) -> None:
    """Compute ``eval_conv`` of a Conv3XC."""
    if torch.compiler.is_compiling():  # a traced program keeps the earlier values
        return
    # Products in float64 are never rounded to TF32. Other devices, such as Apple's, may not have it.
    weight, bias = conv.fused(torch.float64 if conv.sk.weight.device.type in ("cpu", "cuda") else torch.float32)
    conv.eval_conv.weight.copy_(weight)
    conv.eval_conv.bias.copy_(bias)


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
        num_in_ch, num_out_ch: Channels of the input and of the output.
        feature_channels: Feature channels: 48 as published; 26 to 32 are usual for video.
        upscale: Output size / input size: any whole number from 1 up.
        norm: Subtract ``rgb_mean`` from the image and work in [0, img_range]. Without it the network sees pixels as
            they are, as many networks of neosr and traiNNer-redux do; their files hold the mark ``no_norm``.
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
            Conv2d(feature_channels, upscale**2 * num_out_ch, 3, padding=1), nn.PixelShuffle(upscale)
        )

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, num_in_ch, h, w), RGB in [0, 1], to (b, num_out_ch, upscale*h, upscale*w)."""
        check_images(x, self.num_in_ch)
        shallow = self.conv_1(last_in_eval((x - self.mean) * self.img_range if self.norm else x, self))
        first, _ = self.block_1(shallow)
        features = first
        for block in (self.block_2, self.block_3, self.block_4, self.block_5):
            features, _ = block(features)
        features, inner = self.block_6(features)
        features = self.conv_cat(torch.cat((shallow, self.conv_2(features), first, inner), 1))
        return in_layout_of(x, self.upsampler(features))
