"""Motion blur: each point of the picture moves along a curved path while the shutter is open."""

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from vsr.data.checks import check_prob, check_range
from vsr.data.degradations.base import Image, Rng, Size, Stage
from vsr.data.degradations.filters import filtered
from vsr.data.degradations.kernels import Kernel
from vsr.registry import DEGRADATIONS

POINTS_PER_PIXEL = 4  # of a path
LONGEST = 255  # pixels


class Path(NamedTuple):
    """The way of a point during one exposure.

    Attributes:
        length: In pixels.
        direction: The angle between the middle of the path and the rows, in radians.
        bends: The angles by which the first and the second half turn. Equal signs give a C, and others an S.
    """

    length: float
    direction: float
    bends: tuple[float, float] = (0.0, 0.0)


class Motion(NamedTuple):
    """The usual path of a clip, and how far its frames depart from it: from 0 (not at all) to 1."""

    path: Path
    shake: float


def path_kernel(path: Path) -> Kernel:
    """Return the share of the exposure that a path spends on each pixel."""
    count = max(1, math.ceil(POINTS_PER_PIXEL * path.length))
    times = np.linspace(-1, 1, count)
    headings = path.direction + times * np.where(times < 0, *path.bends)
    steps = path.length / count * np.stack((np.sin(headings), np.cos(headings)))  # (2, count): down and right
    points = steps.cumsum(1)
    points -= points.mean(1, keepdims=True)  # or LQ would be shifted against GT, by a distance that it does not show

    reach = math.ceil(np.abs(points).max())
    pixels = np.arange(-reach, reach + 1)
    rows, columns = (1 - np.abs(points[..., None] - pixels)).clip(min=0)  # bilinear weights, (count, side) each
    return np.asarray(rows.T @ columns / count, np.float32)


@DEGRADATIONS.register
class MotionBlur(Stage):
    """Blur of a camera that moves or shakes: a curved path, which changes from frame to frame, in linear light.

    The whole frame has one path. For objects that move by themselves, take ``FrameAverage`` and slow-motion footage.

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
    """Return the usual path, changed towards another one by this share."""
    length = usual.length + share * (other.length - usual.length)
    direction = usual.direction + share * other.direction  # a mean of two angles would favour the rows
    first, second = (own + share * (new - own) for own, new in zip(usual.bends, other.bends, strict=True))
    return Path(length, direction, (first, second))


def _power(image: Image, exponent: float) -> Image:
    """Raise to a power, and keep the sign: resized or noisy floats may lie below 0."""
    return np.copysign(np.abs(image) ** np.float32(exponent), image)
