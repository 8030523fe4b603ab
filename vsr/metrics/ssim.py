"""Structural similarity (Wang et al., IEEE Trans. Image Processing 13, 2004), in the definitions that papers use.

``SSIM`` has those of BasicSR and NAFNet, with a Gaussian window. ``SkimageSSIM`` has that of scikit-image, with a flat
window, which NAFSSR's published results use.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Literal, TypeVar

import cv2
import numpy as np

from vsr.interfaces import Array
from vsr.metrics.base import ImageMetric, OnHost, describe, luma
from vsr.registry import METRICS

if TYPE_CHECKING:
    from torch import Tensor


Values = TypeVar("Values", Array, "Tensor")

_RADIUS = 5  # of the Gaussian window, 11 x 11 with sigma 1.5
_ROWS = 32  # the SSIM map is computed in strips of this many rows, so that the arrays stay in the cache
_C1, _C2 = (0.01 * 255) ** 2, (0.03 * 255) ** 2


def _gaussian() -> Array:
    positions = np.arange(-_RADIUS, _RADIUS + 1)
    weights = np.exp(-(positions**2) / (2 * 1.5**2))
    return weights / weights.sum()


_WINDOW = _gaussian()


class SSIM(ImageMetric, OnHost):
    """Mean structural similarity; 1 for equal images.

    Args:
        whole_frame: Pad the image by replicating its border, and average over all pixels. Otherwise average only over
            the pixels whose window lies inside the image.
        over_channels: Use a 3-D window, which also extends over the channels.
        rest: The arguments of ImageMetric.
    """

    def __init__(
        self,
        *,
        definition: str,
        crop_border: int,
        test_y_channel: bool,
        input_order: Literal["HWC", "CHW"],
        left_only: bool,
        whole_frame: bool,
        over_channels: bool,
    ) -> None:
        self.window = 1 if whole_frame else 2 * _RADIUS + 1
        super().__init__(
            definition=definition,
            unit="",
            crop_border=crop_border,
            test_y_channel=test_y_channel,
            input_order=input_order,
            left_only=left_only,
        )
        self.whole_frame, self.over_channels = whole_frame, over_channels

    def compare(self, restored: Array, target: Array) -> float:
        images = [luma(image) + 16.0 if self.luma and image.shape[2] == 3 else image for image in (restored, target)]
        self._check_window(*images[0].shape[:2])
        if self.whole_frame:
            r = _RADIUS
            images = [cv2.copyMakeBorder(image, r, r, r, r, cv2.BORDER_REPLICATE) for image in images]
        images = [image.reshape(*image.shape[:2], -1) for image in images]  # OpenCV drops the axis of a single channel
        mixing = _mixing(images[0].shape[2]) if self.over_channels else None

        def blur(values: Array) -> Array:
            blurred = cv2.sepFilter2D(values, -1, _WINDOW, _WINDOW)
            if mixing is not None:
                blurred = cv2.transform(blurred, mixing)
            return blurred[_RADIUS:-_RADIUS, _RADIUS:-_RADIUS]

        # 8-bit images use float32, which is twice as fast. Its error is 1e-8, or 5e-6 where bright flat areas meet dark
        # ones. Variances are small differences of large squares, so the mean is subtracted first.
        precision = np.float32 if restored.dtype == np.uint8 else np.float64
        total, count = 0.0, 0
        for top in range(0, images[0].shape[0] - 2 * _RADIUS, _ROWS):
            rows = slice(top, top + _ROWS + 2 * _RADIUS)
            level = float(images[1][rows].mean())
            x, y = (np.subtract(image[rows], level, dtype=precision) for image in images)
            similarity = _similarity(x, y, blur, level)
            total += float(similarity.sum(dtype=np.float64))
            count += similarity.size
        return total / count

    def compare_bands(self, restored: Array, target: Array) -> float:
        if not self.over_channels:
            return self.mean_of_bands(restored, target)
        import torch  # imported late, because RGB images do not need it

        return self.compare_on_device(*(torch.from_numpy(image / 255).permute(2, 0, 1) for image in (restored, target)))

    def compare_tensors(self, restored: "Tensor", target: "Tensor") -> float:
        if restored.device.type == "cpu":  # OpenCV is many times faster there
            arrays = (np.ascontiguousarray(255 * t.permute(1, 2, 0).numpy()) for t in (restored, target))
            return self.compare(*arrays)
        return self.compare_on_device(restored, target)

    def compare_on_device(self, restored: "Tensor", target: "Tensor") -> float:
        """As ``compare`` for (c, h, w) in [0, 1], in PyTorch alone: the frame need not be copied from its GPU."""
        import torch
        import torch.nn.functional as F

        self._check_window(*restored.shape[1:])
        x, y = 255 * restored, 255 * target
        if self.whole_frame:
            x, y = (F.pad(t[None], [_RADIUS] * 4, mode="replicate")[0] for t in (x, y))
        mixing = torch.from_numpy(_mixing(x.shape[0])).to(x) if self.over_channels else None

        def blur(values: "Tensor") -> "Tensor":
            for axis in (1, 2):
                length = values.shape[axis] - 2 * _RADIUS
                shifted = [w * values.narrow(axis, k, length) for k, w in enumerate(_WINDOW.tolist())]
                values = torch.stack(shifted).sum(0)
            return values if mixing is None else torch.einsum("oc,chw->ohw", mixing, values)

        return float(_similarity(x, y, blur).mean().item())

    def _check_window(self, height: int, width: int) -> None:
        side = self.window
        if min(height, width) < side:
            raise ValueError(f"restored: expected at least {side} x {side} after the crop, got {height} x {width}")


def similarity_map(restored: Array, target: Array) -> Array:
    """Return the SSIM of each window that lies inside images (h, w, c) in [0, 255], as (h - 10, w - 10, c)."""

    def blur(values: Array) -> Array:
        return cv2.sepFilter2D(values, -1, _WINDOW, _WINDOW)[_RADIUS:-_RADIUS, _RADIUS:-_RADIUS]

    channels = zip(*(image.astype(np.float64).transpose(2, 0, 1) for image in (restored, target)), strict=True)
    return np.stack([_similarity(x, y, blur) for x, y in channels], axis=2)


def _similarity(x: Values, y: Values, blur: Callable[[Any], Any], level: float = 0.0) -> Any:
    """Return the SSIM map of x + level and y + level, in [0, 255]. ``blur`` crops the borders of the map."""
    mean_x, mean_y = blur(x), blur(y)
    covariance = blur(x * y) - mean_x * mean_y
    variances = blur(x * x + y * y) - (mean_x * mean_x + mean_y * mean_y)  # only their sum is needed
    mean_x, mean_y = mean_x + level, mean_y + level
    luminance = (2 * (mean_x * mean_y) + _C1) / (mean_x * mean_x + mean_y * mean_y + _C1)
    return luminance * (2 * covariance + _C2) / (variances + _C2)


def _mixing(channels: int) -> Array:
    """Return the window's weights across ``channels`` channels with repeated ends: (channels, channels)."""
    offsets = np.arange(-_RADIUS, _RADIUS + 1)
    matrix = np.zeros((channels, channels))
    for channel in range(channels):
        np.add.at(matrix[channel], (channel + offsets).clip(0, channels - 1), _WINDOW)
    return matrix


