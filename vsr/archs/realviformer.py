"""RealViformer: attention between channels for real-world video (Zhang and Yao, ECCV 2024, arXiv:2407.13987).

Features are only propagated forward in time, so a clip can be restored while it is being recorded. Shapes: b batch,
t frames, c feature channels, h w size of a level of the network.
"""

from collections.abc import Sequence
from typing import Literal

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.basicvsr import warped
from vsr.archs.blocks import FeedForward, check_counts, check_positive, output_channels
from vsr.archs.edvr import chosen_scale, conv
from vsr.archs.head import last_step
from vsr.archs.recurrent import FlowGuidedNetwork
from vsr.archs.spynet import LEVELS, SpyNet, picture_of
from vsr.interfaces import Features
from vsr.ops.warp import flows_between
from vsr.registry import NETWORKS

NormType = Literal["BiasFree", "WithBias"]


class ChannelNorm(nn.Module):
    """Layer norm over the channels of each pixel; BiasFree divides by the standard deviation without subtracting the
    mean."""

    def __init__(self, channels: int, kind: NormType) -> None:
        super().__init__()
        self.body = nn.ParameterDict({"weight": torch.ones(channels)})
        if kind == "WithBias":
            self.body["bias"] = torch.zeros(channels)

    # Fast path: _norm in fast/realviformer.py
    def forward(self, x: Tensor) -> Tensor:
        weight, eps = self.body["weight"], 1e-5
        if "bias" in self.body:
            out = F.layer_norm(x.permute(0, 2, 3, 1), weight.shape, weight, self.body["bias"], eps)
            return out.permute(0, 3, 1, 2)
        variance = x.to(torch.promote_types(x.dtype, torch.float32)).var(1, correction=0, keepdim=True)
        return (x * (variance + eps).rsqrt()).to(x.dtype) * weight[:, None, None]


def between_channels(q: Tensor, k: Tensor, temperature: Tensor) -> Tensor:
    """Return the channel attention logits (b, heads, c / heads, c / heads) of features (b, c, h, w), over all
    pixels."""
    heads = len(temperature)
    q, k = (F.normalize(x.flatten(2).unflatten(1, (heads, -1)), dim=-1) for x in (q, k))
    return q @ k.transpose(-2, -1) * temperature


def mix_channels(weights: Tensor, v: Tensor) -> Tensor:
    """Mix the channels of ``v`` (b, c, h, w) by weights (b, heads, c / heads, c / heads)."""
    b, c, h, w = v.shape
    mixed = v.flatten(2).unflatten(1, (weights.shape[1], -1)).mT @ weights.mT  # (b, heads, h * w, c / heads)
    return mixed.transpose(1, 2).reshape(b, h, w, c).permute(0, 3, 1, 2)


