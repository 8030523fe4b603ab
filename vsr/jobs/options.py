"""The options of a job that concern its files; ``vsr.inference.Settings`` has those for running the network."""

import logging
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Any

import numpy as np
from torch import Tensor

from vsr.interfaces import Array, spec_of
from vsr.media.array_settings import ArraySettings, array_settings_of, check_values, range_text
from vsr.media.arrays import Axes
from vsr.media.photo_files import QUALITY

log = logging.getLogger(__name__)

LOOKS_LIKE_A_HEIGHT = 100  # an outscale of at least this was probably meant as a height

ALPHA_MODES = ("network", "bicubic")
RATE = 25.0  # default frame rate of a video that is made from pictures
LOWEST_RATE = 0.001
HIGHEST_RATE = 1000  # Matroska stores times in milliseconds


@dataclass(frozen=True)
class Size:
    """The output size that the user asks for. If no field is set, the network's output keeps its size.

    Args:
        outscale: Size of the result / size of the source.
        height, width: The size in pixels. The aspect ratio is kept: with both, the picture is fitted into that box.

    Raises:
        ValueError: A value is not above 0, or ``outscale`` is combined with a side.
    """

    outscale: float | None = None
    height: int | None = None
    width: int | None = None

    def __post_init__(self) -> None:
        if self.outscale is not None and not 0 < self.outscale < float("inf"):
            raise ValueError(f"outscale: expected a number above 0, got {self.outscale}.")
        for name, side in (("height", self.height), ("width", self.width)):
            if side is not None and not (isinstance(side, int) and side > 0):
                raise ValueError(f"{name}: expected a number of pixels above 0, got {side}.")
            if side is not None and self.outscale is not None:
                raise ValueError(f"{name}: expected it or outscale, got both. Remove one.")

    @property
    def pixel_aspect(self) -> Fraction | None:
        """The pixel aspect ratio of the result: 1 if a side is given, else None, which keeps the source's ratio."""
        return Fraction(1) if self.height or self.width else None

    def of_result(
        self, height: int, width: int, scale: float, *, pixel_aspect: Fraction = Fraction(1), step: int = 1
    ) -> tuple[int, int]:
        """Return the height and width of the result of a source with these sides.

        Args:
            scale: The scale of the network.
            pixel_aspect: Width / height of a pixel of the source.
            step: The side that is computed from the given side is rounded to a multiple of this.
        """
        shape = width * pixel_aspect / height

        def rounded(side: Fraction, most: int | None) -> int:
            nearest = max(step, round(side / step) * step)
            return min(nearest, most or nearest)

        is_too_wide = self.height and self.width and self.height * shape > self.width
        if self.height and not is_too_wide:
            return self.height, rounded(self.height * shape, self.width)
        if self.width:
            return rounded(self.width / shape, self.height), self.width
        factor = self.outscale or scale
        return max(1, round(height * factor)), max(1, round(width * factor))

    def smaller_advice(self) -> str:
        """Return a sentence on how to get a smaller result."""
        if self.outscale is not None and self.outscale >= LOOKS_LIKE_A_HEIGHT:
            return f"--outscale is a factor; for a height of {self.outscale:g} pixels use --height {self.outscale:g}"
        return "Choose a smaller size with --outscale, --height or --width"


