"""Mean absolute error."""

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
