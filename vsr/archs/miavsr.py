"""MIA-VSR: a transformer that only computes what has changed (Zhou et al., CVPR 2024, arXiv:2401.06312).

Shapes: b batch, c = embed_dim, h w size of a frame, s = side of a window. Blocks work on (b, h, w, c). A block keeps
its output for the previous frame, and reuses it where its input has hardly changed.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import DropPath, pad_to_multiple
from vsr.archs.edvr import conv
from vsr.archs.iart import BRANCHES, DROP_PATH, FRAMES, TransformerVSR, attend_padded, side_by_side
from vsr.archs.recurrent import chained, has_values
from vsr.archs.spynet import BasicModule
from vsr.archs.swinir import Mlp
from vsr.interfaces import Chunk, Features
from vsr.ops.warp import flow_warp
from vsr.ops.window_attention import position_bias
from vsr.registry import NETWORKS

PATCH = 8  # side in pixels of the patches that are moved as a whole to align frames
TEMPERATURE = 2 / 3  # temperature of the Gumbel-sigmoid mask in training
# A SecondOrder state, followed by each block's ``Kept`` as a plain tuple.
State = tuple[Tensor, Tensor | None, Tensor | None, list[tuple[Tensor, ...]]]


class Kept(NamedTuple):
    """A block's data for the previous frame, each (b, h, w, c): its input, and its two branches' outputs."""

    start: Tensor
    attended: Tensor
    hidden: Tensor


class AdaptiveMask(nn.Module):
    """Decide for each pixel whether a change (b, h, w, c) is worth computing; return (b, h, w, 1) with 0 and 1."""

    def __init__(self, dim: int) -> None:
        super().__init__()
        self.rnn = nn.Linear(dim, 1)

    def forward(self, change: Tensor) -> Tensor:
        logits = self.rnn(change)
        if not self.training:
            return (logits >= 0).to(change.dtype)
        noise = (
            torch.rand_like(logits).clamp(1e-6, 1 - 1e-6).logit()
        )  # logistic: the difference of two Gumbel variables
        soft = torch.sigmoid((logits + noise) / TEMPERATURE)
        return (soft >= 0.5).to(soft.dtype) - soft.detach() + soft  # forward: hard, backward: soft


class MaskWindowAttention(nn.Module):
    """Attention of the current frame's pixels to those of three frames, within windows of s x s pixels.

    Args:
        dim: c.
        side: s.
        num_heads: Number of heads; must divide c.
    """

    relative_position_index: Tensor

    def __init__(self, dim: int, side: int, num_heads: int) -> None:
        super().__init__()
        self.side = side
        span = 2 * side - 1
        self.relative_position_bias_table = nn.Parameter(torch.zeros(FRAMES * span**2, num_heads))
        axis = torch.arange(side)
        y, x = (grid.flatten() for grid in torch.meshgrid(axis, axis, indexing="ij"))
        near = (y[:, None] - y + side - 1) * span + x[:, None] - x + side - 1  # (s * s, s * s)
        back = torch.arange(FRAMES - 1, -1, -1)[None, :, None] * span**2  # distance in frames: two, one, zero
        self.register_buffer("relative_position_index", (back + near[:, None]).flatten(1))
        self.predmask = AdaptiveMask(dim)
        self.qkv = nn.Linear(dim, 3 * dim)
        self.proj = nn.Linear(dim, dim)
        nn.init.trunc_normal_(self.relative_position_bias_table, std=0.02)

    def forward(self, x: Tensor, shift: int) -> Tensor:
        """Map three frames (b, h, w, 3 * c), the current one last, to (b, h, w, c), before ``proj``."""
        pixels = self.side**2
        index = self.relative_position_index.view(pixels, FRAMES, pixels).transpose(1, 2).flatten(1)  # (y, x, frame)
        bias = position_bias(self.relative_position_bias_table, index)
        return attend_padded(x, self._project, bias, self.side, shift)

    def _project(self, pixels: Tensor) -> tuple[Tensor, ...]:
        """Return queries of the current frame, and keys and values of all three."""
        frames = pixels.unflatten(-1, (FRAMES, -1))
        layers = zip(
            (frames[..., -1:, :], frames, frames), self.qkv.weight.chunk(3), self.qkv.bias.chunk(3), strict=True
        )
        return tuple(F.linear(*layer) for layer in layers)


class MaskSwinBlock(nn.Module):
    """Attention and an MLP, each after a layer norm and with a residual connection, computed only where necessary.

    Args:
        attention: The attention within the windows.
        shift: Shift of the windows in pixels: 0 or s // 2.
        dim: c.
        drop_path: Probability of dropping a whole branch in training.
        use_mask: Reuse results that have hardly changed; False: compute everything.
    """

    def __init__(
        self, attention: MaskWindowAttention, shift: int, dim: int, drop_path: float, *, use_mask: bool
    ) -> None:
        super().__init__()
        self.shift, self.use_mask = shift, use_mask
        self.norm1 = nn.LayerNorm(dim)
        self.attn = attention
        if not use_mask:
            attention.predmask.requires_grad_(False)
        self.drop_path = DropPath(drop_path)
        self.norm2 = nn.LayerNorm(dim)
        self.mlp = Mlp(dim, 2 * dim, 0)

    # Fast path: recomputed_on_cpu, see fast/miavsr.py
    def forward(self, x: Tensor, others: Tensor, before: Kept | None) -> tuple[Tensor, Kept, Tensor | None]:
        """Return the features (b, h, w, c), the data for the next frame, and the mask (b, h, w, 1) or None.

        Args:
            x: (b, h, w, c), the current frame.
            others: (b, h, w, 2, c), the two previous frames, aligned.
            before: Data that this block returned for the previous frame, or None.
        """
        normed = self.norm1(x)
        attended = self.attn(torch.cat((self.norm1(others).flatten(3), normed), 3), self.shift)
        mask = chosen = None
        if before is not None and self.use_mask:
            mask = self.attn.predmask((normed - self.norm1(before.start)).detach().abs())
            if not self.training and has_values(mask):  # training needs all pixels for the gradient of the mask
                chosen = mask[..., 0].nonzero(as_tuple=True)
        attended = computed_where(mask, self.attn.proj, attended, before and before.attended, chosen)
        start = x
        x = x + self.drop_path(attended)
        hidden = computed_where(mask, self._branch, x, before and before.hidden, chosen)
        return x + hidden, Kept(start.detach(), attended.detach(), hidden.detach()), mask

    def _branch(self, x: Tensor) -> Tensor:
        out: Tensor = self.drop_path(self.mlp(self.norm2(x)))
        return out


def computed_where(
    mask: Tensor | None,
    layer: Callable[[Tensor], Tensor],
    x: Tensor,
    otherwise: Tensor | None,
    chosen: tuple[Tensor, ...] | None = None,
) -> Tensor:
    """Return ``layer(x)`` where the mask is 1 or missing, and ``otherwise`` where it is 0.

    With ``chosen``, the indices of the mask's ones, only these pixels are computed.
    """
    if mask is None or otherwise is None:
        return layer(x)
    if chosen is None:
        return layer(x) * mask + otherwise * (1 - mask)
    out = otherwise.clone()
    out[chosen] = layer(x[chosen])
    return out


class MaskSwinLayer(nn.Module):
    """Blocks, alternately with shifted windows, and a convolution, with a residual connection."""

    def __init__(
        self, dim: int, depth: int, num_heads: int, side: int, drop_paths: Sequence[float], *, use_mask: bool
    ) -> None:
        super().__init__()
        blocks = (
            MaskSwinBlock(
                MaskWindowAttention(dim, side, num_heads), i % 2 * (side // 2), dim, drop_paths[i], use_mask=use_mask
            )
            for i in range(depth)
        )
        self.residual_group = nn.ModuleDict({"blocks": nn.ModuleList(blocks)})
        self.conv = conv(dim, dim)

    def forward(self, x: Tensor, others: Tensor, before: list[Kept], kept: list[Kept], masks: list[Tensor]) -> Tensor:
        """Map features (b, h, w, c) to the same shape; append each block's data for the next frame, and its mask."""
        start = x
        for block in self.residual_group["blocks"]:  # type: ignore[attr-defined]
            x, own, mask = block(x, others, before[len(kept)] if before and block.use_mask else None)
            kept.append(own)
            if mask is not None:
                masks.append(mask)
        return start + self.conv(x.permute(0, 3, 1, 2)).permute(0, 2, 3, 1)


