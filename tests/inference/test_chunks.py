"""Properties of cutting clips into chunks and segments."""

import itertools
import math
import tempfile
from collections.abc import Iterator
from typing import Any

import torch
from hypothesis import given
from hypothesis import strategies as st
from torch import Tensor

from vsr.inference import Runner, Settings, restore
from vsr.inference.chunks import cut_clip, even_borders
from vsr.interfaces import RecurrentNetwork


class Numbers:
    """A clip whose frames hold their number, in 256ths; it notes what is read."""

    def __init__(self, total: int) -> None:
        self.total, self.frames_read = total, list[int]()

    def __len__(self) -> int:
        return self.total

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        for i in range(first, stop):
            self.frames_read.append(i)
            yield torch.full((3, 1, 1), i / 256, dtype=torch.float64)


class Sums(RecurrentNetwork):
    """Each branch sums up what the one before it left, so every frame depends on all others."""

    def __init__(self, branches: list[str]) -> None:
        super().__init__()
        self.branches = [f"{direction}_{i}" for i, direction in enumerate(branches)]

    def update(self, branch: str, features: Any, state: Any, flow: Any) -> Any:
        total = features.get("sum", features["frame"]) + (0 if state is None else state)
        return {"sum": total}, total

    def decode(self, features: Any) -> Tensor:
        return features["sum"]


def numbers(frames: Any) -> list[int]:
    return [round(float(frame[0, 0, 0]) * 256) for frame in frames]


@given(st.integers(0, 40), st.integers(1, 9), st.integers(0, 5), st.integers(0, 5), st.sampled_from([0, 1, math.inf]))
def test_chunks_keep_each_frame_once_and_have_their_context(total, step, ahead, behind, ending):
    clip, restored = Numbers(total), []
    cut = cut_clip(clip.read(0, total), itertools.count(0, step), ahead=ahead, behind=behind, ending=ending)
    for x, seen, kept in cut:
        assert numbers(x) == list(seen)
        assert seen == range(max(0, kept.start - behind), min(total, kept.stop + ahead))
        assert len(x) <= behind + step + ahead
        assert len(clip.frames_read) <= seen.stop + 1
        restored += kept
    assert restored == list(range(total))


@given(st.integers(0, 300), st.integers(0, 300), st.integers(1, 70))
def test_borders_are_the_fewest_and_evenly_spaced(first, count, longest):
    borders = even_borders(first, first + count, longest)
    lengths = [stop - start for start, stop in itertools.pairwise(borders)]
    assert (borders[0], borders[-1], len(lengths)) == (first, first + count, math.ceil(count / longest))
    assert all(max(lengths) - 1 <= length <= longest for length in lengths)


@given(
    st.integers(1, 30), st.sets(st.integers(1, 29)), st.integers(1, 8), st.integers(0, 4), st.integers(0, 4), st.data()
)
def test_segments_join_to_the_clip_for_every_kind_of_network(total, borders, kept, ahead, behind, data):
    def clip_network(x: Tensor) -> Tensor:
        return x

    def window_network(x: Tensor) -> Tensor:
        return x[:, 2]

    clip_network.temporal, window_network.num_frame = "clip", 5
    loop = Sums(["backward", "forward"])
    loop.decode, loop.coupled = lambda features: features["frame"], data.draw(st.booleans())
    for network in (torch.clone, window_network, clip_network, loop):
        runner = Runner(network, Settings(chunk=kept + ahead + behind, ahead=ahead, behind=behind))
        restored, reports = [], []
        for first, stop in itertools.pairwise(sorted({0, total} | {i for i in borders if i < total})):
            clip = Numbers(total)
            restored += runner.segment(clip, first, stop, report=reports.append)
            assert clip.frames_read == sorted(set(clip.frames_read))
        assert numbers(restored) == list(range(total))
        assert sum(reports) == total


@given(st.integers(1, 15), st.integers(1, 6), st.integers(0, 4))
def test_a_forward_branch_continues_over_all_borders(total, kept, overlap):
    network, frames = Sums(["forward"]), torch.stack(list(Numbers(total).read(0, total)))
    assert torch.equal(restore(network, frames, chunk=kept + overlap, chunk_overlap=overlap), frames.cumsum(0))


@given(st.lists(st.sampled_from(["forward", "backward"]), min_size=1, max_size=3), st.integers(1, 5), st.data())
def test_exact_segments_are_those_of_the_whole_clip_in_any_order(branches, chunk, data):
    network, clip = Sums(branches), Numbers(data.draw(st.integers(1, 12)))
    whole = network(torch.stack(list(clip.read(0, len(clip))))[None])[0]
    runner, spans = Runner(network, Settings(chunk=chunk, exact=True)), st.tuples(*[st.integers(0, len(clip))] * 2)
    with tempfile.TemporaryDirectory() as folder:
        for first, stop in map(sorted, data.draw(st.lists(spans, min_size=1, max_size=3))):
            got = list(runner.segment(clip, first, stop, states=folder))
            torch.testing.assert_close(got, list(whole[first:stop]), rtol=0, atol=0)
