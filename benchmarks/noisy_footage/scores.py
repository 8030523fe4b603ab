"""Measure a denoised clip, and keep results in files so that a stopped benchmark continues."""

import json
import resource
from collections.abc import Callable
from pathlib import Path
from statistics import fmean
from typing import Any, TypedDict

import numpy as np

from benchmarks.noisy_footage.footage import Frames
from vsr.metrics.flicker import WarpingError
from vsr.utils.files import atomic_write

FLICKER_STEP = 4  # frames between the measured pairs


class Score(TypedDict):
    """The results of one method on one clip."""

    psnr: float  # of RGB, the mean over the frames
    least_gain: float  # over the input, of any frame
    flicker: float  # the warping error
    seconds: float  # processor time for a frame


def psnr_by_frame(frames: Frames, clean: Frames) -> np.ndarray:
    errors = np.square(frames.astype(np.float32) - clean).mean((1, 2, 3), dtype=np.float64)
    return 10 * np.log10(255**2 / errors.clip(min=1e-3))


def scored(denoise: Callable[[Frames], Frames], noisy: Frames, clean: Frames) -> Score:
    began = processor_seconds()
    result = denoise(noisy)
    seconds = processor_seconds() - began

    psnr = psnr_by_frame(result, clean)
    metric = WarpingError()
    pairs = range(1, len(clean), FLICKER_STEP)
    return Score(
        psnr=float(psnr.mean()),
        least_gain=float((psnr - psnr_by_frame(noisy, clean)).min()),
        flicker=fmean(metric.measure(result[i], clean[i], (result[i - 1], clean[i - 1])) for i in pairs),
        seconds=seconds / len(noisy),
    )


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
