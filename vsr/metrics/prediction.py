"""The errors that tables of frame prediction give: sums over the pixels of a frame."""

import numpy as np
from torch import Tensor

from vsr.interfaces import Array
from vsr.metrics.base import ImageMetric, OnHost, describe
from vsr.registry import METRICS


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
