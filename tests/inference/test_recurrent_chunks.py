"""Clips restored in chunks by networks that continue from the previous chunk."""

from typing import Any

import pytest
import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.basicvsr import BasicVSR
from vsr.inference import restore
from vsr.inference.chunks import States
from vsr.interfaces import Chunk, RecurrentNetwork
from vsr.runs.weights.load import build_network


class Recurrent(RecurrentNetwork):
    """Each frame gets a decaying sum of blurred frames before, and ``reach`` later frames."""

    scale, branches = 2, ("forward",)

    def __init__(self, reach: int = 0) -> None:
        super().__init__()
        self.reach = reach
        self.seen: list[tuple[int, int]] = []

    def forward(self, x: Tensor) -> Tensor:
        return torch.stack(list(self.propagate(x, Chunk.whole(x))), 1)

    def propagate(self, x, chunk):
        if x.shape[1:] != (3, 3, 16, 16):  # not the comparison with forward
            self.seen.append((x.shape[1], len(chunk.keep)))
        state = chunk.states.get("forward", torch.zeros_like(x[:, 0]))
        for i in range(chunk.frames.start, chunk.keep.stop):
            state = chunk.final_states["forward"] = x[:, i] + F.avg_pool2d(state, 3, 1, 1) / 2
            behind = x[:, i + 1 : i + 1 + self.reach].sum(1)
            if i in chunk.keep:
                yield F.interpolate(state + behind, scale_factor=2)


@pytest.mark.parametrize("options", [{}, {"tile": 8, "tile_overlap": 4}, {"self_ensemble": True}])
@pytest.mark.parametrize(("chunk", "ahead"), [(1, 0), (3, 0), (5, 2), (7, 6), (30, 4)])
def test_chunks_give_what_the_whole_clip_gives(chunk: int, ahead: int, options: dict[str, Any], monkeypatch) -> None:
    # These results are no pictures, so the check for a runaway would add calls.
    monkeypatch.setattr("vsr.inference.recurrent.MARGIN", 1e9)
    for total in (1, 2, 5, 7, 12):
        clip = torch.rand(total, 3, 11, 18, dtype=torch.float64)
        network = Recurrent(reach=ahead)
        expected = restore(network, clip, **options)
        network.seen.clear()
        got = restore(network, clip, chunk=chunk, chunk_overlap=ahead, **options)
        # In tiles what is far away comes late, and only through the states: that of each tile is its own.
        torch.testing.assert_close(got, expected, rtol=0, atol=1e-12)
        assert max(frames for frames, _ in network.seen) <= chunk
        if not options:
            assert sum(keep for _, keep in network.seen) == total
        streamed = torch.stack(list(restore(network, iter(clip), chunk=chunk, chunk_overlap=ahead, **options)))
        assert torch.equal(streamed, got)


def test_a_second_video_starts_again() -> None:
    network, clip = Recurrent(), torch.rand(6, 3, 8, 8)
    first, second = (restore(network, clip, chunk=2, chunk_overlap=0) for _ in range(2))
    assert torch.equal(first, second)


def test_a_state_of_another_cut_into_tiles_is_not_used() -> None:
    states, x = States(), torch.ones(1, 2, 3, 4, 4)
    assert states.load(0, x) == {}
    states.save(0, x, {"forward": 1, "backward": 2})
    states.end_chunk()
    assert states.load(0, x) == {"forward": 1}
    assert states.load(1, x) == {}  # a second tile
    states.save(0, x, {"forward": 3})
    states.start_chunk(offload=False)  # the same chunk once more, as if memory had run out
    assert states.load(0, x) == {"forward": 1}
    assert states.load(0, x[..., :2]) == {}


@pytest.fixture
def basicvsr() -> BasicVSR:
    torch.manual_seed(0)
    network = build_network({"type": "BasicVSR", "num_feat": 8, "num_block": 1})
    for name, parameter in network.named_parameters():
        if "spynet" not in name and parameter.dim() > 1:
            nn.init.normal_(parameter, std=0.2)  # so that features matter
    assert isinstance(network, BasicVSR)
    return network.eval()


@pytest.mark.slow
def test_basicvsr_in_chunks_is_nearer_to_the_whole_clip_than_without_a_state(basicvsr: BasicVSR) -> None:
    class Forgetful(nn.Module):
        temporal, scale = "clip", 4

        def forward(self, x: Tensor) -> Tensor:
            return basicvsr(x)

    clip = torch.rand(9, 3, 16, 16)
    whole = restore(basicvsr, clip)
    carried = restore(basicvsr, clip, chunk=4, chunk_overlap=2)
    apart = restore(Forgetful(), clip, chunk=4, chunk_overlap=2)
    assert (carried - whole).abs().mean() < 0.8 * (apart - whole).abs().mean()
    torch.testing.assert_close(carried[-3:], whole[-3:], rtol=1e-3, atol=1e-4)  # from the last chunk on all is known
