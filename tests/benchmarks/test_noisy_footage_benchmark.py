"""The benchmark of denoising from the video alone: its search, its GT for real noise, and its network."""

import numpy as np
import pytest

from benchmarks.noisy_footage import footage, training
from benchmarks.noisy_footage.filters import Filter, best_settings
from benchmarks.noisy_footage.still import read_scene
from vsr.tools.new_recipe import noisy


def test_the_search_finds_the_best_value_of_each_setting():
    def shifted(frames, *, up, down, slow):
        return frames + abs(up - 7) + abs(down - 1) + (not slow)

    ladder = range(10)
    chosen = Filter(shifted, {"up": ladder, "down": ladder}, {"up": 2, "down": 5, "slow": False}, slow={"slow": True})
    clean = np.zeros((2, 4, 4, 3), np.uint8)
    assert best_settings(chosen, clean, clean) == {"up": 7, "down": 1, "slow": True}


def test_the_gt_of_a_still_scene_shares_no_frame_with_the_input(tmp_path):
    levels = np.array([10, 20, 30, 50], np.uint8)
    footage.write_clip(tmp_path, np.broadcast_to(levels[:, None, None, None], (4, 8, 8, 3)))
    scene = read_scene(tmp_path, 255, shakes=False)
    assert scene.noisy[:, 0, 0, 0].tolist() == [10, 20]
    assert scene.mean[:, 0, 0, 0].tolist() == [40, 40]


@pytest.mark.parametrize("kind", footage.NOISES)
def test_a_noise_keeps_the_brightness(kind):
    grey = np.full((128, 128, 3), 128, np.float32)
    result = footage.NOISES[kind](grey, np.random.default_rng(0))
    assert result.mean() == pytest.approx(128, abs=1.5)
    assert 8 < result.std() < 20


def test_the_comparison_trains_what_recipes_new_writes():
    written = noisy.ON_CPU
    network = training.lkvsr(written.num_feat, written.num_block, noisy.WINDOW)
    expected = training.Candidate(network, written.rate, written.batch, written.crop, noisy.TARGETS)
    assert training.CANDIDATES[training.WRITTEN] == expected
