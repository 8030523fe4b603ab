"""Grey images, and grey stereo pairs, in every loss and metric of two images."""

import numpy as np
import pytest
import torch
from test_perceptual import small  # noqa: F401  (a fixture)

from vsr import losses, metrics

NO_WEIGHTS = ["CharbonnierLoss", "EdgeLoss", "FFTLoss", "L1Loss", "MSELoss", "PSNRLoss", "SSIMLoss", "WeightedTVLoss"]


def grey(*shape: int) -> tuple[torch.Tensor, torch.Tensor]:
    generator = torch.Generator().manual_seed(0)
    target = torch.rand(*shape, generator=generator)
    return (target + 0.1 * torch.rand(*shape, generator=generator)).clamp(0, 1), target


def in_rgb(images: torch.Tensor) -> torch.Tensor:
    return images.repeat_interleave(3, -3)


@pytest.mark.parametrize("channels", [1, 2])
def test_a_loss_of_grey_images_is_that_of_their_copies_in_rgb(channels: int, small) -> None:  # noqa: F811
    restored, target = grey(2, channels, 24, 24)
    for option in [small, {"type": "MSSSIMLoss", "levels": 2}, *({"type": name} for name in NO_WEIGHTS)]:
        loss = losses.build(option)
        torch.testing.assert_close(loss(restored, target), loss(in_rgb(restored), in_rgb(target)))
    luma = losses.build({"type": "PSNRLoss", "toY": True})
    assert luma(restored, target) == losses.build({"type": "PSNRLoss"})(restored, target)


def test_a_perceptual_loss_of_stereo_pairs_is_the_mean_of_their_views(small) -> None:  # noqa: F811
    loss = losses.build(small)
    restored, target = grey(1, 6, 8, 8)
    views = [loss(*view) for view in zip(restored.chunk(2, 1), target.chunk(2, 1), strict=True)]
    torch.testing.assert_close(loss(restored, target), sum(views) / 2)


def test_the_flicker_loss_takes_grey_clips() -> None:
    loss = losses.build({"type": "TemporalLoss"})
    restored, target = grey(1, 2, 1, 16, 16)
    expected = loss.of_step({"restored": in_rgb(restored)}, {"gt": in_rgb(target)}, None)
    torch.testing.assert_close(loss.of_step({"restored": restored}, {"gt": target}, None), expected)


def pictures(channels: int, seed: int) -> np.ndarray:
    return np.random.default_rng(seed).integers(256, size=(48, 80, channels), dtype=np.uint8)


@pytest.mark.parametrize("channels", [1, 2])
@pytest.mark.parametrize("name", ["psnr", "ssim", "l1", "skimage_ssim", "psnr_left"])
def test_a_metric_of_grey_images_is_that_of_their_copies_in_rgb(name: str, channels: int) -> None:
    metric = metrics.build({"type": f"calculate_{name}"})
    images = [pictures(channels, seed) for seed in range(2)]
    assert metric.measure(*images) == pytest.approx(metric.measure(*(image.repeat(3, 2) for image in images)), abs=1e-6)


@pytest.mark.parametrize("name", ["tof", "warping_error"])
def test_metrics_of_flicker_take_grey_frames(name: str) -> None:
    metric = metrics.build({"type": f"calculate_{name}"})
    frames = [pictures(1, seed) for seed in range(4)]
    rgb = [frame.repeat(3, 2) for frame in frames]
    assert metric.measure(*frames[:2], before=frames[2:]) == metric.measure(*rgb[:2], before=rgb[2:])
