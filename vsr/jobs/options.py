"""The options of a job that concern its files; ``vsr.inference.Settings`` has those for running the network."""

import math
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vsr.jobs.sizes import Size
from vsr.media.photo_files import QUALITY

ALPHA_MODES = ("network", "bicubic")
RATE = 25.0  # frames a second of a video that is made of pictures
LOWEST_RATE = 0.001
HIGHEST_RATE = 1000  # Matroska stores times in milliseconds


@dataclass(frozen=True, kw_only=True)
class FileOptions:
    """Options of a job; each kind of result uses those that apply to it.

    Args:
        outscale, height, width: See ``Size``.
        start, duration: Of an excerpt of a video or of frames, in seconds.
        hdr, deinterlace: Of videos, see ``VideoSource``.
        codec, crf, pix_fmt, lossless: Of videos, see ``plan_output``.
        fps: Of pictures that become a video.
        alpha: Of photos, see ``restore_photo``.
        quality: Of JPEG and WebP, 1 to 100.
        overwrite: See ``ResultFolder``.
        compare: Write a page that compares the results with bicubic enlargement, and of a video a second video.
        weights: The name of the network's weights, for advice.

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
    compare: bool = False
    weights: str | Path | None = None

    def __post_init__(self) -> None:
        Size(self.outscale, self.height, self.width)  # checks them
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
