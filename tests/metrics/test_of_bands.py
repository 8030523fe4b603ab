"""Metrics of frames with any number of bands, and of frames that are not rounded."""

import numpy as np
import pytest
from scipy.ndimage import gaussian_filter

from vsr.metrics import build

structural_similarity = pytest.importorskip("skimage.metrics").structural_similarity


def pair(bands, dtype):
    rng = np.random.default_rng(0)
    target = rng.uniform(20, 230, (16, 18, bands))
    restored = target + rng.uniform(-20, 20, target.shape) * np.linspace(0.1, 1, bands)
    return restored.astype(dtype), target.astype(dtype)


def measure(name, restored, target, **arguments):
    metric = build({"type": name, **arguments})
    metric.bands = True
    return metric.measure(restored, target)


@pytest.mark.parametrize("dtype", [np.uint8, np.float64])
@pytest.mark.parametrize("bands", [1, 2, 6, 200])  # OpenCV 5 takes 128 channels
def test_metrics_cover_all_bands_as_one_image(bands, dtype):
    restored, target = pair(bands, dtype)
    error = (restored.astype(np.float64) - target)[1:-1, 1:-1]
    psnr = 10 * np.log10(255**2 / np.mean(error**2))
    assert measure("calculate_psnr", restored, target, crop_border=1) == pytest.approx(psnr)
    assert measure("calculate_l1", restored, target, crop_border=1) == pytest.approx(np.abs(error).mean() / 255)
    common = {"data_range": 255, "channel_axis": 2}
    gaussian = structural_similarity(restored, target, gaussian_weights=True, use_sample_covariance=False, **common)
    assert measure("calculate_ssim", restored, target) == pytest.approx(gaussian, abs=1e-6)
    flat = structural_similarity(restored, target, **common)
    assert measure("calculate_skimage_ssim", restored, target) == pytest.approx(flat, abs=1e-6)


def test_the_3d_window_of_ssim_reaches_over_the_bands():
    x, y = pair(6, np.float64)

    def blur(values):
        return gaussian_filter(values, 1.5, mode="nearest", radius=5)

    mean_x, mean_y = blur(x), blur(y)
    c1, c2 = 2.55**2, 7.65**2
    luminance = (2 * mean_x * mean_y + c1) / (mean_x**2 + mean_y**2 + c1)
    structure = (2 * (blur(x * y) - mean_x * mean_y) + c2) / (blur(x * x + y * y) - mean_x**2 - mean_y**2 + c2)
    assert measure("calculate_ssim", x, y, ssim3d=True) == pytest.approx((luminance * structure).mean())


def test_the_warping_error_sees_flicker_below_one_level():
    still = np.rint(gaussian_filter(np.random.default_rng(0).uniform(0, 255, (32, 32, 1)), 1))
    value = build({"type": "calculate_warping_error"}).measure(still + 0.25, still, before=(still, still))
    assert value == pytest.approx(1000 * (0.25 / 255) ** 2, rel=1e-3)


def test_tof_of_floats_is_that_of_the_same_8_bit_frames():
    texture = gaussian_filter(np.random.default_rng(0).uniform(0, 255, (48, 52, 1)), 1).astype(np.uint8)
    first, moved, further = (texture[:, shift : shift + 48] for shift in range(3))
    metric = build({"type": "calculate_tof"})
    expected = metric.measure(further, moved, before=(first, first))
    floats = metric.measure(further / 1, moved / 1, before=(first / 1, first / 1))
    assert floats == pytest.approx(expected, rel=1e-3)
    assert expected == pytest.approx(1, abs=0.2)  # one pixel too far
