"""The start of a run on a large set: its calls to the drive, and the checks that it leaves for later."""

import os
from collections import Counter
from pathlib import Path

import cv2
import numpy as np
import pytest

from vsr.data import build_dataset, file_list
from vsr.data.files import clips, folders
from vsr.data.files.listing import quick_start
from vsr.data.inspect.overlap import shared_frames
from vsr.data.inventory import inventory
from vsr.engine.evaluation import methods

CLIPS = 40


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setattr(clips, "SIZED", 2)
    monkeypatch.setattr(folders, "_TRIED", 2)
    monkeypatch.setattr(file_list, "SMALL", 8)
    monkeypatch.setattr(file_list, "SAMPLED_FILES", 4)
    for clip in range(CLIPS):
        write_clip(tmp_path / "gt" / f"{clip:02d}", 16, seed=clip)
    return tmp_path / "gt"


def write_clip(folder, side, seed=0):
    folder.mkdir(parents=True, exist_ok=True)
    for number, frame in enumerate(np.random.default_rng(seed).integers(256, size=(3, side, side, 3), dtype=np.uint8)):
        cv2.imwrite(str(folder / f"{number}.png"), frame)


def training_set(root, **more):
    option = {"type": "VideoTrainDataset", "dataroot_gt": str(root), "num_frame": 3, "gt_size": 16, **more}
    return build_dataset(option, scale=2, seed=0, key="train")


def validation_set(root, **more):
    option = {"type": "VideoTestDataset", "dataroot_gt": str(root), "num_frame": 3, **more}
    return build_dataset(option, scale=2, seed=0, key="val")


def test_two_sets_of_one_root_list_each_folder_once_and_touch_few_files(root, monkeypatch):
    calls = Counter()

    def counted(name, call):
        def counting(path, *more, **named):
            calls[name if name == "scandir" else Path(path).suffix] += 1
            return call(path, *more, **named)

        return counting

    for name in ("scandir", "stat", "lstat", "open"):
        monkeypatch.setattr(os, name, counted(name, getattr(os, name)))
    with quick_start():
        inventory(training_set(root, exclude_clips=["00"]))
        inventory(validation_set(root, clips=["00"]))
    assert calls["scandir"] == CLIPS + 1
    assert 0 < calls[".png"] < CLIPS / 2


def test_a_small_clip_that_the_start_has_not_measured_is_reported_when_it_is_drawn(root):
    write_clip(root / "07", 8)
    with pytest.raises(ValueError, match="clip '07', 8x8"):
        training_set(root)  # as `vsr data check` builds it
    with quick_start():
        dataset = training_set(root)
    assert dataset[0]["gt"].shape == (3, 16, 16)
    with pytest.raises(ValueError, match="clip '07', 8x8"):
        dataset[7 * 3]


def test_a_larger_clip_that_the_start_has_not_measured_gives_the_same_samples(root):
    write_clip(root / "07", 32)
    with quick_start():
        dataset = training_set(root)
    assert dataset[7 * 3, 5]["gt"].equal(training_set(root)[7 * 3, 5]["gt"])


def test_a_clip_that_two_sets_share_by_links_is_found(root, tmp_path):
    for name, clip in (("train/x", "01"), ("train/y", "02"), ("val/z", "02")):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).symlink_to(root / clip)
    with quick_start():
        shared = shared_frames(training_set(tmp_path / "train"), validation_set(tmp_path / "val"))
    assert shared == f"3, such as {root.resolve() / '02' / '0.png'}"


def test_the_check_of_a_large_validation_set_reads_samples_from_all_over_it(root):
    keys = sorted(sample["key"] for sample in methods.samples_to_check(validation_set(root)))
    assert (len(keys), keys[0], keys[-1]) == (methods.MOST_SPREAD, "00/0", "39/2")


def test_the_check_of_a_slow_validation_set_ends_early(root, monkeypatch):
    small = validation_set(root, clips=["00", "01"])
    assert len(list(methods.samples_to_check(small))) == 6
    monkeypatch.setattr(methods, "READING_SECONDS", -1.0)
    assert len(list(methods.samples_to_check(validation_set(root)))) == methods.FEWEST_SPREAD
