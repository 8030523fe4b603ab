"""Commands that prepare data take archives as they are downloaded, and keep what they did not write."""

import os
import zipfile
from pathlib import Path

import cv2
import numpy as np
import pytest

from vsr.cli.main import main
from vsr.media.images import write_image
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.tools.prepare.outputs import write_lines
from vsr.tools.prepare.reds import RedsOptions, prepare_reds
from vsr.tools.prepare.stereo_sets import prepare_flickr1024, prepare_stereo
from vsr.tools.prepare.subimages import Grid, extract_subimages


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def noise(seed: int, side: int = 20) -> np.ndarray:
    return np.random.default_rng(seed).integers(0, 256, (side, side, 3), np.uint8)


def picture(name: str, seed: int = 0, side: int = 20) -> None:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    write_image(name, noise(seed, side))


def archive(name: str, *members: str) -> None:
    Path(name).parent.mkdir(exist_ok=True)
    with zipfile.ZipFile(name, "w") as file:
        for member in members:
            file.writestr(member, cv2.imencode(".png", noise(0))[1].tobytes())


@pytest.mark.parametrize("inside", ["", "Flickr1024/"])
@pytest.mark.parametrize("root", ["datasets/Flickr1024.zip", "datasets"])
def test_flickr1024_is_prepared_from_its_archive(inside: str, root: str) -> None:
    archive(
        "datasets/Flickr1024.zip", f"{inside}Test/001_L.png", f"{inside}Test/001_R.png", "__MACOSX/Test/._001_L.png"
    )
    assert "only listed after unpacking" in prepare_flickr1024(root, "datasets/out", dry_run=True)[0]
    assert not Path("datasets/out").exists()
    for _ in range(2):
        assert prepare_flickr1024(root, "datasets/out")[0].endswith("1 pairs")
    assert Path("datasets/out/test/Flickr1024/lr_x4/001/lr1.png").is_file()


def test_kitti_and_middlebury_are_prepared_from_their_archives() -> None:
    archive("data_scene_flow.zip", "testing/image_2/000003_10.png", "testing/image_3/000003_10.png")
    for scene in ("Piano", "Pipes"):
        archive(f"scenes/{scene}.zip", f"{scene}/im0.png", f"{scene}/im1.png")
    prepare_stereo("kitti2015", "data_scene_flow.zip", "out")
    prepare_stereo("middlebury", "scenes", "out")
    assert os.listdir("out/test/KITTI2015/hr") == ["000003"]
    assert sorted(os.listdir("out/test/Middlebury/hr")) == ["Piano", "Pipes"]


def test_a_sample_of_reds_with_short_clips_is_arranged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    for folder, side, counts in (("train_sharp", 8, (3, 2, 3)), ("train_sharp_bicubic/X4", 2, (3, 2, 1))):
        for clip, count in enumerate(counts):
            for frame in range(count):
                picture(f"REDS/{folder}/{clip:03d}/{frame:08d}.png", side=side)
    reds = prepare_reds(RedsOptions(root="REDS", allow_incomplete=True, lmdb="raw"), workers=0)
    assert (reds.folder / "meta_info_REDS_GT.txt").read_text() == "000 3 (8,8,3)\n001 2 (8,8,3)\n"
    assert "train: 1 incomplete clips are left out: 002" in caplog.text


@pytest.mark.parametrize("lmdb", [None, "raw"])
def test_parts_of_an_image_that_has_changed_are_not_reported_as_done(lmdb: str | None) -> None:
    picture("hr/a.bmp")
    for _ in range(2):
        extract_subimages(["hr"], grid=Grid(10, 10), lmdb=lmdb)
        os.utime("hr/a.bmp")  # a copy has another date
    picture("hr/a.bmp", seed=1)
    with pytest.raises(ValueError, match=r"have changed since: .*a\.bmp|It is outdated"):
        extract_subimages(["hr"], grid=Grid(10, 10), lmdb=lmdb)


def test_parts_inside_their_root_are_not_cut_again() -> None:
    picture("hr/a.png")
    for _ in range(2):
        assert extract_subimages(["hr"], ["hr/parts"], grid=Grid(10, 10))[0].endswith("4 parts of 1 images")


def test_a_list_is_updated_unless_it_was_edited(caplog: pytest.LogCaptureFixture) -> None:
    file = Path("list.txt")
    write_lines(file, ["a"])
    write_lines(file, ["a", "b"])
    assert file.read_text() == "a\nb\n"
    file.write_text("b\n")
    write_lines(file, ["a", "b", "c"])
    assert file.read_text() == "b\n"
    assert "list.txt: has been edited, and is kept" in caplog.text


def test_a_preview_replaces_only_a_preview() -> None:
    for number in range(3):
        picture(f"clip/{number}.png", number)
    picture("photo.png")
    before = Path("photo.png").read_bytes()
    outputs = ["photo.png", "clip/0.png", "clip/3.png", "a.png", "a.png", "a.jpg", "a.jpg"]
    failed = [main(["data", "degrade", "clip", "--stages", "JPEG", "--output", name]) != 0 for name in outputs]
    assert failed == [True] * 3 + [False] * 4
    assert Path("photo.png").read_bytes() == before


def test_an_lmdb_stays_complete_when_its_images_are_removed() -> None:
    picture("hr/a.png")
    made = make_lmdb(Recipe("hr", "hr.lmdb", "raw"))
    os.remove("hr/a.png")
    assert make_lmdb(Recipe("hr", "hr.lmdb", "raw"), resume=True) == made