class Backbone(nn.Module):
    """Map the features of three frames to those of the last one.

    ``conv_first``, ``conv_first_feat`` and ``conv_before_upsample`` exist in official checkpoints but are never used.
    """

    def __init__(self, dim: int, depths: Sequence[int], num_heads: Sequence[int], side: int, *, use_mask: bool) -> None:
        super().__init__()
        self.conv_first = conv(3, dim).requires_grad_(False)
        self.conv_first_feat = conv(64, dim).requires_grad_(False)
        self.patch_embed = nn.ModuleDict({"norm": nn.LayerNorm(dim)})
        drop_paths = torch.linspace(0, DROP_PATH, sum(depths), device="cpu").tolist()
        self.layers = nn.ModuleList()
        for depth, heads in zip(depths, num_heads, strict=True):
            self.layers.append(MaskSwinLayer(dim, depth, heads, side, drop_paths[:depth], use_mask=use_mask))
            del drop_paths[:depth]
        self.norm = nn.LayerNorm(dim)
        self.conv_after_body = conv(dim, dim)
        self.conv_before_upsample = conv(dim, 64).requires_grad_(False)
        for layer in self.modules():
            if isinstance(layer, nn.Linear):
                nn.init.trunc_normal_(layer.weight, std=0.02)
                nn.init.zeros_(layer.bias)

    def forward(self, others: Tensor, present: Tensor, before: list[Kept]) -> tuple[Tensor, list[Kept], list[Tensor]]:
        """Map the features (b, c, h, w) of a frame; also return each block's data for the next frame, and the masks.

        Args:
            others: (b, h, w, 2, c), those of the two previous frames, aligned and ``normed``.
            present: (b, c, h, w).
            before: The blocks' data for the previous frame; empty for the first one.
        """
        x = self.normed(present)[:, :, :, 0]
        kept: list[Kept] = []
        masks: list[Tensor] = []
        for layer in self.layers:
            x = layer(x, others, before, kept, masks)
        out: Tensor = self.conv_after_body(self.norm(x).permute(0, 3, 1, 2))
        return out + present, kept, masks

    def normed(self, *features: Tensor) -> Tensor:
        """Normalise n features (b, c, h, w), to (b, h, w, n, c)."""
        normed: Tensor = self.patch_embed["norm"](side_by_side(*features))
        return normed


