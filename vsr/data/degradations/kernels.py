"""Blur kernels: Gaussians, generalised Gaussians and plateaus in any direction, and the sinc filter.

Source: Wang et al., Real-ESRGAN (ICCVW 2021), section 3; names and ranges as in its option files.
"""

import functools
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

Kernel = npt.NDArray[np.float32]  # (size, size), sum 1


class BlockBlur(NamedTuple):
    """A blur after which one pixel is kept in each block of scale x scale.

    Args:
        taps: Weights along each axis, with sum 1.
        first: Position of the first tap, relative to the block's first pixel.
        mirrored: Mirror the image at its last pixel; False: repeat that pixel.
    """

    taps: npt.NDArray[np.float64]
    first: int
    mirrored: bool


KERNELS = ("iso", "aniso", "generalized_iso", "generalized_aniso", "plateau_iso", "plateau_aniso")


class Shape(NamedTuple):
    """The parameters of a kernel, for ``kernel_of``.

    Args:
        kind: One of KERNELS, or 'sinc'.
        size: Side in pixels, odd.
        sigma, theta, beta: See ``shaped_kernel``.
        cutoff: The cut-off frequency of a sinc filter; see ``sinc_kernel``.
    """

    kind: str
    size: int
    sigma: tuple[float, float] = (1.0, 1.0)
    theta: float = 0.0
    beta: float = 1.0
    cutoff: float = np.pi


@functools.lru_cache(maxsize=64)
def kernel_of(shape: Shape) -> Kernel:
    """Return the kernel for these parameters; it is cached, so do not change it."""
    if shape.kind == "sinc":
        return sinc_kernel(shape.cutoff, shape.size)
    return shaped_kernel(shape.kind, shape.size, sigma=shape.sigma, theta=shape.theta, beta=shape.beta)


def gaussian_taps(sigma: float, size: int) -> npt.NDArray[np.float64]:
    """Return a sampled Gaussian of ``size`` taps; for an even number its centre is between the middle two."""
    taps = np.exp(-0.5 * ((np.arange(size) - (size - 1) / 2) / sigma) ** 2)
    return np.asarray(taps / taps.sum())


def shaped_kernel(kind: str, size: int, *, sigma: tuple[float, float], theta: float = 0.0, beta: float = 1.0) -> Kernel:
    """Return a kernel whose values only depend on the elliptical distance q = x' S^-1 x of a pixel.

    Args:
        kind: 'iso' or 'aniso': exp(-q / 2); 'generalized_...': exp(-q^beta / 2); 'plateau_...': 1 / (1 + q^beta).
        size: Side in pixels, odd.
        sigma: Standard deviations along the two axes of S in pixels; 'iso' kernels only use the first.
        theta: Angle between the first axis and the rows, in radians.
        beta: Shape; 1 is the Gaussian.
    """
    reach = size // 2
    y, x = np.mgrid[-reach : reach + 1, -reach : reach + 1].astype(np.float64)
    along, across = x * np.cos(theta) + y * np.sin(theta), y * np.cos(theta) - x * np.sin(theta)
    first, second = (sigma[0], sigma[0]) if kind.endswith("iso") and not kind.endswith("aniso") else sigma
    distance = (along / first) ** 2 + (across / second) ** 2
    if kind.startswith("plateau"):
        values = 1.0 / (1.0 + distance**beta)
    else:
        values = np.exp(-0.5 * distance ** (beta if kind.startswith("generalized") else 1.0))
    return (values / values.sum()).astype(np.float32)


def sinc_kernel(cutoff: float, size: int) -> Kernel:
    """Return the circular low-pass filter w J1(w r) / (2 pi r), whose ringing imitates overshoot.

    Args:
        cutoff: w in radians per pixel; pi keeps all frequencies that a grid can represent along its axes.
        size: Side in pixels, odd.
    """
    reach = size // 2
    y, x = np.mgrid[-reach : reach + 1, -reach : reach + 1].astype(np.float64)
    radius = np.hypot(x, y)
    radius[reach, reach] = 1.0  # avoids a division by zero; replaced below
    values = cutoff * bessel_j1(cutoff * radius) / (2 * np.pi * radius)
    values[reach, reach] = cutoff**2 / (4 * np.pi)
    return (values / values.sum()).astype(np.float32)


def bessel_j1(x: npt.NDArray[np.float64]) -> npt.NDArray[np.float64]:
    """Return the Bessel function J1 for |x| up to 100, by its integral.

    The integrand is periodic and smooth, so a sum over equal steps converges exponentially. This avoids importing scipy
    in every worker process.
    """
    t = (np.arange(192) + 0.5) * np.pi / 192
    return np.cos(t - x[..., None] * np.sin(t)).mean(-1)


def padded(kernel: Kernel, size: int) -> Kernel:
    """Pad a kernel with zeros to (size, size)."""
    return np.pad(kernel, (size - len(kernel)) // 2)


def draw_size(rng: np.random.Generator, largest: int) -> int:
    """Draw an odd side from 7 (or ``largest``, if smaller) to ``largest``."""
    least = min(7, largest)
    return least + 2 * int(rng.integers((largest - least) // 2 + 1))


def least_cutoff(size: int) -> float:
    """Return the minimum cut-off of random sinc filters: small ones keep a third of the band, larger ones a fifth."""
    return np.pi / 3 if size < 13 else np.pi / 5


def draw_sinc(rng: np.random.Generator, size: int) -> Shape:
    """Draw a sinc filter."""
    return Shape("sinc", size, cutoff=rng.uniform(least_cutoff(size), np.pi))


def draw_shaped(
    rng: np.random.Generator,
    size: int,
    *,
    kernel_list: Sequence[str],
    kernel_prob: Sequence[float],
    blur_sigma: Sequence[float],
    betag_range: Sequence[float],
    betap_range: Sequence[float],
) -> Shape:
    """Draw a kernel of one of these kinds; for the arguments see ``RandomBlur``."""
    shares = np.asarray(kernel_prob, np.float64)
    kind = kernel_list[int(rng.choice(len(kernel_list), p=shares / shares.sum()))]
    first, second = rng.uniform(blur_sigma[0], blur_sigma[1], 2)
    theta, below, share = rng.uniform(-np.pi, np.pi), rng.random() < 0.5, rng.random()
    low, high = betap_range if kind.startswith("plateau") else betag_range
    # Heavy and light tails are equally likely, even if the range is not symmetric around the Gaussian.
    start, end = (min(low, 1.0), 1.0) if below else (1.0, max(high, 1.0))
    return Shape(kind, size, sigma=(first, second), theta=theta, beta=start + share * (end - start))
