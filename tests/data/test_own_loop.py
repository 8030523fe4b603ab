"""Pieces for one's own training loop: a data set from a dict, a loader of epochs, degradations as a function."""

import cv2
import numpy as np
import pytest
import torch

from vsr.data import build_dataset, build_loader, degrade
from vsr.data.loading.loader import EpochSampler
from vsr.utils.resize import imresize

CLIP = np.random.default_rng(0).integers(0, 256, (3, 33, 48, 3), np.uint8)
NOISE = {"type": "Noise", "gaussian_noise_prob": 1, "noise_range": [20, 20], "clip": False, "extra": "sigma"}


@pytest.fixture
def section(tmp_path):
    for number, frame in enumerate(CLIP):
        cv2.imwrite(str(tmp_path / f"{number}.png"), frame)
    return {"type": "PairedImageDataset", "dataroot_gt": tmp_path, "gt_size": 8, "degradations": [{"type": "JPEG"}]}


def epoch(loader):
    return {key: lq.tolist() for batch in loader for key, lq in zip(batch["key"], batch["lq"], strict=True)}


def test_each_epoch_has_every_sample_with_a_new_crop_and_can_be_resumed(section):
    dataset = build_dataset(section, scale=2, seed=0, key="train")
    loader = build_loader(dataset, batch_size=2)
    first, second = epoch(loader), epoch(loader)
    assert sorted(first) == sorted(second) == ["0", "1", "2"]
    assert all(first[key] != second[key] for key in first)
    assert epoch(build_loader(dataset, batch_size=3, epoch=1)) == second


@pytest.mark.slow
def test_persistent_workers_give_the_same_epochs(section):
    dataset = build_dataset(section, scale=2, seed=0, key="train")
    plain, workers = build_loader(dataset), build_loader(dataset, num_workers=1, persistent_workers=True)
    assert [epoch(workers), epoch(workers)] == [epoch(plain), epoch(plain)]


def test_processes_share_an_epoch_and_test_sets_keep_their_order(section):
    shares = [list(EpochSampler(7, rank=rank, world_size=2)) for rank in (0, 1)]
    assert len({index for share in shares for index, _ in share}) == 6 == 2 * len(shares[0])
    whole = build_dataset(section | {"gt_size": None}, scale=2, seed=0, key="val")
    assert list(epoch(build_loader(whole))) == ["0", "1", "2"]
    with pytest.raises(ValueError, match="shuffle: expected none"):
        build_loader(whole, shuffle=True)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"gt_sise": 8}, "datasets.train: .*Did you mean 'gt_size'"),
        ({"degradations": ["JPEG"]}, "degradations: expected a dict with the name of a class as 'type', got 'JPEG'"),
        ({"gt_size": [8]}, r"gt_size: expected a side, \[height, width\] or whole"),
    ],
)
def test_mistakes_in_a_dict_are_named(section, change, message):
    with pytest.raises(ValueError, match=message):
        build_dataset(section | change, scale=2, seed=0, key="train")


def test_without_stages_lq_is_matlabs_bicubic_in_the_layout_of_the_input():
    expected = imresize(CLIP[0, :32], 1 / 2)
    np.testing.assert_array_equal(degrade(CLIP[0], scale=2)["lq"], expected, strict=True)
    np.testing.assert_array_equal(degrade(CLIP, scale=2)["gt"], CLIP[:, :32])
    lq = degrade(torch.from_numpy(CLIP).permute(0, 3, 1, 2) / 255, scale=2)["lq"]
    assert lq.dtype == torch.float32
    np.testing.assert_allclose(255 * lq[0].permute(1, 2, 0), expected, atol=0.51)


def test_grey_noise_has_the_stated_level_and_follows_the_seed():
    grey = torch.full((1, 64, 64), 0.5)
    sample = degrade(grey, [NOISE], seed=1)
    assert float(sample["lq"].std()) == pytest.approx(20 / 255, rel=0.05)
    torch.testing.assert_close(sample["sigma"], torch.full((1, 64, 64), 20 / 255))
    assert torch.equal(sample["lq"], degrade(grey, [NOISE], seed=1)["lq"])
    assert not torch.equal(degrade(grey, [NOISE])["lq"], degrade(grey, [NOISE])["lq"])


@pytest.mark.parametrize(
    ("images", "message"),
    [
        (CLIP / 1.0, "expected floats in"),
        (CLIP.astype(int), "expected uint8, uint16 or floating point"),
        (CLIP[0, ..., 0], r"got the shape \(33, 48\)"),
        ("a.png", "got str"),
    ],
)
def test_unfit_images_are_refused(images, message):
    with pytest.raises(ValueError, match=message):
        degrade(images)
