"""The base class of the metrics that compare an image with its GT: inputs, views of a stereo pair, crop and luma.

The value of white, such as 1 or 255, comes from the argument ``data_range`` or from the GT, never from the result.
"""

import math
import sys
from typing import TYPE_CHECKING, Any, Literal, TypeGuard

import cv2
import numpy as np

from vsr.interfaces import Array, Metric
from vsr.media.images import rgb_to_y

if TYPE_CHECKING:
    from torch import Tensor


LEFT_MARGIN = 64  # columns at the left of the left view that the right view does not show; *_left metrics drop them

# BT.601 luma of RGB in [0, 255], without its offset of 16.
_LUMA = np.array([[65.481, 128.553, 24.966]]) / 255.0
OVERSHOOT = 2.0  # networks and resampling may exceed white, but stay below this multiple of it
UNDERSHOOT = -0.25  # they may also fall below black, to this multiple of white. Lower values suggest the range [-1, 1]


class OnHost(Metric):
    """A stateless CPU metric of vsr, which is thread-safe. A user's subclass is not assumed to be thread-safe."""

    @property
    def thread_safe(self) -> bool:  # type: ignore[override]
        return type(self).__module__.startswith("vsr.metrics.") and "measure" not in vars(self)


class ImageMetric(Metric):
    """Compares a restored image with its target; a stereo pair is the mean of its views.

    Args:
        definition: What the number means, printed beside it.
        unit: The unit of the value; may be empty.
        crop_border: Pixels to ignore at each side.
        test_y_channel: Compare luma (BT.601, not rounded) instead of RGB.
        input_order: The order of the axes of the arrays given to a call: 'HWC' or 'CHW'.
        left_only: Measure only the left view of a stereo pair, without its first LEFT_MARGIN columns.
    """

    decimals = 4  # to print
    any_picture = True
    bands = False  # True: any number of channels is one image, also 2 and 6; set for `color: bands`
    sums_colours = False  # True: the order of the colours does not matter, so a call need not copy its arrays
    window = 1  # the smallest image side that the metric accepts, after crop_border

    def __init__(
        self,
        *,
        definition: str,
        unit: str,
        crop_border: int,
        test_y_channel: bool,
        input_order: Literal["HWC", "CHW"],
        left_only: bool,
    ) -> None:
        if crop_border < 0:
            raise ValueError(f"crop_border: expected a number of pixels >= 0, got {crop_border}")
        if input_order not in ("HWC", "CHW"):
            raise ValueError(f"input_order: expected 'HWC' or 'CHW', got {input_order!r}")
        self.definition, self.unit = definition, unit
        self.crop_border, self.luma, self.left_only = crop_border, test_y_channel, left_only
        self.input_order = input_order
        self.min_size = self.window + 2 * crop_border

    def __repr__(self) -> str:
        return f"<{self.definition}>"

    def __call__(
        self, restored: "Array | Tensor", target: "Array | Tensor", *, data_range: float | None = None
    ) -> float:
        """Return the value for two images of equal size.

        Args:
            restored, target: Either arrays as in the official functions: (h, w), (h, w, 3) or (h, w, 6) for a stereo
                pair, channels B, G, R. Or tensors (3, h, w) or (1, 3, h, w), 6 channels for a pair, float RGB in
                [0, 1]; they are measured on their device.
            data_range: The value of white. None: the target decides, see ``white_of``.

        Raises:
            ValueError: the sizes differ, the format is not one of the above, the range is ambiguous, or the crop leaves
                nothing.
        """
        if _is_tensor(restored) and _is_tensor(target):
            _check_sizes(restored, target)
            if restored.dim() == 4 and restored.shape[0] == 1:
                restored, target = restored[0], target[0]
            if restored.dim() != 3 or not (restored.is_floating_point() and target.is_floating_point()):
                raise ValueError(
                    f"restored: expected a float tensor (3, h, w) or (1, 3, h, w) in [0, 1], "
                    f"got {restored.dtype} {tuple(restored.shape)}"
                )
            if restored.device.type == "mps":  # Apple's GPUs have no float64
                restored = restored.cpu()
            x, y = unit_tensors(restored, target.to(restored.device), data_range)
            return _mean([self._of_tensors(*pair) for pair in zip(self._views(x), self._views(y), strict=True)])
        return self._of_arrays(
            rgb_arrays(restored, target, self.input_order, data_range, keeps_order=self.sums_colours)
        )

    def measure(
        self,
        restored: Array,
        target: Array,
        *,
        before: tuple[Array, Array] | None = None,
        disparity: Array | None = None,
    ) -> float:
        """Return the value for two RGB images (h, w, 3), or (h, w, 6) for a stereo pair; grey: (h, w, 1 or 2).

        With ``bands`` they are (h, w, c). They are uint8, or floats in [0, 255].
        The other arguments are not used.

        Raises:
            ValueError: The images are not as a call of the metric expects them.
        """
        _check_sizes(restored, target)
        kinds = {image.dtype.kind if image.dtype != np.uint8 else "uint8" for image in (restored, target)}
        if kinds == {"f"}:
            restored, target = restored.astype(np.float64), target.astype(np.float64)
        elif kinds != {"uint8"}:
            raise ValueError(f"restored and target: expected uint8, got {restored.dtype} and {target.dtype}")
        if self.bands:
            return self.compare_bands(*self.cropped_views(restored, target)[0])
        return self._of_arrays([_three_axes(image, "HWC") for image in (restored, target)])

    def compare(self, restored: Array, target: Array) -> float:
        """Return the value of one view: RGB (h, w, 3), or (h, w, 1) grey, uint8 or float64 in [0, 255]."""
        raise NotImplementedError

    def compare_bands(self, restored: Array, target: Array) -> float:
        """Return the value of images (h, w, c) with any number of bands, which OpenCV may not take at once."""
        return self.compare(restored, target)

    def mean_of_bands(self, restored: Array, target: Array) -> float:
        """Return the mean of ``compare`` of each band, as a grey image."""
        return _mean([self.compare(restored[..., [band]], target[..., [band]]) for band in range(restored.shape[2])])

    def compare_tensors(self, restored: "Tensor", target: "Tensor") -> float:
        """Return the value of one view: (c, h, w) float64 in [0, 1], RGB, or luma alone if ``self.luma``."""
        raise NotImplementedError

    def cropped_views(self, *images: Array) -> list[list[Array]]:
        """Split images (h, w, c) into their views; return for each view its part of every image, without the border."""
        views = zip(*(self._views(image.transpose(2, 0, 1)) for image in images), strict=True)
        return [[np.ascontiguousarray(part.transpose(1, 2, 0)) for part in view] for view in views]

    def _of_arrays(self, images: list[Array]) -> float:
        return _mean([self.compare(*pair) for pair in self.cropped_views(*images)])

    def _of_tensors(self, restored: "Tensor", target: "Tensor") -> float:
        if self.luma and restored.shape[0] == 3:
            restored, target = rgb_to_y(restored), rgb_to_y(target)
        return self.compare_tensors(restored, target)

    def _views(self, image: Any) -> list[Any]:
        """Split an array or tensor (c, h, w) into its views and crop them."""
        channels, height, width = image.shape
        if not self.bands and channels not in (1, 2, 3, 6):
            raise ValueError(
                f"restored: expected 1, 3 or 6 channels (2: a grey pair), got (c, h, w) {tuple(image.shape)}"
            )
        views = [image]
        if not self.bands and channels in (2, 6):  # a stereo pair
            views = [image[: channels // 2], image[channels // 2 :]]
        if self.left_only:
            views = [views[0][:, :, LEFT_MARGIN:]]
        crop = self.crop_border
        views = [view[:, crop : height - crop, crop : view.shape[2] - crop] for view in views]
        if 0 in views[0].shape:
            raise ValueError(
                f"crop_border: expected to leave part of the {height} x {width} image, got {crop}"
                + (f", with the first {LEFT_MARGIN} columns of the left view dropped" if self.left_only else "")
            )
        return views


def unit_tensors(restored: "Tensor", target: "Tensor", data_range: float | None) -> list["Tensor"]:
    """Return two tensors of a metric's call as float64 in [0, 1]; raise ValueError if the target has another range."""
    images = [restored.detach().double(), target.detach().double()]
    if data_range is not None:
        return [image / checked_range(data_range) for image in images]
    if target.numel() and target.max() > OVERSHOOT:
        raise ValueError(
            f"target: expected a tensor in the range [0, 1], got values up to {target.max():g}. Divide both images by "
            "the value of white, or pass it as data_range."
        )
    return images


def rgb_arrays(
    restored: Any, target: Any, order: str, data_range: float | None = None, *, keeps_order: bool = False
) -> list[Array]:
    """Return two arrays, in the format of a metric's call, as RGB (h, w, c) in [0, 255], uint8 or float64.

    With ``keeps_order`` the colours stay B, G, R.

    Raises:
        ValueError: they are not arrays, or their types, shapes or sizes are not those a call accepts.
    """
    if not (isinstance(restored, np.ndarray) and isinstance(target, np.ndarray)):
        raise ValueError(
            f"restored and target: expected two arrays or two tensors, "
            f"got {type(restored).__name__} and {type(target).__name__}"
        )
    _check_sizes(restored, target)
    arrays = [_three_axes(image, order) for image in _in_255(restored, target, data_range)]
    if keeps_order:
        return arrays
    if arrays[0].dtype == np.uint8 and arrays[0].shape[2] == 3:  # indexing would take far longer than the PSNR
        return [cv2.cvtColor(image, cv2.COLOR_BGR2RGB) for image in arrays]
    return [image[..., _BGR_TO_RGB[image.shape[2]]] for image in arrays]


def luma(image: Array) -> Array:
    """Return the luma of RGB (h, w, 3) in [0, 255] without its offset, float64 (h, w, 1); grey images unchanged."""
    if image.shape[2] == 1:
        return image.astype(np.float64)
    return cv2.transform(image.astype(np.float64), _LUMA).reshape(*image.shape[:2], 1)


def describe(name: str, *, test_y_channel: bool, crop_border: int, left_only: bool, window: str = "") -> str:
    """Return the definition that is printed beside a value."""
    parts = [name, "Y" if test_y_channel else "RGB", window, f"crop {crop_border}"]
    if left_only:
        parts.append(f"left view without its first {LEFT_MARGIN} columns")
    return ", ".join(part for part in parts if part)


_BGR_TO_RGB = {1: [0], 2: [0, 1], 3: [2, 1, 0], 6: [2, 1, 0, 5, 4, 3]}


def _is_tensor(image: object) -> TypeGuard["Tensor"]:
    """Return whether an image is a tensor, without importing PyTorch. If torch is not imported, it cannot be one."""
    return "torch" in sys.modules and isinstance(image, sys.modules["torch"].Tensor)


def _mean(values: list[float]) -> float:
    return sum(values) / len(values)


def _check_sizes(restored: "Array | Tensor", target: "Array | Tensor") -> None:
    if restored.shape != target.shape:
        raise ValueError(
            f"restored and target: expected equal sizes, got {tuple(restored.shape)} and {tuple(target.shape)}. "
            "Check the scale and the crop of the target"
        )


def _three_axes(image: Array, order: str) -> Array:
    image = image[..., None] if image.ndim == 2 else image.transpose(1, 2, 0) if order == "CHW" else image
    if image.ndim != 3 or image.shape[2] not in _BGR_TO_RGB:
        raise ValueError(f"restored: expected (h, w), or 1, 3 or 6 channels, got {image.shape} in the order {order}")
    return image


def _in_255(restored: Array, target: Array, data_range: float | None) -> list[Array]:
    """Bring both to uint8 or float64 in [0, 255]."""
    images = [restored, target]
    for image in images:
        if image.dtype.kind not in "uif" or image.size == 0:
            raise ValueError(f"restored and target: expected numeric images, got {image.dtype} {image.shape}")
    white = white_of(restored, target, data_range)
    if white == 255 and all(image.dtype == np.uint8 for image in images):
        return images
    if white == 1 and 0 <= target.min() <= target.max() <= 1:  # the raw output of a network; tests clamp it, too
        images = [restored.clip(0, 1), target]
    return [image.astype(np.float64) * (255 / white) for image in images]


# --- the value of white -------------------------------------------------------------------------------

WHITE_OF_TYPES = {"uint8": 255.0, "uint16": 65535.0}
ROUNDING = 1e-3  # floats in [0, 1] may exceed 1 by this much
DARKEST = 16.0  # the luma of black. A darker float image counts as [0, 255] only if its values are whole numbers
ADVICE = "Pass data_range, the value of white, or convert both images to uint8"


def white_of(restored: Array, target: Array, data_range: float | None) -> float:
    """Return the value of white in both arrays.

    Raises:
        ValueError: The range of ``target`` is ambiguous, or ``restored`` seems to have a different range.
    """
    if data_range is not None:
        return checked_range(data_range)
    if restored.dtype == target.dtype and target.dtype.name in WHITE_OF_TYPES:
        return WHITE_OF_TYPES[target.dtype.name]
    if target.dtype.kind == "f" and not target.any() and restored.any():
        raise ValueError(f"target: expected values that show its range, [0, 1] or [0, 255], got only 0. {ADVICE}.")
    white = _white_of_target(target)
    if _has_another_range(restored, target, white):
        raise ValueError(
            f"restored: expected the range of the target, [0, {white:g}], got {_described(restored)}. "
            "Scale one of them, or pass data_range if the values are as they should be."
        )
    return white


def checked_range(data_range: float) -> float:
    """Return the argument ``data_range``; raise ValueError unless it can be the value of white."""
    if not 0 < data_range < math.inf:
        raise ValueError(f"data_range: expected the value of white, such as 1 or 255, got {data_range}.")
    return float(data_range)


def _white_of_target(target: Array) -> float:
    if target.dtype.name in WHITE_OF_TYPES:
        return WHITE_OF_TYPES[target.dtype.name]
    lowest, highest = float(target.min()), float(target.max())
    if math.isnan(highest):  # the metric is NaN in any range
        return 255.0
    if target.dtype.kind == "f" and lowest >= UNDERSHOOT and highest <= 1 + ROUNDING:
        return 1.0
    fits_255 = lowest >= UNDERSHOOT * 255 and highest <= OVERSHOOT * 255
    if fits_255 and (highest >= DARKEST or (lowest >= 0 and np.array_equal(target, np.rint(target)))):
        return 255.0
    raise ValueError(f"target: expected the range [0, 1] or [0, 255], got {_described(target)}. {ADVICE}.")


def _has_another_range(restored: Array, target: Array, white: float) -> bool:
    if restored.dtype.name in WHITE_OF_TYPES:
        return WHITE_OF_TYPES[restored.dtype.name] != white
    if white == 1:
        return bool(restored.mean() > OVERSHOOT)  # the mean, because an unstable network gives a few outliers
    return bool(0 < restored.max() <= OVERSHOOT and target.max() >= DARKEST)


def _described(image: Array) -> str:
    return f"{image.dtype} from {image.min():g} to {image.max():g}"
