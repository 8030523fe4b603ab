"""FMA-Net: joint deblurring and super-resolution of video by flow-guided dynamic filters (Youk et al., CVPR 2024).

Source: arXiv:2401.03707. The degradation network (Net^D) learns how the sharp, large video became the blurred, small
one. The restoration network (Net^R) undoes that degradation.

Shapes: b batch, t frames of the window, c = dim feature channels, h w size of the small frames, s scale. A clip is
(b, channels, t, h, w), as in the official code. Inside, the frames are folded into the batch: (b*t, channels, h, w). f
has the shape (b, 3 * num_flow, t, h, w). Each of its flows has dx and dy in pixels, and the logit of its mask.
"""
# ruff: noqa: N803 - the official names of arguments

import math
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs.blocks import check_positive
from vsr.archs.fmanet_blocks import (
    RDB,
    RRDB,
    FRMABlock,
    MultiAttentionBlock,
    Upsampler,
    frame_conv,
    lrelu,
    per_frame,
    two_convs,
)
from vsr.interfaces import Network, example_extras, has_frames, spec_of
from vsr.ops.dynamic_filter import down_filter, image_warp, up_filter
from vsr.registry import NETWORKS

LAYER_NORMS = ("WithBias", "BiasFree")
SCALES = (2, 3, 4)


def to_frames(clip: Tensor) -> Tensor:
    """Convert (b, channels, t, h, w) to (b*t, channels, h, w)."""
    return clip.transpose(1, 2).flatten(0, 1)


def to_clip(frames: Tensor, t: int) -> Tensor:
    """Convert (b*t, channels, h, w) to (b, channels, t, h, w)."""
    return frames.unflatten(0, (-1, t)).transpose(1, 2)


def channels_first(extras: Mapping[str, Any], x: Tensor) -> dict[str, Any]:
    """Transpose per-frame extra inputs from the layout of x, (b, t, channels, h, w), to (b, channels, t, h, w)."""
    return {
        name: entry.transpose(1, 2) if has_frames(entry, x, batched=True) else entry for name, entry in extras.items()
    }


