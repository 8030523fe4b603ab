"""Shared by the metrics that compute with PyTorch on a device: networks, and NIQE."""

import math
from typing import Any, Literal

import numpy as np
import torch
from torch import Tensor

from vsr.interfaces import Array
from vsr.metrics.base import ImageMetric
from vsr.utils.precision import tf32


class DeviceMetric(ImageMetric):
    """Measures a restored image on a device, beside its target or alone; a stereo pair is the mean of its views.

    An image that is too small has no value (NaN).

    Args:
        definition: What the number means, and whose implementation it is; printed beside it.
        needs_gt: Whether the metric needs GT. False: the restored image is measured alone.
        higher_is_better: False if lower values are better.
        crop_border: Pixels to ignore at each side.
        device: 'cpu', 'cuda:0' ...
        min_side: The smallest image side that the metric accepts, after the crop.
        dtype: The type of the images that ``judge`` gets.
        input_order: The order of the axes of the arrays given to a call: 'HWC' or 'CHW'.
    """

    def __init__(
        self,
        *,
        definition: str,
        needs_gt: bool,
        higher_is_better: bool,
        crop_border: int,
        device: str,
        min_side: int = 1,
        dtype: torch.dtype = torch.float32,
        input_order: Literal["HWC", "CHW"] = "HWC",
    ) -> None:
        super().__init__(
            definition=f"{definition}, crop {crop_border}" if crop_border else definition, unit="",
            crop_border=crop_border, test_y_channel=False, input_order=input_order, left_only=False,
        )  # fmt: skip
        self.needs_gt, self.higher_is_better = needs_gt, higher_is_better
        self.device, self.dtype = torch.device(device), dtype
        self.min_size = min_side + 2 * crop_border

    def judge(self, *images: Tensor) -> Tensor:
        """Return the value, a scalar, for (restored, target) or restored alone: (1, c, h, w) in [0, 1]."""
        raise NotImplementedError

    def __call__(self, restored: Any, target: Any = None, *, data_range: float | None = None) -> float:
        """Return the value. Images as for all image metrics; ``target`` only if the metric needs it."""
        return super().__call__(restored, self._target_or_restored(restored, target), data_range=data_range)

    def measure(self, restored: Array, target: Array | None = None, **_: object) -> float:
        """As ``ImageMetric.measure``; ``target`` only if the metric needs it."""
        return super().measure(restored, self._target_or_restored(restored, target))

    def compare(self, restored: Array, target: Array) -> float:
        images = (restored, target) if self.needs_gt else (restored,)
        tensors = [torch.from_numpy(np.ascontiguousarray(image)).permute(2, 0, 1) for image in images]
        # uint8 images are copied as they are; floats in a type that the device supports (it may lack float64).
        tensors = [tensor.to(self.dtype) if tensor.is_floating_point() else tensor for tensor in tensors]
        return self.compare_tensors(*(tensor.to(self.device).to(self.dtype) / 255 for tensor in tensors))

    def compare_tensors(self, *images: Tensor) -> float:
        if min(images[0].shape[1:]) + 2 * self.crop_border < self.min_size:
            return math.nan
        pair = images if self.needs_gt else images[:1]
        with torch.inference_mode(), tf32(False):  # independent of train.tf32, so that values stay comparable
            return float(self.judge(*(image.to(self.dtype).to(self.device)[None] for image in pair)))

    def _target_or_restored(self, restored: Any, target: Any) -> Any:
        if not self.needs_gt:
            return restored
        if target is None:
            raise ValueError(f"target: expected the ground truth for {self.definition}, got None")
        return target


def having_float64(device: str) -> str:
    """Return the device, or 'cpu' for Apple's GPUs, which do not support float64."""
    return "cpu" if device.startswith("mps") else device