@dataclass(frozen=True, kw_only=True)
class FileOptions:
    """Options of a job; each kind of result uses those that apply to it.

    Args:
        outscale, height, width: See ``Size``.
        start, duration: The start and length of an excerpt of a video or of frames, in seconds.
        hdr, deinterlace: Options for reading videos; see ``VideoSource``.
        codec, crf, pix_fmt, lossless: Options for writing videos; see ``plan_output``.
        fps: The frame rate of pictures that become a video.
        alpha: The treatment of a photo's alpha channel; see ``restore_photo``.
        quality: The quality of JPEG and WebP, 1 to 100.
        overwrite: See ``ResultFolder``.
        keep: Continue even if a network's code was edited since its training, or since the job began.
        compare: Write a page that compares the results with bicubic upscaling. A video also gets a side-by-side video.
        weights: The name of the network's weights, for advice.
        bands, range, lq_range, axes, clip: Override the network's ``ArraySettings``.
        frames_ahead, frame_interval: Override the values with which a prediction network was trained.
        extra: The extra inputs of the networks by name: each a folder, a video, a picture, an array or a number.

    Raises:
        ValueError: A size, a time or ``alpha`` is invalid.
    """

    outscale: float | None = None
    height: int | None = None
    width: int | None = None
    start: float | None = None
    duration: float | None = None
    hdr: str = "bt709"
    deinterlace: str = "auto"
    codec: str | None = None
    crf: int | None = None
    pix_fmt: str | None = None
    lossless: bool = False
    fps: float | None = None
    alpha: str = "network"
    quality: int = QUALITY
    overwrite: bool = False
    keep: bool = False
    compare: bool = False
    weights: str | Path | None = None
    bands: bool = False
    range: Sequence[float] | None = None
    lq_range: Sequence[float] | None = None
    axes: Axes | None = None
    clip: bool = False
    frames_ahead: int | None = None
    frame_interval: int | None = None
    extra: Mapping[str, str | Path | float] | None = None

    def __post_init__(self) -> None:
        Size(self.outscale, self.height, self.width)  # raises ValueError for an invalid size
        if self.start is not None and not 0 <= self.start < math.inf:
            raise ValueError(f"start: expected 0 or more seconds, got {self.start}.")
        if self.duration is not None and not 0 < self.duration < math.inf:
            raise ValueError(f"duration: expected more than 0 seconds, got {self.duration}.")
        if self.fps is not None and not LOWEST_RATE <= self.fps <= HIGHEST_RATE:
            raise ValueError(f"fps: expected a number from {LOWEST_RATE} to {HIGHEST_RATE}, got {self.fps}.")
        if self.alpha not in ALPHA_MODES:
            raise ValueError(f"alpha: expected network or bicubic, got {self.alpha!r}.")

    @property
    def size(self) -> Size:
        return Size(self.outscale, self.height, self.width)

    @property
    def is_excerpt(self) -> bool:
        return bool(self.start or self.duration)

    @property
    def rate(self) -> float:
        """Frames per second of a folder of pictures."""
        return self.fps or RATE

    def array_settings(self, networks: Sequence[object]) -> ArraySettings:
        """Return how a chain of networks reads and writes arrays: as they were trained, unless the options differ."""
        known = [settings for settings in map(array_settings_of, networks) if settings != ArraySettings()]
        first, last = array_settings_of(networks[0]), (known or [ArraySettings()])[-1]
        lq_range = first.lq_range
        if lq_range is None and first.range != last.range:
            lq_range = first.range
        return ArraySettings(
            bands=self.bands or first.bands or stated_bands(networks[0]) not in (None, 1, 3),
            range=_floats(self.range) or _floats(last.range),
            lq_range=_floats(self.lq_range) or _floats(lq_range),
            axes=self.axes or first.axes,
            clip=self.clip or first.clip,
            unbounded=first.unbounded,
            floats=last.floats,
            show_bands=last.show_bands,
        )

    def log_other_ranges(self, networks: Sequence[object]) -> None:
        """Log each option that overrides the value range with which the networks were trained."""
        trained, used = FileOptions().array_settings(networks), self.array_settings(networks)
        changes = {
            "--range": (trained.range, used.range),
            "--lq-range": (trained.input_rules.range, used.input_rules.range) if self.lq_range else (None, None),
        }
        for flag, (then, now) in changes.items():
            if then is not None and then != now:
                log.info(
                    "%s: %s replaces the range of the training, %s. That suits the same data in other units; for "
                    "outliers keep the range, and use --clip",
                    flag, range_text(now), range_text(then),
                )  # fmt: skip

    def encoding(self, height: int, width: int) -> dict[str, Any]:
        """Return the arguments of ``plan_output`` for frames of this size."""
        return {
            "size": (width, height),
            "pixel_aspect": self.size.pixel_aspect,
            "codec": self.codec,
            "crf": self.crf,
            "pix_fmt": self.pix_fmt,
            "lossless": self.lossless,
        }


def stated_bands(network: object) -> int | None:
    """Return the channels of a picture that a network takes; None if it does not state them reliably."""
    spec = spec_of(network)
    follows_interface = isinstance(getattr(network, "kind", None), str)  # else the attribute may mean something else
    # Extra inputs may be counted among the channels.
    if not spec.channels or not follows_interface or spec.extra_inputs:
        return None
    return spec.channels // 2 if spec.is_stereo else spec.channels


def _floats(ends: Sequence[float] | None) -> tuple[float, ...] | None:
    return None if ends is None else tuple(map(float, ends))


def check_units(
    pictures: Iterable[Array],
    name: str | Path,
    options: FileOptions,
    networks: Sequence[object],
    dtype: np.dtype[Any] | None = None,
) -> None:
    """Raise ValueError if an input's values are far from the training range, unless the user states a range.

    For ``pictures`` and ``dtype`` see ``check_values``.
    """
    is_stated = options.lq_range or (options.range and FileOptions().array_settings(networks).lq_range is None)
    if not is_stated:
        noise = getattr(networks[0], "noise", None)
        weakest = float(noise.min()) if isinstance(noise, Tensor) else 0
        check_values(pictures, name, options.array_settings(networks).input_rules, dtype, noise=weakest)
