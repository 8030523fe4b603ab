"""An export for any size is checked beyond each size at which its network changes its computation."""

import pytest
import torch
from torch import nn

from vsr.archs.local import LocalAvgPool2d
from vsr.inference.export import export_onnx, export_program
from vsr.inference.export_forms import AnySizePool
from vsr.inference.players import export_for_players, for_players
from vsr.runs.weights.load import build_network


@pytest.mark.parametrize("size", [(3, 4), (6, 5), (7, 5), (3, 12), (13, 14)])
def test_the_pooling_for_any_size_equals_the_local_one(size):
    x = torch.rand(2, 3, *size)
    torch.testing.assert_close(AnySizePool((6, 5))(x), LocalAvgPool2d(window=(6, 5))(x).expand_as(x))


class Switching(nn.Module):
    """Doubles its result for large frames; with ``factor`` 1 the two branches are the same."""

    size_multiple = 4

    def __init__(self, is_large, factor=2):
        super().__init__()
        self.conv = nn.Conv2d(3, 3, 3, padding=1)
        self.is_large, self.factor = is_large, factor

    def forward(self, x):
        return self.conv(x) * self.factor if self.is_large(*x.shape[-2:]) else self.conv(x)


def exported(kind, network, folder, size=(32, 32)):
    if kind == "program":
        return export_program(network, size, dynamic=["size"])[1]
    pytest.importorskip("onnxscript")
    if kind == "players":
        return export_for_players(for_players(network), folder / "a.onnx")
    return export_onnx(network, folder / "a.onnx", size, dynamic=["batch", "size"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "is_large", "condition"),
    [
        ("program", lambda h, w: h * w > 100_000, r"height\*width <= 100000"),
        ("onnx", lambda h, w: h + w > 3000, r"height \+ width <= 3000"),
        ("players", lambda h, w: w > 4000, "width.* <= "),
    ],
)
@pytest.mark.long_cases("players-*")
def test_a_trace_that_holds_only_for_small_frames_is_refused(kind, is_large, condition, tmp_path):
    with pytest.raises(ValueError, match=f"its trace holds only if .*{condition}"):
        exported(kind, Switching(is_large), tmp_path)
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
def test_a_branch_with_the_same_result_is_no_limit_for_onnx(tmp_path):
    assert not exported("onnx", Switching(lambda h, w: h * w > 100_000, factor=1), tmp_path).limits


@pytest.mark.slow
def test_a_limit_beyond_all_checks_is_named(tmp_path):
    report = exported("program", Switching(lambda h, w: h * w > 4_000_000), tmp_path)
    assert "use it only if height*width <= 4000000" in str(report)


@pytest.mark.slow
def test_local_pooling_holds_on_both_sides_of_its_window():
    size = {"width": 4, "enc_blk_nums": [1], "middle_blk_num": 0, "dec_blk_nums": [0], "train_size": [1, 3, 16, 16]}
    network = build_network({"type": "NAFNetLocal", **size}).eval()
    for parameter in network.parameters():  # the blocks of a new NAFNet are switched off
        nn.init.normal_(parameter, std=0.5)
    program, _ = export_program(network, (16, 16), dynamic=["size"])
    assert any(isinstance(layer, LocalAvgPool2d) for layer in network.modules())
    for height, width in ((8, 20), (8, 90), (50, 60)):
        x = torch.rand(1, 3, height, width) * torch.linspace(0, 1, width)
        with torch.no_grad():
            torch.testing.assert_close(program.module()(x), network(x), atol=1e-4, rtol=1e-4)
