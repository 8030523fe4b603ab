"""Measure a denoised clip, and keep results in files so that a stopped benchmark continues."""

import json
import resource
from collections.abc import Callable
from pathlib import Path
from statistics import fmean
from typing import Any, TypedDict

import cv2
import numpy as np
import torch

from benchmarks.noisy_footage.footage import Frames, rounded
from vsr.metrics.temporal import WarpingError
from vsr.models.systems.noisy_targets import discs
from vsr.utils.files import atomic_write

FLICKER_STEP = 4  # frames between the measured pairs
PART = (9, 160, 256)  # frames, rows and columns from the middle of a clip, for what is too slow on all of it
REGION = 32  # side in pixels


class Score(TypedDict):
    """The results of one method on one clip."""

    psnr: float  # of RGB, the mean over the frames
    least_gain: float  # over the input, of any frame
    flicker: float  # the warping error
    flash: float  # the share of its height that a flash of one frame keeps; it has 60 pixels, and five times the noise
    faint_flash: float  # the same for a flash of the noise's size
    leak: float  # the largest share of either that appears in a frame beside it
    mean_error: float  # by which the mean of a region differs from that of the input, at most, in 95 % of the regions
    seconds: float  # processor time for a frame


def psnr_by_frame(frames: Frames, clean: Frames) -> np.ndarray:
    errors = np.square(frames.astype(np.float32) - clean).mean((1, 2, 3), dtype=np.float64)
    return 10 * np.log10(255**2 / errors.clip(min=1e-3))


def scored(denoise: Callable[[Frames], Frames], noisy: Frames, clean: Frames) -> Score:
    began = processor_seconds()
    result = denoise(noisy)
    seconds = processor_seconds() - began

    psnr = psnr_by_frame(result, clean)
    noise = float(np.std(part_of(noisy).astype(np.float32) - part_of(clean)))
    flash, faint_flash, leak = kept_flashes(denoise, part_of(noisy), noise)
    metric = WarpingError()
    pairs = range(1, len(clean), FLICKER_STEP)
    return Score(
        psnr=float(psnr.mean()),
        least_gain=float((psnr - psnr_by_frame(noisy, clean)).min()),
        flicker=fmean(metric.measure(result[i], clean[i], (result[i - 1], clean[i - 1])) for i in pairs),
        flash=flash,
        faint_flash=faint_flash,
        leak=leak,
        mean_error=mean_error(result, noisy),
        seconds=seconds / len(noisy),
    )


def part_of(clip: Frames) -> Frames:
    starts = [max(0, length - wanted) // 2 for length, wanted in zip(clip.shape, PART, strict=False)]
    return clip[tuple(slice(start, start + wanted) for start, wanted in zip(starts, PART, strict=True))]


def kept_flashes(denoise: Callable[[Frames], Frames], noisy: Frames, noise: float) -> tuple[float, float, float]:
    """Plant flashes in the middle frame; return ``flash``, ``faint_flash`` and ``leak`` of a ``Score``."""
    middle = len(noisy) // 2
    strong, faint = discs(torch.empty(noisy.shape[1:3])).numpy()[..., None]
    flashing = noisy.copy()
    flashing[middle] = rounded(noisy[middle] + noise * (5 * strong + faint))
    planted = flashing[middle].astype(np.float32) - noisy[middle]  # less where white is reached
    appeared = denoise(flashing).astype(np.float32) - denoise(noisy)

    def share(frame: int, mask: np.ndarray) -> float:
        return float((appeared[frame] * mask).sum() / (planted * mask).sum())

    leak = max(abs(share(frame, mask)) for frame in (middle - 1, middle + 1) for mask in (strong, faint))
    return share(middle, strong), share(middle, faint), leak


def mean_error(result: Frames, noisy: Frames) -> float:
    regions = noisy.shape[2] // REGION, noisy.shape[1] // REGION
    after, before = (cv2.resize(clip.mean((0, 3)), regions, interpolation=cv2.INTER_AREA) for clip in (result, noisy))
    return float(np.quantile(abs(after / before - 1), 0.95))


def processor_seconds() -> float:
    """Return the time of this process and of its finished children."""
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


def kept(file: Path, compute: Callable[[], Any]) -> Any:
    """Return the JSON of a file; compute it first if the file is missing."""
    if not file.exists():
        text = json.dumps(compute(), indent=1)
        file.parent.mkdir(parents=True, exist_ok=True)
        with atomic_write(file) as written:
            written.write(text.encode())
    return json.loads(file.read_text(encoding="utf-8"))
