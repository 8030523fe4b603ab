"""Decide whether the frames of a set are rounded to 8 bits before they are measured, and round them."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Literal

import numpy as np
import torch
from torch import Tensor

from vsr.config.findings import found
from vsr.interfaces import Metric
from vsr.media.images import to_uint8
from vsr.utils.levels import to_levels

TOLERANCE = 1e-6  # the rounding error of float32 that ``is_on_grid`` allows, for values in [0, 1]
OVERSHOOT = 0.25  # resizing or sharpening may push GT this far beyond [0, 1]
MEAN_OVERSHOOT = 0.01  # the same limit for the mean over a frame; it is lower, since only edges overshoot
MANY_LEVELS = 16  # a frame with fewer distinct values, such as a black one, may lie on the 8-bit grid by chance


@dataclass
class Rounding:
    """How the frames of one set are measured: rounded if GT has 8 bits, and unrounded if it is finer.

    Attributes:
        floats: The rule for GT of floats. 'by grid': a frame is rounded if its GT lies on the grid of 8 bits.
            'unbounded': it is neither rounded nor clamped.
        some_rounded, some_unrounded: Whether any frame of the set so far was rounded, or was not rounded.
    """

    floats: Literal["by grid", "rounded", "unrounded", "unbounded"] = "by grid"
    some_rounded: bool = False
    some_unrounded: bool = False
    _is_reported: bool = field(default=False, repr=False)

    def target(self, gt: Tensor) -> Tensor:
        """Return a frame's GT as uint8 if the frame is to be rounded; else as uint16, or as float64 in [0, 1]."""
        if gt.is_floating_point() and self.floats == "unbounded":
            gt = gt.double()
        elif gt.is_floating_point():
            if self.floats == "rounded" or (self.floats == "by grid" and is_on_grid(gt)):
                gt = _levels(gt).to(torch.uint8)
            else:
                self._check_range(gt)
                gt = gt.double().clamp(0, 1)
        if gt.dtype == torch.uint8:
            self.some_rounded = True
        else:
            self.some_unrounded = True
        return gt

    def describe(self, metric: Metric) -> str:
        """Return the words that a metric's definition needs on this set; '' for the usual 8 bits."""
        if not self.some_unrounded or "rounded" in metric.definition:  # that definition already covers all sets
            return ""
        if not metric.any_picture:
            return "rounded to 8 bits"
        return "unrounded where GT is finer than 8 bits" if self.some_rounded else "unrounded"

    def _check_range(self, gt: Tensor) -> None:
        lowest, highest = (float(value) for value in gt.aminmax())
        if self._is_reported or (lowest >= 0 and highest <= 1):
            return
        mean_excess = float((gt - gt.clamp(0, 1)).abs().mean())
        if lowest < -OVERSHOOT or highest > 1 + OVERSHOOT or mean_excess > MEAN_OVERSHOOT:
            self._is_reported = True
            text = f"GT has values from {lowest:g} to {highest:g}, and is clamped to [0, 1] for the metrics"
            found("clamped_gt", f"{text}. Scale it in the data set")


def rounding_of(targets: Iterable[Tensor]) -> Rounding:
    """Return the rounding of a set from its GT. Reading stops at the first sample that is not nearly flat."""
    for gt in targets:
        if gt.dtype == torch.uint8:
            break
        if not gt.is_floating_point():
            return Rounding(some_unrounded=True)
        if not is_on_grid(gt):
            return Rounding("unrounded", some_unrounded=True)
        if len(_levels(gt).to(torch.uint8).unique()) >= MANY_LEVELS:
            break
    return Rounding()


def is_on_grid(gt: Tensor) -> bool:
    """Return whether all floats are multiples of 1/255 in [0, 1], within the precision of their type."""
    nearest = (_levels(gt) / 255).to(gt.dtype)
    return bool((gt - nearest).abs().max() <= TOLERANCE)


def _levels(gt: Tensor) -> Tensor:
    return gt.float().clamp(0, 1).mul_(255).round_()


def as_measured(
    frame: Tensor, target: np.ndarray | None, *, bands: bool = False, unbounded: bool = False
) -> tuple[np.ndarray, np.ndarray | None]:
    """Convert a restored frame (c, h, w) in [0, 1], and its GT (h, w, c) from ``Rounding.target``, for metrics.

    That is (h, w, c): uint8, or unrounded float64 in [0, 255] if the ground truth is finer than 8 bits.
    """
    if target is None or target.dtype == np.uint8:
        is_grey_pair = len(frame) == 2
        if bands or is_grey_pair:
            return to_levels(frame, 8), target
        return to_uint8(frame), target
    restored = 255 * _clamped(frame.detach().cpu().double(), unbounded=unbounded)
    truth = 255 * target if target.dtype.kind == "f" else target / 257  # uint16: 65535 / 257 = 255
    return restored.permute(1, 2, 0).contiguous().numpy(), truth


def _clamped(frame: Tensor, *, unbounded: bool) -> Tensor:
    return frame if unbounded else frame.clamp(0, 1)


def to_floats(frame: Tensor, *, unbounded: bool = False) -> np.ndarray:
    """Return a restored frame (c, h, w) as float32 (h, w, c), clamped to [0, 1]; NaN becomes 0, as in pictures."""
    values = _clamped(frame.detach().float(), unbounded=unbounded)
    return values.nan_to_num(0).permute(1, 2, 0).contiguous().cpu().numpy()


def plain(
    restored: np.ndarray, target: np.ndarray | None, *, bands: bool = False
) -> tuple[np.ndarray, np.ndarray | None]:
    """Convert pictures of ``as_measured`` to uint8, which every metric accepts; grey becomes RGB, but bands stay."""
    if target is None:
        return _plain(restored, bands), None
    return _plain(restored, bands), _plain(target, bands)


def _plain(picture: np.ndarray, bands: bool) -> np.ndarray:
    if picture.dtype != np.uint8:
        picture = np.rint(np.nan_to_num(picture).clip(0, 255)).astype(np.uint8)
    is_grey = not bands and picture.shape[2] in (1, 2)  # an image, or the views of a stereo pair
    return picture.repeat(3, axis=2) if is_grey else picture
