"""Exports of networks with extra inputs, and with several outputs."""

import pytest
import torch
from torch import nn
from torch.nn import functional as F

from vsr.inference.export import export_onnx, export_program
from vsr.inference.players import export_for_players, for_players
from vsr.interfaces import Network, RecurrentNetwork

onnxruntime = pytest.importorskip("onnxruntime")


class Guided(Network):
    """Takes a mask of the size of LQ, a guide of that of GT, and a number."""

    scale = 2
    extra_inputs = ("mask", "guide", "sigma")

    def __init__(self):
        super().__init__()
        self.conv = nn.Conv2d(4, 3, 3, padding=1)

    def example_inputs(self, x):
        return {"guide": F.interpolate(x, scale_factor=2), "sigma": 0.1}

    def forward(self, x, sigma, guide, mask):
        coarse = self.conv(torch.cat((x, mask), 1))
        restored = F.interpolate(coarse, scale_factor=2) + guide * sigma.view(-1, 1, 1, 1)
        return {"mask": 1 - mask, "restored": restored, "levels": [coarse], "note": None}


class Staged(Network):
    extra_inputs = ("gain",)

    def forward(self, x, gain=2.0):
        return [x[..., ::2, ::2], gain * x]


class Summing(RecurrentNetwork):
    extra_inputs = ("mask",)

    def update(self, branch, features, state, flow, mask):
        total = features["frame"] * mask + (0 if state is None else state)
        return {"total": total}, total

    def decode(self, features):
        return features["total"]


def inputs():
    return {"x": torch.rand(3, 3, 5, 7), "mask": torch.rand(3, 1, 5, 7), "guide": torch.rand(3, 3, 10, 14),
            "sigma": torch.rand(3)}  # fmt: skip


def run(path, given):
    session = onnxruntime.InferenceSession(str(path))
    results = session.run(None, {name: value.numpy() for name, value in given.items()})
    return {output.name: torch.from_numpy(y) for output, y in zip(session.get_outputs(), results, strict=True)}


@pytest.mark.slow
@torch.no_grad()
def test_extra_inputs_and_outputs_keep_their_names_in_onnx_at_any_size(tmp_path):
    network, given = Guided(), inputs()
    report = export_onnx(network, tmp_path / "a.onnx", (8, 8), dynamic=["batch", "size"])
    assert report.inputs[2:] == ("guide (batch, 3, 2*height, 2*width)", "sigma (batch)")
    expected = network(**given)
    wanted = {"restored": expected["restored"], "mask_out": expected["mask"], "levels_0": expected["levels"][0]}
    torch.testing.assert_close(run(tmp_path / "a.onnx", given), wanted)
    assert report.outputs == tuple(wanted)


@pytest.mark.slow
@torch.no_grad()
def test_a_program_is_called_like_its_network():
    network, given = Guided(), inputs()
    program, _ = export_program(network, (8, 8), dynamic=["batch", "size"])
    x = given.pop("x")
    torch.testing.assert_close(program.module()(x, **given), network(x, **given))


@pytest.mark.slow
def test_a_recurrent_network_gets_a_mask_for_each_frame():
    program, _ = export_program(Summing(), (8, 8), num_frame=3, dynamic=["size"])
    x, mask = torch.rand(1, 3, 3, 5, 7), torch.rand(1, 3, 1, 5, 7)
    torch.testing.assert_close(program.module()(x, mask=mask), (x * mask).cumsum(1))


@pytest.mark.slow
@pytest.mark.long
def test_players_get_the_picture_with_the_defaults_of_extra_inputs(tmp_path):
    x = torch.rand(1, 3, 6, 9)
    export_for_players(for_players(Staged()), tmp_path / "a.onnx")
    torch.testing.assert_close(run(tmp_path / "a.onnx", {"input": x}), {"output": 2 * x})
    with pytest.raises(ValueError, match="Guided: expected a default for its extra input mask, guide, sigma"):
        for_players(Guided())
