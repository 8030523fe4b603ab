"""Round float images to the levels of 8 or 16 bits."""

from typing import Any

import numpy.typing as npt
import torch
from torch import Tensor


def to_levels(image: Tensor, bits: int) -> npt.NDArray[Any]:
    """Convert an image (c, h, w) in [0, 1] to 8 or 16 bits, (h, w, c): clamped, rounded half to even; NaN becomes 0."""
    levels = image.detach().float().clamp(0, 1).nan_to_num_(0).mul_(2**bits - 1).round_()
    levels = levels.to(torch.uint8 if bits == 8 else torch.int32)  # torch has few operations for uint16
    return levels.permute(1, 2, 0).contiguous().cpu().numpy().astype(f"uint{bits}", copy=False)
