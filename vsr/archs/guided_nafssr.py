"""NAFSSR whose views exchange features along a block-matching disparity, instead of by attention.

NAFSSR's attention (SCAM) must first learn to match the views, so it gains nothing in a short run. Block matching has no
learned weights, and works from the first iteration.
Shapes: b batch, c width, h w input size, s scale. Between the blocks the views are concatenated along the batch,
(2 * b, c, h, w): all left ones first.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_images, check_positive
from vsr.archs.local import localized
from vsr.archs.matching_disparity import Match, along_rows, match_views, other_views
from vsr.archs.nafssr import NAFNetSR
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS

FINER = 4  # features are warped on a grid with this many columns per pixel
LEAST_TRUST = 0.2  # floor of the matching confidence, which is rough; it keeps the learned gate effective everywhere


def fine_warp(features: Tensor, disparity: Tensor) -> Tensor:
    """Warp features (n, c, h, w) horizontally by the disparity, at sub-pixel resolution.

    A pixel shuffle along the width turns FINER channels into FINER columns, and is undone after the warp.
    Interpolation between whole pixels would blur the very detail that the other view adds.
    """
    planes = features.unflatten(1, (-1, FINER)).permute(0, 1, 3, 4, 2).flatten(3)
    flow = along_rows(FINER * disparity.repeat_interleave(FINER, 3))
    moved = flow_warp(planes, flow, padding_mode="border")
    return moved.unflatten(3, (-1, FINER)).permute(0, 1, 4, 2, 3).flatten(1, 2)


class GuidedFusion(nn.Module):
    """Warp the other view's features to each view, and add their gated difference from the view's own features."""

    def __init__(self, channels: int) -> None:
        super().__init__()
        self.send = nn.Conv2d(channels, channels, 1)
        self.gate = nn.Conv2d(channels + 3, channels, 1)
        self.take = nn.Conv2d(channels, channels, 1)

    def forward(self, x: Tensor, match: Match) -> Tensor:
        """Map the views (2 * b, c, h, w) to the same shape."""
        own = self.send(x)
        news = fine_warp(other_views(own), match.disparity) - own
        # The other view adds most detail where its pixels lie between those of this one.
        phase = 2 * math.pi * match.disparity
        hints = torch.cat((4 * match.trust - 2, phase.sin(), phase.cos()), 1).to(news.dtype)
        gate = self.gate(torch.cat((news.abs(), hints), 1)).sigmoid()
        trust = (LEAST_TRUST + (1 - LEAST_TRUST) * match.trust).to(news.dtype)
        out: Tensor = x + self.take(news * gate * trust)
        return out


@NETWORKS.register
class GuidedNAFSSR(NAFNetSR):
    """Stereo image super-resolution that uses the second view from the first step of training on.

    Args:
        fusion_after: The blocks, from 0, after which the views exchange features.
        max_disparity: Search range of the matching to either side, in input pixels. You may change it after training.
        train_size: Shape of the training input, [b, c, h, w]; only height and width count.
        width: Feature channels (c); a multiple of 4.
        up_scale, num_blks, img_channel, drop_path_rate, drop_path_per_sample, extraction_block: See ``NAFNetSR``.
    """

    kind = "stereo"

    def __init__(
        self,
        *,
        fusion_after: Sequence[int] = (1,),
        max_disparity: int = 24,
        train_size: Sequence[int] = (1, 6, 30, 90),
        up_scale: int = 4,
        width: int = 48,
        num_blks: int = 16,
        img_channel: int = 3,
        drop_path_rate: float = 0.0,
        drop_path_per_sample: bool = False,
        extraction_block: Annotated[str | Mapping[str, Any], "BLOCKS"] = "NAFBlock",
    ) -> None:
        super().__init__(
            up_scale=up_scale,
            width=width,
            num_blks=num_blks,
            img_channel=img_channel,
            drop_path_rate=drop_path_rate,
            drop_path_per_sample=drop_path_per_sample,
            dual=True,
            extraction_block=extraction_block,
        )
        check_positive(max_disparity=max_disparity)
        if width % FINER:
            raise ValueError(f"width: expected a multiple of {FINER}, such as 32 or 48, got {width}.")
        if not fusion_after or not all(0 <= block < num_blks for block in fusion_after):
            raise ValueError(
                f"fusion_after: expected one or more blocks from 0 to {num_blks - 1}, got {list(fusion_after)}. "
                "For views that exchange nothing, use NAFNetSR with dual: true."
            )
        self.max_disparity = max_disparity
        self.fusions = nn.ModuleDict({str(block): GuidedFusion(width) for block in sorted(fusion_after)})
        if any(isinstance(module, nn.AdaptiveAvgPool2d) for module in self.modules()):
            localized(self, {"train_size": train_size}, 2 * img_channel)

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, 2 * img_channel, h, w) in [0, 1], left view first, to (b, 2 * img_channel, s*h, s*w).

        Raises:
            ValueError: The shape is wrong.
        """
        check_images(x, 2 * self.img_channel)
        views = torch.cat(x.chunk(2, 1))
        match = match_views(views, self.max_disparity)
        features = self.intro(views)
        for name, block in self.body.named_children():
            features = block(features)
            if name in self.fusions:
                features = self.fusions[name](features, match)
        base = F.interpolate(x, scale_factor=self.scale, mode="bilinear", align_corners=False)
        return torch.cat(self.up(features).chunk(2), 1) + base
