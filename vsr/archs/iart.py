"""IART: video super-resolution with transformers and learned resampling (Xu et al., CVPR 2024, arXiv:2305.00163).

Shapes: b batch, t frames of the clip, c = embed_dim, h w size of a frame, s = side of a window. Transformer blocks work
on (b, h, w, 3, c). The axis of size 3 holds the previous frame, the current frame, and the frame before the previous
one. Both earlier frames are aligned to the current frame.
"""

import math
from collections.abc import Sequence

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import DropPath, check_counts, check_positive
from vsr.archs.edvr import chosen_scale, conv
from vsr.archs.recurrent import FlowGuidedNetwork, SecondOrder, chained
from vsr.archs.spynet import SpyNet
from vsr.archs.swinir import Mlp
from vsr.interfaces import Features
from vsr.ops.recompute import recomputed
from vsr.ops.window_attention import Projection, position_bias, projection, window_attention
from vsr.registry import NETWORKS

BRANCHES = ("backward_1", "forward_1", "backward_2", "forward_2")
FRAMES = 3  # per window
DROP_PATH = 0.1  # probability of dropping a branch of the last block in training; it increases from 0 at the first


class WindowAttention(nn.Module):
    """Multi-head self-attention within windows of s x s pixels of three frames.

    Args:
        dim: c.
        side: s.
        num_heads: Number of heads; must divide c.
    """

    relative_position_index: Tensor

    def __init__(self, dim: int, side: int, num_heads: int) -> None:
        super().__init__()
        self.side = side
        spans = [2 * FRAMES - 1, 2 * side - 1, 2 * side - 1]
        self.relative_position_bias_table = nn.Parameter(torch.zeros(math.prod(spans), num_heads))
        axes = (torch.arange(FRAMES), torch.arange(side), torch.arange(side))
        places = torch.stack(torch.meshgrid(*axes, indexing="ij")).flatten(1)  # (3, n), frames first
        apart = places[:, :, None] - places[:, None, :]
        index = torch.zeros_like(apart[0])
        for distance, span in zip(apart, spans, strict=True):
            index = index * span + distance + span // 2
        self.register_buffer("relative_position_index", index)
        self.qkv = nn.Linear(dim, 3 * dim)
        self.proj = nn.Linear(dim, dim)
        nn.init.trunc_normal_(self.relative_position_bias_table, std=0.02)

    def bias(self) -> Tensor:
        """Return the bias for the products of queries and keys, (heads, n, n), with pixels in the order (y, x, t)."""
        pixels = len(self.relative_position_index) // FRAMES
        index = self.relative_position_index.view(FRAMES, pixels, FRAMES, pixels).permute(1, 0, 3, 2)
        return position_bias(self.relative_position_bias_table, index.reshape(FRAMES * pixels, -1))

    def forward(self, x: Tensor, shift: int) -> Tensor:
        """Map (b, h, w, 3, c) to the same shape, with windows that are shifted by ``shift`` pixels."""
        out = attend_padded(x.flatten(3), projection(self.qkv, FRAMES), self.bias(), self.side, shift)
        return self.proj(out.unflatten(3, (FRAMES, -1)))


def attend_padded(x: Tensor, project: Projection, bias: Tensor, side: int, shift: int) -> Tensor:
    """Apply ``window_attention`` to (b, h, w, channels) of any size: zeros fill the last windows."""
    h, w = x.shape[1:3]
    if h % side == 0 and w % side == 0:
        return window_attention(x, project, bias, side, shift=shift)
    padded = F.pad(x, (0, 0, 0, -w % side, 0, -h % side))
    return window_attention(padded, project, bias, side, shift=shift)[:, :h, :w]


