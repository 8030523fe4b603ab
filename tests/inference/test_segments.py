"""Segments of a long clip."""

from collections.abc import Iterator

import pytest
import torch
from torch import Tensor

from tests.inference.test_recurrent_chunks import Recurrent
from vsr.inference import restore, restore_segment
from vsr.runs.weights.load import build_network


class Frames:
    """A clip in memory that notes what is read of it."""

    def __init__(self, frames: Tensor) -> None:
        self.frames, self.read_frames = frames, list[int]()

    def __len__(self) -> int:
        return len(self.frames)

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        for i in range(first, stop):
            self.read_frames.append(i)
            yield self.frames[i]


def cuts(total: int) -> list[tuple[int, int]]:
    """Every segment of a short clip."""
    return [(first, stop) for first in range(total) for stop in range(first + 1, total + 1)]


@pytest.mark.parametrize("padding", ["replicate", "reflection", "reflection_circle", "circle"])
@pytest.mark.parametrize("total", [2, 5, 9])
def test_segments_through_a_window_network_are_those_of_the_whole_clip(padding: str, total: int) -> None:
    def network(window: Tensor) -> Tensor:  # a different result for each position in the window
        return (window * torch.tensor([1.0, 3, 7, 13, 29]).view(1, 5, 1, 1, 1)).sum(1)

    network.num_frame = 5
    clip = Frames(torch.rand(total, 3, 4, 6))
    whole = restore(network, clip.frames, padding=padding)
    for first, stop in cuts(total):
        clip.read_frames.clear()
        segment = torch.stack(list(restore_segment(network, clip, first, stop, padding=padding)))
        assert torch.equal(segment, whole[first:stop])
        assert len(set(clip.read_frames)) == len(clip.read_frames) <= stop - first + 2 * 5


def test_segments_through_edvr_with_kept_features_are_those_of_the_whole_clip() -> None:
    network = build_network(
        {"type": "EDVR", "num_feat": 8, "num_frame": 3, "num_extract_block": 1, "num_reconstruct_block": 1}
    )
    clip = Frames(torch.randint(0, 256, (6, 3, 16, 20), dtype=torch.uint8))
    whole = restore(network, clip.frames)
    for first, stop in ((0, 2), (2, 5), (5, 6)):
        segment = torch.stack(list(restore_segment(network, clip, first, stop)))
        torch.testing.assert_close(segment, whole[first:stop], rtol=0, atol=1e-6)


def test_segments_through_an_image_network_read_no_other_frames() -> None:
    clip = Frames(torch.rand(7, 3, 4, 6))
    segment = list(restore_segment(lambda x: 2 * x, clip, 2, 5))
    assert torch.equal(torch.stack(segment), 2 * clip.frames[2:5])
    assert clip.read_frames == [2, 3, 4]


@pytest.mark.parametrize("chunk", [5, 8, 30])
def test_a_recurrent_network_gathers_its_state_before_the_segment(chunk: int, monkeypatch) -> None:
    monkeypatch.setattr("vsr.inference.recurrent.MARGIN", 1e9)  # these results are no pictures
    clip = Frames(torch.rand(23, 3, 8, 8, dtype=torch.float64))
    network = Recurrent(reach=2)  # forgets half of its state with each frame
    whole = restore(network, clip.frames)
    for first, stop in ((0, 9), (9, 16), (16, 23), (22, 23)):
        clip.read_frames.clear()
        network.seen.clear()
        segment = torch.stack(list(restore_segment(network, clip, first, stop, chunk=chunk, ahead=2, behind=12)))
        torch.testing.assert_close(segment, whole[first:stop], rtol=0, atol=2**-11)
        assert max(seen for seen, _ in network.seen) <= chunk
        assert clip.read_frames == list(range(max(0, first - 12), min(23, stop + 2)))


def test_chunks_overlap_where_a_network_of_clips_carries_no_state() -> None:
    def network(x: Tensor) -> Tensor:  # sees two frames on either side
        padded = torch.cat((x[:, :1].expand(-1, 2, -1, -1, -1), x, x[:, -1:].expand(-1, 2, -1, -1, -1)), 1)
        return padded.unfold(1, 5, 1).sum(-1)

    network.temporal = "clip"
    clip = Frames(torch.rand(17, 3, 4, 6))
    whole = restore(network, clip.frames)
    for first, stop in cuts(17)[::7]:
        segment = torch.stack(list(restore_segment(network, clip, first, stop, chunk=7, ahead=2, behind=2)))
        torch.testing.assert_close(segment, whole[first:stop])


@pytest.mark.parametrize(("first", "stop"), [(-1, 2), (3, 2), (0, 8)])
def test_a_segment_outside_of_the_clip_is_refused(first: int, stop: int) -> None:
    with pytest.raises(ValueError, match="first, stop: expected a segment of the clip's 7 frames"):
        restore_segment(lambda x: x, Frames(torch.rand(7, 3, 4, 4)), first, stop)


def test_chunks_without_room_for_what_is_restored_are_refused() -> None:
    clip = Frames(torch.rand(7, 3, 4, 4))
    with pytest.raises(ValueError, match="chunk: expected more frames than the 5"):
        restore_segment(Recurrent(), clip, 0, 7, chunk=5, ahead=5)


def test_chunks_are_shorter_where_the_memory_is_short(monkeypatch: pytest.MonkeyPatch) -> None:
    network, clip = Recurrent(reach=2), Frames(torch.rand(50, 3, 64, 64))
    expected = torch.stack(list(restore_segment(network, clip, 0, 50, ahead=2)))
    assert max(seen for seen, _ in network.seen) == 50
    network.seen.clear()
    whole = 50 * clip.frames[0].numel() * 4 * 8  # frames in, the sums, and four times as many pixels out, twice
    monkeypatch.setattr("vsr.inference.plan.free_memory", lambda device: whole // 4)
    got = torch.stack(list(restore_segment(network, clip, 0, 50, ahead=2)))
    assert 5 <= max(seen for seen, _ in network.seen) <= 30  # the measurement takes up to four
    torch.testing.assert_close(got, expected)


def amplifying_basicvsr(motion):
    """A BasicVSR that finds this motion everywhere, and whose features grow by a fifth with each frame."""
    torch.manual_seed(0)
    network = build_network({"type": "BasicVSR", "num_feat": 4, "num_block": 0}).requires_grad_(False)
    network.spynet.along = lambda x: (torch.full((1, x.shape[1] - 1, 2, *x.shape[3:]), motion),) * 2
    for trunk in (network.forward_trunk, network.backward_trunk):
        trunk.main[0].weight.zero_()[:, 3:, 1, 1] = 1.2 * torch.eye(4)
        trunk.main[0].bias.fill_(0.01)
    return network


def test_features_of_basicvsr_do_not_explode_in_a_still_scene(tmp_path):
    network, clip = amplifying_basicvsr(0.0), Frames(torch.rand(1, 3, 4, 4).expand(90, -1, -1, -1))
    assert torch.stack(list(restore_segment(network, clip, 0, 90))).abs().max() < 2
    whole = restore(network, clip.frames)  # the network itself is unchanged
    assert whole.abs().max() > 100
    torch.testing.assert_close(torch.stack(list(restore_segment(network, clip, 0, 90, exact=tmp_path))), whole)


def test_nothing_fades_in_a_short_clip():
    network, clip = amplifying_basicvsr(0.0), Frames(torch.rand(15, 3, 4, 4))
    assert torch.equal(torch.stack(list(restore_segment(network, clip, 0, 15))), restore(network, clip.frames))
