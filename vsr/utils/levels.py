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


def extremes_sum(image: Tensor) -> Tensor:
    """Return a number that is finite if all of an image is: unlike ``isfinite``, this needs no second picture."""
    return image.amin() + image.amax()


def check_finite(image: Tensor, name: str = "network") -> None:
    """Raise ValueError if a network's result has NaN or infinite values, which ``to_levels`` would hide."""
    if image.is_meta or not image.numel():
        return
    if not extremes_sum(image).cpu().isfinite():
        raise ValueError(
            f"{name}: expected finite values, got NaN or infinite ones. In precision float16 large values overflow: "
            "use bfloat16 or float32. Otherwise the weights are damaged"
        )
