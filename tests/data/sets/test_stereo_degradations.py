"""Degradations of stereo pairs, in the loader and on the device. Both views show the same picture."""

import numpy as np
import pytest
import torch

from vsr.data import build_dataset, to_device
from vsr.data.batch_augment import augment_batch, build_batch_augments
from vsr.data.sample import collated
from vsr.media.images import write_image

VARYING = [
    {"type": "GaussianBlur", "sigma": [0.3, 3], "vary": True},
    {"type": "RandomBlur", "drift": 20},
    {"type": "Resize"},
    {"type": "JPEG", "jpeg_range": [5, 95], "vary": True},
]
NOISE = {"type": "Noise", "gaussian_noise_prob": 1, "noise_range": [5, 40], "clip": False, "vary": True}
NOISE |= {"gray_noise_prob": 0, "extra": "sigma"}


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("stereo")
    picture = np.random.default_rng(0).integers(0, 256, (48, 64, 3), np.uint8)
    for name in ("a/hr0", "a/hr1", "b/hr0", "b/hr1"):
        (root / name).parent.mkdir(exist_ok=True)
        write_image(root / f"{name}.png", picture)
    return root


def build(root, stages, key, scale=2, **arguments):
    section = {"type": "PairedStereoImageDataset", "dataroot_gt": str(root), "degradations": stages}
    return build_dataset(section | arguments, scale=scale, seed=0, key=key)


def batch_of(root, stages, place, scale=2):
    """Return two samples, degraded in training, in validation or on the device."""
    if place == "val":
        dataset = build(root, stages, "val", scale)
        return to_device(collated([dataset[0], dataset[1]]))
    on_device = place == "device"
    dataset = build(root, [{"type": "Resize"}] if on_device else stages, "train", scale, gt_size=[32, 48])
    batch = to_device(collated([dataset[0, 0], dataset[0, 1]]))
    augments = build_batch_augments([{"type": "Degrade", "stages": stages}] if on_device else [], batch_size=2)
    return augment_batch(augments, batch, (0, 1))


@pytest.mark.parametrize("place", ["train", "val", "device"])
def test_both_views_get_the_same_kernels_and_qualities_even_if_these_vary(root, place):
    lq = batch_of(root, VARYING, place)["lq"]
    assert torch.equal(lq[:, :3], lq[:, 3:])
    assert not torch.equal(lq[0], lq[1])


@pytest.mark.parametrize("place", ["train", "val", "device"])
def test_each_view_has_its_own_noise_of_one_strength(root, place):
    batch = batch_of(root, [NOISE], place, scale=1)
    for noise, sigma in zip(batch["lq"] - batch["gt"], batch["sigma"], strict=True):
        left, right = noise.chunk(2)
        assert sigma.shape == (2, *noise.shape[1:])
        assert len(sigma.unique()) == 1
        assert [float(left.std()), float(right.std())] == pytest.approx([float(sigma.max())] * 2, rel=0.05)
        assert abs(torch.corrcoef(torch.stack([left.flatten(), right.flatten()]))[0, 1]) < 0.05


def test_a_codec_does_not_predict_one_view_from_the_other(root):
    lq = batch_of(root, [{"type": "VideoCompression"}], "val")["lq"]
    assert torch.equal(lq[:, :3], lq[:, 3:])


def test_a_test_pair_is_the_same_in_any_order(root):
    first, second = (build(root, [NOISE], "val") for _ in range(2))
    second[0]
    assert torch.equal(first[1]["lq"], second[1]["lq"])


def test_shifted_and_flipped_crops_equal_those_of_bicubic_pairs(root):
    arguments = {"gt_size": [16, 24], "random_offset": 6, "flip_RGB": True}
    degraded, plain = (build(root, stages, "train", **arguments) for stages in ([{"type": "Resize"}], []))
    for draw in range(8):
        assert torch.equal(degraded[0, draw]["gt"], plain[0, draw]["gt"])
        assert (degraded[0, draw]["lq"].int() - plain[0, draw]["lq"]).abs().max() <= 1  # rounding


def test_stages_that_need_frames_and_lq_files_are_refused(root):
    with pytest.raises(ValueError, match="expected degradations of single images, got FrameAverage"):
        build(root, [{"type": "FrameAverage", "num_frame": 3}], "val")
    with pytest.raises(ValueError, match="Remove dataroot_lq, or degradations"):
        build(root, [NOISE], "val", dataroot_lq=str(root))
