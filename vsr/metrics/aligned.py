"""PSNR and SSIM after the restored image is aligned to its GT, by the protocol of RealBlur (Rim et al., ECCV 2020)."""

import hashlib
import logging
import math
import threading
from typing import Literal, NamedTuple

import cv2
import numpy as np
from torch import Tensor

from vsr.interfaces import Array
from vsr.metrics.base import ImageMetric, OnHost, describe
from vsr.metrics.ssim import similarity_map
from vsr.registry import METRICS

log = logging.getLogger(__name__)

_ITERATIONS = 100  # ECC always runs this many iterations
_SMOOTHING = 5  # side of the Gaussian filter that ECC applies to both images
_SSIM_RADIUS = 5
_last = threading.local()  # caches each thread's last homography: PSNR and SSIM of a frame share it, and ECC is slow


class Aligned(NamedTuple):
    """Two images (h, w, c), float32 in [0, 1], that are black outside ``mask`` (h, w), where they overlap."""

    restored: Array
    target: Array
    mask: Array


def align(restored: Array, target: Array) -> Aligned:
    """Align an image (h, w, c) in [0, 255] to its target: scale its brightness, then warp it by a homography."""
    restored = restored.astype(np.float32) / 255
    target = target.astype(np.float32) / 255
    energy = np.sum(restored * restored)
    if energy > 0:
        restored = restored * (np.sum(target * restored) / energy)  # the factor with the least squared error

    homography = _remembered_homography(_grey(restored), _grey(target))
    mask = _overlap(homography, target.shape[:2])
    channels = [_warped(channel, homography, cv2.INTER_CUBIC, cv2.BORDER_REFLECT) for channel in cv2.split(restored)]
    return Aligned(np.stack(channels, axis=2) * mask[..., None], target * mask[..., None], mask)


def _grey(image: Array) -> Array:
    if image.shape[2] == 3:
        return cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    return np.asarray(image.mean(axis=2))


def _remembered_homography(restored: Array, target: Array) -> Array:
    key = (target.shape, hashlib.sha256(restored.tobytes() + target.tobytes()).digest())
    if getattr(_last, "key", None) != key:
        _last.homography = _homography(restored, target)
        _last.key = key
    return np.asarray(_last.homography)


def _homography(restored: Array, target: Array) -> Array:
    """Return the map from the pixels of the grey target to those of the restored image; the identity if ECC fails.

    ECC: Evangelidis and Psarakis, IEEE Trans. PAMI 30, 2008.
    """
    identity = np.eye(3, dtype=np.float32)
    stop = (cv2.TERM_CRITERIA_COUNT | cv2.TERM_CRITERIA_EPS, _ITERATIONS, 0)
    try:
        _, found = cv2.findTransformECC(
            target, restored, identity.copy(), cv2.MOTION_HOMOGRAPHY, stop, None, _SMOOTHING
        )  # type: ignore[call-overload]
    except cv2.error as error:
        if error.code != cv2.Error.StsNoConv:
            raise
    else:
        if np.isfinite(found).all() and _inner(_overlap(found, target.shape)).any():
            return np.asarray(found)
    # Dropping this frame would inflate the mean, because the worst results are those that cannot be aligned.
    log.warning(
        "aligned PSNR and SSIM: ECC did not converge for a frame, which is flat or unlike its GT; only its brightness "
        "is fitted"
    )
    return identity


def _overlap(homography: Array, size: tuple[int, ...]) -> Array:
    """Return the mask of the warped image's pixels that come from inside the original image."""
    return _warped(np.ones(size, np.float32), homography, cv2.INTER_NEAREST, cv2.BORDER_CONSTANT) > 0


def _warped(channel: Array, homography: Array, interpolation: int, border: int) -> Array:
    height, width = channel.shape
    flags = interpolation | cv2.WARP_INVERSE_MAP
    return cv2.warpPerspective(channel, homography, (width, height), flags=flags, borderMode=border)


def _inner(mask: Array) -> Array:
    """Return the part of a mask whose SSIM windows lie inside the image."""
    return mask[_SSIM_RADIUS:-_SSIM_RADIUS, _SSIM_RADIUS:-_SSIM_RADIUS]


class AlignedMetric(ImageMetric, OnHost):
    """A metric of the part in which the aligned image and its target overlap."""

    window = 2 * _SSIM_RADIUS + 1

    def __init__(self, name: str, *, unit: str, crop_border: int, input_order: Literal["HWC", "CHW"]) -> None:
        protocol = "aligned in brightness and by a homography (RealBlur)"
        super().__init__(
            definition=describe(name, test_y_channel=False, crop_border=crop_border, left_only=False, window=protocol),
            unit=unit,
            crop_border=crop_border,
            test_y_channel=False,
            input_order=input_order,
            left_only=False,
        )

    def compare(self, restored: Array, target: Array) -> float:
        height, width = target.shape[:2]
        side = self.window
        if min(height, width) < side:
            raise ValueError(f"restored: expected at least {side} x {side} after the crop, got {height} x {width}")
        return self.compare_aligned(align(restored, target))

    def compare_tensors(self, restored: Tensor, target: Tensor) -> float:
        return self.compare(*(np.ascontiguousarray(255 * t.cpu().permute(1, 2, 0).numpy()) for t in (restored, target)))

    def compare_aligned(self, images: Aligned) -> float:
        raise NotImplementedError


class AlignedPSNR(AlignedMetric):
    def compare_aligned(self, images: Aligned) -> float:
        errors = (images.restored - images.target)[images.mask]
        mse = float(np.square(errors).mean(dtype=np.float64))
        return -10 * math.log10(mse) if mse else math.inf


class AlignedSSIM(AlignedMetric):
    def compare_aligned(self, images: Aligned) -> float:
        similarity = similarity_map(255 * images.restored, 255 * images.target)
        return float(similarity[_inner(images.mask)].mean())


@METRICS.register
def calculate_aligned_psnr(*, crop_border: int = 0, input_order: Literal["HWC", "CHW"] = "HWC") -> AlignedPSNR:
    """PSNR in dB on RGB, after the restored image is aligned to GT in brightness and by a homography. The published
    results on RealBlur use this definition.

    Args:
        crop_border: Number of border pixels to remove at each side of the image, before the alignment.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    return AlignedPSNR("PSNR", unit="dB", crop_border=crop_border, input_order=input_order)


@METRICS.register
def calculate_aligned_ssim(*, crop_border: int = 0, input_order: Literal["HWC", "CHW"] = "HWC") -> AlignedSSIM:
    """SSIM on RGB, after the alignment of calculate_aligned_psnr. The published results on RealBlur use this
    definition.

    Args:
        crop_border, input_order: Same meaning as in calculate_aligned_psnr.
    """
    return AlignedSSIM("SSIM", unit="", crop_border=crop_border, input_order=input_order)
