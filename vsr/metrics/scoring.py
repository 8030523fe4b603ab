"""``score``: measure frames in memory as ``vsr test`` measures a data set."""

import itertools
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import numpy as np
import torch
from torch import Tensor

from vsr.interfaces import Array, Metric, as_metric
from vsr.metrics.meter import Frame, Meter
from vsr.metrics.ranges import OVERSHOOT, UNDERSHOOT
from vsr.metrics.rounding import rounding_of
from vsr.processes import dist
from vsr.registry import METRICS
from vsr.utils.records import totals

Frames = Array | Tensor | Iterable[Array] | Iterable[Tensor]

USUAL_METRICS = {"psnr": {"type": "calculate_psnr"}, "ssim": {"type": "calculate_ssim"}}


def score(restored: Frames, gt: Frames, metrics: Mapping[str, Mapping[str, Any]] | None = None) -> dict[str, float]:
    """Return the values that ``vsr test`` gives a restored frame or clip, by the names of the metrics.

    The frames are clamped, and rounded if GT has 8 bits. The value of a clip is the mean over its frames.

    Args:
        restored: What ``vsr.restore`` returns, in RGB: an array (h, w, 3) or (t, h, w, 3), a tensor (3, h, w) or
            (t, 3, h, w), or an iterable of frames. The type decides the range: uint8, uint16, or floats in [0, 1].
        gt: The ground truth, in any of these forms.
        metrics: As val.metrics: ``{"psnr_y": {"type": "calculate_psnr", "test_y_channel": True}}``.
            None: PSNR and SSIM on RGB.

    Raises:
        ValueError: The two differ in their size or their number of frames, or floats are not in [0, 1].
    """
    built = {name: _built(option) for name, option in (metrics or USUAL_METRICS).items()}
    targets, first_targets = itertools.tee(_tensors(gt, "gt"))
    rounding = rounding_of(first_targets)
    del first_targets  # it would keep all further frames in memory
    with dist.alone():  # under torchrun, each process scores its own frames
        records = Meter(built, rounding=rounding).measure_frames(_frames(_tensors(restored, "restored"), targets))
    if not records:
        raise ValueError("restored: expected a frame or more, got none. An iterator gives its frames only once.")
    return totals(records, built)


def _built(option: Mapping[str, Any]) -> Metric:
    return as_metric(METRICS.build({key: value for key, value in option.items() if key != "better"}))


def _frames(results: Iterator[Tensor], targets: Iterator[Tensor]) -> Iterator[Frame]:
    for number, (result, target) in enumerate(itertools.zip_longest(results, targets)):
        if result is None or target is None:
            shorter = "restored" if result is None else "gt"
            raise ValueError(f"restored and gt: expected as many frames in both, got only {number} in {shorter}.")
        if result.shape != target.shape:
            raise ValueError(
                f"restored and gt: expected frames of one size (c, h, w), got {tuple(result.shape)} and "
                f"{tuple(target.shape)}. Arrays have their channels last, and tensors first."
            )
        if not result.is_floating_point():
            result = result.double() / torch.iinfo(result.dtype).max
        elif result.mean() > OVERSHOOT:  # the mean, as an unstable network has single wild values
            raise _out_of_range("restored", result)
        if target.is_floating_point() and not UNDERSHOOT <= target.min() <= target.max() <= OVERSHOOT:
            raise _out_of_range("gt", target)
        yield Frame(key=f"clip/{number}", restored=result, target=target.cpu())


def _out_of_range(name: str, frame: Tensor) -> ValueError:
    return ValueError(
        f"{name}: expected floats in the range [0, 1], got values from {frame.min():g} to {frame.max():g}. "
        "Scale them, or convert them to uint8."
    )


def _tensors(frames: Frames, name: str) -> Iterator[Tensor]:
    """Yield each frame as (c, h, w), in its own type."""
    is_one_frame = isinstance(frames, np.ndarray | Tensor) and frames.ndim < 4
    for frame in [frames] if is_one_frame else frames:
        if isinstance(frame, np.ndarray) and frame.ndim in (2, 3):
            frame = torch.from_numpy(np.atleast_3d(frame).copy()).permute(2, 0, 1)
        if not isinstance(frame, Tensor) or frame.dim() != 3:
            got = tuple(frame.shape) if isinstance(frame, np.ndarray | Tensor) else type(frame).__name__
            raise ValueError(f"{name}: expected frames as arrays (h, w, 3) or tensors (3, h, w), got {got}.")
        if not frame.is_floating_point() and frame.dtype not in (torch.uint8, torch.uint16):
            raise ValueError(f"{name}: expected uint8, uint16 or floats in [0, 1], got {frame.dtype}. Convert it.")
        yield frame.detach()
