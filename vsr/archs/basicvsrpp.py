"""BasicVSR++: second-order propagation and flow-guided deformable alignment (Chan et al., CVPR 2022, arXiv:2104.13371).

Shapes: b batch, t frames of the clip, c feature channels, h w size of the features.
"""

from collections.abc import Sequence

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.basicvsr import ConvResidualBlocks, Step, Upsampler, check_clip
from vsr.archs.blocks import check_counts, check_positive
from vsr.archs.edvr import chosen_scale, conv
from vsr.archs.spynet import BasicModule, SpyNet
from vsr.ops.deform_conv import ModulatedDeformConv2d
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS

BRANCHES = ("backward_1", "forward_1", "backward_2", "forward_2")
DEFORMABLE_GROUPS = 16
State = tuple[Tensor, Tensor]  # features (b, c, h, w) of the last frame and of the one before it


class SecondOrderDeformableAlignment(ModulatedDeformConv2d):
    """Align the features of the two previous frames with the current one, by optical flow and learned residual offsets.

    Half of the deformable groups read the nearer frame, half the farther one. Their offsets are the flow to that frame
    plus a residue from ``conv_offset`` of at most ``max_residue_magnitude`` pixels.

    Args:
        num_feat: c.
        max_residue_magnitude: In pixels.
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
            condition: (b, 3c, h, w), input for the residue: the warped nearer features, those of the current
                frame, the warped farther ones.
            near, far: (b, 2, h, w), the flows to the two frames.
        """
        found = self.conv_offset(torch.cat((condition, near.to(condition.dtype), far.to(condition.dtype)), 1))
        first, second, mask = found.chunk(3, 1)
        flows = [flow.flip(1).repeat(1, first.shape[1] // 2, 1, 1) for flow in (near, far)]  # offsets have y first
        residue = self.max_residue_magnitude * torch.tanh(torch.cat((first, second), 1))
        return super().forward(x, residue + torch.cat(flows, 1), torch.sigmoid(mask))


@NETWORKS.register
class BasicVSRPlusPlus(Upsampler):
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
    """

    temporal = "clip"
    checkpointed: tuple[type[nn.Module], ...] = (ConvResidualBlocks, BasicModule, Step)
    channels_last = True
    passes = tuple(branch.partition("_")[0] for branch in BRANCHES)
    context = 2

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
    ) -> None:
        super().__init__()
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
            self.feat_extract = ConvResidualBlocks(3, mid_channels, 5)
        else:
            self.feat_extract = nn.Sequential(
                conv(3, mid_channels, stride=2),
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
        self._add_upsampler(mid_channels, self.scale if is_low_res_input else 4)

    def forward(self, x: Tensor) -> Tensor:
        """Map clips (b, t, 3, H, W), RGB in [0, 1], to (b, t, 3, s*H, s*W), on the CPU if t > cpu_cache_length.

        Raises:
            ValueError: The shape is wrong, or a side is not a multiple of ``size_multiple``.
        """
        return self.between(x, (None,) * len(BRANCHES), 0, x.shape[1], x.shape[1])[0]  # type: ignore[return-value]

    def between(
        self, x: Tensor, states: Sequence[State | None], first: int, stop: int, total: int
    ) -> tuple[Tensor | None, State]:
        """Run a part of a clip through the first passes, see ``vsr.inference.exact.PassingNetwork``."""
        check_clip(x, self.size_multiple)
        kept_on = torch.device("cpu") if x.shape[1] > self.cpu_cache_length else x.device
        small = x
        if not self.is_low_res_input:
            small = F.interpolate(x.flatten(0, 1), scale_factor=0.25, mode="bicubic").unflatten(0, x.shape[:2])
        forward_flows, backward_flows = self.spynet.along(small)
        start, t = min(first, self.context), stop - first
        x = x[:, start : start + t]
        # for each frame a list of features: first its own, then one from each branch
        known = [[self.feat_extract(x[:, i]).to(kept_on)] for i in range(t)]
        for branch, state in zip(BRANCHES, states, strict=False):
            if branch.startswith("forward"):
                last = self._propagate(known, forward_flows[:, : start + t - 1], branch, kept_on, state)
            else:  # the same for the reversed clip
                last = self._propagate(known[::-1], backward_flows[:, start:].flip(1), branch, kept_on, state)
        if len(states) < len(BRANCHES):
            return None, last
        out = []
        for i in range(t):
            enlarged = self.step(self._reconstructed, x[:, i], *(f.to(x.device) for f in known[i]))
            out.append(enlarged.to(kept_on))
            known[i].clear()
        return torch.stack(out, 1), last

    def trunks(self) -> dict[str, nn.Module]:
        """Return the module that each pass calls once per frame."""
        return dict(self.backbone.items())

    def _propagate(
        self, known: list[list[Tensor]], flows: Tensor, branch: str, kept_on: torch.device, state: State | None
    ) -> State:
        """Propagate features through the frames in the order of ``known``, and append the result to each frame's list.

        Args:
            known: List of features (b, c, h, w) for each frame.
            flows: (b, t - 1, 2, h, w); entry i warps frame i to frame i + 1. With a state there are two more entries
                at the start, or one if there was only one previous frame.
            branch: Name of the branch.
            kept_on: Device on which features of clips are stored.
            state: Returned for the previous frames; None for the first ones.

        Returns:
            The features of the last frame and of the one before it.
        """
        zeros = flows.new_zeros(known[0][0].shape, dtype=known[0][0].dtype)
        feature, before = state or (zeros, zeros)  # of the previous frame, and of the one before it
        for i, frame in enumerate(known, flows.shape[1] + 1 - len(known)):
            own = [f.to(flows.device) for f in frame]
            if i > 0:
                near = flows[:, i - 1]
                far = near + flow_warp(flows[:, i - 2], near) if i > 1 else None
                aligned = self.step(self._aligned, feature, before, own[0], near, far, branch)
            else:
                aligned = feature
            before = feature
            feature = aligned + self.backbone[branch](torch.cat((*own, aligned), 1))
            frame.append(feature.to(kept_on))
        return feature, before

    def _aligned(
        self, feature: Tensor, before: Tensor, own: Tensor, near: Tensor, far: Tensor | None, branch: str
    ) -> Tensor:
        """Align the features of the two previous frames with the frame's own; ``far`` is None where one is missing."""
        far_warped = torch.zeros_like(feature) if far is None else flow_warp(before, far)
        condition = torch.cat((flow_warp(feature, near), own, far_warped), 1)
        far = torch.zeros_like(near) if far is None else far
        aligned: Tensor = self.deform_align[branch](torch.cat((feature, before), 1), condition, near, far)
        return aligned

    def _reconstructed(self, frame: Tensor, *features: Tensor) -> Tensor:
        return self._enlarged(self.reconstruction(torch.cat(features, 1)), frame)
