"""Stereo pairs of photos: the views have the stated disparities, and LQ and GT belong together."""

import cv2
import numpy as np
import pytest
import skimage.data
import torch

from vsr.config.findings import refusing
from vsr.registry import DATASETS
from vsr.utils.resize import imresize

ONE_WALL = {"layer_range": [0, 0], "slant_prob": 0.0, "gain_range": [1, 1]}


def pairs(photos, *, scale=4, degradations=(), **arguments):
    option = {"type": "PhotoStereoDataset", "dataroot_gt": str(photos), "gt_size": [64, 160], **arguments}
    return DATASETS.build(option, scale=scale, seed=3, degradations=degradations)


def disparities(gt):
    """Return those that OpenCV's block matching finds for the left view, where it finds one."""
    found = cv2.StereoBM.create(48, 9).compute(gt[0].numpy(), gt[3].numpy()) / 16
    return found[found >= 0]


def test_a_sample_depends_on_its_draw_and_not_on_the_cache(photos):
    first, cached = pairs(photos), pairs(photos, cache_data=True)
    assert torch.equal(first[1, 2]["gt"], cached[1, 2]["gt"])
    assert not torch.equal(first[1, 2]["gt"], first[1, 3]["gt"])


def test_lq_is_the_bicubic_reduction_of_gt(photos):
    sample = pairs(photos, flip_RGB=True)[0, 1]
    assert (sample["key"], sample["lq"].shape, sample["gt"].shape) == ("cat", (6, 16, 40), (6, 64, 160))
    for lq, gt in zip(sample["lq"].chunk(2), sample["gt"].chunk(2), strict=True):
        expected = imresize(gt.permute(1, 2, 0).numpy().astype(np.float32), 1 / 4).clip(0, 255)
        assert np.abs(lq.permute(1, 2, 0).numpy() - expected).max() <= 0.501


@pytest.mark.parametrize("disparity", [7, -12])
def test_a_wall_lies_further_left_in_the_right_view_by_its_disparity(photos, disparity):
    left, right = pairs(photos, disparity_range=[disparity] * 2, **ONE_WALL)[0, 0]["gt"].float().chunk(2)
    assert (left - right.roll(disparity, 2))[..., 16:-16].abs().max() <= 2


@pytest.mark.parametrize("depth", [{"slant_prob": 1.0}, {"layer_range": [2, 2]}])
def test_slants_and_layers_give_a_pair_several_disparities_within_the_range(photos, depth):
    dataset = pairs(photos, disparity_range=[4, 30], **(ONE_WALL | depth))
    ends = np.array([np.percentile(disparities(dataset[1, draw]["gt"]), [5, 95]) for draw in range(8)])
    assert 3 < ends.min() < ends.max() < 31
    assert np.median(ends[:, 1] - ends[:, 0]) > 2


def rows_apart(gt):
    """Return the vertical shift of less than a pixel between two views of a wall, by least squares."""
    left, right = gt.float().chunk(2)
    slope = torch.gradient((left + right) / 2, dim=1)[0]
    return float(((left - right) * slope).sum() / slope.square().sum())


@pytest.mark.parametrize("row_offset", [0, 0.4])
def test_row_offset_is_the_standard_deviation_of_the_vertical_shift(photos, row_offset):
    dataset = pairs(photos, disparity_range=[0, 0], row_offset=row_offset, **ONE_WALL)
    shifts = np.array([rows_apart(dataset[0, draw]["gt"]) for draw in range(60)])
    assert shifts.mean() == pytest.approx(0, abs=0.15)
    assert shifts.std() == pytest.approx(row_offset, rel=0.3)


def test_each_view_gets_its_own_noise(photos):
    noise = [{"type": "Noise", "noise_range": [10, 10], "gaussian_noise_prob": 1}]
    sample = pairs(photos, scale=1, degradations=noise, disparity_range=[0, 0], **ONE_WALL)[1, 0]
    assert torch.equal(*sample["gt"].chunk(2))
    left, right = sample["lq"].float().chunk(2)
    assert (left - right).std() == pytest.approx(10 * 2**0.5, rel=0.1)


def test_a_photo_of_16_bits_that_is_as_small_as_the_crop_works(tmp_path):
    cv2.imwrite(str(tmp_path / "a.png"), skimage.data.chelsea()[:64, :160].astype(np.uint16) * 257)
    dataset = pairs(tmp_path, disparity_range=[100, 150], layer_range=[2, 2])
    for draw in range(4):
        sample = dataset[0, draw]
        assert sample["gt"].dtype == sample["lq"].dtype == torch.uint16
        assert sample["gt"].shape == (6, 64, 160)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"gt_size": 400}, r"cat\.png: expected an image of gt_size"),
        ({"disparity_range": [0, 160]}, "disparity_range: expected disparities below the width of the views, 160"),
        ({"gain_range": [0, 1]}, "gain_range: expected"),
        ({"row_offset": -0.1}, "row_offset: expected 0 to 4 pixels"),
        ({"row_offset": 5}, "row_offset: expected 0 to 4 pixels"),
        ({"downscale_range": [0.5, 1]}, "downscale_range: expected"),
        ({"scale": 1}, "degradations: expected at least one"),
    ],
)
def test_bad_arguments_are_named(photos, arguments, message):
    with refusing([]), pytest.raises(ValueError, match=message):
        pairs(photos, **arguments)
