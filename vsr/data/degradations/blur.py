"""Degradations that blur or sharpen; their arguments come from the option file."""

import functools
import logging
import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from vsr.data.augment import Planes
from vsr.data.checks import check_extra_name, check_odd, check_prob, check_range, check_shares
from vsr.data.degradations import filters
from vsr.data.degradations.base import DriftingStage, Image, Rng, Size, Stage
from vsr.data.degradations.filters import Kernel, filtered, gaussian_blur, reduced_blocks
from vsr.registry import DEGRADATIONS

log = logging.getLogger(__name__)


@DEGRADATIONS.register
class GaussianBlur(Stage):
    """Gaussian blur of random width.

    Args:
        sigma: [min, max] standard deviation, in pixels of the input image of this degradation.
        kernel_size: Kernel size; it must be odd. null: the kernel reaches 4 sigma to each side of its centre.
        prob: Probability of applying the degradation.
        vary: Choose new random values for each frame, instead of once for each clip.
        extra: Name of an entry that is added to each sample: a map of the LQ size, filled with the chosen sigma. null:
            no entry is added.
    """

    def __init__(
        self,
        *,
        sigma: Sequence[float],
        kernel_size: int | None = None,
        prob: float = 1.0,
        vary: bool = False,
        extra: str | None = None,
    ) -> None:
        self.extra_name = check_extra_name(extra)
        self.sigma = check_range("sigma", sigma, above=0)
        if kernel_size is not None:
            check_odd("kernel_size", kernel_size)
        self.size, self.prob, self.vary = kernel_size, check_prob(prob), vary

    def reach(self, scale: int) -> int:
        return (self.size or _gaussian_size(self.sigma[1])) // 2

    def draw(self, rng: Rng) -> Any:
        return rng.uniform(*self.sigma)

    def extra_value(self, drawn: float) -> float:
        return drawn

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        return gaussian_blur(image, drawn, self.size or _gaussian_size(drawn))


