"""GatedLKVSR: it starts at bicubic enlargement and at the plain flow, and its gates and its symmetry take effect."""

import copy
import subprocess
import sys

import pytest
import skimage.data
import torch
import torch.nn.functional as F

import vsr
from vsr.archs.gated_lkvsr import CorrectedFlow
from vsr.archs.recurrent_lkvsr import pyramid_flow
from vsr.ops import accelerated
from vsr.optim.muon import Muon


def small(**arguments):
    torch.manual_seed(0)
    return vsr.build_network({"type": "GatedLKVSR", "num_feat": 16, "num_block": 1, **arguments}).eval()


def frames_that_reach(network, frame):
    clip = torch.rand(1, 4, 3, 12, 12, requires_grad=True)
    (slope,) = torch.autograd.grad(network(clip)[:, frame].square().sum(), clip)
    return [number for number, of_frame in enumerate(slope[0]) if of_frame.any()]


@pytest.mark.parametrize("size", [(1, 3, 1, 1), (2, 3, 2, 9), (3, 3, 13, 7)])
def test_without_its_last_layer_it_is_bicubic_enlargement_at_any_size_and_length(size):
    network, clip = small(scale=3), torch.rand(size)
    for parameter in network.subpixels.parameters():
        parameter.data.zero_()
    torch.testing.assert_close(network(clip[None])[0], F.interpolate(clip, scale_factor=3, mode="bicubic"))


@pytest.mark.parametrize("stable", [False, True])
@pytest.mark.parametrize("frame", [0, 3])
def test_the_first_and_the_last_output_depend_on_all_frames(frame, stable):
    assert frames_that_reach(small(stable=stable), frame) == [0, 1, 2, 3]


@torch.no_grad()
@pytest.mark.parametrize("stable", [False, True])
def test_with_large_weights_and_open_gates_only_the_stable_network_holds_a_still_picture(stable):
    network, frame = small(stable=stable), torch.rand(1, 1, 3, 12, 12)
    for parameter in network.flow.correction.parameters():
        parameter.zero_()
    for branch in network.branches:
        getattr(network, f"{branch}_gate").conv2.bias.fill_(1000)
        getattr(network, f"{branch}_trunk")[0].weight.mul_(3)
    assert torch.allclose(network(frame.expand(1, 30, 3, 12, 12)), network(frame), atol=1e-3) == stable


def test_stable_weights_are_detected_and_do_not_fade(tmp_path):
    network, clip = small(stable=True, num_in_ch=1, scale=2), torch.rand(1, 3, 1, 12, 12)
    torch.save({"params": network.state_dict()}, tmp_path / "net.pth")
    torch.testing.assert_close(vsr.load_network(tmp_path / "net.pth").stabilized()(clip), network(clip))


@pytest.mark.slow
def test_restore_jobs_leave_its_name_to_a_class_of_the_user():
    code = "import sys, vsr.jobs.job; sys.exit('vsr.archs.gated_lkvsr' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


@pytest.mark.parametrize(("gate", "frame", "reached_by"), [("backward_gate", 0, [0, 1]), ("forward_gate", 3, [2, 3])])
def test_a_closed_gate_leaves_only_the_picture_of_the_next_frame(gate, frame, reached_by):
    network = small()
    getattr(network, gate).conv2.bias.data.fill_(-1000)
    assert frames_that_reach(network, frame) == reached_by


def test_the_flow_starts_at_that_of_lucas_and_kanade_and_adds_its_correction():
    photo = torch.from_numpy(skimage.data.chelsea()).float().mean(2)[None, None] / 255
    reference, other = (F.avg_pool2d(photo[..., :128, left : left + 128], 4) for left in (105, 100))
    torch.manual_seed(0)
    corrected, plain = CorrectedFlow(), pyramid_flow(reference, other)
    torch.testing.assert_close(corrected(reference, other), plain, atol=0.01, rtol=0)
    corrected.correction.bias.data[0] += 0.5
    plain[:, 0] += 0.5
    torch.testing.assert_close(corrected(reference, other), plain, atol=0.01, rtol=0)


@pytest.mark.parametrize(
    ("arguments", "turns_along"),
    [({}, True), ({"stable": True}, True), ({"scale": 3, "num_in_ch": 1}, True), ({"symmetric": False}, False)],
)
def test_after_training_a_turned_clip_gives_the_turned_result(arguments, turns_along):
    network = copy.deepcopy(small(**arguments)).train()  # a copy must get its hooks anew
    photo = torch.from_numpy(skimage.data.chelsea()).permute(2, 0, 1)[: network.num_in_ch] / 255
    clip = torch.stack([F.avg_pool2d(photo[:, 3 * i :, 5 * i :][:, 100:164, 100:228], 4) for i in range(3)])[None]
    trained = accelerated(network)
    optimizer = Muon(params=[{"params": list(network.named_parameters())}], lr=0.02)
    for _ in range(3):
        optimizer.zero_grad()
        restored = trained(clip)
        F.mse_loss(restored, torch.rand_like(restored)).backward()
        optimizer.step()

    for turn in (lambda x: x.flip(-1), lambda x: x.mT):  # they combine to all flips and rotations
        assert torch.allclose(network(turn(clip)), turn(network(clip)), atol=1e-4) == turns_along


def test_half_precision_survives_the_strongest_edges_and_black_frames():
    network, clips = small(), torch.zeros(2, 3, 3, 32, 32)
    clips[0] = torch.rand(3, 1, 16, 16).round().repeat_interleave(2, -1).repeat_interleave(2, -2)
    expected = network(clips)
    torch.testing.assert_close(network.half()(clips.half()).float(), expected, atol=0.01, rtol=0)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [({"num_feat": 24}, "num_feat: expected a multiple of 16"), ({"num_decoder_block": -1}, "num_decoder_block: ")],
)
def test_impossible_sizes_are_refused(arguments, message):
    with pytest.raises(ValueError, match=message):
        small(**arguments)
