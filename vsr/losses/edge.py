"""Losses that compare the edges of two images."""

import math

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.interfaces import Loss
from vsr.losses.base import checked_pair, checked_weight, no_autocast
from vsr.registry import LOSSES
from vsr.utils.devices import uploaded

_BINOMIAL = (0.05, 0.25, 0.4, 0.25, 0.05)  # Burt and Adelson, 1983, with a = 0.4


@LOSSES.register
class EdgeLoss(Loss):
    """Edge loss: the smooth L1 distance between the finest levels of the Laplacian pyramids of the output and the
    target, loss_weight * mean sqrt(difference^2 + eps).

    The finest level is the image minus a copy that was downsampled and upsampled. It holds edges and textures.
    Source: Zamir et al., MPRNet, CVPR 2021, which adds it to Charbonnier's loss with a weight of 0.05.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        eps: Small number that is added to the squared difference. The loss is quadratic for differences below about
            sqrt(eps), in image units, and like L1 above that. MPRNet calls sqrt(eps) its eps, so its 1e-3 is 1e-6 here.
    """

    def __init__(self, *, loss_weight: float = 1.0, eps: float = 1e-6) -> None:
        super().__init__()
        if not 0 < eps < math.inf:
            raise ValueError(f"eps: expected a positive number (the gradient at equality needs it), got {eps}")
        self.loss_weight, self.eps = checked_weight(loss_weight), eps

    def forward(self, pred: Tensor, target: Tensor) -> Tensor:
        """Return the scalar loss of images of one shape, (..., c, h, w).

        Raises:
            ValueError: the shapes differ.
        """
        pred, target = checked_pair(pred, target)
        height, width = pred.shape[-2:]
        # All steps are linear, so the pyramid of the difference equals the difference of the two pyramids.
        edges = _finest_level((pred - target).reshape(1, -1, height, width))
        return self.loss_weight * (edges.square() + self.eps).sqrt().mean()


def _finest_level(planes: Tensor) -> Tensor:
    """Return planes (1, n, h, w) minus a copy that was downsampled by 2 and upsampled again."""
    coarse = torch.zeros_like(planes)
    coarse[..., ::2, ::2] = 4 * _blurred(planes)[..., ::2, ::2]
    return planes - _blurred(coarse)


def _blurred(planes: Tensor) -> Tensor:
    count, kernel = planes.shape[1], uploaded(_BINOMIAL, planes)
    with no_autocast(planes):
        padded = F.pad(planes, (2, 2, 2, 2), mode="replicate")
        return F.conv2d(padded, (kernel[:, None] * kernel).expand(count, 1, 5, 5), groups=count)
