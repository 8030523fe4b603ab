"""Scenes that share a folder and differ by their names are clips of their own."""

import cv2
import numpy as np
import pytest

from vsr.data import build_dataset
from vsr.data.files.scenes import clips_as_begun, doubtful_times, scene_ranges
from vsr.data.inventory import inventory
from vsr.engine.resume import clips_of_state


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


@pytest.mark.parametrize("pattern", ["130503110{}.{:06}", "scene{}_{}"])
@pytest.mark.parametrize(("begun", "clips"), [({"walk"}, ["walk"]), ({"walk@4"}, ["walk@0", "walk@4"])])
def test_a_resumed_run_has_the_clips_of_its_state(tmp_path, pattern, begun, clips):
    (tmp_path / "walk").mkdir()
    for name in named(pattern, (1, 2), range(4)):
        cv2.imwrite(str(tmp_path / "walk" / name), np.zeros((8, 8, 3), np.uint8))
    section = {"type": "VideoTrainDataset", "dataroot_gt": str(tmp_path), "num_frame": 3, "gt_size": 4}
    for _ in range(2):  # the next state keeps them
        with clips_as_begun(begun):
            dataset = build_dataset(section, scale=2, seed=0, key="train")
        assert dataset.clip_names == clips
        begun = clips_of_state(("5.state", {"data": {"train": inventory(dataset)}}))
