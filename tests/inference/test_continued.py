"""Recurrent networks yield frames and report progress within a chunk."""

import pytest
import torch

from vsr.archs.spynet import SpyNet
from vsr.inference import Tiling, describe_network, restore, restore_segment
from vsr.runs.weights.load import build_network

SWIN = {"mid_channels": 4, "embed_dim": 8, "depths": [1], "num_heads": [1]}
NETWORKS = {
    "BasicVSR": {"num_feat": 4, "num_block": 1},
    "RealBasicVSRNet": {"mid_channels": 4, "num_propagation_blocks": 1, "num_cleaning_blocks": 1},
    "RealViformer": {"num_feat": 4, "num_blocks": [1, 0, 0, 1]},
    "IconVSR": {"num_feat": 8, "num_block": 1},
    "BasicVSRPlusPlus": {"mid_channels": 8, "num_blocks": 1},
    "IART": SWIN,
    "MIAVSR": SWIN,
    "RecurrentLKVSR": {"num_feat": 16, "num_block": 1},
    "GatedLKVSR": {"num_feat": 16, "num_block": 1},
    "RelayLKVSR": {"num_feat": 16, "num_block": 1, "period": 2},
}


class Frames(list):
    def read(self, first, stop):
        return iter(self[first:stop])


@pytest.fixture(autouse=True)
def cheap_flow(monkeypatch):
    """A flow that differs for each pair of frames, in no time."""
    monkeypatch.setattr(SpyNet, "forward", lambda self, ref, supp: (ref - supp)[:, :2])
    monkeypatch.setattr(SpyNet, "along", lambda self, x: (x.diff(dim=1)[:, :, :2], -x.diff(dim=1)[:, :, :2]))


def build(name="BasicVSR"):
    return build_network({"type": name, **NETWORKS[name]})


def calls_of(*modules):
    calls = []
    for module in modules:
        module.register_forward_pre_hook(lambda *_: calls.append(1))
    return calls


@pytest.mark.slow
@pytest.mark.parametrize("name", NETWORKS)
def test_chunks_that_see_all_later_frames_are_those_of_the_whole_clip(name):
    network, clip = build(name), Frames(torch.rand(6, 3, 7, 9))
    if name == "MIAVSR":  # a chunk's first frame is computed in full
        network = build_network({"type": name, **SWIN, "use_mask": False})
    got = torch.stack(list(restore_segment(network, clip, 1, 6, chunk=8, ahead=6)))
    torch.testing.assert_close(got, restore(network, torch.stack(clip))[1:], rtol=1e-4, atol=1e-5)


def test_the_first_frame_comes_before_the_second_is_computed_and_in_the_callers_modes():
    network = build().train()
    enlarged = calls_of(network.conv_last)
    frames = restore(network, iter(torch.rand(9, 3, 8, 8)), chunk=8, chunk_overlap=2, precision="bfloat16")
    first = next(frames)
    assert (len(enlarged), first.dtype, first.requires_grad) == (1, torch.float32, False)
    assert (network.training, torch.is_grad_enabled(), torch.is_autocast_enabled("cpu")) == (True, True, False)


def test_a_chunk_continues_after_memory_has_run_out():
    network, x = build(), torch.rand(9, 3, 8, 8)
    enlarged = calls_of(network.conv_last)
    expected = restore(network, x, chunk=5, chunk_overlap=2)

    def fail(*_):
        if len(enlarged) == 9 + 5:  # within the second chunk
            raise torch.OutOfMemoryError

    network.conv_last.register_forward_hook(fail)
    assert torch.equal(restore(network, x, chunk=5, chunk_overlap=2, tiling=Tiling(shrink=True)), expected)


@pytest.mark.parametrize(
    ("name", "how"),
    [
        *((name, {}) for name in NETWORKS),
        ("BasicVSR", {"self_ensemble": True}),
        ("BasicVSR", {"tiling": Tiling(6, 2)}),
        ("BasicVSR", {"exact": "states"}),
    ],
)
def test_progress_follows_the_work_within_a_chunk(name, how, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    network, reports = build(name), []
    calls, update = [], network.update
    network.update = lambda *given: (calls.append(1), update(*given))[1]
    clip, described = Frames(torch.rand(6, 3, 8, 8)), describe_network(network)
    assert described.mode == "loop"
    calls.clear()  # those of the comparison with forward
    list(restore_segment(described, clip, 0, 4, report=lambda count: reports.append((count, len(calls))), **how))
    assert reports == [(1, pytest.approx(len(calls) * i / 4, abs=1)) for i in (1, 2, 3, 4)]


def test_the_frames_before_a_segment_cost_only_their_forward_pass():
    network, clip = build(), Frames(torch.rand(12, 3, 8, 8))
    expected = restore(network, torch.stack(clip))[8:]
    backward = calls_of(network.backward_trunk)
    assert torch.equal(torch.stack(list(restore_segment(network, clip, 8, 12))), expected)
    assert len(backward) == 4
