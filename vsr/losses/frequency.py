"""Losses that compare the spectra of two images."""

from typing import Literal

import torch
from torch import Tensor

from vsr.interfaces import Loss
from vsr.losses.base import Reduction, checked_pair, checked_reduction, checked_weight
from vsr.registry import LOSSES


@LOSSES.register
class FFTLoss(Loss):
    """Frequency loss: the mean absolute difference between the Fourier spectra of the output and the target. The real
    parts and the imaginary parts are compared separately.

    The spectrum comes from ``torch.fft.rfft2``, which omits the redundant, mirrored half.
    Source: Cho et al., MIMO-UNet, ICCV 2021, which uses the full spectrum and a weight of 0.1. For super-resolution,
    Sun et al., SAFMN, ICCV 2023, use a weight of 0.05.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        reduction: How the differences are combined: 'mean', 'sum' or 'none'. 'none' keeps one value for each real and
            imaginary part, in the shape (..., c, h, w // 2 + 1, 2).
        norm: Normalisation of the FFT. 'backward', as published, does not divide the spectrum, so the loss of noise
            grows with the square root of the number of pixels. 'ortho' divides by that square root, so the loss of
            noise is the same for every image size. 'forward' divides by the number of pixels.
    """

    def __init__(
        self,
        *,
        loss_weight: float = 1.0,
        reduction: Reduction = "mean",
        norm: Literal["backward", "ortho", "forward"] = "backward",
    ) -> None:
        super().__init__()
        if norm not in ("backward", "ortho", "forward"):
            raise ValueError(f"norm: expected 'backward', 'ortho' or 'forward', got {norm!r}")
        self.loss_weight, self.reduction, self.norm = checked_weight(loss_weight), checked_reduction(reduction), norm

    def forward(self, pred: Tensor, target: Tensor) -> Tensor:
        """Return the loss: a scalar, or with reduction 'none' one value for each real and imaginary part.

        Raises:
            ValueError: the shapes differ.
        """
        pred, target = checked_pair(pred, target)
        # The FFT is linear, so the FFT of the difference equals the difference of the two FFTs.
        parts = torch.view_as_real(torch.fft.rfft2(pred - target, norm=self.norm)).abs()
        if self.reduction == "none":
            return self.loss_weight * parts
        return self.loss_weight * (parts.sum() if self.reduction == "sum" else parts.mean())
