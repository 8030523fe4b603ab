"""Data that vsr must not misjudge: frames that are named by their time, noisy GT, and a transposed test file."""

import datetime

import cv2
import numpy as np
import pytest
import torch
from skimage import data

from vsr.config import load_options
from vsr.data import build_dataset
from vsr.data.files.names import gaps
from vsr.data.inspect.pairing.bad_truth import NOISY, noise_level
from vsr.tools.new_recipe.forecast import refusal_of
from vsr.tools.new_recipe.option_file import write_recipe
from vsr.tools.prepare.check import check_data

MINUTES = datetime.timedelta(minutes=5)


@pytest.mark.parametrize(
    ("form", "step"),
    [
        ("%Y%m%d%H%M.png", MINUTES),
        ("%Y%m%d%H%M%S.png", datetime.timedelta(seconds=10)),
        ("radar2_%Y%m%d_%H%M_v3.tif", MINUTES),
        ("%Y-%m-%dT%H-%M-%SZ.jpg", MINUTES),
        ("raa01-ry_10000-%y%m%d%H%M-dwd.npy", MINUTES),
        ("OR_ABI_s%Y%j%H%M%S0.png", MINUTES),
        ("%Y%m%d%H.png", datetime.timedelta(hours=3)),
        ("%Y%m%d.png", datetime.timedelta(days=1)),
        ("%Y%m.png", datetime.timedelta(days=30.44)),
    ],
)
def test_times_have_no_gap_at_the_turn_of_an_hour_a_day_or_a_year_but_a_real_one_is_found(form, step):
    middle = datetime.datetime(2021, 1, 16 if step.days > 1 else 1)
    names = [(middle + number * step).strftime(form) for number in range(-30, 30)]
    assert gaps(names) == []
    assert gaps(names[:29] + names[31:]) == [(names[28], names[31], 2)]
    assert gaps(names[:5] + names[6:]) == [(names[4], names[6], 1)]


def test_times_of_day_and_times_that_jitter_have_no_gaps_and_counters_keep_theirs():
    assert gaps([f"{minutes // 60:02d}{minutes % 60:02d}.png" for minutes in range(600, 760, 5)]) == []
    assert gaps([f"2020070110{minute:02d}{minute * 7 % 5:02d}.png" for minute in range(0, 60, 5)]) == []
    assert gaps([f"{number:06d}.png" for number in (*range(50), *range(105, 140))]) == [
        ("000049.png", "000105.png", 55)
    ]


@pytest.mark.parametrize("sigma", [8, 25])
def test_the_noise_of_a_photo_is_estimated_within_a_fifth(sigma):
    photo = data.chelsea()
    noisy = (photo + np.random.default_rng(0).normal(0, sigma, photo.shape)).clip(0, 255).round().astype(np.uint8)
    noisy[:60] = 0  # a black bar
    assert noise_level(noisy) == pytest.approx(sigma, rel=0.2)
    assert max(map(noise_level, [photo, data.astronaut(), data.coffee()])) < NOISY / 2


@pytest.mark.slow
@pytest.mark.parametrize("sigma", [0, 20])
def test_a_new_recipe_and_the_data_check_refuse_noisy_gt_for_a_denoiser(tmp_path, monkeypatch, sigma):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "photos").mkdir()
    rng = np.random.default_rng(0)
    for number in range(12):
        scene = cv2.resize(rng.uniform(60, 200, (4, 4, 3)), (128, 128), interpolation=cv2.INTER_CUBIC)
        cv2.imwrite(f"photos/{number}.png", rng.normal(scene, sigma).clip(0, 255).round().astype(np.uint8))
    write_recipe(tmp_path / "mine.yml", data="photos", task="denoise", device=torch.device("cpu"))
    problems = check_data(load_options("mine.yml"))[0].problems
    for printed in (refusal_of(tmp_path / "mine.yml"), " ".join(problems)):
        assert ("accept: [noisy_gt]" in printed) == bool(sigma)


def test_a_test_file_of_moving_mnist_with_its_sequences_first_is_refused(tmp_path):
    np.save(tmp_path / "mnist_test_seq.npy", np.zeros((30, 20, 64, 64), np.uint8))
    section = {"type": "MovingMNISTDataset", "dataroot": str(tmp_path), "partition": "test"}
    with pytest.raises(ValueError, match=r"\(30, 20, 64, 64\), which has its sequences on the first axis"):
        build_dataset(section, scale=1, seed=0, key="test")