class SwinBlock(nn.Module):
    """Window attention and an MLP, each after a layer norm and with a residual connection.

    Args:
        attention: The attention within the windows.
        shift: Shift of the windows in pixels: 0 or s // 2.
        dim: c.
        drop_path: Probability of dropping a whole branch in training.
    """

    def __init__(self, attention: WindowAttention, shift: int, dim: int, drop_path: float) -> None:
        super().__init__()
        self.shift = shift
        self.norm1 = nn.LayerNorm(dim)
        self.attn = attention
        self.drop_path = DropPath(drop_path)
        self.norm2 = nn.LayerNorm(dim)
        self.mlp = Mlp(dim, 2 * dim, 0)

    def forward(self, x: Tensor) -> Tensor:
        """Map (b, h, w, 3, c) to the same shape."""
        x = x + self.drop_path(self.attn(self.norm1(x), self.shift))
        return x + self.drop_path(self.mlp(self.norm2(x)))


class SwinLayer(nn.Module):
    """Blocks, alternately with shifted windows, and a convolution, with a residual connection; (b, h, w, 3, c)."""

    def __init__(self, dim: int, depth: int, num_heads: int, side: int, drop_paths: Sequence[float]) -> None:
        super().__init__()
        blocks = (
            SwinBlock(WindowAttention(dim, side, num_heads), i % 2 * (side // 2), dim, drop_paths[i])
            for i in range(depth)
        )
        self.residual_group = nn.ModuleDict({"blocks": nn.ModuleList(blocks)})
        self.conv = conv(dim, dim)

    def forward(self, x: Tensor) -> Tensor:
        out = x
        for block in self.residual_group["blocks"]:  # type: ignore[attr-defined]
            out = block(out)
        frames = out.movedim(3, 1).flatten(0, 1).permute(0, 3, 1, 2)
        return x + self.conv(frames).unflatten(0, (len(x), FRAMES)).permute(0, 3, 4, 1, 2)


def side_by_side(*features: Tensor) -> Tensor:
    """Stack n features (b, c, h, w) to (b, h, w, n, c)."""
    return torch.stack([feature.permute(0, 2, 3, 1) for feature in features], 3)


class Backbone(nn.Module):
    """Map the features of three frames to those of the middle one.

    ``conv_first``, ``conv_first_feat`` and ``conv_before_upsample`` exist in official checkpoints but are never used.
    """

    def __init__(self, dim: int, depths: Sequence[int], num_heads: Sequence[int], side: int) -> None:
        super().__init__()
        self.conv_first = conv(3, dim).requires_grad_(False)
        self.conv_first_feat = conv(64, dim).requires_grad_(False)
        self.patch_embed = nn.ModuleDict({"norm": nn.LayerNorm(dim)})
        drop_paths = torch.linspace(0, DROP_PATH, sum(depths), device="cpu").tolist()
        self.layers = nn.ModuleList()
        for depth, heads in zip(depths, num_heads, strict=True):
            self.layers.append(SwinLayer(dim, depth, heads, side, drop_paths[:depth]))
            del drop_paths[:depth]
        self.norm = nn.LayerNorm(dim)
        self.conv_after_body = conv(dim, dim)
        self.conv_before_upsample = conv(dim, 64).requires_grad_(False)
        for layer in self.modules():
            if isinstance(layer, nn.Linear):
                nn.init.trunc_normal_(layer.weight, std=0.02)
                nn.init.zeros_(layer.bias)

    def forward(self, near: Tensor, present: Tensor, far: Tensor) -> Tensor:
        """Map three features (b, c, h, w) to (b, c, h, w)."""
        x = self.patch_embed["norm"](side_by_side(near, present, far))
        for layer in self.layers:
            x = layer(x)
        out: Tensor = self.conv_after_body(self.norm(x[:, :, :, 1]).permute(0, 3, 1, 2))
        return out + present


class ImplicitWarp(nn.Module):
    """Sample features between pixels by attention to the four surrounding pixels instead of interpolation.

    The result is discontinuous where the flow points exactly to a pixel, so positions are computed in float32.

    Args:
        dim: c, a multiple of 4.
        num_heads: Number of heads; must divide c.
    """

    position_bias: Tensor
    window_idx_offset: Tensor

    def __init__(self, dim: int, num_heads: int) -> None:
        super().__init__()
        self.num_heads = num_heads
        corners = torch.tensor([[0, 0], [0, 1], [1, 0], [1, 1]])  # y, x
        self.register_buffer("position_bias", encoded(corners / (1 + 1e-6) * 2 * math.pi, dim)[None])
        self.register_buffer("window_idx_offset", corners)
        self.q, self.k, self.v = nn.Linear(dim, dim), nn.Linear(dim, dim), nn.Linear(dim, dim)

    def forward(self, feature: Tensor, present: Tensor, flow: Tensor) -> Tensor:
        """Return ``feature`` sampled at p + flow(p), (b, c, h, w).

        Args:
            feature: (b, c, h, w), of the frame to which the flow points.
            present: (b, c, h, w), of the frame where the flow starts; it provides the queries.
            flow: (b, 2, h, w), x then y, in pixels.
        """
        b, c, h, w = present.shape
        rows, columns = (torch.arange(side, device=flow.device, dtype=torch.float32) for side in (h, w))
        places = torch.stack((flow[:, 1].float() + rows[:, None], flow[:, 0].float() + columns), -1).flatten(0, 2)
        corner = places.floor()  # (b * h * w, 2)
        rest = encoded((places - corner) / (2 + 1e-6) * 2 * math.pi, c).to(present.dtype)
        heads = (self.num_heads, c // self.num_heads)
        query = self.q(present.permute(0, 2, 3, 1).reshape(-1, c) + rest).unflatten(1, heads)
        pixels = feature.permute(0, 2, 3, 1).reshape(-1, c)
        y, x = (corner[:, None] + self.window_idx_offset).long().unbind(2)  # the four pixels around each position
        first = torch.arange(b * h * w, device=flow.device)[:, None] // (h * w) * (h * w)  # first pixel of each clip
        near, table = first + y.clamp(0, h - 1) * w + x.clamp(0, w - 1), self.position_bias.to(present.dtype)

        # The layer is linear, so it can run once on all pixels, before the four neighbours are gathered.
        def sampled(layer: nn.Linear) -> Tensor:
            return (F.embedding(near, layer(pixels)) + F.linear(table, layer.weight)).unflatten(2, heads)

        logits = (query[:, None] * sampled(self.k)).sum(3, keepdim=True) * heads[1] ** -0.5  # (b * h * w, 4, heads, 1)
        out = (logits.softmax(1) * sampled(self.v)).sum(1)
        return out.reshape(b, h, w, c).permute(0, 3, 1, 2)


def encoded(angles: Tensor, dim: int) -> Tensor:
    """Return sines and cosines (n, dim) of angles (n, 2): of y in the first half of the channels, x in the second."""
    half = dim // 2
    exponents = torch.arange(half, device=angles.device, dtype=torch.float32).div(2, rounding_mode="trunc") * 2 / half
    turns = angles[:, :, None] / 0.01**exponents  # frequencies increase to almost 100
    return torch.stack((turns[..., ::2].sin(), turns[..., 1::2].cos()), 3).flatten(1)


class TransformerVSR(FlowGuidedNetwork):
    """Common base of IART and MIAVSR: their arguments, and four alternating backward and forward passes."""

    branches = BRANCHES

    def __init__(
        self,
        *,
        in_channels: int,
        mid_channels: int,
        embed_dim: int,
        depths: Sequence[int],
        num_heads: Sequence[int],
        window_size: Sequence[int],
        num_frames: int,
        img_size: int,
        patch_size: int,
        cpu_cache_length: int,
        is_low_res_input: bool,
        spynet_path: str | None,
        scale: int,
    ) -> None:
        super().__init__()
        self.scale = chosen_scale(scale)
        self.num_in_ch = in_channels
        check_positive(in_channels=in_channels, mid_channels=mid_channels, embed_dim=embed_dim, img_size=img_size)
        check_counts(cpu_cache_length=cpu_cache_length)
        fixed = {
            "num_frames": (num_frames, FRAMES),
            "patch_size": (patch_size, 1),
            "is_low_res_input": (is_low_res_input, True),
            "window_size": (list(window_size), [FRAMES, window_size[-1], window_size[-1]]),
        }
        for name, (got, wanted) in fixed.items():
            if got != wanted:
                raise ValueError(f"{name}: expected {wanted}, got {got}.")
        if len(depths) != len(num_heads):
            raise ValueError(f"num_heads: expected {len(depths)} numbers, as in depths, got {list(num_heads)}.")
        if any(embed_dim % number for number in (4, *num_heads)):
            raise ValueError(
                f"embed_dim: expected a multiple of 4 and of {list(num_heads)} (num_heads), got {embed_dim}."
            )
        self.cpu_cache_length = cpu_cache_length
        self.conv_before_upsample = conv(embed_dim, mid_channels)
        self.spynet = SpyNet(load_path=spynet_path)
        self.conv_first = conv(in_channels, embed_dim)

    def encode(self, frame: Tensor) -> Features:
        return {"feature": self.conv_first(frame)}  # each branch replaces it

    def decode(self, features: Features) -> Tensor:
        return self.enlarge(self.conv_before_upsample(features["feature"]), features["frame"])


@NETWORKS.register
class IART(TransformerVSR):
    """Video super-resolution of whole clips by four alternating backward and forward propagations.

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
        use_checkpoint: Activation checkpointing in training, for each of the four propagations.
        spynet_path: Pretrained weights of the optical flow network; None: random weights, to be replaced by a
            checkpoint of the whole network.
        scale: Output size / input size: 2, 3 or 4.
    """

    def __init__(
        self,
        *,
        in_channels: int = 3,
        mid_channels: int = 64,
        embed_dim: int = 120,
        depths: Sequence[int] = (6, 6, 6),
        num_heads: Sequence[int] = (6, 6, 6),
        window_size: Sequence[int] = (3, 8, 8),
        num_frames: int = 3,
        img_size: int = 64,
        patch_size: int = 1,
        cpu_cache_length: int = 100,
        is_low_res_input: bool = True,
        use_checkpoint: Sequence[bool] = (False, False, False, False),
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
        if len(use_checkpoint) != len(BRANCHES):
            raise ValueError(f"use_checkpoint: expected {len(BRANCHES)} values true or false, got {use_checkpoint}.")
        self.recomputes = dict(zip(BRANCHES, use_checkpoint, strict=True))
        self.swin_backbone = nn.ModuleDict(
            {branch: Backbone(embed_dim, depths, num_heads, window_size[-1]) for branch in BRANCHES}
        )
        self.add_output_layers(mid_channels, scale, in_channels)
        self.implicit_warp = ImplicitWarp(embed_dim, num_heads[0])

    def update(
        self, branch: str, features: Features, state: SecondOrder | None, flow: Tensor | None
    ) -> tuple[Features, SecondOrder]:
        inputs = (branch, features["feature"], state, flow)
        feature = recomputed(self._next, *inputs) if self.recomputes[branch] else self._next(*inputs)
        return {"feature": feature}, (feature, None if state is None else state[0], flow)

    def _next(self, branch: str, present: Tensor, state: SecondOrder | None, flow: Tensor | None) -> Tensor:
        """Return a frame's features of one branch from its own and those of the two previous frames."""
        near = far = present  # the first frame has no previous frames, so its own features fill all three places
        if state is not None and flow is not None:
            last, before, further = state
            near = self.implicit_warp(last, present, flow)
            if further is None:
                far = torch.zeros_like(present)
            else:
                far = self.implicit_warp(before, present, chained(flow, further))
        feature: Tensor = self.swin_backbone[branch](near, present, far)
        return feature