class ChannelAttention(nn.Module):
    """Self-attention between channels; ``masked`` scales each output channel by a factor computed from its logits."""

    def __init__(self, dim: int, num_heads: int, *, bias: bool, masked: bool) -> None:
        super().__init__()
        self.temperature = nn.Parameter(torch.ones(num_heads, 1, 1))
        self.qkv = nn.Conv2d(dim, 3 * dim, 1, bias=bias)
        self.qkv_dwconv = nn.Conv2d(3 * dim, 3 * dim, 3, padding=1, groups=3 * dim, bias=bias)
        self.project_out = nn.Conv2d(dim, dim, 1, bias=bias)
        self.masked = masked
        if masked:
            self.linear1 = nn.Linear(2, 1, bias=bias)
            self.linear2 = nn.Linear(dim // num_heads, dim // num_heads, bias=bias)

    def forward(self, x: Tensor) -> Tensor:
        q, k, v = self.qkv_dwconv(self.qkv(x)).chunk(3, 1)
        logits = between_channels(q, k, self.temperature)
        weights = logits.softmax(-1)
        if self.masked:
            seen = torch.stack((logits.amax(-1), logits.mean(-1)), -1)
            gate = torch.sigmoid(self.linear2(F.gelu(self.linear1(seen).squeeze(-1))))  # (b, heads, c / heads)
            weights = weights * gate[..., None]
        out: Tensor = self.project_out(mix_channels(weights, v))
        return out


class TransformerBlock(nn.Module):
    """Channel attention, with ``squeeze`` times fewer channels, and a feed-forward network, with residual
    connections."""

    def __init__(
        self, dim: int, num_heads: int, *, expansion: float, bias: bool, norm: NormType, masked: bool, squeeze: int
    ) -> None:
        super().__init__()
        inner = dim // squeeze
        self.norm1 = ChannelNorm(inner, norm)
        self.attn = ChannelAttention(inner, num_heads, bias=bias, masked=masked)
        self.norm2 = ChannelNorm(dim, norm)
        self.ffn = FeedForward(dim, expansion, bias=bias)
        self.squeeze = squeeze
        if squeeze > 1:
            self.compress = nn.Conv2d(dim, inner, 3, padding=1, bias=bias)
            self.expand = nn.Conv2d(inner, dim, 3, padding=1, bias=bias)

    def forward(self, x: Tensor) -> Tensor:
        attended = self.attn(self.norm1(self.compress(x) if self.squeeze > 1 else x))
        x = x + (self.expand(attended) if self.squeeze > 1 else attended)
        out: Tensor = x + self.ffn(self.norm2(x))
        return out


class CrossAttention(nn.Module):
    """Attention of the channels of one feature to those of another."""

    def __init__(self, dim: int, num_heads: int) -> None:
        super().__init__()
        self.temperature = nn.Parameter(torch.ones(num_heads, 1, 1))
        self.kv = nn.Conv2d(dim, 2 * dim, 1, bias=False)
        self.kv_dwconv = nn.Conv2d(2 * dim, 2 * dim, 3, padding=1, groups=2 * dim, bias=False)
        self.q = nn.Conv2d(dim, dim, 3, padding=1, bias=False)
        self.project_out = nn.Conv2d(dim, dim, 1, bias=False)

    def forward(self, x: Tensor, other: Tensor) -> Tensor:
        k, v = self.kv_dwconv(self.kv(other)).chunk(2, 1)
        weights = between_channels(self.q(x), k, self.temperature).softmax(-1)
        out: Tensor = self.project_out(mix_channels(weights, v))
        return out


class Merge(nn.Module):
    """Fuse the current frame's features with the result of their cross-attention to the warped previous features.

    The result is concatenated with the current features: the normalised ones, or with ``squeeze`` > 1 the raw ones.
    """

    def __init__(self, dim: int, num_heads: int, squeeze: int) -> None:
        super().__init__()
        inner = dim // squeeze
        self.norm_q, self.norm_kv = ChannelNorm(inner, "BiasFree"), ChannelNorm(inner, "BiasFree")
        self.attn = CrossAttention(inner, num_heads)
        self.norm_out = ChannelNorm(dim, "BiasFree")
        self.ffn = nn.Sequential(
            nn.Conv2d(2 * dim, dim, 1, bias=False),
            nn.Conv2d(dim, dim, 3, padding=1, groups=dim, bias=False),
            nn.GELU(),
            nn.Conv2d(dim, dim, 1, bias=False),
        )
        self.squeeze = squeeze
        if squeeze > 1:
            self.compress_q = nn.Conv2d(dim, inner, 3, padding=1, bias=False)
            self.compress_kv = nn.Conv2d(dim, inner, 3, padding=1, bias=False)
            self.expand = nn.Conv2d(inner, dim, 3, padding=1, bias=False)

    def forward(self, present: Tensor, before: Tensor) -> Tensor:
        if self.squeeze > 1:
            q, kv = self.norm_q(self.compress_q(present)), self.norm_kv(self.compress_kv(before))
            found = self.expand(self.attn(q, kv))
        else:
            present = self.norm_q(present)
            found = self.attn(present, self.norm_kv(before))
        out: Tensor = self.ffn(torch.cat((present, self.norm_out(found)), 1))
        return out


class NarrowSpyNet(SpyNet):
    """SpyNet that skips its finest level for frames of up to 32 columns, like the official one.

    Training uses all levels, because DistributedDataParallel needs a gradient for every parameter.
    """

    def _levels(self, width: int) -> int:
        return LEVELS if self.training or width > 2 ** (LEVELS - 1) else LEVELS - 1


def _resize(channels: int, factor: float, shuffle: nn.Module) -> nn.ModuleDict:
    """Return a convolution to ``factor`` times the channels, followed by a pixel shuffle or unshuffle."""
    layers = nn.Sequential(nn.Conv2d(channels, int(channels * factor), 3, padding=1, bias=False), shuffle)
    return nn.ModuleDict({"body": layers})


@NETWORKS.register
class RealViformer(FlowGuidedNetwork):
    """Real-world video super-resolution by recurrent channel attention: each frame uses features of those before it.

    Args:
        num_feat: Feature channels.
        num_blocks: Transformer blocks of the three levels of the U-Net and of the refinement after it.
        spynet_path: Pretrained weights of the optical flow network; None: random weights, to be replaced by a
            checkpoint of the whole network.
        heads: Attention heads of the three levels.
        ffn_expansion_factor: Hidden channels of the feed-forward networks / their input channels.
        masked: Let attention scale its channels, see ``ChannelAttention``.
        merge_head: Attention heads of the fusion of two frames.
        merge_compress, merge_compress_factor: Reduce the channels of the fusion by this factor.
        bias: Add biases to the convolutions of the transformer blocks.
        LayerNorm_type: See ``ChannelNorm``.
        ch_compress, squeeze_factor: Reduce the channels inside the attention by these factors; the official code uses
            the first one for all levels.
        cpu_cache_length: Clips with more frames than this keep their output in CPU memory.
        scale: Output size / input size: 2, 3 or 4.
        num_in_ch: Channels of a frame: 1 for grey. The optical flow uses the first three, or the first one.
        num_out_ch: Output channels; None: num_in_ch. The global skip connection adds the first input channels.
    """

    branches = ("forward",)
    coupled = False
    size_multiple = 4
    min_size = 4
    channels_last = True

    def __init__(
        self,
        *,
        num_feat: int = 48,
        num_blocks: Sequence[int] = (2, 3, 4, 1),
        spynet_path: str | None = None,
        heads: Sequence[int] = (1, 2, 4),
        ffn_expansion_factor: float = 2.66,
        masked: bool = True,
        merge_head: int = 2,
        merge_compress: bool = False,
        merge_compress_factor: int = 1,
        bias: bool = False,
        LayerNorm_type: NormType = "BiasFree",  # noqa: N803  (the official name)
        ch_compress: bool = True,
        squeeze_factor: Sequence[int] = (4, 4, 4),
        cpu_cache_length: int = 100,
        scale: int = 4,
        num_in_ch: int = 3,
        num_out_ch: int | None = None,
    ) -> None:
        super().__init__()
        self.num_in_ch = num_in_ch
        num_out_ch = output_channels(num_in_ch, num_out_ch)
        self.scale = chosen_scale(scale)
        check_positive(num_feat=num_feat, merge_head=merge_head, merge_compress_factor=merge_compress_factor)
        check_counts(cpu_cache_length=cpu_cache_length)
        if len(num_blocks) != 4 or len(heads) != 3 or not squeeze_factor:
            raise ValueError(
                "num_blocks, heads, squeeze_factor: expected 4, 3 and 1 to 3 numbers, "
                f"got {list(num_blocks)}, {list(heads)} and {list(squeeze_factor)}."
            )
        squeeze = squeeze_factor[0] if ch_compress else 1
        for level, number in enumerate(heads):
            if num_feat * 2**level % (squeeze * number):
                raise ValueError(
                    f"heads: expected {number} to divide the {num_feat * 2**level} channels of level {level + 1} / "
                    f"squeeze_factor ({squeeze}). Change num_feat."
                )
        self.num_feat, self.cpu_cache_length = num_feat, cpu_cache_length

        def blocks(count: int, width: int, level: int) -> nn.Sequential:
            return nn.Sequential(*(
                TransformerBlock(
                    width * num_feat, heads[level], expansion=ffn_expansion_factor, bias=bias, norm=LayerNorm_type,
                    masked=masked, squeeze=squeeze,
                )
                for _ in range(count)
            ))  # fmt: skip

        self.shallow_extraction = nn.Sequential(
            conv(num_in_ch, num_feat),
            TransformerBlock(
                num_feat,
                heads[0],
                expansion=ffn_expansion_factor,
                bias=bias,
                norm=LayerNorm_type,
                masked=False,
                squeeze=1,
            ),
        )
        self.spynet = NarrowSpyNet(load_path=spynet_path)
        self.attn_merge = Merge(num_feat, merge_head, merge_compress_factor if merge_compress else 1)
        self.encoder_level1 = blocks(num_blocks[0], 1, 0)
        self.down1_2 = _resize(num_feat, 0.5, nn.PixelUnshuffle(2))
        self.encoder_level2 = blocks(num_blocks[1], 2, 1)
        self.down2_3 = _resize(2 * num_feat, 0.5, nn.PixelUnshuffle(2))
        self.latent = blocks(num_blocks[2], 4, 2)
        self.up3_2 = _resize(4 * num_feat, 2, nn.PixelShuffle(2))
        self.reduce_chan_level2 = nn.Conv2d(4 * num_feat, 2 * num_feat, 1, bias=bias)
        self.decoder_level2 = blocks(num_blocks[1], 2, 1)
        self.up2_1 = _resize(2 * num_feat, 2, nn.PixelShuffle(2))
        self.decoder_level1 = blocks(num_blocks[0], 2, 0)
        self.refinement = blocks(num_blocks[3], 2, 0)
        self.compress = conv(2 * num_feat, num_feat, 1)
        self.add_output_layers(num_feat, scale, num_out_ch)
        if scale == 4:  # the first step outputs twice the features
            self.upconv1 = conv(2 * num_feat, 4 * num_feat)
        else:
            self.upconv2 = conv(2 * num_feat, 64 * last_step(scale) ** 2)

    def flows(self, x: Tensor) -> tuple[Tensor, None]:
        clip = picture_of(x)
        return flows_between(self.spynet, clip[:, 1:], clip[:, :-1]), None

    def update(
        self, branch: str, features: Features, state: Tensor | None, flow: Tensor | None
    ) -> tuple[Features, Tensor]:
        frame = features["frame"]
        merged = self.attn_merge(self.shallow_extraction(frame), warped(state, flow, frame, self.num_feat))
        detail = self._detail(merged)
        return {"detail": detail}, self.compress(detail)

    def decode(self, features: Features) -> Tensor:
        return self.enlarge(features["detail"], features["frame"])

    def _detail(self, feature: Tensor) -> Tensor:
        """Map features (b, c, h, w) through the U-Net to (b, 2c, h, w)."""
        first = self.encoder_level1(feature)
        second = self.encoder_level2(self.down1_2["body"](first))
        latent = self.latent(self.down2_3["body"](second))
        x = self.reduce_chan_level2(torch.cat((self.up3_2["body"](latent), second), 1))
        x = self.up2_1["body"](self.decoder_level2(x))
        out: Tensor = self.refinement(self.decoder_level1(torch.cat((x, first), 1)))
        return out
