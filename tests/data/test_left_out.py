"""Whatever a data set leaves out gets a line in the log, and messages name the user's own files."""

import logging
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from videos import counting, write_video

from vsr.config import load_options
from vsr.data.files.roots import absolute
from vsr.media.images import write_image
from vsr.registry import DATASETS
from vsr.tools.prepare.check import check_data

CLIPS = {"scale": 2, "num_frame": 1, "gt_size": 4}


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    caplog.set_level(logging.INFO)


def images(*names: str) -> None:
    for name in names:
        Path("gt", name).parent.mkdir(parents=True, exist_ok=True)
        write_image(Path("gt", f"{name}.png"), np.zeros((8, 8, 3), np.uint8))


def build(kind: str, listed: str | None = None, **arguments: Any) -> Any:
    if listed is not None:
        Path("list.txt").write_text(listed, encoding="utf-8")
        arguments["meta_info_file"] = "list.txt"
    return DATASETS.build({"type": kind, "dataroot_lq" if "Single" in kind else "dataroot_gt": "gt", **arguments})


def test_only_the_names_of_reds_are_held_out_and_they_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    images("000000/0", "000011/0", "15/0", "011/0", "020/0")
    assert sorted(build("REDSDataset", **CLIPS).clip_names) == ["000000", "000011", "15"]
    assert "val_partition: leaves out 2 of 5 clips: 011, 020" in caplog.text


def test_a_list_logs_the_clips_and_frames_that_it_leaves_out(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    images("a/0", "a/1", "b/0", "c/0")
    assert len(build("VideoTrainDataset", "a 1\nc 1\n", clips=["a", "b"], **CLIPS)) == 1
    assert "list.txt: leaves out 1 of 3 clips: b" in caplog.text
    assert "clips: b are left out, as they are not in list.txt" in caplog.text
    assert "lists only the first frames of the clips a" in caplog.text


@pytest.mark.parametrize(
    ("kind", "arguments"),
    [("PairedImageDataset", {"scale": 2}), ("SingleImageDataset", {}), ("PairedStereoImageDataset", {"scale": 2})],
)
def test_a_list_logs_the_images_that_it_leaves_out(
    kind: str, arguments: dict[str, int], caplog: pytest.LogCaptureFixture
) -> None:
    images(*(("a/hr0", "a/hr1", "b/hr0", "b/hr1") if "Stereo" in kind else ("a", "b")))
    assert len(build(kind, "a\n", **arguments)) == 1
    assert "list.txt: leaves out 1 of 2" in caplog.text


def test_folders_and_videos_that_are_not_used_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    images("trip/cover", "trip/day1/0", "pair/hr0", "pair/hr1")
    assert build("VideoTrainDataset", allow_gaps=True, **CLIPS).clip_names == ["pair", "trip"]
    assert f"skipped 1 folder inside clips: {Path('gt/trip/day1').absolute()}" in caplog.text
    Path("gt/film.mp4").touch()
    assert len(build("PairedStereoImageDataset", scale=2)) == 1
    assert "skipped 1 video, as images are expected: film.mp4" in caplog.text
    assert "ignored 2 folders without hr0 and hr1: trip" in caplog.text


@pytest.mark.parametrize(("count", "side"), [(2, 16), (3, 24)], ids=["shorter", "wrong size"])
def test_messages_about_videos_name_the_videos_and_not_the_cache(count: int, side: int) -> None:
    for folder, frames in (("gt", counting(3, 32, 32)), ("lq", counting(count, side, side))):
        Path(folder).mkdir()
        write_video(Path(folder, "film.mp4"), frames)
    Path("a.yml").write_text(
        "{name: a, model_type: VideoModel, scale: 2, network_g: {type: EDVR, scale: 2, num_frame: 1},"
        " datasets: {test: {type: VideoTestDataset, dataroot_gt: gt, dataroot_lq: lq, num_frame: 1}}}"
    )
    (problem,) = check_data(load_options("a.yml"))[0].problems
    assert str(Path("gt/film.mp4")) in problem
    assert str(Path("cache").absolute()) not in problem


def test_invisible_characters_in_paths_and_lists_are_named() -> None:
    images("a/0")
    with pytest.raises(FileNotFoundError, match=r"U\+202A"):
        build("VideoTrainDataset", dataroot_lq="\u202agt", **CLIPS)
    with pytest.raises(ValueError, match=r"U\+200B"):
        build("VideoTrainDataset", "a\u200b\n", **CLIPS)


def test_two_dots_lead_out_of_the_folder_that_a_link_points_to(tmp_path: Path) -> None:
    for folder in ("disk/gt", "disk/lq", "lq"):
        Path(folder).mkdir(parents=True)
    Path("gt").symlink_to("disk/gt", target_is_directory=True)
    assert absolute("gt/../lq").samefile(tmp_path / "disk/lq")
    assert absolute("lq/../gt") == Path("gt").absolute()
