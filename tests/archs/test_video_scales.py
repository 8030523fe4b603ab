"""x2 and x3 of EDVR and the BasicVSR family, which begin with weights of x4."""

import logging
from typing import Any

import pytest
import torch

import vsr
from vsr.weights.fill import fill

NETWORKS: dict[str, dict[str, Any]] = {
    "EDVR": {"num_feat": 8, "num_frame": 3, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1},
    "BasicVSR": {"num_feat": 8, "num_block": 1},
    "IconVSR": {"num_feat": 8, "num_block": 1, "temporal_padding": 1},
    "BasicVSRPlusPlus": {"mid_channels": 8, "num_blocks": 1},
}
REAL_WORLD: dict[str, dict[str, Any]] = {
    "RealBasicVSRNet": {"mid_channels": 8, "num_propagation_blocks": 1, "num_cleaning_blocks": 1},
    "RealViformer": {"num_feat": 16, "num_blocks": [1, 1, 1, 1]},
    "IART": {"mid_channels": 8, "embed_dim": 8, "depths": [1], "num_heads": [2], "window_size": [3, 4, 4]},
    "MIAVSR": {"mid_channels": 8, "embed_dim": 8, "depths": [1], "num_heads": [2], "window_size": [3, 4, 4]},
}


@pytest.mark.parametrize(("name", "arguments"), REAL_WORLD.items(), ids=list(REAL_WORLD))
def test_real_world_networks_enlarge_by_two_with_most_weights_of_x4(name: str, arguments: dict[str, Any]) -> None:
    four, two = (vsr.build_network({"type": name, **arguments, "scale": scale}) for scale in (4, 2))
    assert two.scale == 2
    assert two(torch.rand(1, 2, 3, 8, 12)).shape == (1, 2, 3, 16, 24)
    taken = fill(two, four.state_dict(), source="x4.pth", strict=False).keys()
    lacking = {"upconv2.weight"} if name == "RealViformer" else set()
    assert set(two.state_dict()) - taken == lacking


@pytest.mark.parametrize("name", NETWORKS)
@pytest.mark.parametrize("scale", [2, 3])
def test_it_enlarges_by_its_scale_and_trains(name: str, scale: int) -> None:
    network = vsr.build_network({"type": name, **NETWORKS[name], "scale": scale})
    assert network.scale == scale
    x = torch.rand(1, 3, 3, 8, 12)
    out = network(x)
    assert out.shape[-2:] == (8 * scale, 12 * scale)
    out.square().sum().backward()
    assert [n for n, p in network.named_parameters() if p.grad is None] == []


@pytest.mark.parametrize("name", NETWORKS)
def test_x2_begins_with_all_of_x4_but_the_step_that_it_lacks(name: str, caplog: pytest.LogCaptureFixture) -> None:
    torch.manual_seed(0)
    four, two, three = (vsr.build_network({"type": name, **NETWORKS[name], "scale": scale}) for scale in (4, 2, 3))
    caplog.set_level(logging.INFO, logger="vsr")
    assert fill(two, four.state_dict(), source="x4.pth", strict=False).keys() == set(two.state_dict())
    assert "2 unexpected: upconv1.weight, upconv1.bias" in caplog.text
    assert two.state_dict().keys() < four.state_dict().keys()
    taken = fill(three, four.state_dict(), source="x4.pth", strict=False).keys()
    assert three.state_dict().keys() - taken == {"upconv2.weight", "upconv2.bias"}
    assert f"{len(taken)} of {len(taken) + 2} tensors loaded" in caplog.text


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ({"type": "BasicVSR", "scale": 5}, "scale: expected 2, 3 or 4, got 5"),
        ({"type": "EDVR", "scale": 1}, "scale: expected 2, 3 or 4, got 1. To keep the size, set hr_in: true"),
        (
            {"type": "BasicVSRPlusPlus", "is_low_res_input": False, "scale": 2},
            "scale: expected 1 with is_low_res_input",
        ),
    ],
)
def test_other_scales_are_refused(option: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        vsr.build_network(option)
