"""The scenes that show whether a recurrent network is stable."""

import importlib

import numpy as np
from kit import ROOT


def test_the_fixed_camera_keeps_its_colours(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(ROOT / "benchmarks")
    still_scenes = importlib.import_module("still_scenes")
    red = (200, 40, 40)
    video = tmp_path / "camera.mp4"
    still_scenes.compressed(np.full((2, 240, 384, 3), red, np.uint8), 18, video)
    filmed = still_scenes.scenes(video, 2)["fixed camera"]
    np.testing.assert_allclose(filmed.mean(axis=(0, 1, 2)), red, atol=4)
