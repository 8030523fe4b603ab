"""Define the base classes of degradations, and build a degradation from its options."""

import functools
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, TypeAlias

import cv2
import numpy as np
import numpy.typing as npt

from vsr.config.doubtful import advice_on_noise, check_units, doubts_about, of_noise_alone
from vsr.registry import DEGRADATIONS

log = logging.getLogger(__name__)


Image: TypeAlias = npt.NDArray[np.float32]  # (h, w, c), 0 to 255; RGB, or any channels with color: bands
Size: TypeAlias = tuple[int, int]  # (height, width)
Rng: TypeAlias = np.random.Generator


def as_floats(image: npt.NDArray[Any]) -> Image:
    """Convert an image that has stayed uint8; see ``Stage.takes_uint8``."""
    return np.ascontiguousarray(image, np.float32) if image.dtype == np.uint8 else image


class Stage:
    """One degradation between the scene and the file.

    ``draw`` picks the random parameters that are constant in a clip (kernel, quality, strength). ``apply`` processes
    one frame, and draws the values that change in each frame (noise).

    Attributes:
        prob: Probability of applying the degradation, per clip or, with ``vary``, per frame.
        vary: Draw new parameters for every frame.
        local: Degrading a crop gives the same result as cropping the degraded frame, up to rounding and noise.
        resizes: The output has the size of LQ ('lq'), any size ('free'), or the size of the input ('').
        of_clip: The output for a frame depends on neighbouring frames.
        of_lines: The degradation treats rows and columns differently, so its result must not be transposed.
        needs_rgb: The degradation is refused with color: bands.
        takes_uint8: uint8 input is not converted to float. ``apply`` must not modify it, and must return uint8.
        clip: Whether LQ is clipped. False: LQ is float32, neither clipped to black and white nor rounded.
        seed: A fixed seed. With it, the degradation does the same to every frame, which only suits tests.
        extra_name: The name of a further entry of the samples: a map of LQ's size, filled with ``extra_value``.
    """

    prob: float
    vary: bool
    local: bool = True
    resizes: str = ""
    of_clip: bool = False
    of_lines: bool = False
    needs_rgb: bool = False
    takes_uint8: bool = False
    clip: bool = True
    seed: int | None = None
    extra_name: str | None = None

    def reach(self, scale: int) -> int:
        """Return the radius of the receptive field in pixels of the input."""
        return 0

    def align(self) -> int:
        """Return the side of the blocks into which the degradation divides an image, in pixels of its input."""
        return 1

    def draw(self, rng: Rng) -> Any:
        return None

    def taken(self, images: list[Image]) -> list[Image]:
        """Return images, which may be uint8, in a type that this degradation takes."""
        return images if self.takes_uint8 else [as_floats(image) for image in images]

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        """Return the degraded image.

        Args:
            image: (h, w, c); may be overwritten.
            drawn: Returned by ``draw``.
            rng: The random generator for values that are new in each frame.
            size: Size of the final LQ image.
        """
        raise NotImplementedError

    def extra_value(self, drawn: Any) -> float:
        """Return the value for the ``extra`` map, such as the drawn sigma. Frames that skip the degradation get 0."""
        raise NotImplementedError

    def drifted(self, drawn: Any, rng: Rng) -> Any:
        """Return the parameters for the next frame of a clip, after ``drawn``."""
        return drawn

    def apply_all(self, images: list[Image], drawn: Any, rngs: Sequence[Rng], size: Size) -> list[Image]:
        """Return the degraded frames of a clip; arguments as in ``apply``, with one ``rng`` per frame."""
        for i, rng in enumerate(rngs):
            drawn = self.drifted(drawn, rng) if i else drawn
            images[i] = self.apply(images[i], drawn, rng, size)
        return images


class ClipStage(Stage):
    """A degradation that needs all frames of a clip at once, resized to the size of the first."""

    vary, local, of_clip = False, False, True

    def apply_clip(self, images: list[Image], drawn: Any, size: Size) -> list[Image]:
        raise NotImplementedError

    def apply_all(self, images: list[Image], drawn: Any, rngs: Sequence[Rng], size: Size) -> list[Image]:
        height, width = images[0].shape[:2]
        for i, image in enumerate(images):  # earlier degradations may give each frame a different size
            if image.shape[:2] != (height, width):
                images[i] = np.asarray(cv2.resize(image, (width, height), interpolation=cv2.INTER_CUBIC), np.float32)
        return self.apply_clip(images, drawn, size)


class Drift:
    """A random walk of a parameter from frame to frame, as in RealBasicVSR.

    Args:
        share: Step size relative to the published one; 0: constant.
    """

    def __init__(self, share: float) -> None:
        if not 0 <= share < np.inf:
            raise ValueError(f"drift: expected 0 or more, got {share}.")
        self.share = share

    def __bool__(self) -> bool:
        return self.share > 0

    def __call__(self, value: float, most: float, rng: Rng, within: tuple[float, float]) -> float:
        """Add a random step of at most ``most * share`` in either direction, and clip the value to ``within``."""
        if not self.share:  # draw nothing
            return value
        return float(np.clip(value + self.share * rng.uniform(-most, most), *within))


class DriftingStage(Stage):
    """A degradation whose parameters may change from frame to frame; ``drift`` as for ``Drift``."""

    def __init__(self, drift: float) -> None:
        self.drift = Drift(drift)
        self.of_clip = bool(self.drift)


def build_stage(option: Mapping[str, Any]) -> Stage:
    """Build ``{"type": name, **arguments}``; raise ValueError if the type or an argument is wrong."""
    try:
        stage: Stage = DEGRADATIONS.build({**option, **of_noise_alone(option)})
    except ValueError as error:
        if advice := advice_on_noise(option):
            raise ValueError(f"{error}{advice}") from error
        raise
    return stage


def check_stages(options: Iterable[Any], color: str, is_deep: Callable[[], bool]) -> None:
    """Check degradations that a program passes as dicts, and log the same advice as for an option file."""
    for option in options:
        if isinstance(option, Mapping):
            check_units(option, color, is_deep)
            for doubt in doubts_about(option):
                _log_once(doubt)


@functools.cache
def _log_once(doubt: str) -> None:
    log.info("degradations: %s", doubt)
