"""BasicSR's functions for synthetic degradations, on vsr's kernels and filters. Images are in [0, 1].

Kernels and noise draw Python's, numpy's and torch's global random numbers in BasicSR's order.
"""

# ruff: noqa: NPY002

import random
from collections.abc import Sequence
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from vsr.data.degradations import filters, on_device
from vsr.interfaces import Array

Range = tuple[float, float]


def filter2D(img: Tensor, kernel: Tensor) -> Tensor:  # noqa: N802
    """Filter images (b, c, h, w) with one kernel each (b, k, k), or all with the same (1, k, k); borders mirrored."""
    return on_device.filtered(img, kernel.expand(len(img), -1, -1))


class USMSharp(nn.Module):
    """Unsharp masking of images (b, c, h, w) by a Gaussian of ``radius`` taps. ``sigma`` 0: derived from the radius."""

    def __init__(self, radius: int = 50, sigma: float = 0) -> None:
        super().__init__()
        self.radius = radius | 1
        self.sigma = sigma or 0.3 * (self.radius // 2 - 1) + 0.8  # OpenCV's rule

    def forward(self, img: Tensor, weight: float = 0.5, threshold: float = 10) -> Tensor:
        residual = img - on_device.gaussian_blur(img, self.sigma, self.radius)
        mask = on_device.gaussian_blur((255 * residual.abs() > threshold).to(img), self.sigma, self.radius)
        return torch.lerp(img, (img + weight * residual).clamp(0, 1), mask)


class DiffJPEG(nn.Module):
    """JPEG compression of RGB images (b, 3, h, w) with libjpeg's tables; gradients pass through it unchanged."""

    def __init__(self, differentiable: bool = True) -> None:
        super().__init__()
        self.differentiable = differentiable

    def forward(self, x: Tensor, quality: float | Tensor) -> Tensor:
        qualities = torch.as_tensor(quality).expand(len(x)).round().clamp(1, 100).int().tolist()
        coded = on_device.jpeg(255 * x.detach(), qualities) / 255
        return x + (coded - x).detach() if self.differentiable else coded


def circular_lowpass_kernel(cutoff: float, kernel_size: int, pad_to: int = 0) -> Array:
    """Return a sinc filter; ``cutoff`` is in radians per pixel."""
    return filters.padded(filters.sinc_kernel(cutoff, kernel_size), max(pad_to, kernel_size))


def random_mixed_kernels(
    kernel_list: Sequence[str],
    kernel_prob: Sequence[float],
    kernel_size: int = 21,
    sigma_x_range: Range = (0.6, 5),
    sigma_y_range: Range = (0.6, 5),
    rotation_range: Range = (-np.pi, np.pi),
    betag_range: Range = (0.5, 8),
    betap_range: Range = (0.5, 8),
    noise_range: Range | None = None,
) -> Array:
    """Draw a blur kernel of a kind that ``RandomBlur`` has. ``noise_range`` bounds its multiplicative noise."""
    uniform = np.random.uniform
    [kind] = random.choices(kernel_list, kernel_prob)
    sigma_x = sigma_y = uniform(*sigma_x_range)
    theta = 0.0
    if "aniso" in kind:
        sigma_y = uniform(*sigma_y_range)
        theta = uniform(*rotation_range)
    beta = 1.0
    if "_" in kind:  # such as generalized_iso and plateau_aniso; a plain Gaussian has no beta
        low, high = betap_range if "plateau" in kind else betag_range
        beta = uniform(low, 1) if uniform() < 0.5 else uniform(1, high)
    kernel: Array = filters.shaped_kernel(kind, kernel_size, sigma=(sigma_x, sigma_y), theta=theta, beta=beta)
    if noise_range is not None and "plateau" not in kind:
        kernel = kernel * uniform(noise_range[0], noise_range[1], kernel.shape)
    return np.asarray(kernel / kernel.sum())


def random_add_gaussian_noise(
    img: Array, sigma_range: Range = (0, 1.0), gray_prob: float = 0, clip: bool = True, rounds: bool = False
) -> Any:
    """Add Gaussian noise to an image (h, w, c); ``sigma_range`` is in levels of 255."""
    sigma, gray = np.random.uniform(*sigma_range), np.random.uniform() < gray_prob
    noise = np.random.randn(*img.shape[:2], 1) if gray else np.random.randn(*img.shape)
    return _finished(img + (noise * sigma / 255).astype(np.float32), clip, rounds)


def random_add_gaussian_noise_pt(
    img: Tensor, sigma_range: Range = (0, 1.0), gray_prob: float = 0, clip: bool = True, rounds: bool = False
) -> Any:
    """Add Gaussian noise to images (b, c, h, w), each with its own strength, in levels of 255."""
    sigma, gray = _drawn(img, sigma_range, gray_prob)
    shared = img.new_empty(img.shape[2:]).normal_() if gray.any() else 0
    noise = torch.where(gray, shared, img.new_empty(img.shape).normal_())
    return _finished(img + noise * sigma / 255, clip, rounds)


def random_add_poisson_noise_pt(
    img: Tensor, scale_range: Range = (0, 1.0), gray_prob: float = 0, clip: bool = True, rounds: bool = False
) -> Any:
    """Add shot noise to RGB images (b, 3, h, w), each with its own factor."""
    scale, gray = _drawn(img, scale_range, gray_prob)
    shared = _shot_noise(rgb_to_grayscale(img)) if gray.any() else 0
    noise = torch.where(gray, shared, _shot_noise(img))
    return _finished(img + noise * scale, clip, rounds)


def _drawn(img: Tensor, limits: Range, gray_prob: float) -> tuple[Tensor, Tensor]:
    """Draw the strength of each image's noise, and whether it is grey."""
    strength, gray = (img.new_empty(len(img), 1, 1, 1).uniform_() for _ in range(2))
    return limits[0] + strength * (limits[1] - limits[0]), gray < gray_prob


def _shot_noise(img: Tensor) -> Tensor:
    """See ``vsr.data.degradations.filters.poisson_noise``."""
    levels = (255 * img).round().clamp(0, 255)
    present = img.new_zeros(len(img), 256).scatter_(1, levels.flatten(1).long(), 1.0)
    photons = present.sum(1).log2().ceil().exp2().view(-1, 1, 1, 1)
    return torch.poisson(levels / 255 * photons) / photons - levels / 255


def _finished(img: Any, clip: bool, rounds: bool) -> Any:
    img = (255 * img).round() / 255 if rounds else img
    return img.clip(0, 1) if clip else img


def rgb_to_grayscale(img: Tensor, num_output_channels: int = 1) -> Tensor:
    """Return the luminance of images (..., 3, h, w), as torchvision's function does."""
    red, green, blue = img.unbind(-3)
    return torch.stack([0.2989 * red + 0.587 * green + 0.114 * blue] * num_output_channels, -3)
