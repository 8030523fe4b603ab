"""The loop of the recurrent networks: chunks, states, fading, what may replace ``forward``, and older methods."""

import io
from collections.abc import Iterator
from typing import Any

import pytest
import torch
from torch import Tensor, nn

from vsr.archs.spynet import SpyNet
from vsr.inference import describe_network
from vsr.inference.shortcuts import streams
from vsr.interfaces import Chunk, RecurrentNetwork, propagation
from vsr.interfaces.propagation import is_backward
from vsr.runs.weights.load import build_network

SWIN = {"mid_channels": 4, "embed_dim": 8, "depths": [1], "num_heads": [1]}
SMALL: dict[str, dict[str, Any]] = {
    "BasicVSR": {"num_feat": 4, "num_block": 1},
    "IconVSR": {"num_feat": 8, "num_block": 1, "temporal_padding": 1, "keyframe_stride": 4},
    "BasicVSRPlusPlus": {"mid_channels": 8, "num_blocks": 1},
    "RealBasicVSRNet": {"mid_channels": 4, "num_propagation_blocks": 1, "num_cleaning_blocks": 1},
    "RealViformer": {"num_feat": 8, "num_blocks": [1, 0, 0, 1], "ch_compress": False},
    "IART": SWIN,
    "MIAVSR": {**SWIN, "use_mask": False},
}


class Sums(RecurrentNetwork):
    """Each branch adds up the frames that it has seen; the result is the sum of the branches."""

    def __init__(self, *branches: str) -> None:
        super().__init__()
        self.branches = branches

    def update(self, branch, features, state, flow):
        state = features["frame"] + (0 if state is None else state)
        return {branch: state}, state

    def decode(self, features):
        return sum(features[branch] for branch in self.branches)


def numbers(*values: float) -> Tensor:
    return torch.tensor(values).float().view(1, -1, 1, 1, 1)


@pytest.fixture(autouse=True)
def cheap_flow(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A flow that differs for each pair of frames, in no time; and no gradients."""
    monkeypatch.setattr(SpyNet, "forward", lambda self, ref, supp: (ref - 2 * supp)[:, :2])
    with torch.no_grad():
        yield


def build(name: str) -> Any:
    torch.manual_seed(0)
    network = build_network({"type": name, **SMALL[name]}).eval()
    for key, parameter in network.named_parameters():
        if "spynet" not in key and parameter.dim() > 1:
            nn.init.kaiming_normal_(parameter, a=1)  # so that what comes from other frames matters
    return network


def assert_same(found: Tensor, expected: Tensor) -> None:
    torch.testing.assert_close(found, expected, rtol=1e-4, atol=1e-4 * expected.abs().max().item())


@pytest.mark.parametrize("branches", [("backward", "forward"), ("forward", "backward")])
def test_branches_run_in_their_directions_and_frames_come_in_order(branches: tuple[str, str]) -> None:
    assert Sums(*branches)(numbers(1, 2, 4)).flatten().tolist() == [1 + 7, 3 + 6, 7 + 4]


def test_a_chunk_warms_up_looks_ahead_and_leaves_the_states_at_its_borders() -> None:
    network, reported = Sums("backward", "forward"), []
    entered = {"forward": (numbers(0)[0], numbers(100)[0])}
    chunk = Chunk(range(4), range(1, 3), entered, report=lambda branch, i, _: reported.append((branch[0], i)))
    assert [frame.item() for frame in network.propagate(numbers(1, 2, 4, 8), chunk)] == [103 + 14, 107 + 12]
    assert {name: state.item() for name, (_, state) in chunk.left.items()} == {"backward": 15, "forward": 107}
    assert reported == [("b", 3), ("b", 2), ("b", 1), ("b", 0), ("f", 0), ("f", 1), ("f", 2)]
    assert (chunk.updates(network.branches), entered["forward"][1].item()) == (7, 100)


@pytest.mark.parametrize("edited", [False, True])
def test_warming_up_skips_backward_branches_that_no_forward_branch_reads(edited: bool) -> None:
    class Uncoupled(Sums):
        coupled = False

        def update(self, branch, features, state, flow):
            visited.append(branch)
            frame = features["backward" if edited and branch == "forward" else "frame"]
            return super().update(branch, {"frame": frame}, state, flow)

    visited: list[str] = []
    network = Uncoupled("backward", "forward")
    chunk = Chunk(range(2), range(2, 2), forward_only=describe_network(network).warms_up_forward_only)
    visited.clear()
    assert not list(network.propagate(numbers(1, 2), chunk))
    assert (chunk.left["forward"][1].item(), "backward" in visited) == ((3 + 2, True) if edited else (3, False))


def test_a_stabilized_network_fades_and_leaves_the_original_as_it_is() -> None:
    network, ones = Sums("forward"), numbers(*[1] * 100)
    faded = network.stabilized()(ones).flatten()
    assert [*faded[:3], faded[-1]] == pytest.approx([1, 1.8, 2.44, 5])  # the sums of 0.8 ** i
    assert network(ones).max() == 100
    network.fade = 0.0
    assert network.stabilized()(ones).max() == 100


@pytest.mark.parametrize("name", SMALL)
def test_every_network_streams_and_fades(name: str) -> None:
    network, clip = build(name), torch.rand(1, 3, 3, 4, 4)
    assert streams(network.stabilized())
    assert not torch.equal(network.stabilized()(clip), network(clip))


@pytest.mark.slow
@pytest.mark.parametrize("name", SMALL)
def test_chunks_that_see_all_later_frames_are_those_of_the_whole_clip(name: str) -> None:
    network, clip = build(name), torch.rand(2, 6, 3, 4, 8)
    found, states = [], {}
    for first, stop in ((0, 1), (1, 4), (4, 6)):
        start = max(0, first - network.context)
        chunk = Chunk(range(first - start, 6 - start), range(first - start, stop - start), states, start)
        found += network.propagate(clip[:, start:], chunk)
        stored = io.BytesIO()
        torch.save({key: state for key, state in chunk.left.items() if not is_backward(key)}, stored)
        states = torch.load(io.BytesIO(stored.getvalue()), weights_only=True)
    assert_same(torch.stack(found, 1), network(clip))


@pytest.mark.parametrize("name", ["IconVSR", "BasicVSRPlusPlus"])
def test_frames_that_share_a_batch_give_the_same_result(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    network, clip = build(name), torch.rand(2, 5, 3, 4, 4)
    expected = network(clip)
    monkeypatch.setattr(propagation, "frames_at_once", lambda x: 2)
    assert_same(network(clip), expected)


@pytest.mark.parametrize("name", ["BasicVSR", "RealBasicVSRNet"])
@pytest.mark.parametrize("change", ["subclass", "instance", "hook", "pre_hook", "source", "wrapper"])
def test_the_loop_does_not_stand_in_for_a_changed_forward(name: str, change: str, monkeypatch: Any) -> None:
    network = build(name)
    kind, written = type(network), type(network).forward
    if change == "subclass":
        network.__class__ = type("Own", (kind,), {"forward": lambda self, x: written(self, x) + 1})
    elif change == "instance":
        network.forward = lambda x: written(network, x) + 1
    elif change == "hook":
        network.register_forward_hook(lambda *_: None)
    elif change == "pre_hook":
        (network if name == "BasicVSR" else network.basicvsr).register_forward_pre_hook(lambda *_: None)
    elif change == "source":
        owner = next(base for base in kind.__mro__ if "forward" in vars(base))
        monkeypatch.setattr(owner, "forward", lambda self, x: written(self, x).clamp(0, 1))
    else:
        network = nn.Sequential(network)
    assert not streams(network)
