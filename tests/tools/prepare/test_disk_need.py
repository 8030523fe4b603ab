"""`vsr data prepare` says how much disk it needs, can write smaller frames, and skips HumanEva's empty room."""

import logging
import os
import re
import shutil
import sys
from pathlib import Path

import numpy as np
import pytest
from kit import write_frames
from stereo_pairs import made_pair
from videos import write_video

from vsr.jobs import forecast
from vsr.media.images import image_size, write_image
from vsr.tools.prepare.charades_humaneva import prepare_charades, prepare_humaneva
from vsr.tools.prepare.gopro_sidd import prepare_gopro
from vsr.tools.prepare.stereo_sets import prepare_flickr1024
from vsr.tools.prepare.subimages import Grid
from vsr.utils.disk_space import announce_need, in_blocks


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("vsr.utils.disk_space.size_text", str)  # whole bytes
    caplog.set_level(logging.INFO, "vsr")


def announced(caplog):
    return sum(map(int, re.findall(r"needs about (\d+) for", "\n".join(dict.fromkeys(caplog.messages)))))


def used(folder, pattern):
    return sum(in_blocks(file.stat().st_size) for file in Path(folder).rglob(pattern))


def video(path, frames=6, size=(96, 160)):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    noise = np.random.default_rng(frames).integers(256, size=(*size, 3), dtype=np.uint8)
    write_video(Path(path), [noise] * frames)


@pytest.mark.parametrize("size", [None, 48])
@pytest.mark.parametrize("packed", [False, True])
def test_the_frames_of_charades_take_what_the_plan_says(caplog, packed, size):
    video("videos/AAAA1.mp4", 6)
    video("videos/BBBB2.mp4", 12)
    source = shutil.make_archive("download", "zip", "videos") if packed else "videos"
    prepare_charades(source, "Charades", size=size, workers=0, dry_run=True)
    assert not Path("Charades").exists()
    planned = announced(caplog) - (Path(source).stat().st_size if packed else 0)
    assert ("--size 64" in caplog.text) == (size is None)
    prepare_charades(source, "Charades", size=size, workers=0)
    assert planned == pytest.approx(used("Charades", "*.jpg"), rel=0.2)
    assert image_size(Path("Charades/Charades_v1_480_img/AAAA1/0000005.jpg")) == ((48, 80) if size else (96, 160))


def test_downloaded_frames_are_reduced_and_sizes_are_not_mixed():
    write_frames(Path("frames/AAAA1"), 2, (40, 20), seed=0, suffix=".jpg")
    prepare_charades("frames", "Charades", size=10, workers=0)
    assert image_size(Path("Charades/Charades_v1_480_img/AAAA1/0001.jpg")) == (20, 10)
    assert image_size(Path("frames/AAAA1/0001.jpg")) == (40, 20)
    with pytest.raises(ValueError, match="started with the same arguments"):
        prepare_charades("frames", "Charades", size=12, workers=0)
    with pytest.raises(ValueError, match="size: expected 1 pixel or more, got 0"):
        prepare_charades("frames", "Other", size=0, workers=0)


def test_crops_and_patches_take_what_the_plan_says(caplog):
    for kind in ("sharp", "blur"):
        write_frames(Path("gopro/train/clip", kind), 2, (192, 256), seed=0)
    Path("flickr/Train").mkdir(parents=True)
    for view, image in zip("LR", made_pair((224, 480), disparity=4, seed=0), strict=True):
        write_image(Path(f"flickr/Train/0001_{view}.png"), image)
    for prepare in (
        lambda **how: prepare_gopro(["gopro"], "out", grid=Grid(128, 64), **how),
        lambda **how: prepare_flickr1024("flickr", "out", **how),
    ):
        caplog.clear()
        prepare(dry_run=True)
        planned = announced(caplog)
        prepare()
        assert planned == pytest.approx(used("out", "*.png"), rel=0.3)
        shutil.rmtree("out")


def test_too_little_space_is_a_warning(caplog):
    announce_need(Path("new/folder"), 2**60, "frames")
    assert caplog.records[-1].levelno == logging.WARNING
    assert "the disk will probably be full" in caplog.text


def test_the_empty_room_of_humaneva_is_skipped_and_lists_that_name_it_are_refused(caplog):
    for name in ("S1/Image_Data/Box_1", "S1/Image_Data/Jog_1", "S2/Image_Data/Box_1", "Background/Background_1"):
        video(f"HumanEva/{name}_(C1).avi", 2, (16, 16))
    prepare_humaneva("HumanEva", workers=0)
    assert "skipped 1 video of the empty room" in caplog.text
    assert not list(Path("HumanEva/image").glob("Background*"))
    lists = [file.read_text().split() for file in Path("HumanEva").glob("*_list.csv")]
    assert sorted(name for _, name in lists) == ["S1_Box_1_(C1)", "S1_Jog_1_(C1)", "S2_Box_1_(C1)"]

    with Path("HumanEva/train_list.csv").open("a") as file:  # as an earlier version wrote it
        file.write("Background_Background_1_(C1)\n")
    with pytest.raises(ValueError, match=r"train_list\.csv: expected videos of people, got also the empty room"):
        prepare_humaneva("HumanEva", workers=0)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no inodes")
@pytest.mark.parametrize(("inodes", "free", "is_warned"), [(100, 17, True), (100, 18, False), (0, 0, False)])
def test_the_files_of_charades_are_counted(caplog, monkeypatch, inodes, free, is_warned):
    video("videos/AAAA1.mp4", 6)
    video("videos/BBBB2.mp4", 12)
    disk = os.statvfs_result((4096, 4096, 10**9, 10**9, 10**9, inodes, free, free, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    prepare_charades("videos", "Charades", workers=0, dry_run=True)
    assert "in 18 files" in caplog.text
    assert (f"room for only {free} more files" in caplog.text) == is_warned


def test_humaneva_as_it_is_downloaded_is_to_be_unpacked():
    Path("HumanEva").mkdir()
    Path("HumanEva/s1_data.tar").touch()
    with pytest.raises(ValueError, match=r"It has 1 file \(.tar 1\). Unpack them"):
        prepare_humaneva("HumanEva", workers=0)
    with pytest.raises(ValueError, match="Unpack the archive"):
        prepare_humaneva("HumanEva/s1_data.tar", workers=0)


def test_the_lq_of_ntire_does_not_become_gt(caplog):
    for folder, size in (("Validation/HR", (80, 160)), ("Validation/LR_x4", (20, 40)), ("Test/LR_x4", (20, 40))):
        Path("ntire", folder).mkdir(parents=True)
        for view, image in zip("LR", made_pair(size, disparity=4, seed=0), strict=True):
            write_image(Path("ntire", folder, f"0001_{view}.png"), image)
    prepare_flickr1024("ntire", "out")
    assert [path.as_posix() for path in Path("out").glob("*/*/hr/*")] == ["out/val/Flickr1024/hr/0001"]
    assert image_size(Path("out/val/Flickr1024/hr/0001/hr0.png")) == (80, 160)
    assert "skipped LR_x4, named like LQ" in caplog.text
    with pytest.raises(ValueError, match="got only LR_x4, named like LQ"):
        prepare_flickr1024("ntire", "out", parts=["test"])


def test_a_restoration_into_frames_counts_them(caplog, monkeypatch):
    monkeypatch.setattr(forecast, "lack_of_files", lambda _, files: "there is no room" * (files > 5))
    for files in (5, 6):
        forecast.log_forecast("out", "frames", 1, forecast.Space(Path(), 1, 1, files))
    assert [text for text in caplog.messages if "files" in text] == ["out: needs 6 files, but there is no room"]
