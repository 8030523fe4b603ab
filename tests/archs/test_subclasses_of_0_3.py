"""Subclasses and pickles that worked with the networks of 0.3.0."""

import pytest
import torch

from vsr.archs.edvr import EDVR, GuidedPCDAlignment, PCDAlignment
from vsr.interfaces import AdjustableLevels, WindowNetwork

PCD = {"num_feat": 4, "deformable_groups": 1}
SMALL = PCD | {"num_frame": 3, "num_extract_block": 1, "num_reconstruct_block": 1}


def test_a_mixin_after_edvr_adjusts_the_levels():
    class Zeroing(AdjustableLevels):
        def adjust_level(self, level, index):
            return 0 * level

    class Mine(EDVR, Zeroing):
        pass

    assert not any(level.any() for level in Mine(**SMALL).extract(torch.rand(1, 3, 4, 4)))


def test_a_mixin_whose_forward_does_not_run_is_refused():
    class Clamping(WindowNetwork):
        def forward(self, x):
            return super().forward(x).clamp(0, 1)

    type("First", (Clamping, EDVR), {})
    with pytest.raises(TypeError, match=r"Last: Clamping\.forward never runs, because EDVR\.forward comes first"):
        type("Last", (EDVR, Clamping), {})


def test_a_subclass_may_be_flow_guided_by_its_class_attribute():
    class Mine(EDVR):
        flow_guided = True

    network = Mine(**SMALL)
    network.pcd_align = GuidedPCDAlignment(**PCD)
    assert network(torch.rand(1, 3, 3, 8, 8)).shape == (1, 3, 32, 32)


def test_the_forward_of_pcd_is_not_guided_in_a_guided_subclass():
    guided, plain = GuidedPCDAlignment(**PCD), PCDAlignment(**PCD)
    plain.load_state_dict(guided.state_dict(), strict=False)
    neighbour, reference = ([torch.rand(1, 4, side, side) for side in (8, 4, 2)] for _ in range(2))
    assert torch.equal(PCDAlignment.forward(guided, neighbour, reference), plain(neighbour, reference))
