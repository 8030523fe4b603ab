"""LKVSR: its flow finds known motion, and it restores frames of any size."""

import copy

import numpy as np
import pytest
import skimage.data
import torch
import torch.nn.functional as F

import vsr


def small(**arguments):
    torch.manual_seed(0)
    return vsr.build_network({"type": "LKVSR", "num_feat": 4, "num_block": 1, "num_frame": 3, **arguments}).eval()


@pytest.mark.parametrize(("right", "down"), [(0.0, 0.0), (0.25, -0.5), (2.75, 1.0), (-4.0, 3.25)])
def test_the_flow_finds_a_pan(right, down):
    """The frames are crops of a photo, reduced to a quarter: shifts by quarter pixels are exact."""
    photo = torch.from_numpy(skimage.data.chelsea()).permute(2, 0, 1) / 255
    crops = [photo[:, 20 - int(4 * down) * i :, 40 - int(4 * right) * i :][:, :256, :320] for i in (-1, 0, 1)]
    network = small()
    levels = network.extract(F.avg_pool2d(torch.stack(crops), 4))[1:]
    flow = network.flows([level[None] for level in levels])[..., 8:-8, 8:-8]
    expected = [[-right, -down], [right, down]]
    np.testing.assert_allclose(flow.flatten(2).median(2).values, expected, atol=0.12)


@pytest.mark.parametrize("size", [(1, 1), (2, 9), (13, 7)])
def test_without_its_last_layer_it_is_bicubic_enlargement_at_any_size(size):
    network, window = small(scale=3), torch.rand(2, 3, 3, *size)
    for parameter in network.subpixels.parameters():
        parameter.data.zero_()
    torch.testing.assert_close(network(window), F.interpolate(window[:, 1], scale_factor=3, mode="bicubic"))


def test_a_flat_frame_stays_flat_whatever_its_neighbours_show():
    window = torch.rand(1, 3, 3, 9, 9)
    window[:, 1] = 0.25
    torch.testing.assert_close(small()(window), torch.full((1, 3, 36, 36), 0.25))


def test_half_precision_survives_the_strongest_edges_and_black_frames():
    window = torch.zeros(2, 3, 3, 32, 32)
    window[0] = torch.rand(3, 1, 16, 16).round().repeat_interleave(2, -1).repeat_interleave(2, -2)
    network = small()
    expected = network(window)
    torch.testing.assert_close(network.half()(window.half()).float(), expected, atol=0.01, rtol=0)


def test_an_even_window_is_refused():
    with pytest.raises(ValueError, match="num_frame: expected an odd number from 3 up, got 4"):
        small(num_frame=4)


@pytest.mark.parametrize("symmetric", [True, False])
def test_after_training_the_layers_of_a_symmetric_copy_turn_with_the_picture(symmetric):
    network = copy.deepcopy(small(num_feat=16, scale=2, symmetric=symmetric))
    restored = network(torch.rand(2, 3, 3, 8, 8))
    F.mse_loss(restored, torch.rand_like(restored)).backward()
    torch.optim.Adam(network.parameters(), lr=0.01).step()

    layers = torch.nn.Sequential(network.fusion, network.blocks, network.subpixels, torch.nn.PixelShuffle(2))
    aligned = torch.rand(1, 9, 6, 7)
    for turn in (lambda x: x.flip(-1), lambda x: x.mT):
        assert torch.allclose(layers(turn(aligned)), turn(layers(aligned)), atol=1e-5) == symmetric


def test_symmetry_needs_whole_squares_of_features():
    with pytest.raises(ValueError, match="num_feat: expected a multiple of 16 with symmetric"):
        small(symmetric=True)
