"""A stage of ``degradations``."""

from collections.abc import Sequence

import numpy as np

from vsr.data.degradations.base import Image, Rng, Size, Stage
from vsr.registry import DEGRADATIONS


@DEGRADATIONS.register
class Gamma(Stage):
    """Change the brightness by a random exponent.

    Args:
        gamma: [min, max] exponent; above 1 the image becomes darker.
        prob: How probable the stage is.
        vary: Draw anew for every frame, not for a clip.
    """

    def __init__(self, *, gamma: Sequence[float], prob: float = 1.0, vary: bool = False) -> None:
        self.gamma, self.prob, self.vary = gamma, prob, vary

    def draw(self, rng: Rng) -> float:
        return float(rng.uniform(*self.gamma))

    def apply(self, image: Image, drawn: float, rng: Rng, size: Size) -> Image:
        return 255 * np.power(image.clip(0, 255) / 255, np.float32(drawn))
