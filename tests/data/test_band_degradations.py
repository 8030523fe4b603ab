"""Degradations of any bands. A band alone, or among other bands, must be degraded alike."""

import numpy as np
import pytest
import scipy.ndimage
import torch

from vsr.data import degrade
from vsr.data.batch_augment import augment_batch, build_batch_augments
from vsr.registry import DEGRADATIONS
from vsr.utils.resize import imresize

NOISE = {"type": "Noise", "gaussian_noise_prob": 1, "gray_noise_prob": 0, "noise_range": [0.1, 0.1]}
ON_DEVICE = [
    {"type": "GaussianBlur", "sigma": [1, 2]},
    {"type": "RandomBlur"},
    {"type": "SincFilter", "prob": 1},
    {"type": "BlurDown"},
    {"type": "DUFDown"},
    {"type": "USM"},
    {"type": "RandomResize", "resize_prob": [0, 1, 0], "modes": ["area"]},
    {"type": "Resize", "mode": "bicubic"},
]
IN_LOADER = [
    *ON_DEVICE,
    {"type": "Resize", "mode": "lanczos"},
    {"type": "FrameAverage", "num_frame": 3, "gamma": 2.2},
    {"type": "MotionBlur"},
    {"type": "Telecine"},
    {"type": "Interlace"},
]
OF_RGB = ["JPEG", "VideoCompression", "MPEG2", "DV", "WebVideo", "AnalogTape"]


def faint(*shape):
    """Return floats that fill so little of [0, 1] that 8 bits would leave three levels."""
    return 0.5 + 0.01 * np.random.default_rng(0).random(shape, np.float32)


def on_device(stages, gt, color, *before):
    augments = build_batch_augments([*before, {"type": "Degrade", "stages": stages}], batch_size=2, color=color)
    return augment_batch(augments, {"lq": gt[..., ::2, ::2], "gt": gt}, [0])["lq"]


def test_every_stage_is_known_to_work_on_bands_or_to_need_rgb():
    tested = {stage["type"] for stage in IN_LOADER} | {"Noise", "Shuffle"}
    assert set(DEGRADATIONS.table) == tested | set(OF_RGB)


@pytest.mark.parametrize("stage", IN_LOADER, ids=lambda stage: stage["type"])
def test_a_stage_treats_each_of_many_bands_like_a_single_one(stage):
    clip = faint(3, 16, 20, 133)
    lq = degrade(clip, [stage], scale=2, seed=1, color="bands")["lq"]
    assert lq.shape == (3, 8, 10, 133)
    for band in (2, 132):
        alone = degrade(clip[..., [band]], [stage], scale=2, seed=1, color="bands")["lq"]
        np.testing.assert_allclose(lq[..., [band]], alone, atol=1e-6)
    assert len(np.unique(lq)) > 1000


def test_blur_of_floats_equals_that_of_scipy():
    image = faint(16, 16, 5)
    lq = degrade(image, [{"type": "GaussianBlur", "sigma": [1, 1]}], color="bands")["lq"]
    np.testing.assert_allclose(lq, scipy.ndimage.gaussian_filter(image, (1, 1, 0), mode="mirror"), atol=1e-6)


def test_the_overshoot_of_floats_is_not_clipped():
    edge = np.zeros((16, 16, 2), np.float32)
    edge[:, 8:] = 1
    lq = degrade(edge, scale=2, color="bands")["lq"]
    np.testing.assert_allclose(lq, imresize(edge, 0.5), atol=1e-6)
    assert lq.min() < 0


def test_noise_is_weaker_than_a_level_and_independent_in_each_band():
    noise = degrade(np.full((64, 64, 5), 0.5), [NOISE], seed=0, color="bands")["lq"].reshape(-1, 5) - 0.5
    np.testing.assert_allclose(np.cov(noise.T) / (0.1 / 255) ** 2, np.eye(5), atol=0.1)


def test_grey_poisson_noise_is_the_same_in_all_bands():
    stage = {"type": "Noise", "gaussian_noise_prob": 0, "gray_noise_prob": 1, "clip": False}
    image = faint(8, 8, 5)
    noise = degrade(image, [stage], seed=0, color="bands")["lq"] - image
    assert noise.std(2).max() < 1e-6 < noise.std()


@pytest.mark.parametrize("name", OF_RGB)
def test_stages_that_need_rgb_are_refused_also_within_a_shuffle(name):
    for stage in ({"type": name}, {"type": "Shuffle", "groups": [[NOISE], [{"type": name}]]}):
        with pytest.raises(ValueError, match=f"degradations: expected no {name} with color: bands"):
            degrade(faint(8, 8, 3), [stage], color="bands")


@pytest.mark.parametrize("stage", ON_DEVICE, ids=lambda stage: stage["type"])
def test_on_the_device_six_bands_are_one_picture(stage):
    gt = torch.from_numpy(faint(2, 6, 24, 24))
    lq = on_device([stage], gt, "bands")
    torch.testing.assert_close(lq[:, 5:], on_device([stage], gt[:, 5:], "bands"))
    assert len(lq.unique()) > 100


@pytest.mark.parametrize(("color", "bands"), [("bands", 5), ("rgb", 3), ("gray", 1)])
def test_on_the_device_only_integers_are_rounded_also_after_a_mixup(color, bands):
    gt = torch.from_numpy(faint(2, bands, 64, 64))
    noise = on_device([NOISE, {"type": "Resize"}], gt, color) - imresize(gt, 0.5)
    assert 0 < noise.std() < 0.1 / 255
    levels = 255 * on_device([NOISE], (255 * gt).round() / 255, color, {"type": "Mixup"})
    torch.testing.assert_close(levels, levels.round())


def test_on_the_device_jpeg_is_refused_with_bands():
    with pytest.raises(ValueError, match=r"batch_augment\[0\]: stages: expected no JPEG with color: bands"):
        on_device([{"type": "JPEG"}], torch.zeros(2, 3, 16, 16), "bands")


@pytest.mark.parametrize("changes", [{"vary": True}, {"drift": 50}])
def test_on_the_device_both_views_of_a_pair_get_the_same_blur(changes):
    view = torch.rand(2, 3, 24, 24, generator=torch.Generator().manual_seed(0))
    lq = on_device([{"type": "RandomBlur"} | changes], torch.cat([view, view], 1), "rgb")
    torch.testing.assert_close(lq[:, :3], lq[:, 3:])