@METRICS.register
def calculate_ssim(
    *,
    crop_border: int = 0,
    test_y_channel: bool = False,
    input_order: Literal["HWC", "CHW"] = "HWC",
    ssim3d: bool = False,
) -> SSIM:
    """SSIM, computed on RGB (as the mean over the channels) or on the Y channel (luma).

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        test_y_channel: Compare only the Y channel (luma of BT.601, not rounded) instead of RGB.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
        ssim3d: Use the SSIM of NAFNet's repository instead of BasicSR's SSIM. The window then also extends over the
            colour channels, and the border pixels count. NAFNet's SSIM is higher: for example 0.967, where BasicSR's
            SSIM is 0.948.
    """
    return _ssim(crop_border, test_y_channel, input_order, ssim3d, left_only=False)


@METRICS.register
def calculate_ssim_left(
    *,
    crop_border: int = 0,
    test_y_channel: bool = False,
    input_order: Literal["HWC", "CHW"] = "HWC",
    ssim3d: bool = True,
) -> SSIM:
    """SSIM of the left view of a stereo pair, without the first 64 columns of that view.

    Only NAFNet's repository has it, so its definition of SSIM is the default here.

    Args:
        crop_border, test_y_channel, input_order, ssim3d: Same meaning as in calculate_ssim.
    """
    return _ssim(crop_border, test_y_channel, input_order, ssim3d, left_only=True)


