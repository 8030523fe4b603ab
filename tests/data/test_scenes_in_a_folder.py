"""Scenes that share a folder and differ by their names are clips of their own."""

import pytest

from vsr.data.files.scenes import scene_ranges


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
