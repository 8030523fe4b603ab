"""Disparity without weights for rectified stereo pairs: block matching along rows, refined by Lucas-Kanade.

Shapes: b batch, h w size of a view, s shifts. The views are concatenated along the batch, (2 * b, c, h, w): all left
ones first.
"""

from typing import NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.archs.matching_flow import box_mean, shifted_copies
from vsr.ops.warp import flow_warp

WINDOWS = (3, 9, 15)  # sizes of the box filters that smooth the matching cost in sequence; all results are added
SHARPNESS = 100  # in the softmax over shifts, a 1% higher cost divides the weight by e
REFINEMENTS = 3
NEIGHBOURS = 7  # side of the window of a refinement
DAMPING = 0.3  # regularisation towards the previous disparity, in 1 / pixels^2
TOLERANCE = 0.3  # the trust is 1/2 where the views differ by this share of their contrast
FLOOR = 1e-5  # lower bound of a squared difference: about one 8-bit level, squared


class Match(NamedTuple):
    """Where each pixel is in the other view; both tensors are (2 * b, 1, h, w).

    Attributes:
        disparity: The pixel's column in the other view minus its own, in pixels.
        trust: The confidence, from 0 where the views differ, as at an occlusion, to 1 where they agree.
    """

    disparity: Tensor
    trust: Tensor


def match_views(views: Tensor, reach: int) -> Match:
    """Match views (2 * b, c, h, w) in [0, 1], up to ``reach`` pixels to either side; in float32 or float64."""
    exact = torch.promote_types(views.dtype, torch.float32)  # autocast casts none of these operations down
    grey = views.detach().to(exact).mean(1, keepdim=True)
    detail = grey - _mean(grey, 5)  # remove the local mean, because two cameras differ in brightness
    disparity = _search(detail, reach)
    for _ in range(REFINEMENTS):
        disparity = _refined(disparity, detail)

    difference = _mean((_other_at(detail, disparity) - detail).square(), 3)
    tolerated = TOLERANCE**2 * _mean(detail.square(), 3) + FLOOR
    is_inside = flow_warp(torch.ones_like(detail), along_rows(disparity))
    return Match(disparity, trust=is_inside / (1 + (difference / tolerated).square()))


def other_views(views: Tensor) -> Tensor:
    """Exchange the left and the right views (2 * b, c, h, w)."""
    left, right = views.chunk(2)
    return torch.cat((right, left))


def along_rows(disparity: Tensor) -> Tensor:
    """Return a disparity (n, 1, h, w) as a flow (n, 2, h, w)."""
    return torch.cat((disparity, torch.zeros_like(disparity)), 1)


def _search(detail: Tensor, reach: int) -> Tensor:
    """Return the disparity within about a pixel."""
    padded = F.pad(detail, (1, 1, 0, 0), mode="replicate")
    smooth = (padded[..., 2:] + 2 * detail + padded[..., :-2]) / 4  # blur, so that sub-pixel shifts match too
    shifted = shifted_copies(other_views(smooth), 0, reach)
    difference = (shifted - smooth).abs().contiguous(memory_format=torch.channels_last)  # (2 * b, s, h, w)

    # The small window follows object edges, and the large windows resolve ambiguous matches.
    cost = torch.full_like(difference, FLOOR)
    for side in WINDOWS:
        difference = box_mean(difference, side)
        cost = cost + difference

    # Use a soft argmin: with a hard argmin, rounding errors could make the result jump.
    shifts = torch.arange(-reach, reach + 1, dtype=detail.dtype, device=detail.device).reshape(-1, 1, 1)
    return (torch.softmax(-SHARPNESS * torch.log(cost), 1) * shifts).sum(1, keepdim=True)


def _refined(disparity: Tensor, detail: Tensor) -> Tensor:
    """Take one step of Lucas and Kanade (1981) along the rows.

    It solves for the whole disparity instead of a correction, so the window also averages out the earlier errors.
    """
    other = _other_at(detail, disparity)
    mean = F.pad((detail + other) / 2, (1, 1, 0, 0), mode="replicate")
    dx = (mean[..., 2:] - mean[..., :-2]) / 2
    dt = detail - other

    # A pixel gets less weight where the views differ, and if its depth differs from that of the window's centre.
    weight = dx / (_mean(dt * dt, 3) + FLOOR)
    same_depth = 1 / (1 + (_around(disparity) - disparity).square()).square()
    xx = (same_depth * _around(weight * dx)).sum(1, keepdim=True)
    xt = (same_depth * _around(weight * (dt + dx * disparity))).sum(1, keepdim=True)
    return (xt + DAMPING * disparity) / (xx + DAMPING)


def _other_at(detail: Tensor, disparity: Tensor) -> Tensor:
    return flow_warp(other_views(detail), along_rows(disparity), "bicubic", "border")


def _around(x: Tensor) -> Tensor:
    """Map (n, 1, h, w) to the window of each pixel, (n, NEIGHBOURS^2, h, w), with zeros around the image."""
    return shifted_copies(x, NEIGHBOURS // 2, NEIGHBOURS // 2)


def _mean(x: Tensor, side: int) -> Tensor:
    """Return the means in squares of an odd side."""
    return F.avg_pool2d(F.pad(x, (side // 2,) * 4, mode="replicate"), side, 1)
