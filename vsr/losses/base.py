"""Shared by all losses: checks of arguments and images, and the precision they compute in."""

import contextlib
import math
import warnings
from typing import Literal

import torch
from torch import Tensor

Reduction = Literal["none", "mean", "sum"]


def checked_weight(loss_weight: float, name: str = "loss_weight") -> float:
    if not math.isfinite(loss_weight):
        raise ValueError(f"{name}: expected a finite number, got {loss_weight}")
    return loss_weight


def checked_reduction(reduction: Reduction) -> Reduction:
    if reduction not in ("none", "mean", "sum"):
        raise ValueError(f"reduction: expected 'none', 'mean' or 'sum', got {reduction!r}")
    return reduction


def checked_pair(pred: Tensor, target: Tensor) -> tuple[Tensor, Tensor]:
    """Return both in float32 or float64, because half precision would round 1e-12 and small errors to 0.

    Raises:
        ValueError: the shapes differ or are not (..., c, h, w), or only one of the tensors is uint8 or uint16.
    """
    _check_levels(pred, target)
    if pred.shape != target.shape:
        raise ValueError(f"pred and target: expected equal shapes, got {tuple(pred.shape)} and {tuple(target.shape)}")
    if pred.dim() < 3:
        raise ValueError(f"pred: expected images (..., c, h, w), got {tuple(pred.shape)}")
    dtype = torch.promote_types(torch.promote_types(pred.dtype, target.dtype), torch.float32)
    return pred.to(dtype), target.to(dtype)


def _check_levels(pred: Tensor, target: Tensor) -> None:
    """Detect uint8 or uint16 images, as vsr's data sets return them. Raise if one tensor is such, warn if both are."""
    with_levels = [each.dtype for each in (pred, target) if each.dtype in (torch.uint8, torch.uint16)]
    if not with_levels:
        return
    text = (
        f"pred and target: expected floating point images in [0, 1], got {pred.dtype} and {target.dtype}. "
        "Convert the batch of a data set first: batch = vsr.data.to_device(batch, device)"
    )
    if len(with_levels) == 1:
        raise ValueError(text)
    warnings.warn(text, stacklevel=2)  # both have the same scale, so the loss is still meaningful


def as_rgb(images: Tensor) -> Tensor:
    """Reshape images or clips (b, ..., c, h, w) to RGB images (n, 3, h, w), for networks that expect RGB.

    A grey image is repeated in all three channels, and a stereo pair becomes its two views.

    Raises:
        ValueError: The number of channels is not 1, 2, 3 or 6, or there is no batch axis.
    """
    if images.dim() < 4 or images.shape[-3] not in (1, 2, 3, 6):
        raise ValueError(f"pred: expected images (b, 3, h, w), grey ones or stereo pairs, got {tuple(images.shape)}")
    colours = 3 if images.shape[-3] % 3 == 0 else 1
    return images.reshape(-1, colours, *images.shape[-2:]).expand(-1, 3, -1, -1)


def at_least_float32(values: Tensor) -> Tensor:
    return values.to(torch.promote_types(values.dtype, torch.float32))


def no_autocast(values: Tensor) -> contextlib.AbstractContextManager[None]:
    """Keep convolutions and matrix products in the precision of ``values``, even inside the caller's autocast."""
    return torch.autocast(values.device.type, enabled=False)
