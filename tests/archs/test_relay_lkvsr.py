"""RelayLKVSR: it is GatedLKVSR for one period, and a branch forgets everything after two."""

import pytest
import torch

import vsr
from vsr.inference.recurrent import stabilized, stronger_fades
from vsr.tools.new_recipe.network import fitting_sizes

SMALL = {"num_feat": 16, "num_block": 1, "num_decoder_block": 0}


def build(kind="RelayLKVSR", **arguments):
    """Return a network whose branches amplify what they feed back; both kinds get the same weights."""
    torch.manual_seed(0)
    network = vsr.build_network({"type": kind, **SMALL, **arguments}).eval().requires_grad_(False)
    for trunk in (network.backward_trunk, network.forward_trunk):
        trunk[0].weight.mul_(4)
    return network


def last_features(network, frames):
    """Run the backward branch over frames that do not move, in their order."""
    state, no_motion = None, torch.zeros(1, 2, *frames.shape[2:])
    for frame in frames:
        features, state = network.update("backward", {"frame": frame[None]}, state, no_motion)
    return features["backward"]


def test_within_one_period_it_is_gated_lkvsr():
    clip = torch.rand(1, 4, 3, 8, 8)
    assert torch.equal(build(period=4)(clip), build("GatedLKVSR")(clip))


@pytest.mark.parametrize(
    ("count", "older_from", "younger_from", "share"), [(5, 0, 4, 1 / 8), (8, 0, 4, 7 / 8), (10, 4, 8, 3 / 8)]
)
def test_a_branch_mixes_two_passes_of_gated_lkvsr(count, older_from, younger_from, share):
    gated, frames = build("GatedLKVSR"), torch.rand(count, 3, 8, 8)
    older, younger = last_features(gated, frames[older_from:]), last_features(gated, frames[younger_from:])
    torch.testing.assert_close(last_features(build(period=4), frames), older.lerp(younger, share), rtol=1e-4, atol=1e-3)


def test_a_still_picture_repeats_in_each_period_where_gated_lkvsr_runs_away():
    gated, clip = build("GatedLKVSR"), torch.rand(1, 1, 3, 8, 8).expand(1, 30, 3, 8, 8)
    assert gated(clip).abs().max() > 1000
    restored = build(period=2)(clip)
    assert restored.abs().max() < 5
    torch.testing.assert_close(restored[:, 22:24], restored[:, 4:6], rtol=0, atol=1e-4)


def test_its_weights_keep_their_period_and_do_not_fade(tmp_path):
    network, clip = build(period=2), torch.rand(1, 5, 3, 8, 8)
    torch.save({"params": network.state_dict()}, tmp_path / "net.pth")
    torch.testing.assert_close(vsr.load_network(tmp_path / "net.pth").stabilized()(clip), network(clip))


def test_if_it_runs_away_within_a_pass_a_fade_reaches_both_passes():
    network, clip = build(period=15), torch.rand(1, 1, 3, 8, 8).expand(1, 30, 3, 8, 8)
    assert network(clip).abs().max() > 1000
    assert stabilized(network, stronger_fades(network)[-1])(clip).abs().max() < 5


def test_new_option_files_train_it_on_two_periods():
    network = build(period=12).requires_grad_(True)
    assert fitting_sizes(network, torch.device("cpu"), side=64, frames=100).frames == 24


def test_a_period_of_no_frames_is_refused():
    with pytest.raises(ValueError, match="period: expected"):
        build(period=0)
