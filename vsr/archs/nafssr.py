"""NAFSSR: stereo super-resolution with NAFNet's blocks (Chu et al., CVPRW 2022, arXiv:2204.08714).

Shapes: b batch, n views (1, or 2: left and right), c width, h w input size, s scale. Between the blocks the
views are concatenated along the batch, (n * b, c, h, w): all left ones first.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_counts, check_images, check_positive, option_of
from vsr.archs.local import localized
from vsr.archs.nafnet import LayerNorm2d
from vsr.archs.stereo_fusion import in_rows
from vsr.interfaces import Network
from vsr.registry import BLOCKS, FUSIONS, NETWORKS


@FUSIONS.register
class SCAM(nn.Module):
    """Stereo cross-attention: each pixel of a view attends to its row in the other view.

    The views of a rectified pair only differ along rows.

    Args:
        channels: c.
        rows: Rows to process at a time, whose attention weights (b, rows, w, w) are in memory; None: all, or in
            inference on a CPU as many as fit into 64 MiB.
    """

    def __init__(self, channels: int, *, rows: int | None = None) -> None:
        super().__init__()
        if rows is not None:
            check_positive(rows=rows)
        self.rows = rows
        self.beta = nn.Parameter(torch.zeros(1, channels, 1, 1))
        self.gamma = nn.Parameter(torch.zeros(1, channels, 1, 1))
        self.norm_l = LayerNorm2d(channels)
        self.norm_r = LayerNorm2d(channels)
        self.l_proj1 = nn.Conv2d(channels, channels, 1)
        self.r_proj1 = nn.Conv2d(channels, channels, 1)
        self.l_proj2 = nn.Conv2d(channels, channels, 1)
        self.r_proj2 = nn.Conv2d(channels, channels, 1)

    def forward(self, left: Tensor, right: Tensor) -> tuple[Tensor, Tensor]:
        """Map the views (b, c, h, w) to the same shapes."""
        return self.exchange(left, right) if self.rows is None else in_rows(self.exchange, left, right, self.rows)

    # Fast path: _exchange in fast/nafssr.py
    def exchange(self, left: Tensor, right: Tensor) -> tuple[Tensor, Tensor]:
        """Compute ``forward`` for all or some of the rows."""
        # Rows replace attention heads: (b, h, w, c). In channels-last format, attention is computed in blocks without
        # storing its weights; in other formats PyTorch would store all (b, h, w, w) of them.
        query_left, query_right, value_left, value_right = (
            features.permute(0, 2, 3, 1).contiguous()
            for features in (
                self.l_proj1(self.norm_l(left)),
                self.r_proj1(self.norm_r(right)),
                self.l_proj2(left),
                self.r_proj2(right),
            )
        )
        # The scores are scaled by c ** -0.5, the default of torch. The scores of one view are the transpose of the
        # other view's. The official code computes them once and stores them, but here each view computes its own.
        found_left = F.scaled_dot_product_attention(query_left, query_right, value_right).permute(0, 3, 1, 2)
        found_right = F.scaled_dot_product_attention(query_right, query_left, value_left).permute(0, 3, 1, 2)
        return left + found_left * self.beta, right + found_right * self.gamma


class NAFBlockSR(nn.Module):
    """Apply a block to each view separately and then, with ``fusion``, exchange features between the views.

    Args:
        channels: c.
        extraction: Type and arguments of the block.
        fusion: Type and arguments of the fusion; None: no fusion.
        drop_out_rate: The dropout rate of the block, if it has this argument.
    """

    def __init__(
        self, channels: int, *, extraction: Mapping[str, Any], fusion: Mapping[str, Any] | None, drop_out_rate: float
    ) -> None:
        super().__init__()
        self.blk = BLOCKS.build(extraction, channels=channels, drop_out_rate=drop_out_rate)
        self.fusion = None if fusion is None else FUSIONS.build(fusion, channels=channels)

    def forward(self, x: Tensor) -> Tensor:
        """Map the views (n * b, c, h, w) to the same shape."""
        x = self.blk(x)
        return x if self.fusion is None else torch.cat(self.fusion(*x.chunk(2)))


class StochasticDepth(nn.Module):
    """Randomly drop a residual block in training, and scale up its output otherwise.

    Stochastic depth (Huang et al., ECCV 2016), drawn once for the whole batch, as in the official code. A dropped block
    still runs. So its parameters get a gradient of 0, as in that code, and the CPU never waits for the GPU's draw.

    Args:
        module: The block.
        drop_rate: Probability of dropping it.
        views: n.
        per_sample: Draw for each sample instead, once for all its views.
    """

    def __init__(self, module: nn.Module, *, drop_rate: float, views: int, per_sample: bool = False) -> None:
        super().__init__()
        self.module = module
        self.drop_rate = drop_rate
        self.views = views
        self.per_sample = per_sample

    def forward(self, x: Tensor) -> Tensor:
        out: Tensor = self.module(x)
        if not self.training or self.drop_rate == 0:
            return out
        if self.per_sample:
            drawn = torch.rand(len(x) // self.views, 1, 1, 1, device=x.device).repeat(self.views, 1, 1, 1)
        else:
            drawn = torch.rand((), device=x.device)
        is_kept = drawn >= self.drop_rate
        factor = is_kept / (1 - self.drop_rate)
        return x + (out - x) * factor.to(x.dtype)


@NETWORKS.register
class NAFNetSR(Network):
    """Image super-resolution, or with ``dual`` of the two views of a stereo pair.

    Args:
        up_scale: Output size / input size (s).
        width: Feature channels (c).
        num_blks: Blocks.
        img_channel: Channels of a view.
        drop_path_rate: Stochastic depth: probability of skipping a block for a whole batch in training.
        drop_path_per_sample: Skip a block for single samples instead, unlike the official code.
        drop_out_rate: Dropout probability of the blocks' branches.
        fusion_from, fusion_to: First and last block, from 0, after which the views exchange features; -1: none.
        dual: The input has two views, left and right, on its channels.
        local: Local pooling at test time (TLC): {train_size: [h, w] of the training crops, ratio: 1.5, fast_imp:
            false}, see ``vsr.archs.local``. No effect if no block pools.
        extraction_block: Block for each single view, from (b, c, h, w) to the same shape: its name, or {type: name, and
            its arguments}. Official weights fit NAFBlock and SCAM only.
        fusion_block: Block that exchanges features between the left and the right view, given in the same way.
    """

    checkpointed = (NAFBlockSR,)

    def __init__(
        self,
        *,
        up_scale: int = 4,
        width: int = 48,
        num_blks: int = 16,
        img_channel: int = 3,
        drop_path_rate: float = 0.0,
        drop_path_per_sample: bool = False,
        drop_out_rate: float = 0.0,
        fusion_from: int = -1,
        fusion_to: int = -1,
        dual: bool = False,
        local: Mapping[str, Any] | None = None,
        extraction_block: Annotated[str | Mapping[str, Any], "BLOCKS"] = "NAFBlock",
        fusion_block: Annotated[str | Mapping[str, Any], "FUSIONS"] = "SCAM",
    ) -> None:
        super().__init__()
        check_positive(up_scale=up_scale, width=width, img_channel=img_channel)
        for name, rate in (("drop_path_rate", drop_path_rate), ("drop_out_rate", drop_out_rate)):
            if not 0 <= rate < 1:
                raise ValueError(f"{name}: expected a probability from 0 to below 1, got {rate}.")
        check_counts(num_blks=num_blks)
        fused = [fusion_from <= i <= fusion_to for i in range(num_blks)]
        if any(fused) and not dual:
            raise ValueError(
                "fusion_from, fusion_to: expected -1 without dual: true, since a single view cannot exchange features."
            )
        self.views, self.img_channel, self.scale = 1 + dual, img_channel, up_scale
        if dual:
            self.kind = "stereo"
        self.intro = nn.Conv2d(img_channel, width, 3, padding=1)
        self.body = nn.Sequential(
            *(
                StochasticDepth(
                    NAFBlockSR(
                        width,
                        extraction=option_of(extraction_block),
                        fusion=option_of(fusion_block) if fusion else None,
                        drop_out_rate=drop_out_rate,
                    ),
                    drop_rate=drop_path_rate,
                    views=self.views,
                    per_sample=drop_path_per_sample,
                )
                for fusion in fused
            )
        )
        self.up = nn.Sequential(nn.Conv2d(width, img_channel * up_scale**2, 3, padding=1), nn.PixelShuffle(up_scale))
        if any(isinstance(module, nn.AdaptiveAvgPool2d) for module in self.modules()):
            localized(self, local, self.views * img_channel)

    # Fast path: on_a_cpu in fast/nafnet.py
    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, n * img_channel, h, w) in [0, 1], left view first, to (b, n * img_channel, s*h, s*w).

        Raises:
            ValueError: The shape is wrong.
        """
        check_images(x, self.views * self.img_channel)
        views = torch.cat(x.chunk(self.views, 1))
        detail = self.up(self.body(self.intro(views)))
        base = F.interpolate(x, scale_factor=self.scale, mode="bilinear", align_corners=False)
        return torch.cat(detail.chunk(self.views), 1) + base

    def repeated_macs(self, height: int, width: int) -> int:
        """Return the extra multiply-adds over the official code, for one pair of this size (see ``SCAM.exchange``)."""
        channels = [fusion.beta.numel() for fusion in self.modules() if type(fusion) is SCAM]
        return height * width * width * sum(channels)


