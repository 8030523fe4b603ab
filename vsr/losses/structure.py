"""Losses that compare the local structure of two images: 1 minus their structural similarity."""

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.interfaces import Loss
from vsr.losses.base import checked_pair, checked_weight, no_autocast
from vsr.registry import LOSSES
from vsr.utils.devices import uploaded

_SIDE, _SIGMA = 11, 1.5  # size and standard deviation of the Gaussian window
_C1, _C2 = 0.01**2, 0.03**2  # SSIM's stabilising constants, for images in [0, 1]
_LEVEL_WEIGHTS = (0.0448, 0.2856, 0.3001, 0.2363, 0.1333)  # Wang et al., 2003, finest level first


@LOSSES.register
class SSIMLoss(Loss):
    """loss_weight * (1 - SSIM): 0 for equal images, about 1 for unrelated ones.

    SSIM is computed as in the metric calculate_ssim: with an 11 x 11 Gaussian window of sigma 1.5, without padding, and
    averaged over the channels. Source: Wang et al., IEEE Trans. Image Processing 13, 2004.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
    """

    def __init__(self, *, loss_weight: float = 1.0) -> None:
        super().__init__()
        self.loss_weight = checked_weight(loss_weight)

    def forward(self, pred: Tensor, target: Tensor) -> Tensor:
        """Return the scalar loss of images of one shape, (..., c, h, w), in [0, 1].

        Raises:
            ValueError: the shapes differ, or a side is below 11 pixels.
        """
        pred, target = _planes(pred, target, least=_SIDE, advice="")
        luminance, structure = _similarities(pred, target)
        return self.loss_weight * (1 - (luminance * structure).mean())


@LOSSES.register
class MSSSIMLoss(Loss):
    """loss_weight * (1 - multi-scale SSIM): 0 for equal images.

    The images are compared at several scales, each half the size of the previous one (2 x 2 average pooling). MS-SSIM
    is a product of powers of the contrast and structure terms of all scales, and of the luminance term of the coarsest
    scale. It is computed for each channel, and then averaged. A negative term counts as 0 and has no gradient.
    Source: Wang, Simoncelli and Bovik, Asilomar 2003.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        levels: Number of scales, 1 to 5. With n scales, the loss uses the first n of the paper's five exponents; for n
            below 5 they are divided by their sum. Each side of an image needs at least 11 * 2^(n-1) pixels: 176 for 5
            scales, and 88 for 4 scales.
    """

    def __init__(self, *, loss_weight: float = 1.0, levels: int = 5) -> None:
        super().__init__()
        if not 1 <= levels <= len(_LEVEL_WEIGHTS):
            raise ValueError(f"levels: expected 1 to {len(_LEVEL_WEIGHTS)}, got {levels}")
        self.loss_weight = checked_weight(loss_weight)
        total = sum(_LEVEL_WEIGHTS[:levels]) if levels < len(_LEVEL_WEIGHTS) else 1  # the paper's sum is 1.0001
        self.exponents = [weight / total for weight in _LEVEL_WEIGHTS[:levels]]

    def forward(self, pred: Tensor, target: Tensor) -> Tensor:
        """Return the scalar loss of images of one shape, (..., c, h, w), in [0, 1].

        Raises:
            ValueError: the shapes differ, or the images are too small for ``levels``.
        """
        levels = len(self.exponents)
        pred, target = _planes(
            pred, target, least=_SIDE << (levels - 1), advice=f" with levels: {levels}. Lower it, or use larger crops."
        )
        product = pred.new_ones(len(pred))
        for level, exponent in enumerate(self.exponents):
            if level:
                pred, target = F.avg_pool2d(pred, 2), F.avg_pool2d(target, 2)
            luminance, structure = _similarities(pred, target)
            similarity = luminance * structure if level == levels - 1 else structure
            # the root's gradient at 0 is infinite; eps keeps it finite and is too small to change the value
            product = product * similarity.mean((1, 2, 3)).clamp_min(torch.finfo(pred.dtype).eps) ** exponent
        return self.loss_weight * (1 - product.mean())


def _planes(pred: Tensor, target: Tensor, *, least: int, advice: str) -> tuple[Tensor, Tensor]:
    """Return the channels of all images as (n, 1, h, w)."""
    pred, target = checked_pair(pred, target)
    height, width = pred.shape[-2:]
    if min(height, width) < least:
        raise ValueError(f"pred: expected sides of at least {least} pixels, got {height} x {width}{advice}")
    return pred.reshape(-1, 1, height, width), target.reshape(-1, 1, height, width)


def _similarities(x: Tensor, y: Tensor) -> tuple[Tensor, Tensor]:
    """Return two maps for planes (n, 1, h, w): luminance, and contrast times structure."""
    with no_autocast(x):
        # Variances are small differences of large squares: subtracting the mean of each target plane loses less
        # precision.
        level = y.detach().mean((-2, -1), keepdim=True)
        x, y = x - level, y - level
        mean_x, mean_y, squares, products = _window_means(torch.cat((x, y, x * x + y * y, x * y))).chunk(4)
        covariance = products - mean_x * mean_y
        variances = squares - (mean_x * mean_x + mean_y * mean_y)
        mean_x, mean_y = mean_x + level, mean_y + level
        luminance = (2 * mean_x * mean_y + _C1) / (mean_x * mean_x + mean_y * mean_y + _C1)
        return luminance, (2 * covariance + _C2) / (variances + _C2)


def _window_means(planes: Tensor) -> Tensor:
    """Return the weighted means of all windows inside the image, (n, 1, h - 10, w - 10)."""
    positions = torch.arange(_SIDE, dtype=torch.float64) - _SIDE // 2
    window = (-positions.square() / (2 * _SIGMA**2)).exp()
    count, window = len(planes), uploaded(window / window.sum(), planes)
    across, along = window.expand(count, 1, 1, _SIDE), window.view(-1, 1).expand(count, 1, _SIDE, 1)
    planes = planes.transpose(0, 1)  # on CPUs, one image with many channels is several times faster than a batch
    return F.conv2d(F.conv2d(planes, across, groups=count), along, groups=count).transpose(0, 1)
