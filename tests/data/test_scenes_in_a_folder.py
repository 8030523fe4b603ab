"""Scenes that share a folder and differ by their names are clips of their own."""

from pathlib import Path

import cv2
import numpy as np
import pytest
import yaml

from vsr.config import dump_options, load_options
from vsr.config.dump import stored_options, to_data
from vsr.config.effects import differences
from vsr.data.build import dataset_of
from vsr.data.files.scenes import doubtful_times, scene_ranges
from vsr.engine.planning.kept_options import kept_values, with_kept
from vsr.tools.sweep.sweep import read_sweep


def named(pattern, scenes, frames):
    return [f"{pattern.format(scene, frame)}.png" for scene in scenes for frame in frames]


@pytest.mark.parametrize(
    "files",
    [
        named("scene{}_Frame{}", (1, 2), range(200, 204)),  # traiNNer-redux
        named("GOPR0372_07_{:02}-{:06}", (0, 1), range(47, 51)),  # the flat copies of GoPro
        named("{}{}", ("park", "street"), range(8, 12)),
        named("{:03}_{:08}_4k", (0, 1), range(4)),
        named("{} ({})", "ab", range(1, 5)),
        named("20240305_scene{}_{:04}", (1, 2), range(4)),
    ],
)
def test_scenes_are_found_by_what_stands_before_the_counter(files):
    assert scene_ranges(files) == [range(4), range(4, 8)]


@pytest.mark.parametrize(
    "files",
    [
        named("frame{1}", [0], range(120)),
        named("{1:04}x4", [0], range(120)),
        named("t_{}.{:02}", (0, 1), range(0, 100, 4)),
        named("00_00_{:02}_{:02}", (0, 1), range(24)),
        named("cam_2020-07-01_{:02}{:02}", (10, 11), range(0, 60, 5)),
        named("202007{:02}_{:02}00", (1, 2), range(24)),
        named("{:04}_{}", range(9), (0, 1)),
        [*named("{1:04}", [0], range(9)), "cover.png"],
        [f"{name}.png" for name in ("baby", "bird", "butterfly", "head", "woman", "zebra")],
    ],
)
def test_counters_times_and_photos_are_no_scenes(files):
    assert scene_ranges(files) == []


@pytest.mark.parametrize(
    "files",
    [
        named("130503110{}.{:06}", (2, 3), range(175304, 999999, 200000)),
        named("20240305_14595{}_{:05}", (0, 1), range(4)),
        named("cam_14-59-5{}_{:04}", (0, 1), range(4)),
        named("t{}.{:04}", (8, 9), range(0, 9999, 2500)),
    ],
)
def test_what_may_be_a_time_names_no_scene_and_gets_a_warning(files):
    assert scene_ranges(files) == []
    assert "may be times, so the folder is one clip" in doubtful_times(files)


OPTIONS = """
name: walk
model_type: VideoModel
scale: 2
network_g: {type: MSRResNet, num_feat: 4, num_block: 1, upscale: 2}
datasets:
  train: {type: VideoRecurrentTrainDataset, dataroot_gt: gt, num_frame: 3, gt_size: 4}
train:
  total_iter: 2
  losses: {pixel: {type: L1Loss}}
  optim_g: {type: Adam, lr: 0.001}
  scheduler: {type: MultiStepLR, milestones: [1]}
"""


def as_stored_by(version, options):
    stored = to_data(options)
    del stored["split_scenes"]
    if version == "0.2.0":
        del stored["val"]["batch_size"]
    return yaml.safe_dump(stored)


@pytest.mark.parametrize("pattern", ["130503110{}.{:06}", "scene{}_{}"])
@pytest.mark.parametrize(("version", "clips"), [("0.2.0", ["walk"]), ("0.3.0", ["walk@0", "walk@4"])])
def test_runs_and_sweeps_keep_the_clips_that_they_began_with(tmp_path, monkeypatch, caplog, pattern, version, clips):
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO")
    Path("gt/walk").mkdir(parents=True)
    for name in named(pattern, (1, 2), range(4)):
        cv2.imwrite(f"gt/walk/{name}", np.zeros((8, 8, 3), np.uint8))
    Path("walk.yml").write_text(OPTIONS)
    now = load_options("walk.yml")
    state = {"options": as_stored_by(version, now)}
    for _ in range(2):  # the next state keeps them, too
        resumed = with_kept(now, kept_values(now, stored_options(state)))
        assert dataset_of(resumed, "train").clip_names == clips
        assert differences(stored_options(state), resumed) == []
        state = {"options": dump_options(resumed)}
    assert ("split_scenes" in caplog.text) == (dataset_of(now, "train").clip_names != clips)

    Path("sweep.yml").write_text("opt: walk.yml\nseeds: [0, 1]\n")
    old, _ = read_sweep(Path("sweep.yml"), with_code=False)
    assert old.options.split_scenes == "auto"
    (old.root / "models").mkdir(parents=True)
    (old.root / "models/net_g_2.pth").touch()
    (old.root / "options.yml").write_text(as_stored_by(version, old.options))
    for run in read_sweep(Path("sweep.yml"), with_code=False):
        assert dataset_of(run.options, "train").clip_names == clips
        assert load_options("walk.yml", run.arguments[3:]) == run.options