class _Net(nn.Module):
    """The common first part of both networks: features of each frame, and their refinement.

    Args:
        in_channels: Input channels of the feature extractor.
        degradation_aware: True for Net^R, which gets flows and kernels from Net^D.
        others: See FMANet.
    """

    channels_last = True

    def __init__(
        self,
        *,
        in_channels: int,
        dim: int,
        num_RDB: int,
        growth_rate: int,
        num_dense_layer: int,
        num_flow: int,
        num_FRMA: int,
        num_transformer_block: int,
        num_heads: int,
        LayerNorm_type: str,
        ffn_expansion_factor: float,
        bias: bool,
        num_seq: int,
        degradation_aware: bool,
    ) -> None:
        super().__init__()
        self.num_seq = num_seq
        self.feature_extractor = nn.Sequential(
            frame_conv(in_channels, dim, bias=bias),
            nn.LeakyReLU(0.2, inplace=True),
            RRDB(dim, num_RDB, growth_rate, num_dense_layer, bias),
        )
        self.FRMA_blocks = nn.ModuleList(
            FRMABlock(
                dim=dim,
                growth_rate=growth_rate,
                num_dense_layer=num_dense_layer,
                num_flow=num_flow,
                num_transformer_block=num_transformer_block,
                num_heads=num_heads,
                LayerNorm_type=LayerNorm_type,
                ffn_expansion_factor=ffn_expansion_factor,
                bias=bias,
                num_seq=num_seq,
                degradation_aware=degradation_aware,
                first_flow=i == 0 and not degradation_aware,
                first_fused=i == 0,
            )
            for i in range(num_FRMA)
        )

    def refine(self, frames: Tensor, flows: Tensor | None, kernels: Tensor | None) -> tuple[Tensor, Tensor, Tensor]:
        """Return the features (b*t, c, h, w), fused features (b, c, h, w) and f of frames (b*t, in_channels, h, w)."""
        features = per_frame(self.feature_extractor, frames)
        center = features.unflatten(0, (-1, self.num_seq))[:, self.num_seq // 2]
        fused = None
        for block in self.FRMA_blocks:
            features, fused, flows = block(features, center, fused, flows, kernels)
        assert fused is not None
        assert flows is not None
        return features, fused, flows

    def regrouped(self, fused: Tensor) -> Tensor:
        """Distribute the channels of fused features (b, c, h, w) over the frames: (b*t, c / t, h, w)."""
        return fused.unflatten(1, (-1, self.num_seq)).transpose(1, 2).flatten(0, 1)


class NetD(_Net):
    """Net^D, the degradation: estimates flow and kernels that turn the sharp, large frames into the blurred ones.

    Args:
        in_channels, dim, ds_kernel_size, num_flow, bias: See FMANet.
        others: See ``_Net``.
    """

    def __init__(
        self, *, in_channels: int, dim: int, ds_kernel_size: int, num_flow: int, bias: bool, **others: Any
    ) -> None:
        super().__init__(
            in_channels=in_channels, dim=dim, num_flow=num_flow, bias=bias, degradation_aware=False, **others
        )
        self.f_conv = two_convs(3 * num_flow, 3 * num_flow, 3, bias)
        self.d_conv = two_convs(dim // self.num_seq, dim, ds_kernel_size**2, bias)
        self.a_conv = two_convs(dim, dim, in_channels, bias)

    def forward(self, x: Tensor) -> tuple[Tensor, Tensor, Tensor, Tensor, Tensor]:
        """Return Net^D's results for the clip x (b, in_channels, t, h, w).

        Returns:
            Features (b, c, t, h, w), kernels as logits (b, ds_kernel_size**2, t, h, w), the flow and mask of the
            large frames (b, 3, t, h, w), f, and sharp small frames (b, in_channels, t, h, w).
        """
        features, fused, flows = self.refine(to_frames(x), None, None)
        kernels = per_frame(self.d_conv, self.regrouped(fused))
        image_flow = per_frame(self.f_conv, flows)
        sharp = per_frame(self.a_conv, features)
        t = self.num_seq
        return to_clip(features, t), to_clip(kernels, t), to_clip(image_flow, t), to_clip(flows, t), to_clip(sharp, t)


class NetR(_Net):
    """Net^R, the restoration: upscales and sharpens the centre frame, given its degradation.

    Args:
        in_channels, dim, ds_kernel_size, us_kernel_size, num_flow, bias, scale: See FMANet.
        others: See ``_Net``.
    """

    def __init__(
        self,
        *,
        in_channels: int,
        dim: int,
        ds_kernel_size: int,
        us_kernel_size: int,
        num_flow: int,
        bias: bool,
        scale: int,
        **others: Any,
    ) -> None:
        super().__init__(
            in_channels=in_channels + dim, dim=dim, num_flow=num_flow, bias=bias, degradation_aware=True, **others
        )
        self.us_kernel_size, self.scale = us_kernel_size, scale
        flows = 3 * num_flow
        self.f_conv1 = two_convs(flows, flows, flows, bias)
        self.d_conv = nn.Sequential(
            nn.Conv3d(ds_kernel_size**2, dim, 3, padding=1, bias=bias),
            nn.LeakyReLU(0.2, inplace=True),
            nn.Conv3d(dim, dim, 3, padding=1, bias=bias),
        )
        self.res_conv1 = nn.Conv2d(dim, dim, 3, padding=1, bias=bias)
        self.res_conv2 = nn.Conv2d(dim, in_channels, 3, padding=1, bias=bias)
        self.upsample = Upsampler(dim, scale, bias)
        self.r_conv = two_convs(dim // self.num_seq, dim, (scale * us_kernel_size) ** 2, bias)
        self.f_conv2 = two_convs(flows, flows, 3, bias)
        self.f_conv3 = two_convs(flows + 2 * in_channels, flows, 3, bias)
        self.a_conv = two_convs(dim, dim, in_channels, bias)

    def forward(self, x: Tensor, features: Tensor, flows: Tensor, kernels: Tensor) -> tuple[Tensor, Tensor, Tensor]:
        """Restore the clip x, given Net^D's features, f and kernels for it.

        Returns:
            The restored centre frame (b, in_channels, s*h, s*w); the frames warped to it and masked, and sharp small
            frames, both (b, in_channels, t, h, w).
        """
        frames = to_frames(torch.cat((x, features), 1))
        degradation = to_frames(self.d_conv(kernels))
        flows = per_frame(self.f_conv1, to_frames(flows))
        features, fused, flows = self.refine(frames, flows, degradation)
        warped = self._onto_center(x, flows)
        restored = self.filtered(warped, fused) + self.detail(lrelu(self.res_conv1(fused)))
        sharp = to_clip(per_frame(self.a_conv, features), self.num_seq)
        return restored, warped, sharp

    def _onto_center(self, x: Tensor, flows: Tensor) -> Tensor:
        """Warp the frames of x by an initial flow, and then by one that was refined using the result."""
        t = self.num_seq
        initial = per_frame(self.f_conv2, flows)
        warped = to_frames(image_warp(x, to_clip(initial, t))[1])
        center = to_frames(x[:, :, t // 2 : t // 2 + 1].expand_as(x))
        refined = per_frame(self.f_conv3, torch.cat((flows, warped, center), 1))
        return image_warp(x, to_clip(refined, t))[1]

    # Fast path: _filtered in fast/fmanet.py
    def filtered(self, warped: Tensor, fused: Tensor) -> Tensor:
        """Upscale the warped frames by kernels that are predicted from the fused features."""
        kernels = to_clip(per_frame(self.r_conv, self.regrouped(fused)), self.num_seq)
        return up_filter(warped, kernels, kernel_size=self.us_kernel_size, scale=self.scale)

    # Fast path: _detail in fast/fmanet.py
    def detail(self, features: Tensor) -> Tensor:
        """Predict the high frequencies of the large frame."""
        return self.res_conv2(self.upsample(features))


@NETWORKS.register
class FMANet(Network):
    """FMA-Net: joint video super-resolution and deblurring of the centre frame of a clip.

    A subclass takes its ``extra_inputs`` in ``forward``, after y. Per-frame inputs are (b, channels, t, h, w).

    Args:
        in_channels: Channels of a frame.
        dim: Feature channels (c), a multiple of num_seq, num_flow and num_heads.
        ds_kernel_size: Side of the degradation kernels of Net^D, in GT pixels: scale, or scale plus an even number.
        us_kernel_size: Side of the restoration kernels of Net^R, in LQ pixels; odd.
        num_RDB: Residual dense blocks of a feature extractor.
        growth_rate: Channels that a dense layer adds.
        num_dense_layer: Dense layers of a residual dense block.
        num_flow: Number of optical flows, each of which warps one group of the feature channels.
        num_FRMA: Number of FRMA blocks, which refine features and flows.
        num_transformer_block: Multi-attention blocks per FRMA block.
        num_heads: Attention heads.
        LayerNorm_type: 'WithBias', or 'BiasFree', which does not subtract the mean.
        ffn_expansion_factor: Hidden channels of the feed-forward networks / dim.
        bias: Add biases to the convolutions; residual dense blocks always have them.
        scale: 2, 3 or 4; the published network has 4.
        num_seq: Frames of the input window (t), odd, 3 or more.
        stage: 1: only Net^D, which is trained first; 2: both networks.
    """

    model_type = "FMANetModel"
    temporal = "window"
    checkpointed = (RDB, MultiAttentionBlock)

    def __init__(
        self,
        *,
        in_channels: int = 3,
        dim: int = 90,
        ds_kernel_size: int = 20,
        us_kernel_size: int = 5,
        num_RDB: int = 12,
        growth_rate: int = 18,
        num_dense_layer: int = 4,
        num_flow: int = 9,
        num_FRMA: int = 4,
        num_transformer_block: int = 2,
        num_heads: int = 6,
        LayerNorm_type: str = "WithBias",
        ffn_expansion_factor: float = 2.66,
        bias: bool = False,
        scale: int = 4,
        num_seq: int = 3,
        stage: int = 2,
    ) -> None:
        super().__init__()
        numbers = {
            "in_channels": in_channels,
            "dim": dim,
            "ds_kernel_size": ds_kernel_size,
            "num_RDB": num_RDB,
            "growth_rate": growth_rate,
            "num_dense_layer": num_dense_layer,
            "num_flow": num_flow,
            "num_FRMA": num_FRMA,
            "num_transformer_block": num_transformer_block,
            "num_heads": num_heads,
            "num_seq": num_seq,
        }
        check_positive(**numbers, us_kernel_size=us_kernel_size)
        _check(numbers, us_kernel_size, scale, stage)
        if LayerNorm_type not in LAYER_NORMS:
            raise ValueError(f"LayerNorm_type: expected one of {', '.join(LAYER_NORMS)}, got {LayerNorm_type!r}.")
        if not 1 <= dim * ffn_expansion_factor < math.inf:
            raise ValueError(f"ffn_expansion_factor: expected {1 / dim:.3g} or more, got {ffn_expansion_factor}.")
        self.in_channels, self.ds_kernel_size, self.scale = in_channels, ds_kernel_size, scale
        self.num_seq = self.num_frame = num_seq
        self.stage = stage
        shared: dict[str, Any] = {
            **numbers,
            "LayerNorm_type": LayerNorm_type,
            "ffn_expansion_factor": ffn_expansion_factor,
            "bias": bias,
        }
        self.degradation_learning_network = NetD(**shared)
        if stage == 2:
            self.restoration_network = NetR(**shared, us_kernel_size=us_kernel_size, scale=scale)

    def forward(self, x: Tensor, y: Tensor | None = None) -> dict[str, Tensor]:
        """Restore the centre frame of x; if y is given, also reconstruct x from y.

        Args:
            x: Blurred frames (b, in_channels, t, h, w), RGB in [0, 1].
            y: The sharp frames (b, in_channels, t, s*h, s*w), for training.

        Returns:
            With y: ``recon``, the centre frame of x reconstructed from y (b, in_channels, h, w); ``hr_warp``, the
                frames of y warped to the centre one and masked; ``image_flow``, the flow used for it (b, 2, t, h, w),
                in pixels of x; ``F_sharp_D``, Net^D's sharp frames (b, in_channels, t, h, w). In stage 2: ``output``,
                the restored frame (b, in_channels, s*h, s*w), not clamped; ``lr_warp``, the frames of x warped to the
                centre one and masked; ``F_sharp_R``, Net^R's sharp frames (b, in_channels, t, h, w).

        Raises:
            ValueError: A shape is wrong, or y is missing in stage 1.
        """
        self._check(x, y)
        features, kernels, image_flow, flows, sharp = self.degradation_learning_network(x)
        outputs: dict[str, Tensor] = {}
        if y is not None:
            occlusion, warped = image_warp(y, image_flow, self.scale)
            seen = occlusion[:, :1]  # all of its channels are equal
            recon = down_filter(warped, kernels, seen, kernel_size=self.ds_kernel_size, stride=self.scale)
            outputs |= {"recon": recon, "hr_warp": warped, "image_flow": image_flow[:, :2], "F_sharp_D": sharp}
        if self.stage == 2:
            restored, warped, sharp = self.restoration_network(x, features, flows, kernels)
            outputs |= {"output": restored, "lr_warp": warped, "F_sharp_R": sharp}
        return outputs

    def input_shapes(self, size: tuple[int, int]) -> tuple[tuple[int, ...], ...]:
        """Return the input shapes of ``forward`` for one sample of this height and width; in stage 1 including y."""
        height, width = size
        x = (1, self.in_channels, self.num_seq, height, width)
        y = (1, self.in_channels, self.num_seq, self.scale * height, self.scale * width)
        return (x, y) if self.stage == 1 else (x,)

    def frames_first(self) -> "CenterFrame":
        """Return this network in the layout of window networks: (b, t, channels, h, w) -> the restored frame."""
        return CenterFrame(self)

    def _check(self, x: Tensor, y: Tensor | None) -> None:
        if x.dim() != 5 or x.shape[1:3] != (self.in_channels, self.num_seq) or 0 in x.shape:
            raise ValueError(f"x: expected (b, {self.in_channels}, {self.num_seq}, h, w), got {tuple(x.shape)}.")
        if y is None:
            if self.stage == 1:
                raise ValueError(
                    "y: expected the sharp frames, as stage 1 learns the degradation and restores nothing, got none."
                )
            return
        expected = (*x.shape[:3], self.scale * x.shape[3], self.scale * x.shape[4])
        if y.shape != expected:
            raise ValueError(f"y: expected {expected}, {self.scale} times the size of x, got {tuple(y.shape)}.")


class CenterFrame(nn.Module):
    """Wrap a FMANet as a window network: (b, t, channels, h, w) -> (b, channels, s*h, s*w).

    Raises:
        ValueError: The network is in stage 1, which does not restore.
    """

    def __init__(self, network: FMANet) -> None:
        super().__init__()
        if network.stage == 1:
            raise ValueError("stage: expected 2 for restoring frames, got 1, which only learns the degradation.")
        self.network = network
        spec = spec_of(network)
        self.kind = network.kind
        self.temporal = network.temporal
        self.num_in_ch = network.in_channels
        self.num_frame = network.num_seq
        self.scale = network.scale
        self.size_multiple = network.size_multiple
        self.min_size = network.min_size
        self.checkpointed = network.checkpointed
        self.channels_last = network.channels_last
        self.extra_inputs = spec.extra_inputs
        self.flow_inputs = spec.flow_inputs
        self.train(network.training)

    def forward(self, x: Tensor, **extras: Any) -> Tensor:
        if x.dim() != 5 or x.shape[1:3] != (self.num_frame, self.num_in_ch):
            raise ValueError(f"x: expected (b, {self.num_frame}, {self.num_in_ch}, h, w), got {tuple(x.shape)}.")
        outputs: dict[str, Tensor] = self.network(x.transpose(1, 2), **channels_first(extras, x))
        return outputs["output"]

    def example_inputs(self, x: Tensor) -> dict[str, Any]:
        """Return the network's examples of its extra inputs, with the frames first as in x."""
        examples = example_extras(self.network, x.transpose(1, 2))
        for name, entry in examples.items():
            if isinstance(entry, Tensor) and entry.dim() == 5:
                examples[name] = entry.transpose(1, 2)
        return examples


def _check(numbers: dict[str, int], us_kernel_size: int, scale: int, stage: int) -> None:
    """Raise ValueError for invalid combinations of FMANet's arguments."""
    dim, kernel, num_seq = numbers["dim"], numbers["ds_kernel_size"], numbers["num_seq"]
    if num_seq < 3 or num_seq % 2 == 0:
        raise ValueError(f"num_seq: expected an odd number from 3 up, got {num_seq}.")
    for name in ("num_seq", "num_flow", "num_heads"):
        if dim % numbers[name]:
            raise ValueError(f"{name}: expected a divisor of dim ({dim}), got {numbers[name]}. Change one of them.")
    if scale not in SCALES:
        raise ValueError(f"scale: expected one of {', '.join(map(str, SCALES))}, got {scale}.")
    if kernel < scale or (kernel - scale) % 2:
        raise ValueError(
            f"ds_kernel_size: expected an {'odd' if scale % 2 else 'even'} number from {scale} up, as the scale is "
            f"{scale}, got {kernel}."
        )
    if us_kernel_size % 2 == 0:
        raise ValueError(f"us_kernel_size: expected an odd number, got {us_kernel_size}.")
    if stage not in (1, 2):
        raise ValueError(f"stage: expected 1 (only the degradation) or 2 (both networks), got {stage}.")
