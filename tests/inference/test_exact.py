"""Long clips through recurrent networks, with the result of the whole clip."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from torch import nn

from tests.inference.test_segments import Frames
from vsr.archs.spynet import SpyNet
from vsr.inference import Tiling, restore, restore_segment
from vsr.runs.weights.load import build_network

TRANSFORMER = {"mid_channels": 8, "embed_dim": 8, "depths": [2], "num_heads": [2], "window_size": [3, 4, 4]}
VIFORMER = {"num_feat": 8, "num_blocks": [1, 1, 1, 1]}
NETWORKS: list[dict[str, Any]] = [
    {"type": "BasicVSR", "num_feat": 8, "num_block": 1},
    {"type": "RealBasicVSRNet", "mid_channels": 8, "num_propagation_blocks": 1, "num_cleaning_blocks": 1},
    {"type": "IconVSR", "num_feat": 8, "num_block": 1, "keyframe_stride": 2},
    {"type": "BasicVSRPlusPlus", "mid_channels": 8, "num_blocks": 1},
    {"type": "BasicVSRPlusPlus", "mid_channels": 8, "num_blocks": 1, "is_low_res_input": False},
    {"type": "IART", **TRANSFORMER},
    {"type": "MIAVSR", **TRANSFORMER},
    {"type": "RealViformer", **VIFORMER},
    {"type": "RecurrentLKVSR", "num_feat": 16, "num_block": 1},
    {"type": "GatedLKVSR", "num_feat": 16, "num_block": 1},
    {"type": "GatedLKVSR", "num_feat": 16, "num_block": 1, "stable": True},
    {"type": "RelayLKVSR", "num_feat": 16, "num_block": 1, "period": 2},
]


@pytest.mark.slow
@pytest.mark.parametrize("options", NETWORKS, ids=lambda options: options["type"])
@pytest.mark.long_except("BasicVSR", "BasicVSRPlusPlus1", "GatedLKVSR*")
def test_segments_are_those_of_the_whole_clip_in_any_order_and_again(options: dict[str, Any], tmp_path: Path) -> None:
    torch.manual_seed(0)
    network = build_network(options).eval()
    for name, parameter in network.named_parameters():
        if "spynet" not in name and parameter.dim() > 1:
            nn.init.kaiming_normal_(parameter, a=1)  # so that what comes from other frames matters
    clip = Frames(torch.rand(8, 3, 9, 14))
    whole = restore(network, clip.frames)
    for first, stop in ((4, 6), (0, 4), (5, 8)):
        segment = torch.stack(list(restore_segment(network, clip, first, stop, chunk=3, exact=tmp_path / "features")))
        torch.testing.assert_close(segment, whole[first:stop], rtol=1e-4, atol=1e-4 * whole.abs().max().item())
    passes = len(network.branches)
    assert len(list((tmp_path / "features").iterdir())) == passes * 2  # at the borders 3 and 6


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> nn.Module:
    """A BasicVSR whose flow takes no time."""
    monkeypatch.setattr(SpyNet, "along", lambda _, x: (x.diff(dim=1)[:, :, :2], -x.diff(dim=1)[:, :, :2]))
    return build_network({"type": "BasicVSR", "num_feat": 4, "num_block": 0, "scale": 2})


@pytest.mark.parametrize(("how", "parts"), [({"tiling": Tiling(6, 2)}, 2), ({"self_ensemble": True}, 8)])
def test_each_tile_and_view_sees_the_whole_clip(how: Any, parts: int, quick: nn.Module, tmp_path: Path) -> None:
    clip = Frames(torch.rand(5, 3, 6, 10))
    list(restore_segment(quick, clip, 0, 5, chunk=2, exact=tmp_path))  # states of whole frames, which do not fit
    whole = restore(quick, clip.frames, **how)
    for first, stop in ((3, 5), (0, 3)):
        segment = torch.stack(list(restore_segment(quick, clip, first, stop, chunk=2, exact=tmp_path, **how)))
        torch.testing.assert_close(segment, whole[first:stop])
    assert len(list(tmp_path.iterdir())) == 2 * 2 * (1 + parts)  # passes, borders


def test_tiles_take_over_when_memory_runs_out(
    quick: nn.Module, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vsr.inference.plan.LEAST", 4)
    clip, decode, decoded = Frames(torch.rand(5, 3, 4, 16)), quick.decode, []
    whole, tiled = restore(quick, clip.frames), restore(quick, clip.frames, tile=8, tile_overlap=2)

    def limited(features: Any) -> Any:
        decoded.append(features["frame"].shape[-2:])
        if decoded[-1] == (4, 16) and decoded.count((4, 16)) > 3:
            raise torch.OutOfMemoryError
        return decode(features)

    monkeypatch.setattr(quick, "decode", limited)
    frames = restore_segment(quick, clip, 0, 5, chunk=2, exact=tmp_path, tiling=Tiling(0, 2, shrink=True))
    torch.testing.assert_close(torch.stack(list(frames)), torch.cat((whole[:3], tiled[3:])))


def test_a_disk_without_the_space_is_refused_before_the_work(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    network, clip = build_network({"type": "BasicVSR", "num_feat": 8, "num_block": 1}), Frames(torch.rand(5, 3, 16, 16))
    monkeypatch.setattr("shutil.disk_usage", lambda folder: SimpleNamespace(free=1000))
    with pytest.raises(OSError, match=r"exact: expected .* GB for features"):
        list(restore_segment(network, clip, 0, 2, chunk=2, exact=tmp_path))
    assert clip.read_frames == [0]
    assert not list(tmp_path.iterdir())


def test_networks_that_cannot_continue_are_refused(tmp_path: Path) -> None:
    clip = Frames(torch.rand(5, 3, 16, 16))
    without_loop = nn.Identity()
    without_loop.temporal = "clip"
    with pytest.raises(ValueError, match="exact: expected a recurrent network that can continue in both directions"):
        restore_segment(without_loop, clip, 0, 2, exact=tmp_path)
    cleaning = {"type": "RealBasicVSRNet", "mid_channels": 8, "num_propagation_blocks": 1, "num_cleaning_blocks": 1}
    with pytest.raises(ValueError, match="dynamic_refine_thres: expected 255, got 5"):
        list(
            restore_segment(build_network({**cleaning, "dynamic_refine_thres": 5}), clip, 0, 2, chunk=2, exact=tmp_path)
        )
