"""Optical flow without learned weights, robust to noise and small crops: block matching, refined by Lucas-Kanade.

A pyramid, as in LKVSR, finds large motion only if its coarsest level has enough pixels. For a training crop, that level
has only 4 x 4. So this search tries every shift instead.
Shapes: b batch, h w size of a frame, s shifts. Flows are x then y, in pixels.
"""

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.ops.warp import flow_warp

REACH = 14  # search radius in pixels along each axis; even, because the search runs at half the size
SHARPNESS = 30  # in the softmax over shifts, a difference that is 1/30 larger divides the weight by e
MOTION_COST = 0.01  # each pixel of motion adds 1% to the difference, so that flat areas get zero flow
UNSEEN = 0.1  # pulls a shift's cost to the mean, so that a large shift with few valid pixels cannot match by chance
DAMPING = 0.03  # regularisation towards the previous flow, in 1 / pixels^2
REFINEMENTS = 3


def matching_flow(reference: Tensor, other: Tensor) -> Tensor:
    """Return the flow (b, 2, h, w) that warps ``other`` onto ``reference``, in float32 or float64, without gradients.

    Args:
        reference, other: (b, c, h, w) with any number of channels, in [0, 1]; h and w are multiples of 4.
    """
    exact = torch.promote_types(reference.dtype, torch.float32)  # autocast casts none of these operations down
    reference, other = (frame.detach().to(exact).mean(1, keepdim=True) for frame in (reference, other))
    flow = _search(_halved(reference), _halved(other))
    for _ in range(REFINEMENTS):
        flow = _refined(flow, reference, other)
    return flow


def far_flow(reference: Tensor, other: Tensor, *, search: bool = True) -> Tensor:
    """Return a flow like ``matching_flow`` that reaches four times as far, and is faster. Frames may have any size.

    Without ``search`` it reaches about three pixels. It then cannot mistake a flashing object for a moving one.
    """
    height, width = reference.shape[2:]
    exact = torch.promote_types(reference.dtype, torch.float32)
    greys = [frame.detach().to(exact).mean(1, keepdim=True) for frame in (reference, other)]
    full = [F.pad(grey, (0, -width % 16, 0, -height % 16), "replicate") for grey in greys]
    half = [F.avg_pool2d(grey, 2) for grey in full]

    flow = torch.zeros_like(torch.cat(half, 1))
    if search:
        quarter = [F.avg_pool2d(grey, 2) for grey in half]
        coarse = _search(*map(_halved, quarter))
        flow = _doubled(_refined(_refined(coarse, *quarter), *quarter))
    flow = _refined(_refined(flow, *half), *half)
    flow = _refined(_doubled(flow), *full)
    return flow[..., :height, :width]


def _doubled(flow: Tensor) -> Tensor:
    return 2 * F.interpolate(flow, scale_factor=2, mode="bilinear")


def _search(reference: Tensor, other: Tensor) -> Tensor:
    """Return the flow (b, 2, h, w) within about a pixel, for grey frames at half the size."""
    radius = REACH // 2
    inside = shifted_copies(torch.ones_like(other[:1]), radius, radius)
    shifted = shifted_copies(other, radius, radius)
    difference = F.avg_pool2d((shifted - reference).abs() * inside, 2)  # (b, s, h/4, w/4)
    inside = F.avg_pool2d(inside, 2)

    # The 36-pixel window averages out the noise, and the 12-pixel window follows object edges.
    wide_difference, wide_inside = box_mean(difference, 9), box_mean(inside, 9)
    typical = wide_difference.sum(1, keepdim=True) / wide_inside.sum(1, keepdim=True)
    wide = (wide_difference + UNSEEN * typical) / (wide_inside + UNSEEN)
    narrow = (box_mean(difference, 3) + UNSEEN * wide) / (box_mean(inside, 3) + UNSEEN)

    # The softmax of logarithms depends only on the ratios of the costs, so it works at any noise level.
    # A soft argmin, unlike a hard one, does not jump with rounding errors.
    steps = 2 * torch.arange(-radius, radius + 1, dtype=other.dtype, device=other.device)
    x, y = (axis.reshape(-1, 1, 1) for axis in torch.meshgrid(steps, steps, indexing="xy"))
    cost = torch.log(narrow + wide + 1e-4) + MOTION_COST * (x * x + y * y).sqrt()
    weight = torch.softmax(-SHARPNESS * cost, 1)
    flow = torch.stack(((weight * x).sum(1), (weight * y).sum(1)), 1)
    return F.interpolate(flow, scale_factor=4, mode="bilinear")


