"""Estimate the disk space and the time of ``vsr data align`` from the headers of its files."""

import logging
import math
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from vsr.data.files.roots import Clip
from vsr.data.files.video_cache import BYTES_A_PIXEL
from vsr.data.inspect.pairing.faults import SMALLEST
from vsr.media.images import image_size
from vsr.media.reader import read_header
from vsr.tools.prepare.align.settings import Settings, default_scale
from vsr.tools.prepare.estimates import no_room
from vsr.utils.disk_space import free_bytes, lack_of_files
from vsr.utils.progress import duration_text, size_text

log = logging.getLogger(__name__)

USUAL_SHOT = 100  # frames; the cuts are not known yet
SECONDS_A_PAIR, SECONDS_A_MEGAPIXEL = 0.05, 0.2  # of processor time on one core: for each pair, and for its GT
MOST_ENLARGED = 8  # times by which --scale may enlarge GT
HOPELESS = 3  # times the free space from which a job is refused; cartoons take a third of the estimate
_ADVICE = "--most 30 writes only the first 30 frames of each shot"


@dataclass(frozen=True)
class Forecast:
    pairs: int
    bytes: int
    core_seconds: float

    def report(self, output: Path) -> None:
        """Log the forecast; raise OSError if a new job cannot fit on the disk."""
        free = free_bytes(output)
        is_new = not (output / "gt").exists()  # a stopped job has written an unknown part
        if is_new and self.bytes > HOPELESS * free:
            raise no_room(output, self.bytes, free, f"Choose another disk; or {_ADVICE}", " of pairs")
        log.info(
            "up to %d pairs: about %s on the disk, and %s of processor time",
            self.pairs, size_text(self.bytes), duration_text(self.core_seconds),
        )  # fmt: skip
        if is_new and self.bytes > free:
            log.warning("%s: only %s are free. %s", output, size_text(free), _ADVICE)
        elif is_new and (lack := lack_of_files(output, 2 * self.pairs)):
            log.warning("%s: each pair takes two files, but %s. %s", output, lack, _ADVICE)
        elif is_new and self.core_seconds > 3600:
            log.info("%s", _ADVICE)


def forecast(clips: Iterable[tuple[Clip, Clip]], settings: Settings) -> Forecast:
    """Return the forecast for pairs of clips (LQ, GT); raise ValueError if one cannot be read or is too small."""
    pairs = size = seconds = 0.0
    for lq, gt in clips:
        frames, (height, width) = _frames_and_size(lq)
        if min(height, width) < SMALLEST:
            raise ValueError(f"{lq.folder}: expected {SMALLEST} pixels a side or more, got {height}x{width}.")
        gt_pixels = math.prod(_frames_and_size(gt)[1])
        zoom = math.sqrt(gt_pixels / (height * width))
        scale = settings.scale or default_scale(zoom)
        if scale > MOST_ENLARGED * max(1, zoom):
            raise ValueError(
                f"--scale: expected a factor near {zoom:.1f}, the size of GT over that of LQ, got {scale}. It is no "
                "height: lower it, or leave it out."
            )
        written = float(frames)
        if settings.most and not settings.photos:
            written = min(frames, settings.most * math.ceil(frames / USUAL_SHOT))
        pairs += written
        size += written * height * width * (1 + scale**2) * BYTES_A_PIXEL
        seconds += written * (SECONDS_A_PAIR + SECONDS_A_MEGAPIXEL * gt_pixels / 1e6)
    return Forecast(int(pairs), int(size), seconds)


def _frames_and_size(clip: Clip) -> tuple[int, tuple[int, int]]:
    if clip.is_video:
        header = read_header(clip.folder)
        return header.estimated, (header.height, header.width)
    return len(clip.files), image_size(clip.path(0), most_bits=16)
