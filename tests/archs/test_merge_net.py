"""MergeNet before any training: it averages along the motion, and keeps flashes, beads and black bars."""

import pytest
import torch
from noisy_clips import SIGMA, scene, with_noise

import vsr
from vsr.models.systems.noisy_targets import discs


@torch.no_grad()
def restored(frames, **arguments):
    torch.manual_seed(0)
    network = vsr.build_network({"type": "MergeNet", "num_feat": 4, "num_in_ch": frames.shape[1], **arguments})
    return network(frames[None])[0]


@pytest.mark.parametrize(("length", "shift"), [(3, (0, 0)), (9, (0, 0)), (5, (14, 4))])
def test_the_noise_falls_as_in_a_mean_of_the_window(length, shift):
    clean = scene(length, shift, side=128)
    error = (restored(with_noise(clean)) - clean[length // 2])[:, 32:-32, 32:-32]
    assert error.std() < 1.25 * SIGMA / length**0.5


@pytest.mark.parametrize(("height", "least"), [(5, 0.9), (1, 0.7)])
def test_a_flash_of_the_centre_frame_keeps_its_height(height, least):
    frames = with_noise(torch.full((9, 1, 128, 128), 0.5))
    mask = discs(frames).any(0)
    flashing = frames.clone()
    flashing[4] += height * SIGMA * mask
    appeared = restored(flashing, far_motion=False) - restored(frames, far_motion=False)
    assert appeared[0, mask].mean() / (height * SIGMA) > least


def test_a_thin_spark_keeps_its_height():
    frames = with_noise(torch.full((9, 1, 48, 48), 0.3))
    frames[4, :, 24, 16:32] += 10 * SIGMA
    assert restored(frames)[0, 24, 16:32].mean() - 0.3 > 9 * SIGMA


def test_a_light_in_other_frames_does_not_leak_into_the_mean():
    frames = with_noise(torch.full((9, 1, 48, 48), 0.3))
    frames[5:8] += 2 * SIGMA
    assert restored(frames, far_motion=False).mean().item() == pytest.approx(0.3, rel=0.01)


def test_frames_beyond_a_cut_stay_out_of_the_mean():
    clean = torch.cat((scene(5), scene(4, seed=1)))
    assert (restored(with_noise(clean)) - clean[4]).std() < 0.7 * SIGMA


def test_a_bright_bead_keeps_its_value_and_leaves_dim_surroundings_alone():
    clean = torch.full((5, 1, 48, 48), 0.5)
    clean[..., 8:12, 8:12] = 150
    error = (restored(with_noise(clean), far_motion=False) - clean[2]).abs()
    assert error[:, 8:12, 8:12].max() < 0.5
    assert error[:, 16:, 16:].max() < 3 * SIGMA


def test_black_bars_stay_black():
    frames = with_noise(scene(5))
    frames[..., :32, :] = 0
    assert not restored(frames)[:, :16].any()


def test_each_channel_is_measured_by_its_own_noise():
    frames = with_noise(scene(3))
    factors = torch.tensor([1, 1 / 64, 1 / 8])[:, None, None]
    scaled = restored(factors * frames, noise=(SIGMA * factors).flatten().tolist())
    torch.testing.assert_close(scaled / factors, restored(frames), atol=SIGMA / 5, rtol=0)


@pytest.mark.parametrize("noise", [0, [0.1, 0.1]])
def test_a_wrong_noise_is_refused(noise):
    with pytest.raises(ValueError, match="noise: expected a number above 0, or 3 of them"):
        vsr.build_network({"type": "MergeNet", "noise": noise})
