"""RealBasicVSR: official numbers and keys, cleaning by clip, chunks."""

from pathlib import Path
from typing import Any

import pytest
import torch
from golden.verify import check_official, manifest

from vsr.archs.realbasicvsr import RealBasicVSRNet
from vsr.archs.spynet import SpyNet
from vsr.interfaces.propagation import Chunk, is_backward


def small(**arguments: Any) -> RealBasicVSRNet:
    torch.manual_seed(0)
    sizes = {"mid_channels": 8, "num_propagation_blocks": 1, "num_cleaning_blocks": 1}
    network = RealBasicVSRNet(**{**sizes, **arguments}).eval()
    torch.nn.init.normal_(network.image_cleaning[1].weight, std=0.05)
    for level in network.basicvsr.spynet.basic_module:  # a fresh network has no flow
        torch.nn.init.normal_(level.basic_module[-1].conv.bias, std=0.1)
    return network


@pytest.mark.parametrize("model_id", ["realbasicvsr_tiny", "realbasicvsr_tiny_seq"])
def test_keys_in_their_order_and_outputs_are_the_official_ones(model_id: str) -> None:
    network = check_official(model_id)
    assert sum(p.numel() for p in network.parameters() if p.requires_grad) == manifest(model_id)["num_trainable"]


def test_the_published_network_has_the_published_number_of_parameters() -> None:
    with torch.device("meta"):
        network = RealBasicVSRNet()
    assert sum(p.numel() for p in network.parameters()) == 6_294_834  # counted on the official class


def test_a_clip_is_cleaned_as_often_as_it_needs_whatever_else_is_in_the_batch() -> None:
    network = small(dynamic_refine_thres=20)
    network.image_cleaning[1].bias.data.fill_(0)
    quiet, loud = torch.rand(1, 2, 3, 8, 8) * 0.1, torch.rand(1, 2, 3, 8, 8)
    threshold = [network._residue(clip).abs().mean().item() for clip in (quiet, loud)]
    network.threshold = sum(threshold) / 2  # between the two
    with torch.no_grad():
        together, passes = network.clean(torch.cat((quiet, loud)))
        alone = [network.clean(clip) for clip in (quiet, loud)]
    assert passes[0] == 1 < passes[1]
    torch.testing.assert_close(together, torch.cat([cleaned for cleaned, _ in alone]))


def test_frames_cleaned_one_by_one_are_the_same_and_the_input_stays() -> None:
    clip = torch.rand(2, 3, 3, 8, 8)
    before = clip.clone()
    with torch.no_grad():
        torch.testing.assert_close(small(is_sequential_cleaning=True)(clip), small()(clip))
    assert torch.equal(clip, before)


def test_chunks_that_see_all_frames_behind_them_give_the_whole_clip() -> None:
    network, clip = small(dynamic_refine_thres=0), torch.rand(1, 5, 3, 8, 8)
    with torch.no_grad():
        first = Chunk(range(5), range(2))
        frames = list(network.propagate(clip, first))
        states = {name: state for name, state in first.final_states.items() if not is_backward(name)}
        frames += network.propagate(clip[:, 2:], Chunk(range(3), range(3), states, start=2))
        torch.testing.assert_close(torch.stack(frames, 1), network(clip), rtol=1e-4, atol=1e-5)


def test_the_cleaned_frames_are_returned_for_the_loss() -> None:
    network, clip = small(), torch.rand(1, 2, 3, 8, 8)
    out, cleaned = network(clip, return_lqs=True)
    torch.testing.assert_close(cleaned, clip + network._residue(clip))
    assert out.shape == (1, 2, 3, 32, 32)


def test_flow_weights_of_basicsr_fit(tmp_path: Path) -> None:
    flow = SpyNet()
    torch.save({"params": flow.state_dict()}, tmp_path / "spynet.pth")
    network = RealBasicVSRNet(mid_channels=8, spynet_pretrained=str(tmp_path / "spynet.pth"))
    images = torch.rand(2, 1, 3, 32, 32)
    torch.testing.assert_close(network.basicvsr.spynet(*images), flow(*images))


def test_without_weights_of_the_flow_features_stay_where_they_are() -> None:
    network = RealBasicVSRNet(mid_channels=8, num_propagation_blocks=1, num_cleaning_blocks=1)
    flow, clip = network.basicvsr.spynet, torch.rand(1, 3, 3, 32, 40)
    assert not flow(clip[:, 0], clip[:, 1]).any()
    for found in flow.along(clip):
        torch.testing.assert_close(found, torch.zeros(1, 2, 2, 32, 40))
    torch.nn.init.ones_(flow.basic_module[0].basic_module[-1].conv.bias)  # as a checkpoint may bring it later
    torch.testing.assert_close(flow.along(clip)[0][:, 0], flow(clip[:, 1], clip[:, 0]))