@DEGRADATIONS.register
class BlurDown(Stage):
    """BD degradation: Gaussian blur, centred on each block of scale x scale pixels, then subsampling.

    The last pixel is repeated at the borders. Source: the MATLAB scripts for Vimeo-90K, UDM10 and Vid4 of KAIR and
    TTVSR, whose data the published BD weights expect; x4 with sigma 1.6 and 12 taps.

    Args:
        sigma: Standard deviation of the Gaussian, in pixels. null: 0.4 x scale, which is 1.6 at x4.
        kernel_size: Kernel size along each axis. It should be even for an even scale, and must be odd for an odd scale.
            An odd size at an even scale gives the result of ``DUFDown``. null: 2 ceil(3 sigma) + 2 for
            an even scale, and 2 ceil(3 sigma) + 1 for an odd scale.
    """

    prob, vary, resizes = 1.0, False, "lq"

    def __init__(self, *, sigma: float | None = None, kernel_size: int | None = None) -> None:
        if sigma is not None:
            check_range("sigma", (sigma, sigma), above=0)
        if kernel_size is not None and kernel_size < 1:
            raise ValueError(f"kernel_size: expected 1 or more, got {kernel_size}.")
        self.sigma, self.size = sigma, kernel_size

    def blur(self, scale: int) -> filters.BlockBlur:
        """Return the blur of each block."""
        sigma = 0.4 * scale if self.sigma is None else self.sigma
        size = self.size or 2 * math.ceil(3 * sigma) + 2 - scale % 2
        if size % 2 and scale % 2 == 0:
            _log_duf(size, scale)
            return _duf_blur(sigma, size)
        if size % 2 != scale % 2:
            raise ValueError(f"BlurDown: kernel_size: expected an odd number at scale {scale}, got {size}. Remove it.")
        return filters.BlockBlur(filters.gaussian_taps(sigma, size), (scale - size) // 2, mirrored=False)

    def reach(self, scale: int) -> int:
        blur = self.blur(scale)
        return max(0, -blur.first, blur.first + len(blur.taps) - scale)

    def step(self, given: Size, size: Size) -> int:
        """Return the side of the blocks that reduce an image of ``given`` size to ``size``."""
        step = given[0] // size[0]
        if given != (step * size[0], step * size[1]):
            raise ValueError(
                f"{type(self).__name__}: expected an image whose size is a multiple of LQ's {size[0]}x{size[1]}, got "
                f"{given[0]}x{given[1]}. Put it before degradations that resize."
            )
        return step

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        step = self.step((image.shape[0], image.shape[1]), size)
        return reduced_blocks(image, step, self.blur(step))


@DEGRADATIONS.register
class DUFDown(BlurDown):
    """DUF's blur and subsampling: a Gaussian centred on the first pixel of each block, with mirrored borders.

    Source: Jo et al., DUF (CVPR 2018): 13 taps and sigma 1.6 at x4. Weights for BD expect ``BlurDown``,
    whose samples lie 1.5 pixels further.

    Args:
        sigma: Standard deviation of the Gaussian, in pixels. null: 0.4 x scale, which is 1.6 at x4.
        kernel_size: Kernel size along each axis; it must be odd.
    """

    def __init__(self, *, sigma: float | None = None, kernel_size: int = 13) -> None:
        check_odd("kernel_size", kernel_size)
        super().__init__(sigma=sigma, kernel_size=kernel_size)

    def blur(self, scale: int) -> filters.BlockBlur:
        return _duf_blur(0.4 * scale if self.sigma is None else self.sigma, self.size or 13)


@DEGRADATIONS.register
class RandomBlur(DriftingStage):
    """Real-ESRGAN's random blur. The type, size, width, direction and shape of the kernel are chosen at random.

    Args:
        blur_kernel_size: Largest kernel size; it must be odd. The actual size is a random odd number from 7 to this
            value.
        kernel_list: Kernel types to choose from: iso, aniso, generalized_iso, generalized_aniso, plateau_iso,
            plateau_aniso. iso means isotropic, and aniso means anisotropic.
        kernel_prob: Probability of each type in kernel_list.
        sinc_prob: Probability of using a sinc filter instead of a kernel from kernel_list.
        blur_sigma: [min, max] standard deviation along each axis, in pixels.
        betag_range: [min, max] shape parameter (beta) of the generalised Gaussian kernels.
        betap_range: [min, max] shape parameter (beta) of the plateau kernels.
        prob: Probability of applying the degradation (Real-ESRGAN's second_blur_prob).
        vary: Choose new random values for each frame, instead of once for each clip.
        drift: How fast the kernel changes from frame to frame. The largest change per frame is drift times 0.02 for
            sigma, 0.314 for the direction, 0.0628 for the cut-off of a sinc filter, 0.05 for the shape of a generalised
            Gaussian, and 0.1 for the shape of a plateau. 0 keeps the kernel constant in a clip; RealBasicVSR uses 1.
    """

    def __init__(
        self,
        *,
        blur_kernel_size: int = 21,
        kernel_list: Sequence[str] = filters.KERNELS,
        kernel_prob: Sequence[float] = (0.45, 0.25, 0.12, 0.03, 0.12, 0.03),
        sinc_prob: float = 0.1,
        blur_sigma: Sequence[float] = (0.2, 3.0),
        betag_range: Sequence[float] = (0.5, 4.0),
        betap_range: Sequence[float] = (1.0, 2.0),
        prob: float = 1.0,
        vary: bool = False,
        drift: float = 0.0,
    ) -> None:
        check_odd("blur_kernel_size", blur_kernel_size)
        for kind in kernel_list:
            if kind not in filters.KERNELS:
                raise ValueError(f"kernel_list: expected kinds among {', '.join(filters.KERNELS)}, got '{kind}'.")
        check_shares("kernel_prob", kernel_prob, len(kernel_list), "kernel_list")
        self.shapes: dict[str, Any] = {
            "kernel_list": tuple(kernel_list),
            "kernel_prob": tuple(kernel_prob),
            "blur_sigma": check_range("blur_sigma", blur_sigma, above=0),
            "betag_range": check_range("betag_range", betag_range, above=0),
            "betap_range": check_range("betap_range", betap_range, above=0),
        }
        self.largest, self.sinc_prob = blur_kernel_size, check_prob(sinc_prob, "sinc_prob")
        super().__init__(drift)
        self.prob, self.vary = check_prob(prob), vary

    def reach(self, scale: int) -> int:
        return self.largest // 2

    def draw(self, rng: Rng) -> filters.Shape:
        side, sinc = filters.draw_size(rng, self.largest), rng.random() < self.sinc_prob
        return filters.draw_sinc(rng, side) if sinc else filters.draw_shaped(rng, side, **self.shapes)

    def drifted(self, drawn: filters.Shape, rng: Rng) -> filters.Shape:
        if drawn.kind == "sinc":
            cutoffs = filters.least_cutoff(drawn.size), np.pi
            return drawn._replace(cutoff=self.drift(drawn.cutoff, 0.0628, rng, cutoffs))
        first, second = (self.drift(sigma, 0.02, rng, self.shapes["blur_sigma"]) for sigma in drawn.sigma)
        theta, beta = self.drift(drawn.theta, 0.314, rng, (-np.pi, np.pi)), drawn.beta
        if drawn.kind.startswith("generalized"):
            beta = self.drift(beta, 0.05, rng, self.shapes["betag_range"])
        elif drawn.kind.startswith("plateau"):
            beta = self.drift(beta, 0.1, rng, self.shapes["betap_range"])
        return drawn._replace(sigma=(first, second), theta=theta, beta=beta)

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        return filtered(image, filters.kernel_of(drawn))


@DEGRADATIONS.register
class SincFilter(DriftingStage):
    """Sinc filter, which adds ringing artefacts like those of sharpened images. Real-ESRGAN uses it as its last filter
    (final_sinc_prob).

    Args:
        kernel_size: Largest kernel size; it must be odd. The actual size is a random odd number from 7 to this value.
        prob: Probability of applying the degradation.
        vary: Choose new random values for each frame, instead of once for each clip.
        drift: From frame to frame, the cut-off frequency changes by up to 0.0628 x drift. 0 keeps the cut-off constant
            in a clip; RealBasicVSR uses 1.
    """

    def __init__(self, *, kernel_size: int = 21, prob: float = 0.8, vary: bool = False, drift: float = 0.0) -> None:
        check_odd("kernel_size", kernel_size)
        super().__init__(drift)
        self.largest, self.prob, self.vary = kernel_size, check_prob(prob), vary

    def reach(self, scale: int) -> int:
        return self.largest // 2

    def draw(self, rng: Rng) -> filters.Shape:
        side = filters.draw_size(rng, self.largest)
        return filters.Shape("sinc", side, cutoff=rng.uniform(np.pi / 3, np.pi))

    def drifted(self, drawn: filters.Shape, rng: Rng) -> filters.Shape:
        return drawn._replace(cutoff=self.drift(drawn.cutoff, 0.0628, rng, (np.pi / 3, np.pi)))

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        return filtered(image, filters.kernel_of(drawn))


@DEGRADATIONS.register
class FrameAverage(Stage):
    """Motion blur as in REDS and GoPro: the mean of neighbouring frames. Only USM may come before it in the list.

    At the ends of a clip, its first or last frame is repeated.

    Args:
        num_frame: Number of frames that are averaged; it must be odd. The middle frame is the sharp GT.
        gamma: Gamma of the camera: frames are raised to this power, averaged, and converted back; 1: no conversion.
    """

    prob, vary = 1.0, False

    def __init__(self, *, num_frame: int, gamma: float = 1.0) -> None:
        check_odd("num_frame", num_frame)
        check_range("gamma", (gamma, gamma), above=0)
        self.num_frame, self.gamma = num_frame, gamma

    def average(self, images: Sequence[Planes]) -> Image:
        """Return the mean of images (..., h, w), uint8, uint16 or float32 in [0, 1], as float32 in [0, 255]."""
        total = np.zeros(images[0].shape, np.float32)
        for image in images:
            if image.dtype.kind == "f":  # gt_downscale may give values just below 0, whose power is NaN
                total += image if self.gamma == 1 else image.clip(min=0) ** np.float32(self.gamma)
            else:
                total += _linear(np.iinfo(image.dtype).max, self.gamma)[image]
        total /= len(images)
        return 255 * (total ** np.float32(1 / self.gamma) if self.gamma != 1 else total)


@DEGRADATIONS.register
class USM(Stage):
    """Unsharp masking (USM): sharpens the image where the effect is visible. LQ is then made from the sharpened image.

    Source: Real-ESRGAN, which trains on sharpened GT.

    Args:
        weight: Strength of the sharpening.
        radius: Size of the Gaussian kernel in pixels; an even size is increased by 1. The kernel has the sigma that
            OpenCV uses for that size.
        threshold: A pixel is sharpened where it differs from the blurred image by more than this value, on a scale of 0
            to 255.
        gt: Sharpen GT, too (Real-ESRGAN's gt_usm); USM must then be the first degradation of the list.
    """

    prob, vary = 1.0, False

    def __init__(self, *, weight: float = 0.5, radius: int = 50, threshold: float = 10.0, gt: bool = True) -> None:
        check_range("radius", (radius, radius), above=0)
        check_range("threshold", (threshold, threshold), least=0)
        self.weight, self.size, self.threshold, self.gt = weight, radius + 1 - radius % 2, threshold, gt
        self.sigma = 0.3 * ((self.size - 1) * 0.5 - 1) + 0.8

    def reach(self, scale: int) -> int:
        return 2 * (self.size // 2)

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        return self.sharpened(image)

    def sharpened(self, image: Image) -> Image:
        residual = image - gaussian_blur(image, self.sigma, self.size)
        mask = gaussian_blur((np.abs(residual) > self.threshold).astype(np.float32), self.sigma, self.size)
        sharp = np.clip(image + self.weight * residual, 0, 255)
        return (image + mask * (sharp - image)).astype(np.float32)


@functools.cache
def _linear(white: int, gamma: float) -> npt.NDArray[np.float32]:
    """Return the linear light of each value from 0 to ``white``."""
    return ((np.arange(white + 1) / white) ** gamma).astype(np.float32)


def _gaussian_size(sigma: float) -> int:
    return 2 * max(1, int(4 * sigma + 0.5)) + 1


def _duf_blur(sigma: float, size: int) -> filters.BlockBlur:
    return filters.BlockBlur(filters.gaussian_taps(sigma, size), -(size // 2), mirrored=True)


@functools.cache
def _log_duf(size: int, scale: int) -> None:
    log.info(
        "BlurDown: an odd kernel_size, %d, at scale %d makes LQ in DUF's form, which weights for BD do not expect. "
        "Remove kernel_size for BD, or set type: DUFDown to keep this form", size, scale,
    )  # fmt: skip


# --- motion blur along a curved path ------------------------------------------------------------------

POINTS_PER_PIXEL = 4  # sampling density along a path
LONGEST = 255  # the longest allowed path, in pixels


class Path(NamedTuple):
    """The trajectory of a point during one exposure.

    Attributes:
        length: In pixels.
        direction: The angle between the middle of the path and the rows, in radians.
        bends: The angles by which the first and the second half turn. Equal signs give a C, opposite signs an S.
    """

    length: float
    direction: float
    bends: tuple[float, float] = (0.0, 0.0)


class Motion(NamedTuple):
    """A clip's base path, and how much each frame's path deviates from it: ``shake``, from 0 (not at all) to 1."""

    path: Path
    shake: float


def path_kernel(path: Path) -> Kernel:
    """Return the blur kernel of a path: the fraction of the exposure time that it spends on each pixel."""
    count = max(1, math.ceil(POINTS_PER_PIXEL * path.length))
    times = np.linspace(-1, 1, count)
    headings = path.direction + times * np.where(times < 0, *path.bends)
    steps = path.length / count * np.stack((np.sin(headings), np.cos(headings)))  # (2, count): down and right
    points = steps.cumsum(1)
    points -= points.mean(1, keepdims=True)  # centre the kernel, or LQ would be shifted against GT

    reach = math.ceil(np.abs(points).max())
    pixels = np.arange(-reach, reach + 1)
    rows, columns = (1 - np.abs(points[..., None] - pixels)).clip(min=0)  # bilinear weights, (count, side) each
    return np.asarray(rows.T @ columns / count, np.float32)


@DEGRADATIONS.register
class MotionBlur(Stage):
    """Blur of a camera that moves or shakes: a curved path, which changes from frame to frame, in linear light.

    The whole frame has one path. For objects that move by themselves, use ``FrameAverage`` and slow-motion footage.

    Args:
        length: [min, max] length of the path, in pixels of the input image of this degradation.
        bend: Largest angle by which each half of the path turns, in degrees. 0: straight lines.
        shake: [min, max] change of the path from frame to frame; each clip gets one value. 0: all frames have the same
            path, as in a steady pan. 1: each frame has a path of its own.
        gamma: Gamma of the camera: the image is raised to this power, blurred, and converted back; 1: no conversion.
        prob: Probability of applying the degradation.
    """

    vary = False

    def __init__(
        self,
        *,
        length: Sequence[float] = (3, 19),
        bend: float = 60,
        shake: Sequence[float] = (0, 1),
        gamma: float = 2.2,
        prob: float = 1.0,
    ) -> None:
        check_range("bend", (bend, bend), least=0, most=360)
        check_range("gamma", (gamma, gamma), above=0)
        self.length = check_range("length", length, least=0, most=LONGEST)
        self.shake = check_range("shake", shake, least=0, most=1)
        self.bend = math.radians(bend)
        self.gamma = gamma
        self.prob = check_prob(prob)

    def reach(self, scale: int) -> int:
        return math.ceil(self.length[1] / 2)

    def draw(self, rng: Rng) -> Motion:
        return Motion(self._draw_path(rng), rng.uniform(*self.shake))

    def apply(self, image: Image, drawn: Motion, rng: Rng, size: Size) -> Image:
        path = _between(drawn.path, self._draw_path(rng), drawn.shake)
        light = _power(image / np.float32(255), self.gamma)
        return 255 * _power(filtered(light, path_kernel(path)), 1 / self.gamma)

    def _draw_path(self, rng: Rng) -> Path:
        first, second = self.bend * rng.triangular(-1, 0, 1, size=2)  # an exposure is short, so most paths bend little
        return Path(rng.uniform(*self.length), rng.uniform(-math.pi / 2, math.pi / 2), (first, second))


def _between(usual: Path, other: Path, share: float) -> Path:
    """Interpolate from the path ``usual`` towards ``other`` by the fraction ``share``."""
    length = usual.length + share * (other.length - usual.length)
    direction = usual.direction + share * other.direction  # averaging two angles would favour horizontal paths
    first, second = (own + share * (new - own) for own, new in zip(usual.bends, other.bends, strict=True))
    return Path(length, direction, (first, second))


def _power(image: Image, exponent: float) -> Image:
    """Raise to a power, and keep the sign: resized or noisy floats may lie below 0."""
    return np.copysign(np.abs(image) ** np.float32(exponent), image)
