"""NAFNet with blocks of the user's own."""

import pytest
import torch
from torch import nn

import vsr
from vsr.archs.nafnet import EfficientChannelAttention, NAFBlock
from vsr.ops import accelerated
from vsr.ops.recompute import checkpoint_activations
from vsr.registry import BLOCKS

SMALL = {"type": "NAFNet", "width": 4, "enc_blk_nums": [1, 1], "dec_blk_nums": [1, 1]}


class Gated(nn.Module):
    def __init__(self, channels: int, *, side: int = 3) -> None:
        super().__init__()
        self.conv = nn.Conv2d(channels, channels, side, padding=side // 2)

    def forward(self, x):
        return x * torch.sigmoid(self.conv(x))


@pytest.fixture(autouse=True)
def _registered(monkeypatch):
    BLOCKS.get("NAFBlock")
    monkeypatch.setitem(BLOCKS._entries, "Gated", Gated)


def from_file(tmp_path, arguments):
    file = tmp_path / "mine.yml"
    network = f"{{type: NAFNet, width: 4, enc_blk_nums: [1, 1], dec_blk_nums: [1, 1], {arguments}}}"
    file.write_text(f"name: mine\nmodel_type: ImageModel\nscale: 1\nnetwork_g: {network}\n")
    return vsr.build_network(vsr.load_options(file).network_g)


def test_an_option_file_names_the_blocks_of_the_levels_and_of_the_skip_connections(tmp_path):
    network = from_file(tmp_path, "block: {type: Gated, side: 5}, skip_block: Gated")
    sides = [(layer.conv.in_channels, layer.conv.kernel_size[0]) for layer in network.modules() if type(layer) is Gated]
    assert sides == [(4, 5), (8, 5), (8, 5), (4, 5), (16, 5), (4, 3), (8, 3)]
    x = torch.rand(1, 3, 16, 20)
    twin = accelerated(network)
    checkpoint_activations(twin)
    assert "forward" in vars(twin.middle_blks[0])
    torch.testing.assert_close(twin(x), network(x))
    twin(x).sum().backward()
    assert all(parameter.grad is not None for parameter in network.parameters())


def test_a_wrong_argument_of_a_block_is_found_in_the_option_file(tmp_path):
    with pytest.raises(ValueError, match=r"network_g\.skip_block\.sidee.*Did you mean 'side'"):
        from_file(tmp_path, "skip_block: {type: Gated, sidee: 5}")


@pytest.mark.parametrize("arguments", ["attention: eca", "attention: eca, block: {type: NAFBlock}"])
def test_the_variants_still_reach_the_official_block(arguments, tmp_path):
    block = from_file(tmp_path, arguments).middle_blks[0]
    assert type(block) is NAFBlock
    assert type(block.sca) is EfficientChannelAttention


@pytest.mark.parametrize("arguments", [{"block": "Gated", "attention": "eca"}, {"skip_block": "Gated", "skip": "fft"}])
def test_an_argument_that_would_have_no_effect_is_refused(arguments):
    with pytest.raises(ValueError, match=r"(attention|skip): expected"):
        vsr.build_network(SMALL | arguments)
