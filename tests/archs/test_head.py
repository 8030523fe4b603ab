import pytest
import torch
from torch import nn

from vsr.archs.basicvsr import BasicVSR
from vsr.archs.fast import accelerate
from vsr.archs.fast import head as fast
from vsr.inference.complexity import allocated_by
from vsr.runs.weights.load import build_network


@pytest.mark.parametrize("scale", [2, 3, 4])
@pytest.mark.parametrize("size", [(1, 9), (17, 8), (19, 23)])
def test_tiles_give_what_the_whole_frame_gives(scale, size, monkeypatch):
    network, feature = accelerate(BasicVSR(num_feat=4, num_block=0, scale=scale)), torch.randn(2, 4, *size)
    whole = network.upsample(feature)
    monkeypatch.setattr(fast, "TILE", 8)
    with torch.no_grad():
        tiled = network.upsample(feature)
    assert tiled.is_contiguous()
    torch.testing.assert_close(tiled, whole, atol=1e-6, rtol=0)


@torch.no_grad()
def test_inference_never_holds_the_features_of_the_whole_output(monkeypatch):
    monkeypatch.setattr(fast, "TILE", 8)
    network, feature = accelerate(BasicVSR(num_feat=4, num_block=0)), torch.randn(1, 4, 40, 40)
    assert allocated_by(lambda: network.upsample(feature), feature.device) < 64 * 160 * 160 * 4 / 2


@torch.no_grad()
def test_a_hook_gets_the_whole_output_of_its_layer(monkeypatch):
    monkeypatch.setattr(fast, "TILE", 8)
    network, shapes = accelerate(BasicVSR(num_feat=4, num_block=0)), []
    network.upconv1.register_forward_hook(lambda module, given, out: shapes.append(out.shape))
    network.upsample(torch.randn(1, 4, 16, 20))
    assert shapes == [(1, 16, 16, 20)]


@pytest.mark.parametrize(
    ("options", "frames"),
    [
        ({"type": "BasicVSR", "num_block": 1}, (2,)),
        ({"type": "EDVR", "num_frame": 3, "num_extract_block": 1, "num_reconstruct_block": 1}, (3,)),
        ({"type": "RRDBNet", "num_in_ch": 3, "num_out_ch": 3, "num_block": 1, "num_grow_ch": 4}, ()),
        ({"type": "EDSR", "num_in_ch": 3, "num_out_ch": 3, "num_block": 1}, ()),
    ],
)
@pytest.mark.parametrize("every", [1, 2])
def test_convolutions_can_be_replaced_by_other_modules(options, frames, every):
    network, x = build_network({**options, "num_feat": 8}), torch.rand(1, *frames, 3, 16, 16, requires_grad=True)

    def results():
        out = network(x)
        return out, torch.autograd.grad(out.mean(), x)

    expected = results()
    layers = [(name, module) for name, module in network.named_modules() if isinstance(module, nn.Conv2d)]
    for name, layer in layers[every - 1 :: every]:
        network.set_submodule(name, nn.Sequential(layer))
    torch.testing.assert_close(results(), expected)