def moved_by_patches(feature: Tensor, flow: Tensor) -> Tensor:
    """Move features (b, c, h, w) in patches of 8 x 8 pixels by their mean flow, rounded to whole pixels; zeros
    outside."""
    h, w = flow.shape[2:]
    mean = F.avg_pool2d(pad_to_multiple(flow, PATCH), PATCH)
    steps = F.interpolate(mean, scale_factor=PATCH, mode="nearest")[:, :, :h, :w]
    return flow_warp(feature, steps, interp_mode="nearest")


@NETWORKS.register
class MIAVSR(TransformerVSR):
    """Video super-resolution of whole clips that recomputes only features that differ from the previous frame.

    Args:
        in_channels: Channels of a frame, and of the output: 1 for grey.
        mid_channels: Feature channels of the upsampling.
        embed_dim: Channels of the propagated features, a multiple of 4 and of all num_heads.
        depths, num_heads: Blocks per transformer layer, and their attention heads.
        window_size: Attention window as [frames, height, width]; [3, s, s].
        num_frames: 3.
        img_size, patch_size: Accepted for official option files, without effect: frames have any size, and a patch is
            one pixel.
        cpu_cache_length: Clips with more frames than this keep features and output in CPU memory.
        is_low_res_input: Must be true: the official code does not run otherwise.
        use_mask: Reuse features that have hardly changed; the authors recommend training without it first.
        spynet_path: Pretrained weights of the optical flow network; None: random weights, to be replaced by a
            checkpoint of the whole network.
        scale: Output size / input size: 2, 3 or 4.
    """

    checkpointed = (MaskSwinBlock, BasicModule)  # not all of ``update``: its rerun would append the masks twice

    def __init__(
        self,
        *,
        in_channels: int = 3,
        mid_channels: int = 64,
        embed_dim: int = 120,
        depths: Sequence[int] = (6, 6, 6, 6),
        num_heads: Sequence[int] = (6, 6, 6, 6),
        window_size: Sequence[int] = (3, 8, 8),
        num_frames: int = 3,
        img_size: int = 64,
        patch_size: int = 1,
        cpu_cache_length: int = 100,
        is_low_res_input: bool = True,
        use_mask: bool = True,
        spynet_path: str | None = None,
        scale: int = 4,
    ) -> None:
        super().__init__(
            in_channels=in_channels,
            mid_channels=mid_channels,
            embed_dim=embed_dim,
            depths=depths,
            num_heads=num_heads,
            window_size=window_size,
            num_frames=num_frames,
            img_size=img_size,
            patch_size=patch_size,
            cpu_cache_length=cpu_cache_length,
            is_low_res_input=is_low_res_input,
            spynet_path=spynet_path,
            scale=scale,
        )
        self.patch_align = nn.ModuleDict(
            {b: Backbone(embed_dim, depths, num_heads, window_size[-1], use_mask=use_mask) for b in BRANCHES}
        )
        self.add_output_layers(mid_channels, scale, in_channels)
        self.masks: list[Tensor] = []  # masks of the last forward pass, for MaskLoss

    def propagate(self, x: Tensor, chunk: Chunk | None = None) -> Iterator[Tensor]:
        self.masks = []
        return super().propagate(x, chunk)

    def update(
        self, branch: str, features: Features, state: State | None, flow: Tensor | None
    ) -> tuple[Features, State]:
        backbone, present = self.patch_align[branch], features["feature"]
        last, before, further, kept = state or (None, None, None, [])
        near = far = present  # the first frame uses itself as both neighbours; the second uses the first twice
        if last is not None and flow is not None:
            near = far = moved_by_patches(last, flow)
            if before is not None and further is not None:
                far = moved_by_patches(before, chained(flow, further))
        others = backbone.normed(far, near)  # type: ignore[operator]
        feature, kept, masks = backbone(others, present, [Kept(*block) for block in kept])
        self.masks += masks
        return {"feature": feature}, (feature, last, flow, [tuple(block) for block in kept])

    def compact_state(self, state: State) -> State:
        """Drop the blocks' cached data from a state. The next frame then computes all pixels, without masks."""
        return *state[:3], []
