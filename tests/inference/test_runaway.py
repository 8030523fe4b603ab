"""A recurrent network whose result runs away is reported on every path, and recovers where vsr lets it fade."""

import logging
import re

import cv2
import numpy as np
import pytest
import torch
import torch.nn.functional as F
from inferring import infer
from torch import nn

import vsr
from vsr.inference import Runner, Settings, restore_segment
from vsr.interfaces import RecurrentNetwork
from vsr.registry import NETWORKS

RUNS_AWAY = "the result runs away from its input"


class Growing(RecurrentNetwork):
    """Enlarges frames, and adds an error that grows by a factor in each frame."""

    scale = 2

    def __init__(self, growth, branch="forward", gain=1.0):
        super().__init__()
        self.growth, self.branches, self.gain = growth, (branch,), gain

    def update(self, branch, features, state, flow):
        error = torch.full_like(features["frame"], 1e-4) + (0 if state is None else self.growth * state)
        return {"error": error}, error

    def decode(self, features):
        return enlarged(self.gain * features["frame"] + features["error"].clamp(max=0.3))


class OwnLoop(nn.Module):
    """The same as a plain module, which vsr cannot let fade."""

    temporal = "clip"

    def forward(self, x):
        errors = (1e-4 * 1.5 ** torch.arange(x.shape[1])).clamp(max=0.3)
        return enlarged((x + errors.view(-1, 1, 1, 1)).flatten(0, 1)).unflatten(0, x.shape[:2])


class Clip:
    def __init__(self, frames):
        self.frames = frames

    def __len__(self):
        return len(self.frames)

    def read(self, first, stop):
        return iter(self.frames[first:stop])


def enlarged(x):
    return F.interpolate(x, scale_factor=2.0)


STILL = torch.linspace(0.3, 0.35, 16).expand(40, 3, 12, 16)
WAYS = {
    "restore": lambda network, _: vsr.restore(network, STILL),
    "stream": lambda network, _: list(vsr.restore(network, iter(STILL), chunk=10, chunk_overlap=2)),
    "tiles": lambda network, _: vsr.restore(network, STILL, tile=8, tile_overlap=2),
    "infer": lambda network, _: infer(network, STILL[None]),
    "batch": lambda network, _: Runner(network, Settings()).run(STILL[None]),
    "exact": lambda network, folder: list(restore_segment(network, Clip(STILL), 0, 40, chunk=8, exact=folder)),
}


def warnings_in(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]


@pytest.mark.parametrize("way", WAYS)
def test_every_way_names_the_first_bad_frame_and_the_remedy(way, tmp_path, caplog):
    WAYS[way](Growing(1.5), tmp_path)
    (warning,) = warnings_in(caplog)
    assert warning.startswith(f"frame 12: {RUNS_AWAY}")  # 2e-4 * (1.5**12 - 1) = 0.026, and 0.017 a frame before
    assert "network.stabilized()" in warning


def test_garbage_in_one_corner_of_a_large_frame_is_found(caplog):
    class InBrightParts(Growing):
        def decode(self, features):
            return super().decode({**features, "error": features["error"] * (features["frame"] > 0.5)})

    frames = torch.full((25, 3, 170, 250), 0.5)
    frames[..., 100:, 180:] = 0.55
    vsr.restore(InBrightParts(1.5), frames)
    assert RUNS_AWAY in caplog.text


def test_a_plain_module_gets_another_remedy(caplog):
    vsr.restore(OwnLoop(), STILL)
    (warning,) = warnings_in(caplog)
    assert "Restore fewer frames at a time" in warning


@pytest.mark.parametrize("segment", [range(90), range(30, 70)])
def test_segments_of_a_plain_module_recover_by_shorter_chunks(segment, caplog):
    caplog.set_level("INFO", "vsr")
    clip = Clip(STILL[:1] + 0.005 * torch.arange(90).view(-1, 1, 1, 1))  # each frame shows its number
    reported = []
    frames = Runner(OwnLoop(), Settings()).segment(clip, segment.start, segment.stop, report=reported.append)
    errors = torch.stack(list(frames)) - enlarged(clip.frames[segment.start : segment.stop])
    assert -1e-6 < errors.min() < errors.max() < 0.02
    assert sum(reported) == len(segment)
    assert (caplog.text.count("fewer frames at a time"), warnings_in(caplog)) == (1, [])


@pytest.mark.parametrize("gain", [1.0, 2.5], ids=["enlarges", "brightens"])
@pytest.mark.parametrize("way", WAYS)
def test_a_stable_network_gets_no_warning(way, gain, tmp_path, caplog):
    WAYS[way](Growing(0.9, gain=gain), tmp_path)
    assert not warnings_in(caplog)


def test_the_check_changes_no_value_of_a_network_that_draws_random_numbers():
    class Grainy(Growing):
        def decode(self, features):
            return super().decode(features) + 0.01 * torch.rand(1)

    torch.manual_seed(0)
    expected = Grainy(0.9, gain=2.5)(STILL[None])[0]
    torch.manual_seed(0)
    assert torch.equal(vsr.restore(Grainy(0.9, gain=2.5), STILL), expected)


@pytest.mark.parametrize("growth", [1.5, 3.0, 100.0])
@pytest.mark.parametrize("branch", ["forward", "backward"])
def test_segments_recover_by_a_stronger_fade_in_any_order(branch, growth, caplog):
    caplog.set_level("INFO", "vsr")
    network = Growing(growth, branch)
    clip = Clip(STILL.repeat(3, 1, 1, 1))
    runner = Runner(network, Settings())
    first, second = (torch.stack(list(runner.segment(clip, start, start + 60))) for start in (0, 60))
    assert (torch.cat((first, second)) - enlarged(clip.frames)).abs().max() < 0.04
    assert (caplog.text.count("its features fade more quickly"), warnings_in(caplog)) == (1, [])
    assert torch.equal(second, torch.stack(list(restore_segment(network, clip, 60, 120))))
    assert (network.fade, network.fades) == (0.2, False)


@pytest.mark.parametrize("chunk", [0, 10])
def test_a_test_names_the_clip(chunk, tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    for folder, side in (("lq", 12), ("gt", 24)):
        (tmp_path / folder / "tripod").mkdir(parents=True)
        for number in range(16):
            cv2.imwrite(f"{folder}/tripod/{number:02d}.png", np.full((side, side, 3), 90, np.uint8))

    @NETWORKS.register
    class Unstable(Growing):
        def __init__(self):
            super().__init__(1.5)
            self.gain = nn.Parameter(torch.ones(()))

    torch.save({"params": Unstable().state_dict()}, "net.pth")
    options = {
        "name": "test", "model_type": "VideoModel", "scale": 2, "network_g": {"type": "Unstable"},
        "datasets": {"test": {"type": "VideoRecurrentTestDataset", "dataroot_gt": "gt", "dataroot_lq": "lq"}},
        "val": {"chunk": chunk, "chunk_overlap": 2, "metrics": {"psnr": {"type": "calculate_psnr", "crop_border": 0}}},
    }  # fmt: skip
    try:
        vsr.test(options, weights="net.pth")
    finally:
        NETWORKS.remove("Unstable")
    assert re.search(rf"tripod: frame \d+: {RUNS_AWAY}", caplog.text)
