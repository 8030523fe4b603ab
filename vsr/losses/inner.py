"""Losses on intermediate results of a network."""

from collections.abc import Mapping
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.interfaces import Loss
from vsr.losses.base import at_least_float32, checked_weight
from vsr.registry import LOSSES


@LOSSES.register
class CleaningLoss(Loss):
    """Mean absolute difference between the cleaned frames of RealBasicVSRNet and GT. GT is first downscaled to the size
    of the cleaned frames by averaging.

    Source: Chan et al., RealBasicVSR, CVPR 2022.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
    """

    def __init__(self, *, loss_weight: float = 1.0) -> None:
        super().__init__()
        self.loss_weight = checked_weight(loss_weight)

    def of_step(self, outputs: Mapping[str, Tensor], batch: Mapping[str, Any], network: nn.Module) -> Tensor:
        """Return the weighted loss, scalar.

        Raises:
            ValueError: the network has no cleaned frames.
        """
        cleaned: Tensor | None = getattr(network, "cleaned", None)
        if cleaned is None:
            raise ValueError(
                "CleaningLoss: expected a network that cleans its input, such as RealBasicVSRNet, got "
                f"{type(network).__name__}. Remove the loss."
            )
        cleaned, gt = at_least_float32(cleaned).flatten(0, 1), at_least_float32(batch["gt"]).flatten(0, 1)
        small = F.adaptive_avg_pool2d(gt, (cleaned.shape[-2], cleaned.shape[-1]))
        return self.loss_weight * (cleaned - small).abs().mean()


@LOSSES.register
class MaskLoss(Loss):
    """Mean fraction of the features that MIAVSR recomputes instead of reusing them from the previous frame.

    Source: Zhou et al., MIA-VSR, CVPR 2024.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
    """

    def __init__(self, *, loss_weight: float = 1e-4) -> None:
        super().__init__()
        self.loss_weight = checked_weight(loss_weight)

    def of_step(self, outputs: Mapping[str, Tensor], batch: Mapping[str, Any], network: nn.Module) -> Tensor:
        """Return the weighted loss, scalar.

        Raises:
            ValueError: the network has no masks.
        """
        masks: list[Tensor] = getattr(network, "masks", [])
        if not masks:
            raise ValueError(
                "MaskLoss: expected MIAVSR with use_mask: true and clips of two frames or more, got "
                f"{type(network).__name__} without masks. Remove the loss."
            )
        return self.loss_weight * torch.stack([at_least_float32(mask).mean() for mask in masks]).mean()
