"""Absolute and squared errors: their mean (L1), and their sum over a frame, as papers on frame prediction report it."""

from typing import Literal

import numpy as np
from torch import Tensor

from vsr.interfaces import Array
from vsr.metrics.base import ImageMetric, OnHost, describe, luma
from vsr.registry import METRICS


class L1(ImageMetric, OnHost):
    """Mean absolute difference of images in [0, 1]; 0 for equal ones, and lower is better."""

    higher_is_better = False

    def compare(self, restored: Array, target: Array) -> float:
        pair = [luma(image) if self.luma else image.astype(np.float64) for image in (restored, target)]
        return float(np.abs(pair[0] - pair[1]).mean()) / 255

    def compare_tensors(self, restored: Tensor, target: Tensor) -> float:
        return float((restored - target).abs().mean())


@METRICS.register
def calculate_l1(
    *, crop_border: int = 0, test_y_channel: bool = False, input_order: Literal["HWC", "CHW"] = "HWC"
) -> L1:
    """Mean absolute error (MAE) of the RGB values or of the Y channel (luma), on a scale of 0 to 1. Lower is better.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        test_y_channel: Compare only the Y channel (luma of BT.601, not rounded) instead of RGB.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    definition = describe("L1", test_y_channel=test_y_channel, crop_border=crop_border, left_only=False)
    return L1(
        definition=definition, unit="", crop_border=crop_border, test_y_channel=test_y_channel,
        input_order=input_order, left_only=False,
    )  # fmt: skip


class SummedError(ImageMetric, OnHost):
    """The sum of |difference| to a power over all values of images in [0, 1]; lower is better."""

    higher_is_better = False
    takes_unclamped = True  # as for the published results

    def __init__(self, name: str, power: int, crop_border: int) -> None:
        definition = describe(name, test_y_channel=False, crop_border=crop_border, left_only=False)
        super().__init__(
            definition=definition, unit="", crop_border=crop_border, test_y_channel=False, input_order="HWC",
            left_only=False,
        )  # fmt: skip
        self.power = power

    def compare(self, restored: Array, target: Array) -> float:
        difference = np.abs(restored.astype(np.float64) - target) / 255
        return float((difference**self.power).sum())

    def compare_tensors(self, restored: Tensor, target: Tensor) -> float:
        return float((restored - target).abs().pow(self.power).sum())


@METRICS.register
def calculate_frame_mse(*, crop_border: int = 0) -> SummedError:
    """MSE as papers report it for Moving MNIST: the sum of the squared errors over a frame, for values in [0, 1]. Lower
    is better.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
    """
    return SummedError("squared error summed over a frame in [0, 1]", 2, crop_border)


@METRICS.register
def calculate_frame_mae(*, crop_border: int = 0) -> SummedError:
    """MAE as papers report it for Moving MNIST: the sum of the absolute errors over a frame, for values in [0, 1].
    Lower is better.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
    """
    return SummedError("absolute error summed over a frame in [0, 1]", 1, crop_border)