def _refined(flow: Tensor, reference: Tensor, other: Tensor) -> Tensor:
    """Take one step of Lucas and Kanade (1981) for grey frames, in windows of 18 pixels.

    It solves for the whole flow instead of a correction, so the window also averages out the earlier errors.
    """
    warped = flow_warp(other, flow, "bicubic", "border")
    mean = F.pad((reference + warped) / 2, (1, 1, 1, 1), mode="replicate")
    dx = (mean[..., 1:-1, 2:] - mean[..., 1:-1, :-2]) / 2
    dy = (mean[..., 2:, 1:-1] - mean[..., :-2, 1:-1]) / 2
    dt = reference - warped
    u, v = flow.split(1, 1)
    target = dt + dx * u + dy * v

    # A pixel counts less where the frames differ, by noise or by occlusion, and not at all if it has left the frame.
    weight = flow_warp(torch.ones_like(other), flow) / (box_mean(dt * dt, 5) + 1e-5)
    wx, wy = weight * dx, weight * dy
    damping = DAMPING + 0.001 * (wx * dx + wy * dy)  # along a clean edge the equations would be singular
    terms = (wx * dx + damping, wy * dy + damping, wx * dy, wx * target + damping * u, wy * target + damping * v)
    xx, yy, xy, xt, yt = box_mean(box_mean(F.avg_pool2d(torch.cat(terms, 1), 2), 5), 5).split(1, 1)
    solved = torch.cat((yy * xt - xy * yt, xx * yt - xy * xt), 1) / (xx * yy - xy * xy)
    return F.interpolate(solved, scale_factor=2, mode="bilinear")


def shifted_copies(image: Tensor, rows: int, columns: int) -> Tensor:
    """Map (b, 1, h, w) to its zero-padded shifted copies (b, s, h, w), for all shifts up to these, row by row.

    ``F.unfold`` gives the same, but on a GPU it launches a kernel for each sample.
    """
    padded = F.pad(image, (columns, columns, rows, rows))
    # Unfolding with the size of the image would avoid the permute, but an export would then hard-code that size.
    windows = padded.unfold(2, 2 * rows + 1, 1).unfold(3, 2 * columns + 1, 1)  # (b, 1, h, w, shifts of y, of x)
    return windows.permute(0, 1, 4, 5, 2, 3).flatten(1, 3).contiguous()


def _halved(image: Tensor) -> Tensor:
    """Blur by (1, 2, 1), so that odd shifts match too, and halve the size."""
    padded = F.pad(image, (1, 1, 1, 1), mode="replicate")
    return F.avg_pool2d(F.avg_pool2d(F.avg_pool2d(padded, 2, 1), 2, 1), 2)


def box_mean(x: Tensor, side: int) -> Tensor:
    """Return the means in squares of an odd side, with zeros around the image."""
    if x.device.type == "cpu" and not torch.compiler.is_compiling():  # pooling takes four times as long there
        return F.pad(x, (side // 2,) * 4).unfold(2, side, 1).sum(-1).unfold(3, side, 1).sum(-1) / side**2
    rows = F.avg_pool2d(x, (1, side), 1, (0, side // 2))
    return F.avg_pool2d(rows, (side, 1), 1, (side // 2, 0))


def local_mean(x: Tensor, side: int) -> Tensor:
    """Return the means in squares of an odd side, counting only the pixels inside the image."""
    return box_mean(x, side) / box_mean(torch.ones_like(x[:1, :1]), side)
