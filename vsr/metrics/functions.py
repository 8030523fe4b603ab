"""Metrics as functions of two images: ``calculate_psnr(restored, target, crop_border=4)`` returns a number.

Names and order of the arguments are those of BasicSR's functions. In option files, and for ``build``, the same names
refer to metrics with fixed settings.
"""

from typing import TYPE_CHECKING, Literal

from vsr.interfaces import Array
from vsr.metrics import psnr, ssim

if TYPE_CHECKING:
    from torch import Tensor

Order = Literal["HWC", "CHW"]


def calculate_psnr(
    img: "Array | Tensor",
    img2: "Array | Tensor",
    crop_border: int = 0,
    input_order: Order = "HWC",
    test_y_channel: bool = False,
    *,
    data_range: float | None = None,
) -> float:
    """Return the PSNR of two images in dB; infinite for equal arrays.

    Args:
        img, img2: The result and its ground truth: arrays with channels B, G, R, as OpenCV reads them; or tensors
            (3, h, w) or (1, 3, h, w), RGB in [0, 1]. One channel, or the six of a stereo pair, also work.
        crop_border: Pixels to ignore at each side.
        input_order: Axis order of arrays, 'HWC' or 'CHW'.
        test_y_channel: Compare luma (BT.601) instead of all colours.
        data_range: The value of white. None: ``img2`` decides, by its type; floats are in [0, 1] or in [0, 255].

    Raises:
        ValueError: the images differ in size, have another format, or their range is ambiguous.
    """
    metric = psnr.calculate_psnr(crop_border=crop_border, input_order=input_order, test_y_channel=test_y_channel)
    return metric(img, img2, data_range=data_range)


def calculate_ssim(
    img: "Array | Tensor",
    img2: "Array | Tensor",
    crop_border: int = 0,
    input_order: Order = "HWC",
    test_y_channel: bool = False,
    ssim3d: bool = False,
    *,
    data_range: float | None = None,
) -> float:
    """Return the SSIM of two images: BasicSR's, or NAFNet's with ``ssim3d``. Other arguments: see
    ``calculate_psnr``."""
    metric = ssim.calculate_ssim(
        crop_border=crop_border, input_order=input_order, test_y_channel=test_y_channel, ssim3d=ssim3d
    )
    return metric(img, img2, data_range=data_range)


def calculate_niqe(
    img: "Array | Tensor",
    crop_border: int = 0,
    input_order: Order = "HWC",
    convert_to: Literal["y", "gray"] = "y",
    *,
    data_range: float | None = None,
) -> float:
    """Return the NIQE of one image, of its luma or OpenCV's grey; lower is better. Images as in ``calculate_psnr``."""
    from vsr.metrics import niqe  # imported late, because the other metrics need no PyTorch for arrays

    metric = niqe.calculate_niqe(crop_border=crop_border, input_order=input_order, convert_to=convert_to)
    return metric(img, data_range=data_range)


def calculate_skimage_ssim(
    img: "Array | Tensor",
    img2: "Array | Tensor",
    crop_border: int = 0,
    input_order: Order = "HWC",
    test_y_channel: bool = False,
    *,
    data_range: float | None = None,
) -> float:
    """Return scikit-image's SSIM, which NAFSSR's published results use; arguments as in ``calculate_psnr``."""
    metric = ssim.calculate_skimage_ssim(
        crop_border=crop_border, input_order=input_order, test_y_channel=test_y_channel
    )
    return metric(img, img2, data_range=data_range)
