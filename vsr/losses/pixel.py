"""Losses that compare two images pixel by pixel.

All take images of equal shape, RGB or grey in [0, 1], channels third from last: (b, c, h, w) or (b, t, c, h, w).
They compute in float32 or float64, whatever the type of the images.
"""

import math
from typing import Literal

import torch
from torch import Tensor

from vsr.interfaces import Loss
from vsr.losses.base import Reduction, checked_pair, checked_reduction, checked_weight
from vsr.registry import LOSSES


class _PixelLoss(Loss):
    """Base class of the pixel losses. A subclass returns the elementwise loss from ``compare``."""

    def __init__(self, *, loss_weight: float = 1.0, reduction: Reduction = "mean") -> None:
        super().__init__()
        self.loss_weight, self.reduction = checked_weight(loss_weight), checked_reduction(reduction)

    def compare(self, pred: Tensor, target: Tensor) -> Tensor:
        raise NotImplementedError

    def forward(self, pred: Tensor, target: Tensor, weight: Tensor | None = None) -> Tensor:
        """Return the loss: a scalar, or with reduction 'none' one value for each value of the images.

        Args:
            pred, target: Images of equal shape.
            weight: Factor for each value, of the images' shape or with one channel. The mean is then divided by the sum
                of the weights, not by the number of pixels.

        Raises:
            ValueError: the shapes do not fit. They are not broadcast: that would hide a wrong crop or scale.
        """
        values = self.compare(*checked_pair(pred, target))
        if weight is not None:
            one_channel = (*pred.shape[:-3], 1, *pred.shape[-2:])
            if weight.shape not in (pred.shape, torch.Size(one_channel)):
                raise ValueError(f"weight: expected {tuple(pred.shape)} or {one_channel}, got {tuple(weight.shape)}")
            values = values * weight
        if self.reduction == "none":
            return self.loss_weight * values
        if self.reduction == "sum":
            return self.loss_weight * values.sum()
        if weight is None:
            return self.loss_weight * values.mean()
        weighted_mean = values.sum() / weight.expand_as(pred).sum(dtype=values.dtype)
        return self.loss_weight * weighted_mean


@LOSSES.register
class L1Loss(_PixelLoss):
    """Mean absolute error: loss_weight * mean |pred - target|.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        reduction: How the losses of the pixels are combined: 'mean', 'sum', or 'none', which keeps each value.
    """

    def compare(self, pred: Tensor, target: Tensor) -> Tensor:
        return (pred - target).abs()


@LOSSES.register
class MSELoss(_PixelLoss):
    """Mean squared error: loss_weight * mean (pred - target)^2.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        reduction: How the losses of the pixels are combined: 'mean', 'sum', or 'none', which keeps each value.
    """

    def compare(self, pred: Tensor, target: Tensor) -> Tensor:
        return (pred - target).square()


@LOSSES.register
class CharbonnierLoss(_PixelLoss):
    """Smooth L1: loss_weight * mean sqrt((pred - target)^2 + eps).

    Source: Charbonnier et al., ICIP 1994; in super-resolution Lai et al., CVPR 2017.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        reduction: How the losses of the pixels are combined: 'mean', 'sum', or 'none', which keeps each value.
        eps: Small number that is added to the squared error. The loss is quadratic for errors below about sqrt(eps), in
            image units, and like L1 above that. Other codebases call sqrt(eps) their eps: square their value.
    """

    def __init__(self, *, loss_weight: float = 1.0, reduction: Reduction = "mean", eps: float = 1e-12) -> None:
        super().__init__(loss_weight=loss_weight, reduction=reduction)
        if not 0 < eps < math.inf:
            raise ValueError(f"eps: expected a positive number (the gradient at equality needs it), got {eps}")
        self.eps = eps

    def compare(self, pred: Tensor, target: Tensor) -> Tensor:
        return ((pred - target).square() + self.eps).sqrt()


@LOSSES.register
class PSNRLoss(Loss):
    """Negative PSNR in dB: loss_weight * mean over images of 10 log10(mse + eps). The default eps caps PSNR at 80 dB.

    The value is negative: -30 means 30 dB. Source: Chen et al., HINet, CVPR 2021 workshops.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        reduction: Only 'mean' exists.
        toY: Compare only the Y channel (luma of BT.601) of RGB images. Grey images are compared as they are.
        eps: Small number that is added to the MSE. A larger value, such as 1e-4, keeps flat crops (whose error is
            almost 0) from outweighing all other crops.
    """

    decibels = True

    def __init__(
        self,
        *,
        loss_weight: float = 1.0,
        reduction: Literal["mean"] = "mean",
        toY: bool = False,  # noqa: N803  the official name
        eps: float = 1e-8,
    ) -> None:
        super().__init__()
        if not eps > 0:
            raise ValueError(f"eps: expected a number above 0, got {eps}")
        if reduction != "mean":
            raise ValueError(f"reduction: expected 'mean' for PSNRLoss, got {reduction!r}")
        self.loss_weight, self.to_y, self.eps = checked_weight(loss_weight), toY, eps

    def forward(self, pred: Tensor, target: Tensor) -> Tensor:
        """Return the scalar loss; every image (c, h, w) has the same weight.

        Raises:
            ValueError: the shapes differ, or ``toY`` is set and the images are neither RGB nor grey.
        """
        pred, target = checked_pair(pred, target)
        error = pred - target
        if self.to_y and error.shape[-3] > 2:  # a grey image, or a grey stereo pair, is its own luma
            if error.shape[-3] != 3:
                raise ValueError(f"pred: expected 3 channels (RGB) or grey images for toY, got {tuple(pred.shape)}")
            # the offset of luma cancels out in the difference
            red, green, blue = error.split(1, -3)
            error = (65.481 * red + 128.553 * green + 24.966 * blue) / 255
        mse = error.square().mean(dim=(-3, -2, -1))
        return self.loss_weight * 10 * torch.log10(mse + self.eps).mean()