def _ssim(
    crop_border: int, test_y_channel: bool, input_order: Literal["HWC", "CHW"], ssim3d: bool, *, left_only: bool
) -> SSIM:
    over_channels = ssim3d and not test_y_channel
    window = "3-D window" if over_channels else "2-D window over borders" if ssim3d else "2-D window"
    return SSIM(
        definition=describe(
            "SSIM", test_y_channel=test_y_channel, crop_border=crop_border, left_only=left_only, window=window
        ),
        crop_border=crop_border,
        test_y_channel=test_y_channel,
        input_order=input_order,
        left_only=left_only,
        whole_frame=ssim3d,
        over_channels=over_channels,
    )


# --- scikit-image's definition ------------------------------------------------------------------------

_SIDE = 7  # of the window; all its pixels have the same weight
_SAMPLE = _SIDE**2 / (_SIDE**2 - 1)  # sample variances, divided by n - 1


class SkimageSSIM(ImageMetric, OnHost):
    """Mean structural similarity over all windows that lie inside, and over the channels; 1 for equal images."""

    window = _SIDE

    def compare(self, restored: Array, target: Array) -> float:
        images = [luma(image) + 16.0 if self.luma and image.shape[2] == 3 else image for image in (restored, target)]
        height, width = images[0].shape[:2]
        if min(height, width) < _SIDE:
            raise ValueError(f"restored: expected at least {_SIDE} x {_SIDE} after the crop, got {height} x {width}")
        x, y = (image.astype(np.float64) for image in images)
        mean_x, mean_y = _means(x), _means(y)
        covariance = _SAMPLE * (_means(x * y) - mean_x * mean_y)
        variances = _SAMPLE * (_means(x * x + y * y) - (mean_x**2 + mean_y**2))
        luminance = (2 * mean_x * mean_y + _C1) / (mean_x**2 + mean_y**2 + _C1)
        return float((luminance * (2 * covariance + _C2) / (variances + _C2)).mean())

    def compare_bands(self, restored: Array, target: Array) -> float:
        return self.mean_of_bands(restored, target)

    def compare_tensors(self, restored: "Tensor", target: "Tensor") -> float:
        return self.compare(*(np.ascontiguousarray(255 * t.cpu().permute(1, 2, 0).numpy()) for t in (restored, target)))


def _means(values: Array) -> Array:
    """Return the means of all windows of an array (h, w, c)."""
    radius = _SIDE // 2
    return cv2.blur(values, (_SIDE, _SIDE))[radius:-radius, radius:-radius]


@METRICS.register
def calculate_skimage_ssim(
    *, crop_border: int = 0, test_y_channel: bool = False, input_order: Literal["HWC", "CHW"] = "HWC"
) -> SkimageSSIM:
    """SSIM as scikit-image's structural_similarity defines it, computed on RGB or on the Y channel (luma). NAFSSR's
    published results use this definition.

    Its window is flat, 7 x 7, so calculate_ssim gives other values.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        test_y_channel: Compare only the Y channel (luma of BT.601, not rounded) instead of RGB.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    return _skimage_ssim(crop_border, test_y_channel, input_order, left_only=False)


@METRICS.register
def calculate_skimage_ssim_left(
    *, crop_border: int = 0, test_y_channel: bool = False, input_order: Literal["HWC", "CHW"] = "HWC"
) -> SkimageSSIM:
    """calculate_skimage_ssim of the left view of a stereo pair, without the first 64 columns of that view.

    Args:
        crop_border, test_y_channel, input_order: Same meaning as in calculate_skimage_ssim.
    """
    return _skimage_ssim(crop_border, test_y_channel, input_order, left_only=True)


def _skimage_ssim(
    crop_border: int, test_y_channel: bool, input_order: Literal["HWC", "CHW"], *, left_only: bool
) -> SkimageSSIM:
    return SkimageSSIM(
        definition=describe(
            "SSIM",
            test_y_channel=test_y_channel,
            crop_border=crop_border,
            left_only=left_only,
            window="flat 7 x 7 window (scikit-image)",
        ),
        unit="",
        crop_border=crop_border,
        test_y_channel=test_y_channel,
        input_order=input_order,
        left_only=left_only,
    )
