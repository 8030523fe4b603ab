"""RealViformer: official numbers and keys, chunks, what the present frame may see."""

from typing import Any

import pytest
import torch
from golden.verify import check_official

from vsr.archs.realviformer import RealViformer
from vsr.interfaces.propagation import Chunk


def small(**arguments: Any) -> RealViformer:
    torch.manual_seed(0)
    sizes = {"num_feat": 16, "num_blocks": [1, 1, 1, 1]}
    return RealViformer(**{**sizes, **arguments}).eval()


@pytest.mark.parametrize("model_id", ["realviformer_tiny", "realviformer_tiny_plain"])
def test_keys_in_their_order_and_outputs_are_the_official_ones(model_id: str) -> None:
    check_official(model_id)


def test_the_published_network_has_the_published_number_of_parameters() -> None:
    with torch.device("meta"):
        network = RealViformer()
    assert sum(p.numel() for p in network.parameters()) == 5_817_593  # counted on the official class


def test_chunks_give_the_whole_clip_without_looking_ahead() -> None:
    network, clip = small(), torch.rand(1, 5, 3, 16, 12)
    with torch.no_grad():
        first = Chunk.whole(clip[:, :2])
        frames = list(network.propagate(clip[:, :2], first))
        frames += network.propagate(clip[:, 2:], Chunk(range(3), range(3), first.final_states, start=2))
        torch.testing.assert_close(torch.stack(frames, 1), network(clip))


def test_frames_do_not_depend_on_later_ones() -> None:
    network, clip = small(), torch.rand(1, 3, 3, 8, 8)
    changed = torch.cat((clip[:, :2], 1 - clip[:, 2:]), 1)
    with torch.no_grad():
        one, other = network(clip), network(changed)
    assert torch.equal(one[:, :2], other[:, :2])
    assert not torch.equal(one[:, 2], other[:, 2])


def test_widths_that_the_heads_do_not_divide_are_refused() -> None:
    with pytest.raises(ValueError, match="heads: expected 3 to divide the 64 channels of level 3"):
        small(heads=[1, 2, 3])
