"""BasicVSR++: second-order propagation and flow-guided deformable alignment (Chan et al., CVPR 2022, arXiv:2104.13371).

Shapes: b batch, t frames of the clip, c feature channels, h w size of the features.
"""

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.basicvsr import ConvResidualBlocks
from vsr.archs.blocks import check_counts, check_positive, output_channels
from vsr.archs.edvr import chosen_scale, conv
from vsr.archs.recurrent import FlowGuidedNetwork, SecondOrder, chained
from vsr.archs.spynet import SpyNet
from vsr.interfaces import Features
from vsr.ops.deform_conv import ModulatedDeformConv2d
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS

BRANCHES = ("backward_1", "forward_1", "backward_2", "forward_2")
DEFORMABLE_GROUPS = 16


class SecondOrderDeformableAlignment(ModulatedDeformConv2d):
    """Align the features of the two previous frames with the current one, by optical flow and learned residual offsets.

    Half of the deformable groups read the nearer frame, half the farther one. Their offsets are the flow to that frame
    plus a residue from ``conv_offset`` of at most ``max_residue_magnitude`` pixels.

    Args:
        num_feat: c.
        max_residue_magnitude: The largest learned offset, in pixels.
    """

    def __init__(self, *, num_feat: int, max_residue_magnitude: float) -> None:
        super().__init__(2 * num_feat, num_feat, 3, padding=1, deform_groups=DEFORMABLE_GROUPS)
        self.max_residue_magnitude = max_residue_magnitude
        self.conv_offset = nn.Sequential(
            conv(3 * num_feat + 4, num_feat),
            nn.LeakyReLU(0.1, inplace=True),
            conv(num_feat, num_feat),
            nn.LeakyReLU(0.1, inplace=True),
            conv(num_feat, num_feat),
            nn.LeakyReLU(0.1, inplace=True),
            conv(num_feat, 27 * DEFORMABLE_GROUPS),
        )
        for parameter in self.conv_offset[-1].parameters():  # training starts with only the flow
            nn.init.zeros_(parameter)

    def forward(self, x: Tensor, condition: Tensor, near: Tensor, far: Tensor) -> Tensor:  # type: ignore[override]
        """Return the aligned features (b, c, h, w).

        Args:
            x: (b, 2c, h, w), unaligned features of the nearer and of the farther frame.
            condition: (b, 3c, h, w), the input for the residual offsets. It concatenates the features of the warped
                nearer frame, of the current frame, and of the warped farther frame.
            near, far: (b, 2, h, w), the flows to the two frames.
        """
        found = self.conv_offset(torch.cat((condition, near.to(condition.dtype), far.to(condition.dtype)), 1))
        residue, mask = found.split((18 * DEFORMABLE_GROUPS, 9 * DEFORMABLE_GROUPS), 1)
        flows = torch.stack((near, far), 1).flip(2)[:, :, None]  # frame, tap, (y, x)
        offset = self.max_residue_magnitude * torch.tanh(residue).unflatten(1, (2, -1, 2)) + flows
        return super().forward(x, offset.flatten(1, 3), torch.sigmoid(mask))


