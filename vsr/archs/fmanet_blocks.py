"""The blocks of FMA-Net (arXiv:2401.03707): dense features of frames, attention, and their iterative refinement.

Shapes: b batch, t frames of a clip, c = dim feature channels, h w size of the small frames. The frames are folded into
the batch axis, (b*t, channels, h, w). Only the 1x1 fusion convolutions mix frames. f has the shape
(b*t, 3 * num_flow, h, w). Each of its flows has dx and dy in pixels, and the logit of its mask. Net^D is the
degradation network, and Net^R the restoration network.
"""
# ruff: noqa: N803 - the official names of arguments

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import FeedForward
from vsr.ops.dynamic_filter import multi_flow_warp


def lrelu(x: Tensor) -> Tensor:
    """LeakyReLU in place, for convolution outputs that are not used elsewhere."""
    return F.leaky_relu_(x, 0.2)


def frame_conv(in_channels: int, out_channels: int, kernel_size: int = 3, *, bias: bool) -> nn.Conv3d:
    """Return a convolution of each frame of a clip; the weight has the official shape, with 1 in time."""
    padding = (0, kernel_size // 2, kernel_size // 2)
    return nn.Conv3d(in_channels, out_channels, (1, kernel_size, kernel_size), padding=padding, bias=bias)


def per_frame(layers: nn.Module, frames: Tensor) -> Tensor:
    """Apply layers that are made of ``frame_conv`` to frames (n, channels, h, w), as n clips of one frame."""
    out: Tensor = layers(frames.unsqueeze(2))
    return out.squeeze(2)


def two_convs(in_channels: int, hidden: int, out_channels: int, bias: bool) -> nn.Sequential:
    return nn.Sequential(
        frame_conv(in_channels, hidden, bias=bias),
        nn.LeakyReLU(0.2, inplace=True),
        frame_conv(hidden, out_channels, bias=bias),
    )


class DenseLayer(nn.Module):
    """Append ``growth_rate`` channels to clips."""

    def __init__(self, in_channels: int, growth_rate: int, bias: bool) -> None:
        super().__init__()
        self.conv = frame_conv(in_channels, growth_rate, bias=bias)

    def forward(self, x: Tensor) -> Tensor:
        return torch.cat((x, lrelu(self.conv(x))), 1)


class RDB(nn.Module):
    """Residual dense block: each layer gets the outputs of all before it; the result is reduced and added to x."""

    def __init__(self, dim: int, growth_rate: int, num_dense_layer: int, bias: bool) -> None:
        super().__init__()
        self.layer = nn.Sequential(
            *(DenseLayer(dim + i * growth_rate, growth_rate, bias) for i in range(num_dense_layer))
        )
        self.conv = frame_conv(dim + num_dense_layer * growth_rate, dim, 1, bias=True)  # whatever the option ``bias``

    # Fast path: _dense_block in fast/fmanet.py
    def forward(self, x: Tensor) -> Tensor:
        return x + self.conv(self.layer(x))


class RRDB(nn.Module):
    """``num_RDB`` residual dense blocks. Their outputs are concatenated, reduced to dim, and added to the input."""

    def __init__(self, dim: int, num_RDB: int, growth_rate: int, num_dense_layer: int, bias: bool) -> None:
        super().__init__()
        self.RDBs = nn.ModuleList(RDB(dim, growth_rate, num_dense_layer, bias) for _ in range(num_RDB))
        self.conv = nn.Sequential(frame_conv(dim * num_RDB, dim, 1, bias=bias), frame_conv(dim, dim, bias=bias))

    # Fast path: _dense_blocks in fast/fmanet.py
    def forward(self, x: Tensor) -> Tensor:
        outputs = [x]
        for block in self.RDBs:
            outputs.append(block(outputs[-1]))
        return x + self.conv(torch.cat(outputs[1:], 1))


class _Norm(nn.Module):
    def __init__(self, dim: int, with_bias: bool) -> None:
        super().__init__()
        self.weight = nn.Parameter(torch.ones(dim))
        self.bias = nn.Parameter(torch.zeros(dim)) if with_bias else None

    def forward(self, x: Tensor) -> Tensor:
        if self.bias is None:
            return x * torch.rsqrt(x.var(1, correction=0, keepdim=True) + 1e-5) * self.weight.view(-1, 1, 1)
        return F.layer_norm(x.permute(0, 2, 3, 1), self.weight.shape, self.weight, self.bias, 1e-5).permute(0, 3, 1, 2)


class LayerNorm(nn.Module):
    """Normalisation over the channels of each pixel of (b, c, h, w).

    Args:
        dim: c.
        LayerNorm_type: 'WithBias', or 'BiasFree', which divides by the standard deviation without subtracting the mean.
    """

    def __init__(self, dim: int, LayerNorm_type: str) -> None:
        super().__init__()
        self.body = _Norm(dim, LayerNorm_type == "WithBias")  # a submodule, as in official parameter names

    def forward(self, x: Tensor) -> Tensor:
        out: Tensor = self.body(x)
        return out


class CrossAttention(nn.Module):
    """Attention between channels instead of pixels: queries from a guide, keys and values from the features."""

    def __init__(self, dim: int, num_heads: int, bias: bool) -> None:
        super().__init__()
        self.num_heads = num_heads
        self.temperature = nn.Parameter(torch.ones(num_heads, 1, 1))
        self.q = nn.Conv2d(dim, dim, 1, bias=bias)
        self.q_dwconv = nn.Conv2d(dim, dim, 3, padding=1, groups=dim, bias=bias)
        self.kv_conv = nn.Conv2d(dim, 2 * dim, 1, bias=bias)
        self.kv_dwconv = nn.Conv2d(2 * dim, 2 * dim, 3, padding=1, groups=2 * dim, bias=bias)
        self.project_out = nn.Conv2d(dim, dim, 1, bias=bias)

    def forward(self, x: Tensor, guide: Tensor) -> Tensor:
        """Apply attention; both arguments are (b, c, h, w)."""

        def heads(part: Tensor) -> Tensor:
            return part.unflatten(1, (self.num_heads, -1)).flatten(3)  # (b, heads, c / heads, h * w)

        query = heads(self.q_dwconv(self.q(guide)))
        key, value = map(heads, self.kv_dwconv(self.kv_conv(x)).chunk(2, 1))
        query, key = F.normalize(torch.stack((query, key)), dim=-1)
        scores = query @ key.mT * self.temperature
        out: Tensor = self.project_out((scores.softmax(-1) @ value).reshape(x.shape))
        return out


class MultiAttentionBlock(nn.Module):
    """Attention with queries from the centre frame, followed by a feed-forward network.

    In Net^R, a second attention and feed-forward network follow, with queries from the degradation features.
    """

    def __init__(
        self,
        *,
        dim: int,
        num_heads: int,
        LayerNorm_type: str,
        ffn_expansion_factor: float,
        bias: bool,
        degradation_aware: bool,
    ) -> None:
        super().__init__()
        self.norm1 = LayerNorm(dim, LayerNorm_type)
        self.co_attn = CrossAttention(dim, num_heads, bias)
        self.norm2 = LayerNorm(dim, LayerNorm_type)
        self.ffn1 = FeedForward(dim, ffn_expansion_factor, bias)
        if degradation_aware:
            self.norm3 = LayerNorm(dim, LayerNorm_type)
            self.da_attn = CrossAttention(dim, num_heads, bias)
            self.norm4 = LayerNorm(dim, LayerNorm_type)
            self.ffn2 = FeedForward(dim, ffn_expansion_factor, bias)

    # Fast path: recomputed_on_cpu, see fast/fmanet.py
    def forward(self, fused: Tensor, center: Tensor, degradation: Tensor | None) -> Tensor:
        fused = fused + self.co_attn(self.norm1(fused), center)
        fused = fused + self.ffn1(self.norm2(fused))
        if degradation is not None:
            fused = fused + self.da_attn(self.norm3(fused), degradation)
            fused = fused + self.ffn2(self.norm4(fused))
        return fused


class FRMABlock(nn.Module):
    """Feature refinement with multi-attention. Refines each frame's features, the flows, and the fused features.

    Args:
        first_flow: Whether there are no input flows yet: the first block of Net^D.
        first_fused: Whether there are no fused input features yet: the first block of either network.
        degradation_aware: True for Net^R, which gets features of the degradation's kernels.
        others: See ``vsr.archs.fmanet.FMANet``.
    """

    def __init__(
        self,
        *,
        dim: int,
        growth_rate: int,
        num_dense_layer: int,
        num_flow: int,
        num_transformer_block: int,
        num_heads: int,
        LayerNorm_type: str,
        ffn_expansion_factor: float,
        bias: bool,
        num_seq: int,
        degradation_aware: bool,
        first_flow: bool,
        first_fused: bool,
    ) -> None:
        super().__init__()
        self.num_seq = num_seq
        self.rdb = RDB(dim, growth_rate, num_dense_layer, bias)
        if degradation_aware:
            self.rdb_KD = RDB(dim, growth_rate, num_dense_layer, bias)
            self.conv_KD = nn.Conv2d(dim * num_seq, dim, 1, bias=bias)
        self.conv_Fw = nn.Conv2d(dim * num_seq + (0 if first_fused else dim), dim, 1, bias=bias)
        flows = 3 * num_flow
        self.conv_f = two_convs(2 * dim + (0 if first_flow else flows), flows, flows, bias)
        self.multi_attn_block = nn.ModuleList(
            MultiAttentionBlock(
                dim=dim,
                num_heads=num_heads,
                LayerNorm_type=LayerNorm_type,
                ffn_expansion_factor=ffn_expansion_factor,
                bias=bias,
                degradation_aware=degradation_aware,
            )
            for _ in range(num_transformer_block)
        )

    def forward(
        self, features: Tensor, center: Tensor, fused: Tensor | None, flows: Tensor | None, kernels: Tensor | None
    ) -> tuple[Tensor, Tensor, Tensor]:
        """Return the refined features (b*t, c, h, w), fused features (b, c, h, w) and f.

        Args:
            features: (b*t, c, h, w).
            center: The initial features of the centre frames, (b, c, h, w).
            fused: (b, c, h, w), or None in a first block.
            flows: f, or None in Net^D's first block.
            kernels: The features of the degradation's kernels for Net^R, (b*t, c, h, w).
        """
        features = per_frame(self.rdb, features)
        centers = center[:, None].expand(-1, self.num_seq, -1, -1, -1).flatten(0, 1)
        if flows is None:
            flows = per_frame(self.conv_f, torch.cat((centers, features), 1))
        else:
            flows = flows + per_frame(self.conv_f, torch.cat((centers, flows, multi_flow_warp(features, flows)), 1))
        warped = self.stacked(multi_flow_warp(features, flows))
        if fused is not None:
            warped = torch.cat((fused, warped), 1)
        refined: Tensor = self.conv_Fw(warped)
        degradation = None
        if kernels is not None:
            degradation = self.conv_KD(self.stacked(per_frame(self.rdb_KD, kernels)))
        for block in self.multi_attn_block:
            refined = block(refined, center, degradation)
        return features, refined, flows

    def stacked(self, frames: Tensor) -> Tensor:
        """Convert (b*t, c, h, w) to (b, c*t, h, w); the frame varies fastest."""
        return frames.unflatten(0, (-1, self.num_seq)).transpose(1, 2).flatten(1, 2)


class Upsampler(nn.Module):
    """Upsample (b, c, h, w) to (b, c, s*h, s*w) by stages of convolution, LeakyReLU and pixel shuffle.

    A last convolution with LeakyReLU follows.
    """

    def __init__(self, dim: int, scale: int, bias: bool) -> None:
        super().__init__()
        self.steps = [2, 2] if scale == 4 else [scale]
        for i, step in enumerate(self.steps, 1):
            self.add_module(f"conv{i}", nn.Conv2d(dim, step**2 * dim, 3, padding=1, bias=bias))
        self.add_module(f"conv{len(self.steps) + 1}", nn.Conv2d(dim, dim, 3, padding=1, bias=bias))

    def forward(self, x: Tensor) -> Tensor:
        *enlarging, last = self.children()
        for conv, step in zip(enlarging, self.steps, strict=True):
            x = F.pixel_shuffle(lrelu(conv(x)), step)
        return lrelu(last(x))
