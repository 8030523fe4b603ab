"""LKVSR: the network of vsr's built-in weights. It aligns a window by Lucas-Kanade flow, and fuses it at once.

The plan is that of VESPCN (Caballero et al., CVPR 2017): motion compensation, early fusion, a sub-pixel convolution.
The flow has no parameters, so the neighbours help from the first step of training on, and nothing is carried from
frame to frame. Shapes: b batch, t frames of a window, h w size of a frame.
"""

from collections.abc import Sequence
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import ResidualBlockNoBN, check_counts, check_positive
from vsr.archs.symmetry import Places, keep_symmetric, make_symmetric
from vsr.interfaces import WindowNetwork
from vsr.ops.pooling import padded_avg_pool
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS

LEVELS = 3  # of the pyramid; each corrects the flow by up to 1.2 pixels, which adds up to 8 at full size
NOISE = 1.3  # squared slope of a flat area, in (levels of 255 per pixel)^2: weaker slopes yield little flow
PLACES = 4  # in a symmetric network, the features stand for PLACES x PLACES places within a pixel


def halved(x: Tensor) -> Tensor:
    return F.avg_pool2d(F.pad(x, (0, 1, 0, 1), mode="replicate"), 2)  # odd sides are rounded up


def doubled(x: Tensor, like: Tensor) -> Tensor:
    out = F.interpolate(x, scale_factor=2, mode="bilinear")
    return F.pad(out, (0, like.shape[-1] - out.shape[-1], 0, like.shape[-2] - out.shape[-2]))


def flow_step(center: Tensor, other: Tensor) -> Tensor:
    """Return the flow (b, 2, h, w) of about a pixel at most between grey images (b, 1, h, w) in [0, 1].

    It is the least-squares solution of Lucas and Kanade (1981) in squares of 10 pixels.
    """
    mean = F.pad((center + other) / 2, (1, 1, 1, 1), mode="replicate")
    dx = (mean[..., 1:-1, 2:] - mean[..., 1:-1, :-2]) * 127.5
    dy = (mean[..., 2:, 1:-1] - mean[..., :-2, 1:-1]) * 127.5
    dt = (center - other) * 255
    sums = padded_avg_pool(halved(torch.cat((dx * dx, dy * dy, dx * dy, dx * dt, dy * dt), 1)), 5, 1, 2)
    trace = sums[:, :1] + sums[:, 1:2] + 2 * NOISE
    xx, yy, xy, xt, yt = (sums / trace).split(1, 1)  # near 1, as half precision needs it
    xx, yy = (each + NOISE / trace + 0.01 for each in (xx, yy))  # along an edge the flow is unknown
    flow = torch.cat((yy * xt - xy * yt, xx * yt - xy * xt), 1) / (xx * yy - xy * xy)
    return doubled(0.8 * flow.clamp(-1.5, 1.5), center)  # central differences overestimate it


def contrast(frames: Tensor) -> Tensor:
    """Return the mean difference (b, 1, h, w) of neighbouring pixels in squares of 7, summed over RGB."""
    padded = F.pad(frames, (0, 1, 0, 1), mode="replicate")
    steps = (padded[..., 1:, :-1] - frames).abs() + (padded[..., :-1, 1:] - frames).abs()
    total = steps.sum(1, keepdim=True)
    if frames.shape[1] == 1:  # as much as in RGB with equal channels
        total = 3 * total
    return padded_avg_pool(total, 7, 1, 3)


