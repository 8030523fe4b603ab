"""Image operations of the degradations (convolution, resizing, shot noise, JPEG), and their blur kernels.

For the image format see base.py. The kernels are Gaussians, generalised Gaussians and plateaus in any direction, and
the sinc filter. Source: Wang et al., Real-ESRGAN (ICCVW 2021), section 3; names and ranges as in its option files.
"""

import functools
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt
import PIL.Image

from vsr.data.degradations.base import Image, Rng, Size, as_floats
from vsr.media.images import in_groups
from vsr.utils.resize import imresize, taps

CV2_MODES = {"area": cv2.INTER_AREA, "bilinear": cv2.INTER_LINEAR, "bicubic": cv2.INTER_CUBIC}


Kernel = npt.NDArray[np.float32]  # (size, size), sum 1


def filtered(image: Image, kernel: Kernel) -> Image:
    """Return an image correlated with a square kernel, borders mirrored."""
    return _mirrored(image, len(kernel), lambda x: cv2.filter2D(x, -1, kernel, borderType=cv2.BORDER_REFLECT_101))


def gaussian_blur(image: Image, sigma: float, size: int) -> Image:
    """Return an image convolved with a sampled Gaussian of ``size`` taps along each axis, borders mirrored."""
    line = cv2.getGaussianKernel(size, sigma, cv2.CV_32F)
    return _mirrored(image, size, lambda x: cv2.sepFilter2D(x, -1, line, line, borderType=cv2.BORDER_REFLECT_101))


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


def reduced_blocks(image: Image, scale: int, blur: BlockBlur) -> Image:
    """Return one pixel for each block of scale x scale pixels."""
    taps, middle = blur.taps.astype(np.float32), (len(blur.taps) - 1) // 2
    border = cv2.BORDER_REFLECT_101 if blur.mirrored else cv2.BORDER_REPLICATE

    def work(x: Image) -> Any:
        return cv2.sepFilter2D(x, -1, taps, taps, anchor=(middle, middle), borderType=border)

    blurred = _mirrored(image, len(taps), work) if blur.mirrored else in_groups(work, image)
    kept = blur.first + middle  # position in each block
    return np.ascontiguousarray(blurred[kept::scale, kept::scale], np.float32)


def _mirrored(image: Image, size: int, work: Callable[[Image], Any]) -> Image:
    """Filter an image that may be smaller than the kernel, for which OpenCV would read out of bounds."""
    reach = size // 2
    if min(image.shape[:2]) > reach:
        return np.asarray(in_groups(work, image), np.float32)
    wide = np.pad(image, ((reach, reach), (reach, reach), (0, 0)), "reflect" if min(image.shape[:2]) > 1 else "edge")
    return np.ascontiguousarray(in_groups(work, wide)[reach:-reach, reach:-reach], np.float32)


def resized(image: Image, size: Size, mode: str) -> Image:
    """Return an image resized to (height, width); for ``mode`` see ``Resize``."""
    if image.shape[:2] == size:
        return image
    image = as_floats(image)
    if mode == "lanczos":
        planes = map(PIL.Image.fromarray, image.transpose(2, 0, 1))  # Pillow's float images have one channel
        return np.dstack([np.asarray(plane.resize(size[::-1], PIL.Image.Resampling.LANCZOS)) for plane in planes])
    if mode != "antialiased":
        result = in_groups(lambda x: cv2.resize(x, size[::-1], interpolation=CV2_MODES[mode]), image)
        return np.asarray(result, np.float32)
    if image.shape[0] * size[1] == image.shape[1] * size[0]:
        result = imresize(image, size[0] / image.shape[0])
        if result.shape[:2] == size:
            return result
    # The scale may differ between the sides: resize one axis after the other.
    return _rows(_rows(image, size[0]).swapaxes(0, 1), size[1]).swapaxes(0, 1).astype(np.float32)


def _rows(image: npt.NDArray[Any], count: int) -> npt.NDArray[np.float64]:
    """Resize an image to ``count`` rows by antialiased bicubic interpolation."""
    indices, weights = taps(len(image), count / len(image), True)
    result = np.zeros((count, *image.shape[1:]))
    for k in range(weights.shape[1]):
        result += weights[:, k, None, None] * image[indices[:, k]]
    return result


def rounded(image: Image) -> npt.NDArray[np.uint8]:
    """Return an image clipped, and rounded half to even. OpenCV does it in one pass, and NumPy in three."""
    if image.dtype == np.uint8:
        return image  # type: ignore[return-value]
    levels: Any = cv2.add(image.reshape(len(image), -1), 0, dtype=cv2.CV_8U)  # type: ignore[call-overload]
    return np.asarray(levels, np.uint8).reshape(image.shape)


def poisson_noise(image: Image, rng: Rng, *, gray: bool) -> Image:
    """Return the shot noise (h, w, c) of an 8-bit image. With ``gray``, return the noise (h, w, 1) of its luminance.

    Source: scikit-image's random_noise, as used by Real-ESRGAN: the number of photons at 255 is the power of two above
    the number of different values.
    """
    if gray:
        image = image @ np.array(luminance_weights(image.shape[2]), np.float32)
        image = image[..., None]
    levels = rounded(image)
    photons = 2.0 ** np.ceil(np.log2(np.count_nonzero(np.bincount(levels.ravel(), minlength=256))))
    counted = rng.poisson(levels * (photons / 255))
    return (counted * (255 / photons) - levels).astype(np.float32)


def luminance_weights(bands: int) -> list[float]:
    """Return the weight of each band in the luminance: BT.601 for three bands, equal weights otherwise."""
    return [0.299, 0.587, 0.114] if bands == 3 else [1 / bands] * bands


def jpeg(image: Image, quality: int) -> Image:
    """Return an image, rounded to 8 bits, after JPEG compression with this quality (1 to 100)."""
    bgr = cv2.cvtColor(rounded(image), cv2.COLOR_RGB2BGR)
    done, data = cv2.imencode(".jpg", bgr, [cv2.IMWRITE_JPEG_QUALITY, quality])
    decoded = cv2.imdecode(data, cv2.IMREAD_COLOR) if done else None
    if decoded is None:
        raise ValueError(f"JPEG: OpenCV cannot encode an image of {image.shape}.")
    return cv2.cvtColor(decoded, cv2.COLOR_BGR2RGB, dst=decoded).astype(image.dtype, copy=False)


# --- blur kernels -------------------------------------------------------------------------------------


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
    """Return the lowest cut-off frequency of a random sinc filter: pi / 3 for sizes below 13, else pi / 5."""
    return np.pi / 3 if size < 13 else np.pi / 5


def draw_sinc(rng: np.random.Generator, size: int) -> Shape:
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
