"""EDVR: video restoration with deformable alignment (Wang et al., CVPRW 2019, arXiv:1905.02716).

Shapes: b batch, t frames of the window, c feature channels, h w size of the features at level 1.
A pyramid is a list of three levels: (h, w), (h/2, w/2), (h/4, w/4).
With ``flow_guided``, the list has the frames as a fourth entry, because PCD estimates the flow from them.
Start reading at ``EDVR.forward``, near the end of this file.
"""

from collections.abc import Sequence
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import (
    ResidualBlockNoBN,
    bilinear_base,
    check_channels,
    check_counts,
    check_positive,
    residual_blocks,
)
from vsr.archs.head import OutputLayers
from vsr.archs.matching_flow import matching_flow
from vsr.interfaces import AdjustableLevels, WindowNetwork, cacheable, check_windows, split_extras
from vsr.ops.deform_conv import ModulatedDeformConv2dPack
from vsr.ops.pooling import padded_avg_pool
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS


def conv(in_channels: int, out_channels: int, size: int = 3, stride: int = 1) -> nn.Conv2d:
    return nn.Conv2d(in_channels, out_channels, size, stride, padding=size // 2)


def lrelu(x: Tensor) -> Tensor:
    return F.leaky_relu(x, 0.1)


def upsample(x: Tensor) -> Tensor:
    """Double the size of features, bilinearly. The learned enlargement of the picture is ``OutputLayers.upsample``."""
    return F.interpolate(x, scale_factor=2, mode="bilinear", align_corners=False)


def chosen_scale(scale: int | None, *, keeps_size: str = "", kept: bool = False) -> int:
    """Return output size / input size: ``scale``, or the default for None.

    Args:
        keeps_size: The option that turns upscaling off, such as 'hr_in: true', for error messages.
        kept: Whether that option is set.

    Raises:
        ValueError: the network does not support this scale.
    """
    if kept and scale not in (1, None):
        raise ValueError(f"scale: expected 1 with {keeps_size}, got {scale}. Leave it out.")
    if not kept and scale not in (2, 3, 4, None):
        advice = f" To keep the size, set {keeps_size}." if keeps_size and scale == 1 else ""
        raise ValueError(f"scale: expected 2, 3 or 4, got {scale}.{advice}")
    if scale is None:
        return 1 if kept else 4
    return scale


class PCDAlignment(nn.Module):
    """Pyramid, cascading and deformable (PCD) alignment of a neighbour's features to the reference frame.

    From the coarsest level to the finest, the offsets are predicted from both frames' features and from the offsets of
    the coarser level. A last deformable convolution refines the result.

    Args:
        num_feat: c, the same at every level.
        deformable_groups: Groups of channels with offsets of their own.
    """

    def __init__(self, *, num_feat: int = 64, deformable_groups: int = 8) -> None:
        super().__init__()
        self.offset_conv1 = nn.ModuleDict()
        self.offset_conv2 = nn.ModuleDict()
        self.offset_conv3 = nn.ModuleDict()
        self.dcn_pack = nn.ModuleDict()
        self.feat_conv = nn.ModuleDict()
        for level in ("l3", "l2", "l1"):  # the order of official checkpoints
            self.offset_conv1[level] = conv(2 * num_feat, num_feat)
            self.offset_conv2[level] = conv(num_feat if level == "l3" else 2 * num_feat, num_feat)
            self.dcn_pack[level] = ModulatedDeformConv2dPack(
                num_feat, num_feat, 3, padding=1, deform_groups=deformable_groups
            )
            if level != "l3":
                self.offset_conv3[level] = conv(num_feat, num_feat)
                self.feat_conv[level] = conv(2 * num_feat, num_feat)
        self.cas_offset_conv1 = conv(2 * num_feat, num_feat)
        self.cas_offset_conv2 = conv(num_feat, num_feat)
        self.cas_dcnpack = ModulatedDeformConv2dPack(num_feat, num_feat, 3, padding=1, deform_groups=deformable_groups)

    def forward(
        self, neighbour: Sequence[Tensor], reference: Sequence[Tensor], flows: Sequence[Tensor | None] = (None,) * 3
    ) -> Tensor:
        """Return the neighbour's aligned features (b, c, h, w), given the feature pyramids of both frames.

        Args:
            flows: For each level, a flow to which its offsets are added. The paper has none; see GuidedPCDAlignment.
        """
        offset = lrelu(self.offset_conv1["l3"](_pair(neighbour[2], reference[2], flows[2])))
        offset = lrelu(self.offset_conv2["l3"](offset))
        aligned = lrelu(self._deform("l3", neighbour[2], offset, flows[2]))

        for level, i in (("l2", 1), ("l1", 0)):
            coarse_offset = upsample(offset) * 2  # offsets are in pixels, so they double with the size
            offset = lrelu(self.offset_conv1[level](_pair(neighbour[i], reference[i], flows[i])))
            offset = lrelu(self.offset_conv2[level](torch.cat((offset, coarse_offset), 1)))
            offset = lrelu(self.offset_conv3[level](offset))
            aligned = torch.cat((self._deform(level, neighbour[i], offset, flows[i]), upsample(aligned)), 1)
            aligned = self.feat_conv[level](aligned)
            if level != "l1":
                aligned = lrelu(aligned)

        # The cascade
        offset = lrelu(self.cas_offset_conv1(torch.cat((aligned, reference[0]), 1)))
        offset = lrelu(self.cas_offset_conv2(offset))
        return lrelu(self.cas_dcnpack(aligned, offset))

    def _deform(self, level: str, features: Tensor, offset: Tensor, flow: Tensor | None) -> Tensor:
        """Apply the deformable convolution of a level."""
        if flow is None:
            return self.dcn_pack[level](features, offset)
        return self.dcn_pack[level](features, offset, flow)


def _pair(neighbour: Tensor, reference: Tensor, flow: Tensor | None) -> Tensor:
    """Concatenate both frames' features at one level to (b, 2c, h, w), the input of the offset prediction."""
    if flow is not None:  # the offsets only correct the flow, so they are predicted from the warped features
        neighbour = flow_warp(neighbour, flow)
    return torch.cat((neighbour, reference), 1)


class GuidedPCDAlignment(PCDAlignment):
    """PCD that aligns even before training: it adds its offsets to an optical flow, and starts as the identity.

    It is not in the EDVR paper. The idea is from BasicVSR++ (arXiv:2104.13371), but this flow has no learned weights.

    Args:
        reduction: Size of the frames / size of the features at level 1.
    """

    def __init__(self, *, num_feat: int = 64, deformable_groups: int = 8, reduction: int = 1) -> None:
        super().__init__(num_feat=num_feat, deformable_groups=deformable_groups)
        self.reduction = reduction
        self.register_buffer("flow_guided", torch.ones(1))  # the only key that plain PCD's checkpoints lack
        for layer in (*self.dcn_pack.values(), self.cas_dcnpack):
            _start_as_identity(layer, gain=2)  # the mask starts at 1/2
        for layer in self.feat_conv.values():
            _start_as_identity(layer, gain=1)

    def forward(self, neighbour: Sequence[Tensor], reference: Sequence[Tensor]) -> Tensor:  # type: ignore[override]
        """Return the neighbour's aligned features (b, c, h, w). Each pyramid has the frames as its fourth entry."""
        neighbour_levels, neighbour_frames = neighbour[:3], neighbour[3]
        reference_levels, reference_frames = reference[:3], reference[3]
        flow = matching_flow(
            F.avg_pool2d(reference_frames, self.reduction), F.avg_pool2d(neighbour_frames, self.reduction)
        )
        flows = [F.avg_pool2d(flow, step) / step for step in (1, 2, 4)]
        return PCDAlignment.forward(self, neighbour_levels, reference_levels, flows)


@torch.no_grad()
def _start_as_identity(layer: Any, gain: float) -> None:
    """Initialise a 3x3 convolution near ``gain`` times the identity of its first input channels."""
    layer.weight.mul_(0.1)
    layer.weight[:, :, 1, 1].diagonal().add_(gain)
    layer.bias.zero_()


class TSAFusion(nn.Module):
    """Temporal and spatial attention: weighs the aligned frames against the reference, then fuses them.

    Args:
        num_feat: c.
        num_frame: t.
        center_frame_idx: Position of the reference in the window.
    """

    def __init__(self, *, num_feat: int = 64, num_frame: int = 5, center_frame_idx: int = 2) -> None:
        super().__init__()
        self.center_frame_idx = center_frame_idx
        self.temporal_attn1 = conv(num_feat, num_feat)
        self.temporal_attn2 = conv(num_feat, num_feat)
        self.feat_fusion = conv(num_frame * num_feat, num_feat, 1)
        self.spatial_attn1 = conv(num_frame * num_feat, num_feat, 1)
        self.spatial_attn2 = conv(2 * num_feat, num_feat, 1)
        self.spatial_attn3 = conv(num_feat, num_feat)
        self.spatial_attn4 = conv(num_feat, num_feat, 1)
        self.spatial_attn5 = conv(num_feat, num_feat)
        self.spatial_attn_l1 = conv(num_feat, num_feat, 1)
        self.spatial_attn_l2 = conv(2 * num_feat, num_feat)
        self.spatial_attn_l3 = conv(num_feat, num_feat)
        self.spatial_attn_add1 = conv(num_feat, num_feat, 1)
        self.spatial_attn_add2 = conv(num_feat, num_feat, 1)

    def forward(self, aligned: Tensor) -> Tensor:
        """Map aligned features (b, t, c, h, w) to (b, c, h, w); h and w are multiples of 4."""
        reference = self.temporal_attn1(aligned[:, self.center_frame_idx])
        embedding = self.temporal_attn2(aligned.flatten(0, 1)).view(aligned.shape)
        likeness = torch.sigmoid((embedding * reference.unsqueeze(1)).sum(2, keepdim=True))  # (b, t, 1, h, w)
        weighted = (aligned * likeness).flatten(1, 2)  # (b, t * c, h, w)
        fused = lrelu(self.feat_fusion(weighted))

        attention = lrelu(self.spatial_attn1(weighted))
        attention = lrelu(self.spatial_attn2(self._pool(attention)))  # (b, c, h/2, w/2)
        level = lrelu(self.spatial_attn_l1(attention))
        level = lrelu(self.spatial_attn_l2(self._pool(level)))  # (b, c, h/4, w/4)
        level = upsample(lrelu(self.spatial_attn_l3(level)))
        attention = lrelu(self.spatial_attn3(attention)) + level
        attention = self.spatial_attn5(upsample(lrelu(self.spatial_attn4(attention))))
        added = self.spatial_attn_add2(lrelu(self.spatial_attn_add1(attention)))
        return fused * torch.sigmoid(attention) * 2 + added  # times 2, so that an attention of 0 gives the factor 1

    @staticmethod
    def _pool(x: Tensor) -> Tensor:
        """Halve the size, keeping both the greatest and the mean value: (b, c, h, w) -> (b, 2c, h/2, w/2)."""
        return torch.cat((F.max_pool2d(x, 3, 2, 1), padded_avg_pool(x, 3, 2, 1)), 1)


class PredeblurModule(nn.Module):
    """Sharpens every frame separately before the alignment, at three resolutions.

    Args:
        num_in_ch: Channels of a frame.
        num_feat: c.
        hr_in: Frames come at the size of the output and are first reduced to a quarter of it.
    """

    def __init__(self, *, num_in_ch: int = 3, num_feat: int = 64, hr_in: bool = False) -> None:
        super().__init__()
        self.hr_in = hr_in
        self.conv_first = conv(num_in_ch, num_feat)
        if hr_in:
            self.stride_conv_hr1 = conv(num_feat, num_feat, stride=2)
            self.stride_conv_hr2 = conv(num_feat, num_feat, stride=2)
        self.stride_conv_l2 = conv(num_feat, num_feat, stride=2)
        self.stride_conv_l3 = conv(num_feat, num_feat, stride=2)
        self.resblock_l3 = ResidualBlockNoBN(num_feat)
        self.resblock_l2_1 = ResidualBlockNoBN(num_feat)
        self.resblock_l2_2 = ResidualBlockNoBN(num_feat)
        self.resblock_l1 = residual_blocks(5, num_feat)

    def forward(self, x: Tensor) -> Tensor:
        """Map frames (n, num_in_ch, h, w) to features (n, c, h, w), a quarter of that size with hr_in."""
        level1 = lrelu(self.conv_first(x))
        if self.hr_in:
            level1 = lrelu(self.stride_conv_hr2(lrelu(self.stride_conv_hr1(level1))))
        level2 = lrelu(self.stride_conv_l2(level1))
        level3 = lrelu(self.stride_conv_l3(level2))
        level2 = self.resblock_l2_1(level2) + upsample(self.resblock_l3(level3))
        level1 = self.resblock_l1[:2](level1) + upsample(self.resblock_l2_2(level2))
        return self.resblock_l1[2:](level1)


class AlignedFeatures(nn.Module):
    """The feature pyramid and the PCD alignment, which EDVR shares with the feature extractor of IconVSR.

    It is a base class, not a submodule, because official checkpoints have these modules at the top level.
    """

    center_frame_idx: int

    def _add_features(self, num_feat: int, num_extract_block: int, deformable_groups: int) -> None:
        self.feature_extraction = residual_blocks(num_extract_block, num_feat)
        self.conv_l2_1 = conv(num_feat, num_feat, stride=2)
        self.conv_l2_2 = conv(num_feat, num_feat)
        self.conv_l3_1 = conv(num_feat, num_feat, stride=2)
        self.conv_l3_2 = conv(num_feat, num_feat)
        self.pcd_align = PCDAlignment(num_feat=num_feat, deformable_groups=deformable_groups)

    def _pyramid(self, first: Tensor) -> list[Tensor]:
        """Map first features (n, c, h, w) to [(n, c, h, w), (n, c, h/2, w/2), (n, c, h/4, w/4)]."""
        level1 = self.feature_extraction(first)
        level2 = lrelu(self.conv_l2_2(lrelu(self.conv_l2_1(level1))))
        level3 = lrelu(self.conv_l3_2(lrelu(self.conv_l3_1(level2))))
        return [level1, level2, level3]

    # Fast path: _align in fast/edvr.py
    def _align(self, pyramid: Sequence[Tensor]) -> Tensor:
        """Align all frames of a pyramid of (b, t, c, ...) levels to the centre frame. Return (b, t, c, h, w)."""
        # All frames form one batch, in which each has a copy of the centre frame as its reference.
        neighbours = [level.flatten(0, 1) for level in pyramid]
        centers = [level[:, self.center_frame_idx, None].expand_as(level) for level in pyramid]
        references = [level.flatten(0, 1) for level in centers]
        aligned: Tensor = self.pcd_align(neighbours, references)
        return aligned.reshape(pyramid[0].shape)


@NETWORKS.register
class EDVR(AlignedFeatures, OutputLayers, AdjustableLevels, WindowNetwork):
    """Video restoration of one frame of a window: super-resolution, or deblurring at its size with hr_in.

    Args:
        num_in_ch: Channels of the input.
        num_out_ch: Channels of the output; at most num_in_ch, unless that is 1.
        num_feat: Feature channels; the last two convolutions always have 64.
        num_frame: Frames of the window; odd.
        deformable_groups: Groups of the deformable convolutions, each with separate offsets; divides num_feat.
        num_extract_block: Residual blocks before the alignment.
        num_reconstruct_block: Residual blocks after the fusion.
        center_frame_idx: Index of the frame to restore; None: the middle one.
        hr_in: Input and output have the same size (deblurring); needs with_predeblur.
        with_predeblur: Deblur each frame separately before the alignment.
        with_tsa: Fuse the frames by temporal and spatial attention (TSA); false: by one 1x1 convolution.
        scale: Output size / input size: 2, 3 or 4; None: 4, or 1 with hr_in.
        flow_guided: Add PCD's offsets to an optical flow without learned weights, so that PCD aligns from the first
            iteration. A checkpoint only works with the setting that it was trained with.
    """

    checkpointed: tuple[type[nn.Module], ...] = (ResidualBlockNoBN, PCDAlignment)
    channels_last = True

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        num_out_ch: int = 3,
        num_feat: int = 64,
        num_frame: int = 5,
        deformable_groups: int = 8,
        num_extract_block: int = 5,
        num_reconstruct_block: int = 10,
        center_frame_idx: int | None = None,
        hr_in: bool = False,
        with_predeblur: bool = False,
        with_tsa: bool = True,
        scale: int | None = None,
        flow_guided: bool = False,
    ) -> None:
        super().__init__()
        center = num_frame // 2 if center_frame_idx is None else center_frame_idx
        check_channels(num_in_ch, num_out_ch)
        check_positive(num_feat=num_feat, num_frame=num_frame, deformable_groups=deformable_groups)
        _check(num_feat, num_frame, deformable_groups, center, hr_in, with_predeblur)
        check_counts(num_extract_block=num_extract_block, num_reconstruct_block=num_reconstruct_block)
        self.num_in_ch = num_in_ch
        self.num_out_ch = num_out_ch
        self.num_frame = num_frame
        self.center_frame_idx = center
        self.with_predeblur = with_predeblur
        self.scale = chosen_scale(scale, keeps_size="hr_in: true", kept=hr_in)
        self.size_multiple = 16 if hr_in else 4
        self.min_size = self.size_multiple

        if with_predeblur:
            self.predeblur = PredeblurModule(num_in_ch=num_in_ch, num_feat=num_feat, hr_in=hr_in)
            self.conv_1x1 = conv(num_feat, num_feat, 1)
        else:
            self.conv_first = conv(num_in_ch, num_feat)
        self._add_features(num_feat, num_extract_block, deformable_groups)
        if flow_guided:
            self.flow_guided = True  # do not assign False: a subclass may set True as a class attribute
            self.pcd_align = GuidedPCDAlignment(
                num_feat=num_feat, deformable_groups=deformable_groups, reduction=4 if hr_in else 1
            )
        self.fusion: nn.Module
        if with_tsa:
            self.fusion = TSAFusion(num_feat=num_feat, num_frame=num_frame, center_frame_idx=center)
        else:
            self.fusion = conv(num_frame * num_feat, num_feat, 1)
        self.reconstruction = residual_blocks(num_reconstruct_block, num_feat)
        self.add_output_layers(num_feat, 4 if hr_in else self.scale, num_out_ch)

    # ``forward`` runs for every window. In a video, ``extract`` is cached, and runs only on each window's new frames.
    @cacheable
    def forward(self, x: Tensor, **extras: Any) -> Tensor:
        """Map windows (b, t, num_in_ch, H, W) to their restored centre frames (b, num_out_ch, scale*H, scale*W)."""
        check_windows(self, x)
        # Both are empty for EDVR. A subclass may pass extra inputs, such as a mask, to ``extract`` or ``reconstruct``.
        for_extract, for_reconstruct = split_extras(self, x, extras)

        levels = self.extract(x.flatten(0, 1), **for_extract)
        pyramid = [level.unflatten(0, x.shape[:2]) for level in levels]
        return self.reconstruct(pyramid, x[:, self.center_frame_idx], **for_reconstruct)

    def extract(self, frames: Tensor) -> list[Tensor]:
        """Map frames (n, num_in_ch, H, W) to their pyramid: [(n, c, h, w), (n, c, h/2, w/2), (n, c, h/4, w/4)]."""
        _check_sides(frames, self.size_multiple)
        levels = self._pyramid(self._first_features(frames))
        pyramid = [self.adjust_level(level, index) for index, level in enumerate(levels)]
        if self.flow_guided:
            return [*pyramid, frames]  # GuidedPCDAlignment estimates its flow from the frames
        return pyramid

    def adjust_level(self, level: Tensor, index: int) -> Tensor:
        """Hook for subclasses: change the features (n, c, h, w) of one level, but not their shape. 0 is the finest."""
        return super().adjust_level(level, index)  # the level as it is, unless a mixin changes it

    def reconstruct(self, pyramid: Sequence[Tensor], center: Tensor) -> Tensor:
        """Restore the centre frame (b, num_in_ch, H, W) from the window's pyramid of (b, t, c, ...) levels."""
        fused = self._fuse(self._align(pyramid))
        return self._enlarge(fused, center)

    def _first_features(self, frames: Tensor) -> Tensor:
        """Map frames (n, num_in_ch, H, W) to (n, c, h, w)."""
        if self.with_predeblur:
            return self.conv_1x1(self.predeblur(frames))
        return lrelu(self.conv_first(frames))

    def _fuse(self, aligned: Tensor) -> Tensor:
        """Fuse the features of all frames (b, t, c, h, w) into one feature map (b, c, h, w)."""
        if isinstance(self.fusion, TSAFusion):
            return self.fusion(aligned)
        return self.fusion(aligned.flatten(1, 2))

    def _enlarge(self, fused: Tensor, center: Tensor) -> Tensor:
        """Predict the residual from fused features (b, c, h, w), and add it to the upscaled centre frame."""
        features = self.reconstruction(fused)
        detail = self.upsample(features)  # the sub-pixel convolutions of OutputLayers in head.py, not bilinear
        return detail + bilinear_base(center, self.num_out_ch, self.scale)


def _check_sides(frames: Tensor, multiple: int) -> None:
    size = tuple(frames.shape[2:])
    if any(side < multiple or side % multiple for side in size):
        raise ValueError(f"x: expected sides that are multiples of {multiple}, got {size}. Pad the frames.")


def _check(
    num_feat: int, num_frame: int, deformable_groups: int, center: int, hr_in: bool, with_predeblur: bool
) -> None:
    """Raise ValueError where EDVR's arguments do not fit each other."""
    if num_frame % 2 == 0:
        raise ValueError(f"num_frame: expected an odd number, got {num_frame}.")
    if not 0 <= center < num_frame:
        raise ValueError(f"center_frame_idx: expected 0 to {num_frame - 1} in {num_frame} frames, got {center}.")
    if num_feat % deformable_groups:
        raise ValueError(f"deformable_groups: expected a divisor of num_feat ({num_feat}), got {deformable_groups}.")
    if hr_in and not with_predeblur:
        raise ValueError("hr_in: expected with_predeblur: true beside it, which reduces the frames, got false.")
