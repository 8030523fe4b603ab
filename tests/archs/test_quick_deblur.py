"""QuickDeblur: it starts at its input, and what it learns of one direction holds for the others."""

import copy

import pytest
import skimage.data
import torch
import torch.nn.functional as F

from vsr.archs import QuickDeblur
from vsr.optim.muon import Muon


def test_a_new_network_returns_nearly_its_input():
    torch.manual_seed(0)
    photo = torch.from_numpy(skimage.data.chelsea()[:32, :48]).permute(2, 0, 1)[None] / 255
    torch.testing.assert_close(QuickDeblur()(photo), photo, atol=1 / 255, rtol=0)


def test_a_blur_along_the_rows_also_teaches_that_along_the_columns():
    torch.manual_seed(0)
    network = copy.deepcopy(QuickDeblur(num_feat=16, num_block=1))  # a copy must get its hooks anew
    sharp = torch.from_numpy(skimage.data.chelsea()[100:132, 150:182]).permute(2, 0, 1)[None] / 255
    blurred = F.avg_pool2d(sharp, (1, 5), 1, (0, 2), count_include_pad=False)
    optimizer = Muon(params=[{"params": list(network.named_parameters())}], lr=3e-3)
    for _ in range(25):
        optimizer.zero_grad()
        F.mse_loss(network(blurred), sharp).backward()
        optimizer.step()

    assert F.mse_loss(network(blurred.mT), sharp.mT) < 0.8 * F.mse_loss(blurred, sharp)
    for turn in (lambda x: x.flip(-1), lambda x: x.mT):  # they combine to all flips and rotations
        torch.testing.assert_close(network(turn(blurred)), turn(network(blurred)), atol=1e-4, rtol=0)


def test_impossible_sizes_are_refused():
    with pytest.raises(ValueError, match="num_feat: expected a multiple of 16"):
        QuickDeblur(num_feat=24)
    with pytest.raises(ValueError, match="x: expected sides that are multiples of 4"):
        QuickDeblur(num_feat=16)(torch.rand(1, 3, 8, 10))