@NETWORKS.register
class NAFSSR(NAFNetSR):
    """Stereo image super-resolution: the views exchange features after every block; local pooling at test time.

    Args:
        train_size: Shape of the training input, [b, c, h, w]; only height and width count.
        fast_imp: Use the official fast approximation of local pooling, see ``vsr.archs.local``.
        up_scale, width, num_blks, img_channel, drop_path_rate, drop_path_per_sample, drop_out_rate: See ``NAFNetSR``.
        fusion_from, fusion_to: First and last block, from 0, after which the views exchange features.
        extraction_block, fusion_block: See ``NAFNetSR``.
    """

    kind = "stereo"

    def __init__(
        self,
        *,
        train_size: Sequence[int] = (1, 6, 30, 90),
        fast_imp: bool = False,
        up_scale: int = 4,
        width: int = 48,
        num_blks: int = 16,
        img_channel: int = 3,
        drop_path_rate: float = 0.0,
        drop_path_per_sample: bool = False,
        drop_out_rate: float = 0.0,
        fusion_from: int = -1,
        fusion_to: int = 1000,
        extraction_block: Annotated[str | Mapping[str, Any], "BLOCKS"] = "NAFBlock",
        fusion_block: Annotated[str | Mapping[str, Any], "FUSIONS"] = "SCAM",
    ) -> None:
        super().__init__(
            up_scale=up_scale,
            width=width,
            num_blks=num_blks,
            img_channel=img_channel,
            drop_path_rate=drop_path_rate,
            drop_path_per_sample=drop_path_per_sample,
            drop_out_rate=drop_out_rate,
            fusion_from=fusion_from,
            fusion_to=fusion_to,
            dual=True,
            local={"train_size": train_size, "fast_imp": fast_imp},
            extraction_block=extraction_block,
            fusion_block=fusion_block,
        )
