"""Degradations of archive material: interlacing, telecine and magnetic tape.

Use them after ``Resize``, where the picture has its original size.
"""

import math
from collections.abc import Sequence
from typing import Any, Literal, NamedTuple

import cv2
import numpy as np

from vsr.data.checks import check_prob, check_range
from vsr.data.degradations.base import ClipStage, Image, Rng, Size, Stage
from vsr.registry import DEGRADATIONS

Method = Literal["weave", "double", "blend"]
METHODS: tuple[Method, ...] = ("weave", "double", "blend")


@DEGRADATIONS.register
class Interlace(ClipStage):
    """Interlaced video with the artefacts of a bad deinterlacer.

    The second field comes from the next frame. The last frame of a clip takes it from the previous frame.

    Args:
        method: Deinterlacing methods; one method is chosen at random for each clip. 'weave' does not deinterlace, so
            moving edges show combing. 'double' repeats the lines of one field. 'blend' averages both fields, so moving
            objects appear twice.
        prob: Probability of applying the degradation.
    """

    of_lines = True

    def __init__(self, *, method: Sequence[Method] = METHODS, prob: float = 1.0) -> None:
        if not method or not set(method) <= set(METHODS):
            raise ValueError(f"method: expected some of {', '.join(METHODS)}, got {list(method)}.")
        self.methods, self.prob = tuple(method), check_prob(prob)

    def draw(self, rng: Rng) -> tuple[str, int]:
        """Return the method and the first field; 0: the even lines."""
        return self.methods[int(rng.integers(len(self.methods)))], int(rng.integers(2))

    def apply_clip(self, images: list[Image], drawn: tuple[str, int], size: Size) -> list[Image]:
        method, first = drawn
        last = len(images) - 1
        others = [images[i + 1] if i < last else images[max(0, i - 1)] for i in range(len(images))]
        if method == "double":
            return [_whole(image, first) for image in images]
        if method == "blend":
            pairs = zip(images, others, strict=True)
            return [np.float32(0.5) * (_whole(image, first) + _whole(other, 1 - first)) for image, other in pairs]
        return [woven(image, other, first) for image, other in zip(images, others, strict=True)]


@DEGRADATIONS.register
class Telecine(ClipStage):
    """Telecine: simulates film or animation that was converted to the frame rate of video, by 3:2 pulldown or by
    repeating frames.

    Pulldown drops one of every five frames, and spreads the other four over five. Two of these five mix the lines of
    two frames. The clip keeps its length and GT is unchanged, so LQ can be up to one frame away from GT.

    Args:
        pulldown_prob: Probability of 3:2 pulldown. Otherwise frames are repeated.
        repeat_every: [min, max] of n, where every n-th frame repeats the previous frame. With n = 2, every frame that
            is shown appears twice.
        prob: Probability of applying the degradation.
    """

    of_lines = True

    def __init__(
        self, *, pulldown_prob: float = 0.5, repeat_every: Sequence[float] = (2, 12), prob: float = 1.0
    ) -> None:
        self.pulldown = check_prob(pulldown_prob, "pulldown_prob")
        self.every = check_range("repeat_every", repeat_every, least=2)
        self.prob = check_prob(prob)

    def draw(self, rng: Rng) -> tuple[int, int]:
        """Return the length of the pattern, 0 for the pulldown, and the clip's position in it."""
        every = 0 if rng.random() < self.pulldown else round(rng.uniform(*self.every))
        return every, int(rng.integers(every or 5))

    def apply_clip(self, images: list[Image], drawn: tuple[int, int], size: Size) -> list[Image]:
        every, begin = drawn
        last = len(images) - 1
        if every:
            return [
                images[i - 1].copy() if i and (i + begin) % every == every - 1 else images[i] for i in range(last + 1)
            ]
        # Film frames A B C D are frames 0 1 3 4 of each five; the video shows AA BB BC CD DD.
        out = []
        for i in range(last + 1):
            place = (i + begin) % 5
            top, bottom = ((0, 0), (1, 1), (1, 3), (3, 4), (4, 4))[place]
            first, second = (images[min(max(i - place + film, 0), last)] for film in (top, bottom))
            out.append(woven(first, second, 0))
        return out


def woven(first: Image, second: Image, start: int) -> Image:
    """Return a frame with lines ``start``, ``start`` + 2 ... from one image and the others from another."""
    frame = second.copy()
    frame[start::2] = first[start::2]
    return frame


def _whole(image: Image, start: int) -> Image:
    """Deinterlace by line doubling: keep the lines ``start``, ``start`` + 2 ..., and copy them over the other field."""
    lines = np.arange(len(image))
    lines += (lines + start) % 2 * (1 if start else -1)
    return image[lines.clip(0, len(image) - 1)]


class Tape(NamedTuple):
    """Properties that stay constant in a recording; for units see ``AnalogTape``."""

    luma_blur: float
    chroma_blur: float
    shift: tuple[float, float]  # the chroma shift: (right, down)
    noise: float
    jitter: float
    dropouts: float


