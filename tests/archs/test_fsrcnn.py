"""FSRCNN and ESPCN are the networks of their papers, and their weights load without an option file."""

import pytest
import torch
import torch.nn.functional as F

import vsr
from vsr.archs.fsrcnn import FSRCNN


def test_fsrcnn_has_the_weights_of_its_paper():
    convolutions = [parameter for parameter in FSRCNN().parameters() if parameter.dim() == 4]
    assert sum(weight.numel() for weight in convolutions) == 12_464  # table 1 of the paper


def test_the_last_layer_of_fsrcnn_is_a_deconvolution_of_9x9():
    layer = FSRCNN().subpixels
    features = torch.rand(1, 56, 5, 7)
    # (sub-row, sub-column, input, row, column) -> (input, row and sub-row, column and sub-column)
    filters = layer.weight.view(3, 3, 56, 3, 3).flip(3, 4).permute(2, 3, 0, 4, 1).reshape(56, 1, 9, 9)
    expected = F.conv_transpose2d(features, filters, stride=3, padding=3)
    torch.testing.assert_close(F.pixel_shuffle(layer(features), 3), expected)


@pytest.mark.parametrize("name", ["FSRCNN", "ESPCN"])
@pytest.mark.parametrize("scale", [2, 3, 4])
def test_weights_are_recognised(name, scale, tmp_path):
    network = vsr.build_network({"type": name, "num_feat": 8, "upscale": scale})
    torch.save({"params": network.state_dict()}, tmp_path / "weights.pth")
    x = torch.rand(1, 1, 6, 5)
    torch.testing.assert_close(vsr.load_network(tmp_path / "weights.pth")(x), network(x))
