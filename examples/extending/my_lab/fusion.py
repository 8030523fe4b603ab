"""A fusion block for NAFSSR."""

import torch
from torch import Tensor, nn

from vsr.registry import FUSIONS


@FUSIONS.register
class RowMean(nn.Module):
    """Adds to each pixel a projection of the mean of its row in the other view."""

    def __init__(self, *, channels: int, start: float = 0.0) -> None:
        super().__init__()
        self.project = nn.Conv2d(channels, channels, 1)
        self.factor = nn.Parameter(torch.full((1, channels, 1, 1), start))

    def forward(self, left: Tensor, right: Tensor) -> tuple[Tensor, Tensor]:
        means = (view.mean(3, keepdim=True) for view in (left, right))
        to_right, to_left = (self.project(mean) * self.factor for mean in means)
        return left + to_left, right + to_right