@NETWORKS.register
class BasicVSRPlusPlus(FlowGuidedNetwork):
    """Video restoration of whole clips by four alternating backward and forward propagations.

    Args:
        mid_channels: Feature channels, a multiple of 8.
        num_blocks: Residual blocks per propagation.
        max_residue_magnitude: Largest difference between an offset and the optical flow, in pixels.
        is_low_res_input: Enlarge by ``scale``; false: the output has the size of the input (deblurring), whose sides
            must be multiples of 4.
        spynet_path: Pretrained weights of the optical flow network, or a checkpoint of a network that contains it as
            ``spynet``; None: random weights, to be replaced by a checkpoint of the whole network.
        cpu_cache_length: Clips with more frames than this keep features and output in CPU memory.
        scale: Output size / input size: 2, 3 or 4; None: 4, or 1 without is_low_res_input.
        num_in_ch: Channels of a frame: 1 for grey. The optical flow uses the first three, or the first one.
        num_out_ch: Output channels; None: num_in_ch. The global skip connection adds the first input channels.
    """

    branches = BRANCHES
    channels_last = True

    def __init__(
        self,
        *,
        mid_channels: int = 64,
        num_blocks: int = 7,
        max_residue_magnitude: float = 10,
        is_low_res_input: bool = True,
        spynet_path: str | None = None,
        cpu_cache_length: int = 100,
        scale: int | None = None,
        num_in_ch: int = 3,
        num_out_ch: int | None = None,
    ) -> None:
        super().__init__()
        self.num_in_ch = num_in_ch
        num_out_ch = output_channels(num_in_ch, num_out_ch)
        check_positive(mid_channels=mid_channels)
        check_counts(num_blocks=num_blocks, cpu_cache_length=cpu_cache_length)
        if mid_channels % (DEFORMABLE_GROUPS // 2):
            raise ValueError(
                f"mid_channels: expected a multiple of {DEFORMABLE_GROUPS // 2}, half of the deformable groups, "
                f"got {mid_channels}."
            )
        if max_residue_magnitude < 0:
            raise ValueError(f"max_residue_magnitude: expected pixels from 0 up, got {max_residue_magnitude}.")
        self.mid_channels, self.cpu_cache_length = mid_channels, cpu_cache_length
        self.is_low_res_input = is_low_res_input
        self.scale = chosen_scale(scale, keeps_size="is_low_res_input: false", kept=not is_low_res_input)
        self.size_multiple = 1 if is_low_res_input else 4
        self.min_size = self.size_multiple

        self.spynet = SpyNet(load_path=spynet_path)
        self.feat_extract: nn.Module
        if is_low_res_input:
            self.feat_extract = ConvResidualBlocks(num_in_ch, mid_channels, 5)
        else:
            self.feat_extract = nn.Sequential(
                conv(num_in_ch, mid_channels, stride=2),
                nn.LeakyReLU(0.1, inplace=True),
                conv(mid_channels, mid_channels, stride=2),
                nn.LeakyReLU(0.1, inplace=True),
                ConvResidualBlocks(mid_channels, mid_channels, 5),
            )
        self.deform_align, self.backbone = nn.ModuleDict(), nn.ModuleDict()
        for i, branch in enumerate(BRANCHES):
            self.deform_align[branch] = SecondOrderDeformableAlignment(
                num_feat=mid_channels, max_residue_magnitude=max_residue_magnitude
            )
            self.backbone[branch] = ConvResidualBlocks((2 + i) * mid_channels, mid_channels, num_blocks)
        self.reconstruction = ConvResidualBlocks(5 * mid_channels, mid_channels, 5)
        self.add_output_layers(mid_channels, self.scale if is_low_res_input else 4, num_out_ch)

    def flows(self, x: Tensor) -> tuple[Tensor | None, Tensor | None]:
        if not self.is_low_res_input:
            x = F.interpolate(x.flatten(0, 1), scale_factor=0.25, mode="bicubic").unflatten(0, x.shape[:2])
        return super().flows(x)

    def encode(self, frame: Tensor) -> Features:
        return {"spatial": self.feat_extract(frame)}

    def update(
        self, branch: str, features: Features, state: SecondOrder | None, flow: Tensor | None
    ) -> tuple[Features, SecondOrder]:
        own = [features[name] for name in ("spatial", *self.branches[: self.branches.index(branch)])]
        aligned = torch.zeros_like(own[0]) if state is None or flow is None else self.align(branch, own[0], state, flow)
        feature = aligned + self.backbone[branch](torch.cat((*own, aligned), 1))
        return {branch: feature}, (feature, None if state is None else state[0], flow)

    def align(self, branch: str, present: Tensor, state: SecondOrder, flow: Tensor) -> Tensor:
        """Align the features of the two previous frames with those of the present one."""
        near, far, further = state
        if far is None or further is None:
            far = far_warped = torch.zeros_like(near)
            far_flow = torch.zeros_like(flow)
        else:
            far_flow = chained(flow, further)
            far_warped = flow_warp(far, far_flow)
        condition = torch.cat((flow_warp(near, flow), present, far_warped), 1)
        aligned: Tensor = self.deform_align[branch](torch.cat((near, far), 1), condition, flow, far_flow)
        return aligned

    def decode(self, features: Features) -> Tensor:
        joined = torch.cat([features[name] for name in ("spatial", *self.branches)], 1)
        return self.enlarge(self.reconstruction(joined), features["frame"])
