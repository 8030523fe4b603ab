"""HAT: the hybrid attention transformer for image restoration (Chen et al., CVPR 2023, arXiv:2205.04437).

Shapes: b batch, h w size of the padded image, c = embed_dim, s = window_size, d = c / heads.
Transformer blocks work on (b, h, w, c), convolutions on (b, c, h, w).
"""

from collections.abc import Sequence
from typing import Literal

import torch
from torch import Tensor, nn

from vsr.archs.blocks import (
    DropPath,
    Upsample,
    channel_mean,
    check_images,
    check_positive,
    pad_to_multiple,
)
from vsr.archs.edsr import check_range
from vsr.archs.rcan import ChannelAttention
from vsr.archs.swinir import RGB_MEAN, Mlp, check_groups, check_shares
from vsr.interfaces import Network
from vsr.ops.recompute import checkpoint_activations
from vsr.ops.window_attention import position_bias, projection, window_attention
from vsr.registry import NETWORKS


class WindowAttention(nn.Module):
    """Multi-head attention within each window, with a learned bias for each relative position.

    Args:
        dim, num_heads: c, and the number of heads, which must divide it.
        positions: Number of relative positions between query and key along one side.
        qkv_bias: Add a bias to queries, keys and values.
        qk_scale: Scale of the dot products of queries and keys; None: 1 / sqrt(d).
        attn_drop, proj_drop: Dropout probabilities of attention weights and of outputs.
    """

    def __init__(
        self,
        dim: int,
        num_heads: int,
        positions: int,
        *,
        qkv_bias: bool,
        qk_scale: float | None,
        attn_drop: float = 0.0,
        proj_drop: float = 0.0,
    ) -> None:
        super().__init__()
        self.attn_drop = attn_drop
        self.qk_scale = qk_scale or (dim // num_heads) ** -0.5
        self.relative_position_bias_table = nn.Parameter(torch.zeros(positions**2, num_heads))
        nn.init.trunc_normal_(self.relative_position_bias_table, std=0.02)
        self.qkv = nn.Linear(dim, 3 * dim, bias=qkv_bias)
        self.proj = nn.Linear(dim, dim)
        self.proj_drop = nn.Dropout(proj_drop)

    def attend(self, x: Tensor, index: Tensor, size: int, *, shift: int = 0, margin: int = 0) -> Tensor:
        """Map (b, h, w, c) to the same shape. ``index`` holds relative positions. See also ``window_attention``."""
        bias = position_bias(self.relative_position_bias_table, index)
        drop = self.attn_drop if self.training else 0.0
        out = window_attention(
            x, projection(self.qkv), bias, size, shift=shift, margin=margin, scale=self.qk_scale, dropout=drop
        )
        return self.proj_drop(self.proj(out))

    def forward(self, x: Tensor, index: Tensor, size: int, shift: int) -> Tensor:
        return self.attend(x, index, size, shift=shift)


class CAB(nn.Module):
    """Two convolutions with few channels in between, and channel attention; keeps the shape (b, c, h, w)."""

    def __init__(self, dim: int, compress_ratio: int, squeeze_factor: int) -> None:
        super().__init__()
        self.cab = nn.Sequential(
            nn.Conv2d(dim, dim // compress_ratio, 3, padding=1),
            nn.GELU(),
            nn.Conv2d(dim // compress_ratio, dim, 3, padding=1),
            ChannelAttention(dim, squeeze_factor),
        )

    def forward(self, x: Tensor) -> Tensor:
        return self.cab(x)


class HAB(nn.Module):
    """Hybrid attention block: window attention in parallel with convolutions and channel attention; then an MLP.

    Args:
        attention, conv_block, mlp: The three parts.
        window_size, shift: s, and the shift of the windows in pixels: 0 or s // 2.
        conv_scale: Factor on the output of the convolutions.
        drop_path: Probability of dropping a whole branch in training.
    """

    def __init__(
        self,
        dim: int,
        attention: WindowAttention,
        conv_block: CAB,
        mlp: Mlp,
        *,
        window_size: int,
        shift: int,
        conv_scale: float,
        drop_path: float,
    ) -> None:
        super().__init__()
        self.window_size, self.shift, self.conv_scale = window_size, shift, conv_scale
        self.norm1 = nn.LayerNorm(dim)
        self.attn = attention
        self.conv_block = conv_block
        self.drop_path = DropPath(drop_path)
        self.norm2 = nn.LayerNorm(dim)
        self.mlp = mlp

    def forward(self, x: Tensor, index: Tensor) -> Tensor:
        """Map (b, h, w, c) to (b, h, w, c); ``index``: relative positions."""
        normed = self.norm1(x)
        convolved = self.conv_block(normed.permute(0, 3, 1, 2)).permute(0, 2, 3, 1)
        attended = self.attn(normed, index, self.window_size, self.shift)
        x = torch.add(x + self.drop_path(attended), convolved, alpha=self.conv_scale)
        return x + self.drop_path(self.mlp(self.norm2(x)))


class OCAB(WindowAttention):
    """Overlapping cross-attention block: each window attends to itself and its surroundings; then an MLP.

    Args:
        window_size, overlapping: Sides of the query windows, and of the larger key and value windows around them.
        others: See ``WindowAttention``.
    """

    def __init__(
        self,
        dim: int,
        num_heads: int,
        mlp: Mlp,
        *,
        window_size: int,
        overlapping: int,
        qkv_bias: bool,
        qk_scale: float | None,
    ) -> None:
        super().__init__(dim, num_heads, window_size + overlapping - 1, qkv_bias=qkv_bias, qk_scale=qk_scale)
        self.window_size, self.overlapping = window_size, overlapping
        self.norm1 = nn.LayerNorm(dim)
        self.norm2 = nn.LayerNorm(dim)
        self.mlp = mlp

    def forward(self, x: Tensor, index: Tensor) -> Tensor:  # type: ignore[override]
        """Map (b, h, w, c) to (b, h, w, c); ``index``: relative positions."""
        x = x + self.attend(self.norm1(x), index, self.window_size, margin=(self.overlapping - self.window_size) // 2)
        return x + self.mlp(self.norm2(x))


class AttentionBlocks(nn.Module):
    """Hybrid attention blocks, followed by one with overlapping windows."""

    def __init__(self, blocks: Sequence[HAB], overlap_attn: OCAB) -> None:
        super().__init__()
        self.blocks = nn.ModuleList(blocks)
        self.overlap_attn = overlap_attn

    def forward(self, x: Tensor, index: Tensor, overlap_index: Tensor) -> Tensor:
        for block in self.blocks:
            x = block(x, index)
        return self.overlap_attn(x, overlap_index)


class RHAG(nn.Module):
    """Residual hybrid attention group: attention blocks and a convolution, added to the input (b, h, w, c)."""

    def __init__(self, group: AttentionBlocks, conv: nn.Module) -> None:
        super().__init__()
        self.residual_group = group
        self.conv = conv

    def forward(self, x: Tensor, *tables: Tensor) -> Tensor:
        return x + self.conv(self.residual_group(x, *tables).permute(0, 3, 1, 2)).permute(0, 2, 3, 1)


def distances(queries: int, keys: int) -> tuple[Tensor, Tensor]:
    """Return the row and column distances between each pixel of two windows, both (queries**2, keys**2).

    Args:
        queries, keys: Sides of the windows, whose first pixels have distance 0.
    """
    (qy, qx), (ky, kx) = (
        torch.stack(torch.meshgrid(torch.arange(side), torch.arange(side), indexing="ij")).flatten(1)
        for side in (queries, keys)
    )
    return ky - qy[:, None], kx - qx[:, None]


@NETWORKS.register
class HAT(Network):
    """Image super-resolution by window attention, channel attention and overlapping cross-attention.

    Its norm is nn.LayerNorm: the official ``norm_layer`` is a class, which no option file can name.

    Args:
        img_size: Side of the training images; any size runs.
        in_chans: Channels of the input and of the output.
        embed_dim: Feature channels (c).
        depths: Hybrid attention blocks of each group.
        num_heads: Attention heads of each group; they divide embed_dim.
        window_size: Side of the attention windows in pixels (s).
        compress_ratio, squeeze_factor: Channel reduction in a block's convolutional branch. It has embed_dim /
            compress_ratio channels between its convolutions, and embed_dim / squeeze_factor in its channel attention.
        conv_scale: Factor on the output of these convolutions.
        overlap_ratio: Overlapping attention: windows of keys and values are larger by this share of window_size.
        mlp_ratio: Hidden channels of the MLPs / embed_dim.
        qkv_bias: Add a bias to queries, keys and values.
        qk_scale: Scale of the dot products of queries and keys; None: 1 / sqrt(embed_dim / heads).
        drop_rate, attn_drop_rate: Dropout probabilities of features and of attention weights.
        drop_path_rate: Stochastic depth: drop probability of the last block's branches; it increases from 0 at the
            first block.
        patch_norm: Normalise the features before the first group.
        use_checkpoint: Recompute activations in the backward pass, for less memory.
        upscale: Output size / input size: 3, or a power of 2.
        img_range: The network calculates with pixels in [0, img_range]; its input and output are in [0, 1].
        upsampler: Only 'pixelshuffle' exists.
        resi_connection: Convolution after each group; 'identity': none.
    """

    checkpointed = (HAB, OCAB)
    channels_last = True
    mean: Tensor

    def __init__(
        self,
        *,
        img_size: int = 64,
        in_chans: int = 3,
        embed_dim: int = 96,
        depths: Sequence[int] = (6, 6, 6, 6),
        num_heads: Sequence[int] = (6, 6, 6, 6),
        window_size: int = 16,
        compress_ratio: int = 3,
        squeeze_factor: int = 30,
        conv_scale: float = 0.01,
        overlap_ratio: float = 0.5,
        mlp_ratio: float = 4.0,
        qkv_bias: bool = True,
        qk_scale: float | None = None,
        drop_rate: float = 0.0,
        attn_drop_rate: float = 0.0,
        drop_path_rate: float = 0.1,
        patch_norm: bool = True,
        use_checkpoint: bool = False,
        upscale: int = 2,
        img_range: float = 1.0,
        upsampler: Literal["pixelshuffle"] = "pixelshuffle",
        resi_connection: Literal["1conv", "identity"] = "1conv",
    ) -> None:
        super().__init__()
        check_positive(in_chans=in_chans, embed_dim=embed_dim, window_size=window_size, upscale=upscale)
        check_range(img_range)
        check_groups(embed_dim, depths, num_heads)
        check_shares(drop_rate=drop_rate, attn_drop_rate=attn_drop_rate, drop_path_rate=drop_path_rate)
        overlapping = window_size + int(window_size * overlap_ratio)
        _check(
            embed_dim, window_size, img_size, compress_ratio, squeeze_factor, overlapping, upsampler, resi_connection
        )
        self.in_chans, self.scale, self.img_range, self.window_size = in_chans, upscale, img_range, window_size
        mean = RGB_MEAN if in_chans == 3 else (0.0,)
        self.register_buffer("mean", channel_mean(mean, in_chans), persistent=False)
        shift = window_size // 2 if img_size > window_size else 0  # not needed if the image fits into one window
        dy, dx = distances(window_size, window_size)
        last = window_size - 1
        self.register_buffer("relative_position_index_SA", (last - dy) * (2 * window_size - 1) + last - dx)
        dy, dx = distances(window_size, overlapping)
        first = window_size - overlapping + 1  # negative indices count from the end of the table
        self.register_buffer("relative_position_index_OCA", (dy + first) * (window_size + overlapping - 1) + dx + first)

        def connection() -> nn.Module:
            return nn.Conv2d(embed_dim, embed_dim, 3, padding=1) if resi_connection == "1conv" else nn.Identity()

        self.conv_first = nn.Conv2d(in_chans, embed_dim, 3, padding=1)
        self.patch_embed = nn.Sequential()
        if patch_norm:
            self.patch_embed.add_module("norm", nn.LayerNorm(embed_dim))
        self.pos_drop = nn.Dropout(drop_rate)
        hidden = int(embed_dim * mlp_ratio)
        self.layers = nn.ModuleList()
        for i, (depth, heads) in enumerate(zip(depths, num_heads, strict=True)):
            blocks = [
                HAB(
                    embed_dim,
                    WindowAttention(
                        embed_dim,
                        heads,
                        2 * window_size - 1,
                        qkv_bias=qkv_bias,
                        qk_scale=qk_scale,
                        attn_drop=attn_drop_rate,
                        proj_drop=drop_rate,
                    ),
                    CAB(embed_dim, compress_ratio, squeeze_factor),
                    Mlp(embed_dim, hidden, drop_rate),
                    window_size=window_size,
                    shift=shift if j % 2 else 0,
                    conv_scale=conv_scale,
                    drop_path=drop_path_rate * (sum(depths[:i]) + j) / max(1, sum(depths) - 1),
                )
                for j in range(depth)
            ]
            overlap = OCAB(
                embed_dim,
                heads,
                Mlp(embed_dim, hidden, 0.0),
                window_size=window_size,
                overlapping=overlapping,
                qkv_bias=qkv_bias,
                qk_scale=qk_scale,
            )
            self.layers.append(RHAG(AttentionBlocks(blocks, overlap), connection()))
        self.norm = nn.LayerNorm(embed_dim)
        self.conv_after_body = connection()
        self.conv_before_upsample = nn.Sequential(nn.Conv2d(embed_dim, 64, 3, padding=1), nn.LeakyReLU(0.01))
        self.upsample = Upsample(upscale, 64)
        self.conv_last = nn.Conv2d(64, in_chans, 3, padding=1)
        for module in self.modules():
            if isinstance(module, nn.Linear):
                nn.init.trunc_normal_(module.weight, std=0.02)
                if module.bias is not None:
                    nn.init.zeros_(module.bias)
        if use_checkpoint:
            checkpoint_activations(self)

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, in_chans, h, w), RGB in [0, 1], to (b, in_chans, upscale*h, upscale*w)."""
        check_images(x, self.in_chans)
        height, width = x.shape[2:]
        shallow = self.conv_first((pad_to_multiple(x, self.window_size) - self.mean) * self.img_range)
        features = self.pos_drop(self.patch_embed(shallow.permute(0, 2, 3, 1).contiguous()))  # (b, h, w, c)
        for layer in self.layers:
            features = layer(features, self.relative_position_index_SA, self.relative_position_index_OCA)
        features = shallow + self.conv_after_body(self.norm(features).permute(0, 3, 1, 2))
        out = self.conv_last(self.upsample(self.conv_before_upsample(features)))
        out = out / self.img_range + self.mean
        return out[..., : self.scale * height, : self.scale * width]


def _check(
    embed_dim: int,
    window_size: int,
    img_size: int,
    compress_ratio: int,
    squeeze_factor: int,
    overlapping: int,
    upsampler: str,
    resi_connection: str,
) -> None:
    """Raise ValueError for invalid combinations of HAT's arguments."""
    if img_size < window_size:
        raise ValueError(f"img_size: expected window_size ({window_size}) or more, got {img_size}.")
    for name, factor in (("compress_ratio", compress_ratio), ("squeeze_factor", squeeze_factor)):
        if not 1 <= factor <= embed_dim:
            raise ValueError(f"{name}: expected a number from 1 to embed_dim ({embed_dim}), got {factor}.")
    if overlapping < window_size or (overlapping - window_size) % 2:
        raise ValueError(
            f"overlap_ratio: expected an even number of pixels beyond window_size ({window_size}), "
            f"got {overlapping - window_size}."
        )
    if upsampler != "pixelshuffle":
        raise ValueError(f"upsampler: expected 'pixelshuffle', the only one of HAT, got {upsampler!r}.")
    if resi_connection not in ("1conv", "identity"):
        raise ValueError(f"resi_connection: expected '1conv' or 'identity', got {resi_connection!r}.")
