"""Lists choose among the images of a root: those that they do not name are no error."""

import logging

import cv2
import numpy as np
import pytest

from vsr.data.files.problems import collecting
from vsr.data.sets.paired_image import PairedImageDataset
from vsr.data.sets.single_image import SingleImageDataset


@pytest.fixture(autouse=True)
def _data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    files = {"hr/0.png": 10, "hr/1.png": 11, "lr/0.png": 20, "lr/1.png": 21, "other/a.png": 30, "other/a.bmp": 31}
    for name, value in files.items():
        (tmp_path / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(f"data/{name}", np.full((8, 8, 3), value, np.uint8))


def listed(*lines):
    with open("list.txt", "w") as file:
        file.write("\n".join(lines))
    return "list.txt"


@pytest.mark.parametrize(("lq_root", "folder"), [("data", "lr/"), ("data/lr", "")])
def test_listed_lq_below_the_gt_root_is_not_reported_as_left_out(lq_root, folder, caplog):
    lines = listed(f"hr/0.png, {folder}0.png", f"hr/1.png, {folder}1.png")
    with caplog.at_level(logging.INFO):
        dataset = PairedImageDataset(dataroot_gt="data", dataroot_lq=lq_root, scale=1, meta_info_file=lines)
    assert [int(dataset[i]["lq"].max()) for i in range(2)] == [20, 21]
    assert "leaves out 2 of 4 images: other/a.bmp, other/a.png" in caplog.text


def test_a_pair_may_differ_only_in_its_suffix():
    lines = listed("other/a.png, other/a.bmp")
    sample = PairedImageDataset(dataroot_gt="data", dataroot_lq="data", scale=1, meta_info_file=lines)[0]
    assert (int(sample["gt"].max()), int(sample["lq"].max())) == (30, 31)


def test_a_list_of_names_chooses_one_of_two_suffixes():
    lines = listed("other/a.png (8,8,3)")
    assert int(PairedImageDataset(dataroot_gt="data", scale=2, meta_info_file=lines)[0]["gt"].max()) == 30
    assert int(SingleImageDataset(dataroot_lq="data", meta_info_file=lines)[0]["lq"].max()) == 30


@pytest.mark.parametrize("line", ["other/a", "other/a, lr/0.png", "hr/0.png, other/a", "other/a.png"])
def test_a_line_that_fits_two_files_is_refused(line):
    with pytest.raises(ValueError, match=r"expected one image for each name, got other/a\.bmp and other/a\.png"):
        PairedImageDataset(dataroot_gt="data", dataroot_lq="data", scale=1, meta_info_file=listed(line))


def test_the_check_finds_the_listed_pairs_of_a_set_that_cannot_be_built():
    lines = listed("hr/0.png, lr/1.png")
    with collecting() as found, pytest.raises(ValueError, match="expected a GT of 2 x 8x8"):
        PairedImageDataset(dataroot_gt="data", dataroot_lq="data", scale=2, meta_info_file=lines)
    [image] = found.indexes[0].rows()
    assert [path.replace("\\", "/")[-8:] for path in image.files] == ["hr/0.png", "lr/1.png"]
