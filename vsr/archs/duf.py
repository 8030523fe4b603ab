"""DUF: video super-resolution by dynamic upsampling filters (Jo et al., CVPR 2018)."""

from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_positive
from vsr.interfaces import Network
from vsr.registry import NETWORKS

WIDTH, SIDE, FRAMES = 64, 5, 7  # initial channels; side of a filter; frames, which are reduced to one
BLOCKS = {16: (3, 32), 28: (9, 16), 52: (21, 16)}  # num_layer -> (blocks before the temporal reduction, growth)


class DenseLayer(nn.Sequential):
    """Append ``growth`` channels to (b, channels, t, h, w): BN, ReLU, 1x1x1, BN, ReLU, 3x3x3.

    Without ``keeps_time`` the last convolution is not padded in time, which removes two frames.
    """

    def __init__(self, channels: int, growth: int, *, keeps_time: bool, norm: dict[str, Any]) -> None:
        super().__init__(
            nn.BatchNorm3d(channels, **norm),
            nn.ReLU(),
            nn.Conv3d(channels, channels, 1),
            nn.BatchNorm3d(channels, **norm),
            nn.ReLU(),
            nn.Conv3d(channels, growth, 3, padding=(int(keeps_time), 1, 1)),
        )


class DenseBlocks(nn.Module):
    """Dense layers that keep the number of frames."""

    def __init__(self, number: int, growth: int, norm: dict[str, Any]) -> None:
        super().__init__()
        widths = range(WIDTH, WIDTH + number * growth, growth)
        self.dense_blocks = nn.ModuleList(DenseLayer(width, growth, keeps_time=True, norm=norm) for width in widths)

    def forward(self, x: Tensor) -> Tensor:
        for layer in self.dense_blocks:
            x = torch.cat((x, layer(x)), 1)
        return x


class DenseBlocksTemporalReduce(nn.Module):
    """Three dense layers that reduce seven frames to the middle one."""

    def __init__(self, channels: int, growth: int, norm: dict[str, Any]) -> None:
        super().__init__()
        self.temporal_reduce1 = DenseLayer(channels, growth, keeps_time=False, norm=norm)
        self.temporal_reduce2 = DenseLayer(channels + growth, growth, keeps_time=False, norm=norm)
        self.temporal_reduce3 = DenseLayer(channels + 2 * growth, growth, keeps_time=False, norm=norm)

    def forward(self, x: Tensor) -> Tensor:
        for layer in (self.temporal_reduce1, self.temporal_reduce2, self.temporal_reduce3):
            x = torch.cat((x[:, :, 1:-1], layer(x)), 1)
        return x


@NETWORKS.register
class DUF(Network):
    """Video super-resolution of the middle one of seven frames, by dynamic upsampling filters and a residual.

    Published weights expect LQ made by the degradation ``DUFDown``. Frames lose some quality near their borders.

    Args:
        scale: Output size / input size: 2, 3 or 4 as published.
        num_layer: 16, 28 or 52.
        adapt_official_weights: Use the normalisation that the authors' weights expect; false for training from scratch.
        num_in_ch: Channels of a frame, and of the output: 1 for grey.
    """

    temporal = "window"
    num_frame = FRAMES
    checkpointed = (DenseLayer,)

    def __init__(
        self,
        *,
        scale: int = 4,
        num_layer: int = 52,
        adapt_official_weights: bool = False,
        num_in_ch: int = 3,
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch)
        self.num_in_ch = num_in_ch
        check_positive(scale=scale)
        if num_layer not in BLOCKS:
            raise ValueError(f"num_layer: expected 16, 28 or 52, got {num_layer}.")
        number, growth = BLOCKS[num_layer]
        norm: dict[str, Any] = (
            {"eps": 1e-3, "momentum": 1e-3} if adapt_official_weights else {"eps": 1e-5, "momentum": 0.1}
        )
        self.scale = scale
        self.conv3d1 = nn.Conv3d(num_in_ch, WIDTH, (1, 3, 3), padding=(0, 1, 1))
        self.dense_block1 = DenseBlocks(number, growth, norm)
        width = WIDTH + number * growth
        self.dense_block2 = DenseBlocksTemporalReduce(width, growth, norm)
        width += 3 * growth
        self.bn3d2 = nn.BatchNorm3d(width, **norm)
        self.conv3d2 = nn.Conv3d(width, 256, (1, 3, 3), padding=(0, 1, 1))
        self.conv3d_r1 = nn.Conv3d(256, 256, 1)
        self.conv3d_r2 = nn.Conv3d(256, num_in_ch * scale**2, 1)
        self.conv3d_f1 = nn.Conv3d(256, 512, 1)
        self.conv3d_f2 = nn.Conv3d(512, (SIDE * scale) ** 2, 1)

    def forward(self, x: Tensor) -> Tensor:
        """Map frames (b, 7, 3, h, w), RGB in [0, 1], to the middle one, (b, 3, scale*h, scale*w)."""
        if x.dim() != 5 or x.shape[1:3] != (FRAMES, self.num_in_ch):
            raise ValueError(f"x: expected (b, {FRAMES}, {self.num_in_ch}, h, w), got {tuple(x.shape)}.")
        features = self.dense_block2(self.dense_block1(self.conv3d1(x.transpose(1, 2))))
        features = F.relu(self.conv3d2(F.relu(self.bn3d2(features))))
        residual = self.conv3d_r2(F.relu(self.conv3d_r1(features)))[:, :, 0]
        logits = self.conv3d_f2(F.relu(self.conv3d_f1(features)))[:, :, 0]
        filters = logits.unflatten(1, (SIDE**2, self.scale**2)).softmax(1)
        return F.pixel_shuffle(filtered(x[:, FRAMES // 2], filters).flatten(1, 2) + residual, self.scale)


def filtered(image: Tensor, filters: Tensor) -> Tensor:
    """Filter (b, c, h, w) with a 5 x 5 kernel for each new pixel, (b, 25, n, h, w), to (b, c, n, h, w)."""
    windows = F.unfold(image, SIDE, padding=SIDE // 2).view(*image.shape[:2], SIDE**2, 1, *image.shape[2:])
    return (windows * filters[:, None]).sum(2)
