"""Losses fitted to human judgements: LPIPS and DISTS, from torchmetrics."""

from typing import Literal

from torch import Tensor

from vsr.interfaces import Loss
from vsr.losses.base import as_rgb, checked_pair, checked_weight, no_autocast
from vsr.registry import LOSSES
from vsr.utils.perceptual_networks import Judge, perceptual_judge


class _JudgedLoss(Loss):
    """Mean over images of a learned distance."""

    def __init__(self, kind: Judge, loss_weight: float) -> None:
        super().__init__()
        self.loss_weight = checked_weight(loss_weight)
        self.network, self._compare = perceptual_judge(kind, type(self).__name__)

    def forward(self, pred: Tensor, target: Tensor) -> Tensor:
        """Return the weighted mean, scalar, for images (b, c, h, w) or clips (b, t, c, h, w), RGB or grey."""
        pred, target = checked_pair(pred, target)
        with no_autocast(pred):
            return self.loss_weight * self._compare(as_rgb(pred), as_rgb(target)).mean()


@LOSSES.register
class LPIPSLoss(_JudgedLoss):
    """LPIPS: weighted distance of features in a network trained on ImageNet. Needs torchmetrics and torchvision.

    Source: Zhang et al., CVPR 2018.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        net: Network that computes the features: 'vgg', 'alex' or 'squeeze'. The authors of LPIPS recommend 'vgg' for
            losses.
    """

    def __init__(self, *, loss_weight: float = 1.0, net: Literal["vgg", "alex", "squeeze"] = "vgg") -> None:
        super().__init__(net, loss_weight)


@LOSSES.register
class DISTSLoss(_JudgedLoss):
    """DISTS: distance in structure and texture of VGG-16 features. Needs torchmetrics and torchvision.

    Source: Ding et al., TPAMI 2020.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
    """

    def __init__(self, *, loss_weight: float = 1.0) -> None:
        super().__init__("dists", loss_weight)
