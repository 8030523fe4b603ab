"""Degradations that resize, add noise or compress; their arguments come from the option file."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from vsr.data.checks import check_extra_name, check_prob, check_range, check_shares
from vsr.data.degradations.base import DriftingStage, Image, Rng, Size, Stage, build_stage
from vsr.data.degradations.blur import USM, FrameAverage
from vsr.data.degradations.filters import CV2_MODES, jpeg, poisson_noise, resized
from vsr.data.files.reading import require_rgb
from vsr.registry import DEGRADATIONS

SEED_IN_TRAINING = "expected Noise without seed in training, as all samples would get the same noise. Remove the seed."


@DEGRADATIONS.register
class Resize(Stage):
    """Resize the image to the size of LQ.

    Args:
        mode: Resize method. 'antialiased' is MATLAB's bicubic. 'lanczos' is Pillow's Lanczos, which is also
            antialiased. 'area', 'bilinear' and 'bicubic' are OpenCV's methods; its bilinear and bicubic do not
            antialias. 'random' chooses one of OpenCV's three methods. With a list, one method of the list is chosen at
            random.
        vary: Choose new random values for each frame, instead of once for each clip.
    """

    prob, resizes = 1.0, "lq"

    def __init__(self, *, mode: str | list[str] = "antialiased", vary: bool = False) -> None:
        self.mode, self.vary = mode, vary
        self.modes = list(CV2_MODES) if mode == "random" else [mode] if isinstance(mode, str) else mode
        if not self.modes or not set(self.modes) <= {*CV2_MODES, "antialiased", "lanczos"}:
            raise ValueError(
                f"mode: expected one of antialiased, area, bilinear, bicubic, lanczos, random, got {mode!r}."
            )

    def reach(self, scale: int) -> int:
        return 3 * scale

    def draw(self, rng: Rng) -> str:
        return str(rng.choice(self.modes)) if len(self.modes) > 1 else self.modes[0]

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        return resized(image, size, drawn)


@DEGRADATIONS.register
class RandomResize(DriftingStage):
    """Upscale or downscale the image by a random factor, as Real-ESRGAN does between its blurs.

    Args:
        resize_prob: Relative probabilities of upscaling, downscaling and keeping the size, in this order.
        resize_range: [min, max] resize factor. A factor below 1 downscales, and a factor above 1 upscales.
        relative_to: The size that the factor multiplies. 'input': the size of the input image of this degradation.
            'lq': the size of LQ, as in Real-ESRGAN's second resize.
        modes: Resize methods, of which one is chosen at random: area, bilinear, bicubic.
        prob: Probability of applying the degradation.
        vary: Choose new random values for each frame, instead of once for each clip.
        drift: From frame to frame, the resize factor changes by up to 0.015 x drift. 0 keeps the factor constant in a
            clip; RealBasicVSR uses 1 in its first resize, and 2 in its second resize.
    """

    local, resizes = False, "free"

    def __init__(
        self,
        *,
        resize_prob: Sequence[float] = (0.2, 0.7, 0.1),
        resize_range: Sequence[float] = (0.15, 1.5),
        relative_to: str = "input",
        modes: Sequence[str] = ("area", "bilinear", "bicubic"),
        prob: float = 1.0,
        vary: bool = False,
        drift: float = 0.0,
    ) -> None:
        check_shares("resize_prob", resize_prob, 3, "enlarging, reducing and keeping")
        self.range = check_range("resize_range", resize_range, above=0)
        if not self.range[0] <= 1 <= self.range[1]:
            raise ValueError(
                f"resize_range: expected a range around 1, got {list(resize_range)}. Use resize_prob, too."
            )
        if relative_to not in ("input", "lq"):
            raise ValueError(f"relative_to: expected 'input' or 'lq', got '{relative_to}'.")
        if not modes or not set(modes) <= set(CV2_MODES):
            raise ValueError(f"modes: expected some of {', '.join(CV2_MODES)}, got {list(modes)}.")
        self.shares = np.asarray(resize_prob, np.float64) / sum(resize_prob)
        self.relative_to, self.modes, self.prob, self.vary = relative_to, tuple(modes), check_prob(prob), vary
        super().__init__(drift)

    def draw(self, rng: Rng) -> tuple[float, str]:
        least, most = self.range
        up_down_keep = ((1.0, most), (least, 1.0), (1.0, 1.0))
        low, high = up_down_keep[int(rng.choice(3, p=self.shares))]
        share = rng.random()
        mode = self.modes[int(rng.integers(len(self.modes)))]
        return low + share * (high - low), mode

    def drifted(self, drawn: tuple[float, str], rng: Rng) -> tuple[float, str]:
        return self.drift(drawn[0], 0.015, rng, self.range), drawn[1]

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        factor, mode = drawn
        base = size if self.relative_to == "lq" else image.shape[:2]
        target = max(1, round(factor * base[0])), max(1, round(factor * base[1]))
        return resized(image, target, mode)


@DEGRADATIONS.register
class Noise(DriftingStage):
    """Gaussian or Poisson noise, in colour or grey. Each frame gets new noise, but by default all frames of a clip
    share one noise type and one noise level.

    Args:
        gaussian_noise_prob: Probability of Gaussian noise. Otherwise the noise is Poisson noise.
        noise_range: [min, max] standard deviation (sigma) of Gaussian noise, on a scale of 0 to 255.
        poisson_scale_range: [min, max] factor by which Poisson noise is multiplied.
        gray_noise_prob: Probability of grey noise, which is the same in all channels. The default is 0 if you state
            one kind of noise, as by gaussian_noise_prob: 1.
        prob: Probability of applying the degradation.
        vary: Choose the noise type and level for each frame, instead of once for each clip.
        drift: From frame to frame, the sigma of Gaussian noise changes by up to 0.1 x drift, and the factor of Poisson
            noise by up to 0.005 x drift. 0 keeps the noise level constant in a clip; RealBasicVSR uses 1.
        clip: Clamp the noisy values to the range from black to white. false: LQ is neither clamped nor rounded, as in
            the published results for Gaussian denoising.
        seed: Fixed noise, for test sets only. Every frame gets the noise of numpy.random.seed(seed), as in the tests of
            KAIR and Restormer, which use 0. null: each frame gets its own noise.
        extra: Name of an entry that is added to each sample: a map of the LQ size, filled with the noise level (sigma /
            255 for Gaussian noise, or the factor of Poisson noise). null: no entry is added.
    """

    def __init__(
        self,
        *,
        gaussian_noise_prob: float = 0.5,
        noise_range: Sequence[float] = (1.0, 30.0),
        poisson_scale_range: Sequence[float] = (0.05, 3.0),
        gray_noise_prob: float = 0.4,
        prob: float = 1.0,
        vary: bool = False,
        drift: float = 0.0,
        clip: bool = True,
        seed: int | None = None,
        extra: str | None = None,
    ) -> None:
        if extra is not None and gaussian_noise_prob not in (0, 1):
            raise ValueError(
                f"gaussian_noise_prob: expected 0 or 1 with extra, got {gaussian_noise_prob}: the levels of the two "
                "kinds of noise have different units. Set gaussian_noise_prob: 1."
            )
        self.extra_name = check_extra_name(extra)
        if seed is not None and not (0 <= seed < 2**32 and gaussian_noise_prob == 1):
            raise ValueError(
                f"seed: expected 0 to 2^32 - 1 and gaussian_noise_prob 1, got {seed} and {gaussian_noise_prob}."
            )
        self.clip, self.seed = clip, seed
        self.gaussian = check_prob(gaussian_noise_prob, "gaussian_noise_prob")
        self.sigma = check_range("noise_range", noise_range, least=0)
        self.factor = check_range("poisson_scale_range", poisson_scale_range, least=0)
        self.gray, self.prob, self.vary = check_prob(gray_noise_prob, "gray_noise_prob"), check_prob(prob), vary
        super().__init__(drift)

    def draw(self, rng: Rng) -> tuple[bool, float, bool]:
        gaussian = rng.random() < self.gaussian
        gray = rng.random() < self.gray
        low, high = self.sigma if gaussian else self.factor
        return gaussian, low + rng.random() * (high - low), gray

    def extra_value(self, drawn: tuple[bool, float, bool]) -> float:
        gaussian, strength, _ = drawn
        return strength / 255 if gaussian else strength

    def drifted(self, drawn: tuple[bool, float, bool], rng: Rng) -> tuple[bool, float, bool]:
        gaussian, strength, gray = drawn
        most, within = (0.1, self.sigma) if gaussian else (0.005, self.factor)
        return gaussian, self.drift(strength, most, rng, within), gray

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        gaussian, strength, gray = drawn
        shape = (*image.shape[:2], 1 if gray else image.shape[2])
        if self.seed is not None:
            noise = np.random.RandomState(self.seed).standard_normal(shape).astype(np.float32)
        elif gaussian:
            noise = rng.standard_normal(shape, np.float32)
        else:
            noise = poisson_noise(image, rng, gray=gray)
        noise *= np.float32(strength)
        image = image + noise
        return image.clip(0, 255, out=image) if self.clip else image


@DEGRADATIONS.register
class JPEG(DriftingStage):
    """JPEG compression (4:2:0) of each frame.

    Args:
        jpeg_range: [min, max] quality, 1 to 100.
        prob: Probability of applying the degradation.
        vary: Choose new random values for each frame, instead of once for each clip.
        drift: From frame to frame, the quality changes by up to 3 x drift. 0 keeps the quality constant in a clip;
            RealBasicVSR uses 1.
        extra: Name of an entry that is added to each sample: a map of the LQ size, filled with 1 - quality / 100. null:
            no entry is added.
    """

    needs_rgb = True

    def __init__(
        self,
        *,
        jpeg_range: Sequence[float] = (30, 95),
        prob: float = 1.0,
        vary: bool = False,
        drift: float = 0.0,
        extra: str | None = None,
    ) -> None:
        self.extra_name = check_extra_name(extra)
        self.range = check_range("jpeg_range", jpeg_range, least=1, most=100)
        super().__init__(drift)
        self.prob, self.vary = check_prob(prob), vary

    @property
    def takes_uint8(self) -> bool:  # type: ignore[override]
        return type(self) is JPEG  # a user's subclass expects floats

    def reach(self, scale: int) -> int:
        return 2  # the decoder smooths the subsampled chroma

    def align(self) -> int:
        return 16

    def draw(self, rng: Rng) -> int:
        return round(rng.uniform(*self.range))

    def extra_value(self, drawn: int) -> float:
        return 1 - drawn / 100

    def drifted(self, drawn: int, rng: Rng) -> int:
        return round(self.drift(drawn, 3, rng, self.range))

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        return jpeg(image, drawn)


@DEGRADATIONS.register
class Shuffle(Stage):
    """Apply groups of degradations in random order, as Real-ESRGAN does at its end with resizing and JPEG.

    RealBasicVSR uses VideoCompression instead of JPEG.

    Args:
        groups: Lists of degradations; each list keeps its own order.
        prob: Probability of a random order; otherwise the groups are applied as listed.
        vary: Choose new random values for each frame, instead of once for each clip.
    """

    local, resizes = False, "free"

    def __init__(self, *, groups: Sequence[Sequence[Mapping[str, Any]]], prob: float = 1.0, vary: bool = False) -> None:
        if len(groups) < 2 or not all(groups):
            raise ValueError(f"groups: expected two lists of degradations or more, got {len(groups)}.")
        self.groups: list[list[Stage]] = [[build_stage(stage) for stage in group] for group in groups]
        stages = [stage for group in self.groups for stage in group]
        self.of_clip = any(stage.of_clip for stage in stages)
        self.of_lines = any(stage.of_lines for stage in stages)
        self.clip = all(stage.clip for stage in stages)
        self.seed = next((stage.seed for stage in stages if stage.seed is not None), None)
        for stage in stages:
            if isinstance(stage, FrameAverage | USM | Shuffle) or (vary and stage.of_clip):
                raise ValueError(f"groups: expected degradations of single frames, got {type(stage).__name__}.")
        self.shuffle, self.vary, self.prob = check_prob(prob), vary, 1.0

    def draw(self, rng: Rng) -> list[tuple[Stage, Any]]:
        """Return the degradations to apply, in order, each with its parameters."""
        shuffled = rng.random() < self.shuffle
        order = rng.permutation(len(self.groups))
        drawn = [[(stage, rng.random() < stage.prob, stage.draw(rng)) for stage in group] for group in self.groups]
        groups = [drawn[i] for i in order] if shuffled else drawn
        return [(stage, value) for group in groups for stage, acts, value in group if acts]

    def apply(self, image: Image, drawn: Any, rng: Rng, size: Size) -> Image:
        return self.apply_all([image], drawn, [rng], size)[0]

    def apply_all(self, images: list[Image], drawn: Any, rngs: Sequence[Rng], size: Size) -> list[Image]:
        for stage, value in drawn:
            images = stage.apply_all(stage.taken(images), value, rngs, size)
        return images


def extra_names(stages: Sequence[Stage]) -> list[str]:
    """Return the names of the entries that degradations add to samples. Raise ValueError if a name occurs twice."""
    names = [stage.extra_name for stage in ungrouped(stages) if stage.extra_name]
    if twice := [name for name in names if names.count(name) > 1]:
        raise ValueError(f"extra: expected another name in each degradation, got '{twice[0]}' twice. Rename one.")
    return names


def check_colours(stages: Sequence[Stage], option: str) -> None:
    """Raise ValueError if a degradation needs RGB, but the data set being built keeps the bands of its files."""
    for stage in ungrouped(stages):
        if stage.needs_rgb:
            require_rgb(option, type(stage).__name__)


def ungrouped(stages: Sequence[Stage]) -> list[Stage]:
    """Return the degradations with each ``Shuffle`` replaced by the degradations of its groups."""
    found: list[Stage] = []
    for stage in stages:
        found += [part for group in stage.groups for part in group] if isinstance(stage, Shuffle) else [stage]
    return found