@DEGRADATIONS.register
class AnalogTape(Stage):
    """Analogue video tape (VHS): colour bleeding and shift, noise along lines, jitter and dropouts.

    The ranges are those of VHS at 720 x 576 or 720 x 480. The strengths are constant in a clip. The noise, the jitter
    and the dropouts are new in each frame.

    Args:
        luma_blur: [min, max] standard deviation of the horizontal blur of brightness (luma), in pixels.
        chroma_blur: [min, max] standard deviation of the horizontal blur of colour (chroma), in pixels.
        chroma_shift: [min, max] shift of colour to the right, in pixels. Colour also shifts down, by up to half of that
            distance.
        noise: [min, max] standard deviation of the noise, on a scale of 0 to 255.
        jitter: [min, max] standard deviation of the horizontal displacement of lines, in pixels.
        dropouts: [min, max] mean number of dropouts (horizontal streaks) per 100 lines.
        prob: Probability of applying the degradation.
        vary: Choose new random values for each frame, instead of once for each clip.
    """

    local, of_lines, needs_rgb = False, True, True

    def __init__(
        self,
        *,
        luma_blur: Sequence[float] = (0.6, 1.6),
        chroma_blur: Sequence[float] = (3, 9),
        chroma_shift: Sequence[float] = (-4, 6),
        noise: Sequence[float] = (2, 10),
        jitter: Sequence[float] = (0.1, 0.8),
        dropouts: Sequence[float] = (0, 0.6),
        prob: float = 1.0,
        vary: bool = False,
    ) -> None:
        self.luma_blur = check_range("luma_blur", luma_blur, above=0)
        self.chroma_blur = check_range("chroma_blur", chroma_blur, above=0)
        self.shift = check_range("chroma_shift", chroma_shift)
        self.noise = check_range("noise", noise, least=0)
        self.jitter = check_range("jitter", jitter, least=0)
        self.dropouts = check_range("dropouts", dropouts, least=0)
        self.prob, self.vary = check_prob(prob), vary

    def draw(self, rng: Rng) -> Tape:
        right = rng.uniform(*self.shift)
        return Tape(
            luma_blur=rng.uniform(*self.luma_blur),
            chroma_blur=rng.uniform(*self.chroma_blur),
            shift=(right, rng.uniform(0, 0.5) * abs(right)),
            noise=rng.uniform(*self.noise),
            jitter=rng.uniform(*self.jitter),
            dropouts=rng.uniform(*self.dropouts),
        )

    def apply(self, image: Image, drawn: Tape, rng: Rng, size: Size) -> Image:
        height, width = image.shape[:2]
        # Neighbouring lines shift together, and each line adds a small shift of its own.
        wander = _along(rng.standard_normal((1, height), np.float32), 4)[0]
        starts = drawn.jitter * (0.9 * wander + 0.45 * rng.standard_normal(height, np.float32))
        columns = np.arange(width, dtype=np.float32) + starts[:, None]
        rows = np.repeat(np.arange(height, dtype=np.float32)[:, None], width, 1)
        ycc = cv2.cvtColor(np.asarray(image / 255, np.float32), cv2.COLOR_RGB2YCrCb) * 255
        luma = cv2.remap(ycc[..., 0], columns, rows, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)
        right, down = drawn.shift
        colour = cv2.remap(
            ycc[..., 1:], columns - np.float32(right), rows - np.float32(down), cv2.INTER_LINEAR,
            borderMode=cv2.BORDER_REPLICATE,
        )  # fmt: skip
        luma = cv2.GaussianBlur(luma, (0, 1), drawn.luma_blur, borderType=cv2.BORDER_REPLICATE)
        colour = cv2.GaussianBlur(colour, (0, 3), drawn.chroma_blur, sigmaY=0.8, borderType=cv2.BORDER_REPLICATE)
        luma += drawn.noise * (
            0.9 * _along(rng.standard_normal((height, width), np.float32), 1.2)
            + 0.4 * rng.standard_normal((height, 1), np.float32)
        )
        for channel in range(2):  # chroma noise forms streaks a few lines high
            streaks = _along(_along(rng.standard_normal((width, height), np.float32), 1).T, 6)
            colour[..., channel] += 0.6 * drawn.noise * streaks
        _drop_out(luma, colour, drawn.dropouts, rng)
        ycc = np.dstack((luma, colour)) / 255
        return np.asarray(cv2.cvtColor(ycc, cv2.COLOR_YCrCb2RGB) * 255, np.float32).clip(0, 255)


def _along(noise: Any, sigma: float) -> Any:
    """Blur white noise along its rows, and rescale it so that its standard deviation stays 1."""
    blurred = cv2.GaussianBlur(noise, (0, 1), sigma, borderType=cv2.BORDER_REFLECT_101)
    return blurred * math.sqrt(2 * math.sqrt(math.pi) * sigma)


def _drop_out(luma: Any, colour: Any, density: float, rng: Rng) -> None:
    """Draw colourless streaks into a frame, mostly bright ones, which fade to the right."""
    height, width = luma.shape
    for _ in range(rng.poisson(density * height / 100)):
        row, start, length = int(rng.integers(height)), int(rng.integers(-40, width)), int(rng.integers(10, 160))
        left, end = max(0, start), min(width, start + length)
        if end <= left:
            continue
        strength = np.linspace(1, 0.2, length, dtype=np.float32)[left - start : end - start]
        value = 235 if rng.random() < 0.8 else 16
        for line, share in ((row, 1.0), (row + 1, 0.5)):
            if line < height:
                luma[line, left:end] += share * strength * (value - luma[line, left:end])
                colour[line, left:end] += (share * strength)[:, None] * (127.5 - colour[line, left:end])