@NETWORKS.register
class LKVSR(WindowNetwork):
    """Small and fast video super-resolution for compressed footage; it also restores single photos.

    Args:
        num_feat: Feature channels.
        num_block: Residual blocks.
        num_frame: Frames of a window: an odd number from 3 up.
        scale: Output size / input size: any whole number from 1 up.
        num_in_ch: Channels of a frame, and of the output: 1 for grey.
        symmetric: Whether the network learns all flips and rotations of a picture at once. It needs a multiple of 16
            feature channels, and damage that has no direction.
    """

    checkpointed = (ResidualBlockNoBN,)
    channels_last = True
    takes_photos = True

    def __init__(
        self,
        *,
        num_feat: int = 32,
        num_block: int = 8,
        num_frame: int = 5,
        scale: int = 4,
        num_in_ch: int = 3,
        symmetric: bool = False,
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch)
        self.num_in_ch = num_in_ch
        check_positive(num_feat=num_feat, scale=scale)
        check_counts(num_block=num_block)
        if num_frame < 3 or num_frame % 2 == 0:
            raise ValueError(f"num_frame: expected an odd number from 3 up, got {num_frame}.")
        if symmetric and num_feat % PLACES**2:
            raise ValueError(f"num_feat: expected a multiple of {PLACES**2} with symmetric, got {num_feat}. Try 48.")
        self.num_frame, self.scale = num_frame, scale
        self.fusion = nn.Conv2d(num_in_ch * num_frame, num_feat, 3, padding=1)
        self.blocks = nn.Sequential(*(ResidualBlockNoBN(num_feat, pytorch_init=True) for _ in range(num_block)))
        self.subpixels = nn.Conv2d(num_feat, num_in_ch * scale**2, 3, padding=1)
        for parameter in self.subpixels.parameters():
            parameter.data *= 0.01  # training starts at bicubic enlargement
        if symmetric:
            features = [Places(num_feat, PLACES)]
            make_symmetric(self.fusion, [Places(num_in_ch * num_frame)], features)
            make_symmetric(self.blocks, features, features)
            make_symmetric(self.subpixels, features, [Places(num_in_ch * scale**2, scale)])

    def __setstate__(self, state: dict[str, Any]) -> None:
        """Let a copy of a symmetric network stay symmetric when it is trained."""
        super().__setstate__(state)
        keep_symmetric(self)

    def extract(self, frames: Tensor) -> list[Tensor]:
        """Return the frames, and a pyramid of their grey values from fine to coarse."""
        levels = [frames.mean(1, keepdim=True)]
        while len(levels) < LEVELS:
            levels.append(halved(levels[-1]))
        return [frames, *levels]

    def flows(self, levels: Sequence[Tensor]) -> Tensor:
        """Return the flows (b (t-1), 2, h, w) from the centre frames to their neighbours, for a pyramid of windows."""
        flow = flow_step(*self._with_neighbours(levels[-1]))
        for center, others in map(self._with_neighbours, levels[-2::-1]):
            flow = 2 * doubled(flow, center)
            flow = flow + flow_step(center, flow_warp(others, flow, padding_mode="border"))
        return flow

    def reconstruct(self, pyramid: Sequence[Tensor], center: Tensor) -> Tensor:
        centers, others = self._with_neighbours(pyramid[0])
        changes = flow_warp(others, self.flows(pyramid[1:]), "bicubic", "border") - centers
        changes = torch.tanh(8 * changes) / 2  # small ones hold the detail; large ones are cuts and wrong flow
        changes = changes.unflatten(0, (-1, self.num_frame - 1)).flatten(1, 2)  # (b, 3 (t-1), h, w)
        features = self.blocks(self.fusion(torch.cat((center - 0.5, changes), 1)))
        limit = contrast(center)  # black bars and flat colours stay exactly as they are
        return self.enlarge(center, self.subpixels(features).clamp(-limit, limit)).contiguous()

    # Fast path: _enlarge in fast/lkvsr.py
    def enlarge(self, center: Tensor, detail: Tensor) -> Tensor:
        """Add detail (b, 3 s^2, h, w) to the bicubic enlargement of frames (b, 3, h, w)."""
        return F.interpolate(center, scale_factor=self.scale, mode="bicubic") + F.pixel_shuffle(detail, self.scale)

    def _with_neighbours(self, windows: Tensor) -> tuple[Tensor, Tensor]:
        """Map (b, t, c, h, w) to the centre frames, once for each neighbour, and the neighbours: (b (t-1), c, h, w)."""
        half = self.num_frame // 2
        others = torch.cat((windows[:, :half], windows[:, half + 1 :]), 1)
        return windows[:, half : half + 1].expand_as(others).flatten(0, 1), others.flatten(0, 1)
