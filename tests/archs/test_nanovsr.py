"""NanoVSR: the authors' keys and outputs in training and inference, and the folding of its batch norms."""

import pytest
import torch
from golden.verify import build, check_official, check_outputs, model_ids
from torch import nn

from vsr.archs.nanovsr import NanoVSR, RepVGGBlock
from vsr.inference.shortcuts import streams
from vsr.ops.folding import folded


@pytest.mark.parametrize("model_id", model_ids("nanovsr"))
def test_keys_and_outputs_are_the_official_ones(model_id: str) -> None:
    assert streams(check_official(model_id))


def test_a_network_in_training_folds_with_its_running_statistics() -> None:
    network = folded(build("nanovsr_tiny").train())
    assert not any(isinstance(layer, nn.BatchNorm2d) for layer in network.modules())
    check_outputs(network.eval(), "nanovsr_tiny")


@pytest.mark.parametrize(("num_blocks", "num_feat", "published"), [(8, 32, 225_797), (12, 48, 644_245)])
def test_folded_it_has_the_published_number_of_parameters(num_blocks: int, num_feat: int, published: int) -> None:
    network = folded(NanoVSR(num_blocks=num_blocks, num_feat=num_feat))
    assert sum(parameter.numel() for parameter in network.parameters()) == published


@pytest.mark.parametrize(
    "edit",
    [
        lambda block: block.rbr_dense.append(nn.ReLU()),
        lambda block: block.rbr_1x1.__setitem__(0, nn.Conv2d(4, 4, 1, bias=True)),
        lambda block: block.rbr_dense.__setitem__(0, nn.Conv2d(4, 4, 3, padding=2, dilation=2)),
        lambda block: setattr(block, "rbr_identity", nn.GroupNorm(2, 4)),
        lambda block: setattr(block, "rbr_identity", nn.BatchNorm2d(4, track_running_stats=False)),
    ],
)
def test_an_edited_block_computes_its_layers(edit) -> None:
    block, x = RepVGGBlock(4, 4), torch.randn(2, 4, 5, 6)
    edit(block)
    block(x)  # moves the running statistics
    block.eval()
    expected = block.rbr_dense(x) + block.rbr_1x1(x) + block.rbr_identity(x)
    torch.testing.assert_close(folded(nn.Sequential(block))(x), expected)


@pytest.mark.parametrize("scale", [1, 2, 3])
def test_other_scales_share_all_but_the_upsampling_with_x4(scale: int) -> None:
    x4, other = (NanoVSR(num_feat=4, num_blocks=1, scale=s) for s in (4, scale))
    assert other(torch.rand(1, 2, 3, 5, 6)).shape == (1, 2, 3, 5 * scale, 6 * scale)
    assert all(name.startswith("upsample1.") for name in x4.state_dict().keys() ^ other.state_dict().keys())


def test_a_scale_above_4_is_refused() -> None:
    with pytest.raises(ValueError, match="scale: expected 1, 2, 3 or 4, got 8"):
        NanoVSR(scale=8)
