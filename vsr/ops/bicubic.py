"""Express bicubic upscaling by an integer factor s as a convolution and a pixel shuffle."""

import functools

import torch
import torch.nn.functional as F
from torch import Tensor


@functools.cache
def bicubic_filters(scale: int) -> Tensor:
    """Return filters (s^2, 1, 5, 5) that map a 5 x 5 neighbourhood to the s^2 output pixels of its centre pixel."""
    impulses = torch.eye(25, dtype=torch.float32, device="cpu").view(25, 1, 5, 5)
    enlarged = F.interpolate(impulses, scale_factor=scale, mode="bicubic")
    return enlarged[..., 2 * scale : 3 * scale, 2 * scale : 3 * scale].reshape(25, -1).T.reshape(-1, 1, 5, 5)
