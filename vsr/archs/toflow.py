"""TOFlow: video enhancement with task-oriented flow (Xue et al., IJCV 2019, arXiv:1711.09078)."""

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import pad_to_multiple
from vsr.interfaces import Network
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS

FRAMES, LEVELS = 7, 4


class BasicModule(nn.Module):
    """One level: computes a correction of the flow from two images and the flow, (n, 3 + 3 + 2, h, w) -> (n, 2, h,
    w)."""

    def __init__(self) -> None:
        super().__init__()
        layers: list[nn.Module] = []
        for inputs, outputs in ((8, 32), (32, 64), (64, 32), (32, 16)):
            layers += [nn.Conv2d(inputs, outputs, 7, padding=3, bias=False), nn.BatchNorm2d(outputs), nn.ReLU()]
        self.basic_module = nn.Sequential(*layers, nn.Conv2d(16, 2, 7, padding=3))

    def forward(self, x: Tensor) -> Tensor:
        return self.basic_module(x)


class SPyNetTOF(nn.Module):
    """Computes the flow that warps ``supp`` to ``ref``: both (n, 3, h, w), normalised, with sides that are multiples of
    16."""

    def __init__(self) -> None:
        super().__init__()
        self.basic_module = nn.ModuleList(BasicModule() for _ in range(LEVELS))

    def forward(self, ref: Tensor, supp: Tensor) -> Tensor:
        pyramid = [(ref, supp)]
        for _ in range(LEVELS - 1):
            pyramid.insert(0, (F.avg_pool2d(pyramid[0][0], 2), F.avg_pool2d(pyramid[0][1], 2)))
        flow = torch.zeros_like(pyramid[0][0][:, :2, ::2, ::2])
        for module, (first, second) in zip(self.basic_module, pyramid, strict=True):
            flow = 2 * F.interpolate(flow, scale_factor=2, mode="bilinear", align_corners=True)
            flow = flow + module(torch.cat((first, flow_warp(second, flow), flow), 1))
        return flow


@NETWORKS.register
class TOFlow(Network):
    """Video restoration of the middle one of seven frames, to which the others are warped by optical flow.

    For super-resolution the frames are enlarged before, by bicubic interpolation: LQ has the size of GT.

    Args:
        adapt_official_weights: Put the middle frame first, as the authors' weights expect it.
        num_in_ch: 3, or 1 for grey, which is restored as RGB with equal channels by the same weights.
    """

    temporal = "window"
    num_frame = FRAMES
    scale = 1
    checkpointed = (BasicModule,)
    mean: Tensor
    std: Tensor

    def __init__(
        self,
        *,
        adapt_official_weights: bool = False,
        num_in_ch: int = 3,
    ) -> None:
        super().__init__()
        if num_in_ch not in (1, 3):
            raise ValueError(
                f"num_in_ch: expected 3, or 1 for grey, got {num_in_ch}. For other bands choose EDVR or BasicVSR."
            )
        self.num_in_ch = num_in_ch
        self.adapt_official_weights = adapt_official_weights
        self.register_buffer("mean", torch.tensor([0.485, 0.456, 0.406]).view(1, 3, 1, 1))
        self.register_buffer("std", torch.tensor([0.229, 0.224, 0.225]).view(1, 3, 1, 1))
        self.spynet = SPyNetTOF()
        self.conv_1 = nn.Conv2d(3 * FRAMES, 64, 9, padding=4)
        self.conv_2 = nn.Conv2d(64, 64, 9, padding=4)
        self.conv_3 = nn.Conv2d(64, 64, 1)
        self.conv_4 = nn.Conv2d(64, 3, 1)

    def forward(self, x: Tensor) -> Tensor:
        """Map frames (b, 7, 3, h, w), RGB in [0, 1], to the middle one, (b, 3, h, w)."""
        if x.dim() != 5 or x.shape[1:3] != (FRAMES, self.num_in_ch):
            raise ValueError(f"x: expected (b, {FRAMES}, {self.num_in_ch}, h, w), got {tuple(x.shape)}.")
        height, width = x.shape[3:]
        padded = pad_to_multiple(x.flatten(0, 1), 2**LEVELS).unflatten(0, x.shape[:2])
        frames = (padded - self.mean) / self.std
        middle = FRAMES // 2
        reference, others = frames[:, middle], torch.cat((frames[:, :middle], frames[:, middle + 1 :]), 1)
        supported = reference[:, None].expand_as(others).flatten(0, 1)
        flow = self.spynet(supported, others.flatten(0, 1))  # all six frames in one batch
        warped = list(flow_warp(others.flatten(0, 1), flow).unflatten(0, others.shape[:2]).unbind(1))
        warped.insert(0 if self.adapt_official_weights else middle, reference)
        features = F.relu(self.conv_2(F.relu(self.conv_1(torch.cat(warped, 1)))))
        restored = self.conv_4(F.relu(self.conv_3(features))) + reference
        rgb = restored[..., :height, :width] * self.std + self.mean
        return rgb if self.num_in_ch == 3 else rgb.mean(1, keepdim=True)
