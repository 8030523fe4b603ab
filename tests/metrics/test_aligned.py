"""PSNR and SSIM after alignment, against the script of RealBlur's authors."""

import math

import numpy as np
import pytest
import torch

from vsr.metrics import build

# case: (shift x, shift y, rotation in radians, brightness, contrast of the fine texture)
CASES = {
    "softer": (0, 0, 0, 1, 0.6),
    "shifted and darker": (1.3, -0.8, 0, 0.8, 0.7),
    "rotated and brighter": (-0.4, 0.7, 0.01, 1.1, 0.8),
}
# PSNR and SSIM of evaluation_RealBlur_ecc.py (github.com/rimchang/RealBlur), with OpenCV 4.2.0 and scikit-image 0.17.2
OFFICIAL = {
    "softer": (30.99928, 0.91617),
    "shifted and darker": (33.63462, 0.95694),
    "rotated and brighter": (37.30605, 0.98261),
}


def picture(dx: float = 0, dy: float = 0, angle: float = 0, gain: float = 1, fine: float = 1) -> np.ndarray:
    """Return waves of several lengths as RGB (72, 96, 3)."""
    rows, columns = np.mgrid[:72, :96]
    x = (columns + dx + angle * rows)[..., None]
    y = (rows + dy - angle * columns)[..., None]
    colour = np.arange(3)
    coarse = np.sin(x / 7 + colour) * np.cos(y / 5 - colour / 2) + np.sin((x + 2 * y) / 11)
    texture = np.sin(x * 0.6 + y * y / 400 + colour / 3) + np.cos(y * 0.7 - x * x / 500)
    return np.round(gain * (115 + 35 * coarse + 18 * fine * texture)).astype(np.uint8)


def measured(restored: np.ndarray, target: np.ndarray) -> list[float]:
    return [build({"type": f"calculate_aligned_{name}"}).measure(restored, target) for name in ("psnr", "ssim")]


@pytest.mark.parametrize("case", CASES)
def test_the_values_are_those_of_the_authors_script(case: str) -> None:
    psnr, ssim = measured(picture(*CASES[case]), picture())
    assert psnr == pytest.approx(OFFICIAL[case][0], abs=0.01)  # OpenCV 5 interpolates more finely than OpenCV 4
    assert ssim == pytest.approx(OFFICIAL[case][1], abs=2e-4)


def test_arrays_tensors_and_grey_pictures_are_measured_alike() -> None:
    restored, target = picture(*CASES["shifted and darker"]), picture()
    metric = build({"type": "calculate_aligned_psnr"})
    expected = metric.measure(restored, target)
    assert metric(restored[..., ::-1].copy(), target[..., ::-1].copy()) == expected
    assert metric(*(torch.from_numpy(x).permute(2, 0, 1) / 255 for x in (restored, target))) == pytest.approx(
        expected, abs=1e-3
    )
    grey = [image[..., :1] for image in (restored, target)]
    assert measured(*grey) == pytest.approx(measured(*(image.repeat(3, axis=2) for image in grey)), rel=1e-4)


@pytest.mark.parametrize("level", [0, 90])
def test_a_frame_that_cannot_be_aligned_counts_with_its_brightness_fitted(
    level: int, caplog: pytest.LogCaptureFixture
) -> None:
    target = picture()
    psnr, ssim = measured(np.full_like(target, level), target)
    fitted = target.mean() if level else 0  # no factor changes black
    assert psnr == pytest.approx(10 * math.log10(255**2 / np.square(target - float(fitted)).mean()), abs=1e-3)
    assert 0 <= ssim < 0.2
    assert caplog.text.count("ECC did not converge") == 1
