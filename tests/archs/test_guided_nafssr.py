"""GuidedNAFSSR: its match finds known disparities and occlusions, and each view reads the other one there."""

import pytest
import skimage.data
import torch
import torch.nn.functional as F

import vsr
from vsr.archs.guided_nafssr import FINER, fine_warp
from vsr.archs.matching_disparity import match_views

MIDDLE = (..., slice(4, -4), slice(24, -24))  # what both views show


def small(**arguments):
    torch.manual_seed(0)
    option = {"type": "GuidedNAFSSR", "width": 8, "num_blks": 2, "train_size": [1, 6, 8, 8], **arguments}
    return vsr.build_network(option).eval()


def views_of_gravel(disparity):
    """Two crops of a photo, reduced to a quarter: shifts by quarter pixels are exact."""
    photo = torch.from_numpy(skimage.data.gravel()).float() / 255
    crops = torch.stack([photo[:128, 90 + int(4 * disparity) * side :][:, :320] for side in (0, 1)])
    return F.interpolate(crops[:, None], scale_factor=1 / 4, mode="bicubic", antialias=True)


@pytest.mark.parametrize("disparity", [0.0, 0.5, 3.25, 20.75, -7.5])
def test_the_match_finds_a_disparity_of_either_sign_in_both_views(disparity):
    views = views_of_gravel(disparity)
    views[1] = 0.95 * views[1] + 0.04  # another camera
    found, trust = match_views(views, 24)
    assert (found[0][MIDDLE] + disparity).abs().median() < 0.1
    assert (found[1][MIDDLE] - disparity).abs().median() < 0.1
    assert trust[MIDDLE].mean() > 0.4


def test_the_match_does_not_trust_what_the_other_view_lacks():
    views = views_of_gravel(10)
    views[1, :, :, 30:45] = views[1, :, :, 30:45].flip(1)
    trust = match_views(views, 24).trust[0, 0]
    assert trust[:, 15:35].mean() > 0.9
    assert trust[:, 43:52].mean() < 0.1  # hidden
    assert trust[:, :8].mean() < 0.1  # outside the right view


def test_the_match_agrees_with_the_measured_disparity_of_a_real_pair():
    *pair, truth = skimage.data.stereo_motorcycle()
    views = F.avg_pool2d(torch.stack([torch.from_numpy(view) for view in pair]).permute(0, 3, 1, 2) / 255, 4)
    truth = F.avg_pool2d(torch.from_numpy(truth)[None], 4)[0] / 4
    found, trust = match_views(views, 24)
    errors = (found[0, 0] + truth).abs()[truth.isfinite() & (trust[0, 0] > 0.5)]
    assert len(errors) > truth.numel() / 4
    assert errors.median() < 0.15
    assert (errors > 1).float().mean() < 0.1


def test_a_warp_by_a_quarter_of_a_pixel_moves_the_features_without_blurring_them():
    features = torch.rand(1, 2 * FINER, 3, 8)
    moved = fine_warp(features, torch.full((1, 1, 3, 8), 1 / FINER)).unflatten(1, (2, FINER))
    columns = features.unflatten(1, (2, FINER))
    torch.testing.assert_close(moved[:, :, :-1], columns[:, :, 1:], atol=1e-4, rtol=0)
    torch.testing.assert_close(moved[:, :, -1, :, :-1], columns[:, :, 0, :, 1:], atol=1e-4, rtol=0)


def test_a_new_network_reads_the_other_view_at_the_matching_place():
    pair = views_of_gravel(10).transpose(0, 1).requires_grad_()
    (slope,) = torch.autograd.grad(small(img_channel=1)(pair)[0, 0, 4 * 16, 4 * 50], pair)
    assert abs(slope[0, 1].abs().sum(0).argmax() - 40) <= 2


def test_the_pairs_of_a_batch_do_not_meet():
    network, pairs = small(), torch.rand(3, 6, 9, 13)
    torch.testing.assert_close(network(pairs)[1:2], network(pairs[1:2]), atol=1e-4, rtol=0)


@pytest.mark.parametrize("size", [(1, 1), (2, 9), (13, 7)])
def test_black_views_of_any_size_give_finite_results(size):
    result = small()(torch.zeros(1, 6, *size))
    assert result.shape == (1, 6, 4 * size[0], 4 * size[1])
    assert result.isfinite().all()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"width": 6}, "width: expected a multiple of 4, such as 32 or 48, got 6"),
        ({"fusion_after": [2]}, r"fusion_after: expected one or more blocks from 0 to 1, got \[2\]"),
        ({"fusion_after": []}, "use NAFNetSR with dual: true"),
        ({"max_disparity": 0}, "max_disparity: expected"),
    ],
)
def test_bad_arguments_are_named(arguments, message):
    with pytest.raises(ValueError, match=message):
        small(**arguments)
