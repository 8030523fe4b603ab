"""RecurrentLKVSR: its flow finds known motion, its warp keeps sub-pixel detail, and each frame reaches all others."""

import numpy as np
import pytest
import skimage.data
import torch
import torch.nn.functional as F

import vsr
from vsr.archs.recurrent_lkvsr import FINER, fine_warp, pyramid_flow


def small(**arguments):
    torch.manual_seed(0)
    return vsr.build_network({"type": "RecurrentLKVSR", "num_feat": 16, "num_block": 1, **arguments}).eval()


@pytest.mark.parametrize(("right", "down"), [(0.0, 0.0), (0.25, -0.5), (2.75, 1.0), (-4.0, 3.25)])
def test_the_flow_finds_a_pan(right, down):
    """The frames are crops of a photo, reduced to a quarter: shifts by quarter pixels are exact."""
    photo = torch.from_numpy(skimage.data.chelsea()).float().mean(2) / 255
    crops = [photo[20 - int(4 * down) * i :, 40 - int(4 * right) * i :][:256, :320] for i in (0, 1)]
    reference, other = (F.avg_pool2d(crop[None, None], 4) for crop in crops)
    flow = pyramid_flow(reference, other)[0, :, 8:-8, 8:-8]
    np.testing.assert_allclose(flow.flatten(1).median(1).values, [right, down], atol=0.1)


def test_a_warp_by_a_quarter_of_a_pixel_moves_the_features_without_blurring_them():
    plane = torch.rand(1, 2, 6 * FINER, 8 * FINER)
    flow = torch.zeros(1, 2, 6, 8)
    flow[:, 0] = 1 / FINER
    warped = F.pixel_shuffle(fine_warp(F.pixel_unshuffle(plane, FINER), flow), FINER)
    torch.testing.assert_close(warped[..., :-1], plane[..., 1:], atol=1e-4, rtol=0)


@pytest.mark.parametrize("size", [(1, 3, 1, 1), (2, 3, 2, 9), (3, 3, 13, 7)])
def test_without_its_last_layer_it_is_bicubic_enlargement_at_any_size_and_length(size):
    network, clip = small(scale=3), torch.rand(size)
    for parameter in network.subpixels.parameters():
        parameter.data.zero_()
    torch.testing.assert_close(network(clip[None])[0], F.interpolate(clip, scale_factor=3, mode="bicubic"))


@pytest.mark.parametrize("frame", [0, 3])
def test_the_first_and_the_last_output_depend_on_all_frames(frame):
    clip = torch.rand(1, 4, 3, 12, 12, requires_grad=True)
    (slope,) = torch.autograd.grad(small()(clip)[:, frame].square().sum(), clip)
    assert all(of_frame.any() for of_frame in slope[0])


def test_half_precision_survives_the_strongest_edges_and_black_frames():
    clips = torch.zeros(2, 3, 3, 32, 32)
    clips[0] = torch.rand(3, 1, 16, 16).round().repeat_interleave(2, -1).repeat_interleave(2, -2)
    network = small()
    expected = network(clips)
    torch.testing.assert_close(network.half()(clips.half()).float(), expected, atol=0.01, rtol=0)


def test_channels_that_fill_no_whole_planes_are_refused():
    with pytest.raises(ValueError, match="num_feat: expected a multiple of 16, such as 32 or 48, got 24"):
        small(num_feat=24)
