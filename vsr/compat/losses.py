"""Losses with the return values that BasicSR's models expect."""

import functools
from collections.abc import Callable, Mapping
from typing import Any

from torch import Tensor, nn

from vsr.interfaces import Loss
from vsr.losses import build
from vsr.losses.base import checked_reduction
from vsr.losses.perceptual import PerceptualLoss


class InTwo(Loss):
    """A perceptual loss that returns (perceptual, style); an unused term is None."""

    def __init__(self, loss: nn.Module) -> None:
        super().__init__()
        self.loss = loss

    def forward(self, restored: Tensor, target: Tensor) -> tuple[Tensor | None, Tensor | None]:
        parts: Mapping[str, Tensor] = self.loss.parts(restored, target)  # type: ignore[operator]
        return parts.get("perceptual"), parts.get("style")


def in_two(loss: nn.Module | None) -> nn.Module | None:
    """Return a loss with BasicSR's return values: only PerceptualLoss differs."""
    return InTwo(loss) if isinstance(loss, PerceptualLoss) else loss


def build_loss(opt: Mapping[str, Any]) -> nn.Module:
    """Build ``{"type": "L1Loss", ...}``, a loss of vsr or one registered in LOSS_REGISTRY."""
    loss = in_two(build(opt))
    assert loss is not None
    return loss


def weight_reduce_loss(loss: Tensor, weight: Tensor | None = None, reduction: Any = "mean") -> Tensor:
    """Reduce an element-wise loss. ``weight`` has the shape of the loss or one channel, and makes the mean weighted."""
    loss = loss if weight is None else loss * weight
    if checked_reduction(reduction) != "mean":
        return loss.sum() if reduction == "sum" else loss
    return loss.mean() if weight is None else loss.sum() / weight.expand_as(loss).sum()


def weighted_loss(loss_func: Callable[..., Tensor]) -> Callable[..., Tensor]:
    """Decorator: add the arguments ``weight`` and ``reduction`` to a function that returns the loss of each value."""

    @functools.wraps(loss_func)
    def reduced(pred: Tensor, target: Tensor, weight: Any = None, reduction: str = "mean", **kwargs: Any) -> Tensor:
        return weight_reduce_loss(loss_func(pred, target, **kwargs), weight, reduction)

    return reduced
