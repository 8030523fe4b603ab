"""TSPANv2: the author's keys and outputs, its padding, and its folded form."""

import pytest
import torch
from golden.verify import build, check_official, check_outputs, model_ids

import vsr
from vsr.archs.span import Conv3XC
from vsr.archs.tspan import TSPANv2
from vsr.inference.shortcuts import extracts_once
from vsr.ops.folding import folded


@pytest.mark.parametrize("model_id", model_ids("tspanv2"))
def test_keys_and_outputs_are_the_official_ones(model_id: str) -> None:
    check_official(model_id)


def test_the_folded_network_has_no_branches_and_extracts_each_frame_once() -> None:
    network = folded(build("tspanv2_tiny_x2"))
    assert not any(isinstance(layer, Conv3XC) for layer in network.modules())
    check_outputs(network, "tspanv2_tiny_x2")
    assert extracts_once(network)


def test_padding_only_changes_pixels_near_the_border() -> None:
    padded, plain = (TSPANv2(clip_size=3, dim=4, num_blocks=1, upscale=2, pad_multiple=m).eval() for m in (64, 1))
    plain.load_state_dict(padded.state_dict())
    x = torch.rand(1, 3, 3, 23, 25)
    with torch.no_grad():
        difference = (padded(x) - plain(x)).abs()
    assert difference[..., 18:-18, 18:-18].max() < 1e-5 < difference.max()  # 9 convolutions in a row


def test_frames_smaller_than_their_mirrored_margins_are_restored() -> None:
    network = TSPANv2(clip_size=3, dim=4, num_blocks=1, upscale=2)
    assert network.min_size == 22  # 21 + 22 + 21
    assert vsr.restore(network, torch.rand(2, 3, 5, 22)).shape == (2, 3, 10, 44)


@pytest.mark.parametrize(("name", "value"), [("clip_size", 4), ("clip_size", 1), ("num_blocks", 7), ("upscale", 0)])
def test_a_wrong_argument_is_named(name: str, value: int) -> None:
    with pytest.raises(ValueError, match=f"{name}: expected .* got {value}"):
        TSPANv2(**{name: value})
