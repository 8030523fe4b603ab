"""Numbers in the wrong unit, and defaults that dilute what a file states."""

import logging

import numpy as np
import pytest
import torch
import yaml
from kit import ROOT

import vsr
from vsr.config.doubtful import check_units, warn_of_doubtful
from vsr.config.dump import to_data
from vsr.config.reader import read_file
from vsr.data import degrade
from vsr.inference.identity import identity_of
from vsr.jobs.extra_inputs import levels_of
from vsr.runs.weights.load import remember_checkpoint

PLAIN = "{type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [15, 15]}"


@pytest.fixture
def log(caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("vsr"), "propagate", True)
    caplog.set_level(logging.WARNING, "vsr")
    return caplog


@pytest.mark.parametrize(
    ("stage", "warning"),
    [
        ("{type: Noise, noise_range: [15, 15]}", ""),
        ("{type: Noise, poisson_scale_range: [1, 2]}", ""),
        ("{type: Noise, gaussian_noise_prob: 1}", ""),
        (PLAIN.replace("15", "0.2"), "so 0.2 is tiny. Did you mean 51?"),
        ("{type: VideoCompression, bitrate: [500, 2000]}", "is in bits per second"),
        ("{type: Shuffle, groups: [[{type: JPEG}], [{type: Noise, noise_range: [5, 9]}]]}", ""),
        ("{type: RandomBlur, blur_sigma: [2, 2]}", "use GaussianBlur"),
        ("{type: VideoCompression, crf_range: [20, 25], bitrate: [1e5, 1e6]}", "crf_range has no effect"),
        ("{type: VideoCompression, crf_range: [18, 35], bitrate: [1e5, 1e6]}", ""),
        ("{type: VideoCompression, crf_range: [0.3, 0.6]}", "so 0.6 is tiny. Did you mean 30.6?"),
        ("{type: WebVideo, second_crf: [0.5, 1]}", "is in steps from 0 to 51"),
        ("{type: VideoCompression, crf_range: [0, 0]}", ""),
        ("{type: Noise}", ""),
        ("{type: Noise, gaussian_noise_prob: 0.5, noise_range: [15, 15]}", ""),
        (PLAIN, ""),
    ],
)
def test_doubtful_degradations_get_a_warning(tiny, log, stage, warning):
    options = vsr.load_options(tiny, [f"datasets.train.degradations=[{stage}]"])
    check_units(to_data(options), options.color)  # outside of a run it only warns
    assert warning in log.text
    assert len(log.records) == bool(warning)


def test_a_momentum_as_ema_decay_is_refused(tiny):
    with pytest.raises(ValueError, match=r"If it is a momentum, write 0.999.* accept: \[wrong_unit\]"):
        vsr.train(tiny, {"train.ema_decay": 0.001})


@pytest.mark.parametrize(("kind", "is_doubted"), [(np.uint8, True), (np.uint16, False)])
def test_less_than_a_level_of_noise_may_be_meant_for_16_bits(log, kind, is_doubted):
    degrade(np.full((8, 8, 3), 99, kind), [{"type": "Noise", "noise_range": [0.1, 0.5]}], scale=1)
    assert ("is tiny" in log.text) == is_doubted


def test_no_recipe_gets_a_warning(log):
    for file in (ROOT / "options").rglob("*.yml"):
        if "Noise" in file.read_text(encoding="utf-8"):
            warn_of_doubtful(read_file(file))
    assert not log.text


@pytest.mark.parametrize("stage", ["{type: Noise, sigma: 15}", "{type: GaussianNoise, std: 15}"])
def test_sigma_leads_to_plain_gaussian_noise(tiny, stage):
    with pytest.raises(ValueError, match="Plain Gaussian noise") as in_file:
        vsr.load_options(tiny, [f"datasets.train.degradations=[{stage}]"])
    grey = torch.full((3, 96, 96), 0.5)
    with pytest.raises(ValueError, match="Plain Gaussian noise") as in_python:
        degrade(grey, [yaml.safe_load(stage)], scale=1)
    assert PLAIN in str(in_file.value)
    assert PLAIN in str(in_python.value)
    noise = 255 * (degrade(grey, [yaml.safe_load(PLAIN)], scale=1, seed=0)["lq"] - grey)
    assert (noise[0] - noise[1]).std() == pytest.approx(15 * 2**0.5, rel=0.05)


@pytest.mark.parametrize("level", [30, torch.tensor([30.0]), np.full((5, 1, 8, 8), 30.0)])
def test_a_noise_level_of_30_is_refused(level):
    network = vsr.build_network({"type": "FastDVDnet", "num_feat": 4})
    with pytest.raises(ValueError, match=r"noise_map: expected a value from 0 to 1.*give 0.1176"):
        vsr.restore(network, torch.rand(5, 3, 8, 8), noise_map=level)


def test_a_run_shows_which_inputs_are_levels(tmp_path):
    stages = [{"type": "Noise", "gaussian_noise_prob": 1, "extra": "sigma"}, {"type": "GaussianBlur", "extra": "blur"}]
    (tmp_path / "options.yml").write_text(yaml.safe_dump({"datasets": {"train": {"degradations": stages}}}))
    network = torch.nn.Identity()
    assert not levels_of(network)
    identity = identity_of(network)
    remember_checkpoint(network, tmp_path / "models/net_g_best.pth")
    assert list(levels_of(network)) == ["sigma"]
    assert identity_of(network) == identity


class WithSigma(torch.nn.Module):
    extra_inputs = ("sigma",)

    def forward(self, x, sigma):
        return x + torch.cat([x, sigma], 1)[:, 3:]


@pytest.mark.parametrize(
    "frames",
    [
        lambda: torch.zeros(2, 3, 8, 12),
        lambda: iter(torch.zeros(2, 3, 8, 12)),
        lambda: np.zeros((2, 8, 12, 3), np.float32),
        lambda: np.zeros((8, 12, 3), np.float32),
    ],
)
def test_a_number_fills_the_map_that_a_degradation_gave_in_training(frames, tmp_path):
    stages = [{"type": "GaussianBlur", "extra": "sigma"}]
    (tmp_path / "options.yml").write_text(yaml.safe_dump({"datasets": {"train": {"degradations": stages}}}))
    network = WithSigma()
    remember_checkpoint(network, tmp_path / "models/net_g_best.pth")
    assert np.unique(np.stack(list(vsr.restore(network, frames(), sigma=0.25)))).tolist() == [0.25]


def test_an_override_that_replaces_a_section_gets_the_path_of_its_key(tiny):
    with pytest.raises(ValueError, match=r"replaces the whole section; to change one key, write train\.fraction"):
        vsr.load_options(tiny, ["train={fraction: 0.5}"])
