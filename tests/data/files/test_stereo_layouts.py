"""Folder layouts of stereo pairs in published and users' sets; the expected views are written by hand."""

import unicodedata
from pathlib import Path

import numpy as np
import pytest

from vsr.data.file_list import file_list
from vsr.data.files.stereo_layouts import find_views, pairs_among, pairs_in
from vsr.data.sets.paired_stereo_image import PairedStereoImageDataset
from vsr.media.images import write_image
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.tools.prepare.stereo_files import find_marked


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (["left/0.png", "right/0.jpg"], {"0": ("left/0.png", "right/0.jpg")}),
        (["hr_Left/a/0.png", "hr_Right/a/0.png"], {"a/0": ("hr_Left/a/0.png", "hr_Right/a/0.png")}),
        (["L/0.png", "R/0.png"], {"0": ("L/0.png", "R/0.png")}),
        # Holopix50k
        (["t/left/x_left.jpg", "t/right/x_right.jpg"], {"t/x": ("t/left/x_left.jpg", "t/right/x_right.jpg")}),
        # KITTI 2015 with its disparities, and 2012 with its grey views
        (["disp_occ_0/0.png", "image_2/0.png", "image_3/0.png"], {"0": ("image_2/0.png", "image_3/0.png")}),
        (
            ["colored_0/0_10.png", "colored_1/0_10.png", "image_0/0_10.png", "image_1/0_10.png"],
            {"0_10": ("colored_0/0_10.png", "colored_1/0_10.png")},
        ),
        (["image_0/0.png", "image_1/0.png"], {"0": ("image_0/0.png", "image_1/0.png")}),
        # KITTI raw
        (["d/image_02/x/0.png", "d/image_03/x/0.png"], {"d/x/0": ("d/image_02/x/0.png", "d/image_03/x/0.png")}),
        (["0001_L.png", "0001_R.png"], {"0001": ("0001_L.png", "0001_R.png")}),  # Flickr1024
        (["Train/0001_L.png", "Train/0001_R.png"], {"Train/0001": ("Train/0001_L.png", "Train/0001_R.png")}),
        (["Art/view0.png", "Art/view1.png", "Art/view5.png"], {"Art": ("Art/view1.png", "Art/view5.png")}),
        (["Adirondack/im0.png", "Adirondack/im1.png"], {"Adirondack": ("Adirondack/im0.png", "Adirondack/im1.png")}),
        (["a/left.png", "a/right.png"], {"a": ("a/left.png", "a/right.png")}),
        ([f"1/im{number}.png" for number in range(1, 8)], {}),  # a septuplet of Vimeo-90K
        (["a.png", "b.png"], {}),
    ],
)  # fmt: skip
def test_pairs_are_found_as_they_lie(names: list[str], expected: dict[str, tuple[str, str]]) -> None:
    assert pairs_among(names, "x") == expected


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (
            ["left/0.png", "left/1.png", "right/0.png"],
            r"x: expected a left and a right view .* left/1.png \(1 in total\)",
        ),
        (["a/0_L.png", "a/0_R.png", "a/1_R.png"], r"x: expected a left and a right view .* a/1_R.png \(1 in total\)"),
        (["hr_left/0.png", "hr_right/0.png", "lr_left/0.png", "lr_right/0.png"], "got hr_left and lr_left. Choose a"),
        (["left/0.png", "right/0.png", "image_2/0.png", "image_3/0.png"], "got left and image_2. Choose a folder"),
    ],
)
def test_ambiguous_input_is_refused(names: list[str], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        pairs_among(names, "x")


def test_patches_are_found_first(tmp_path: Path) -> None:
    names = ["1/hr0.png", "1/hr1.png", "1/lr0.png", "1/lr1.png", "left/0.png", "right/0.png"]
    views = find_views(names, ("lr0", "lr1"), "dataroot_lq", "x")
    assert (views.keys, views.of("1")) == (["1"], ("1/lr0.png", "1/lr1.png"))


def test_gt_and_lq_of_two_folders_make_pairs_in_files_and_lmdbs(tmp_path: Path) -> None:
    rng, images = np.random.default_rng(0), {}
    names = ["café", "b"]
    for kind, size, form in (("gt", (16, 24), "NFC"), ("lq", (8, 12), "NFD")):
        for view in ("image_2", "image_3"):
            (tmp_path / kind / view).mkdir(parents=True)
            for name in names:
                image = images[kind, view, name] = rng.integers(0, 256, (*size, 3), dtype=np.uint8)
                write_image(tmp_path / kind / view / f"{unicodedata.normalize(form, name)}.png", image)
    make_lmdb(Recipe(str(tmp_path / "lq"), str(tmp_path / "lq.lmdb")), workers=1)
    (tmp_path / "list.txt").write_text(f"{unicodedata.normalize('NFD', 'café')}.png (16,24,3)\n", encoding="utf-8")
    for lq in ("lq", "lq.lmdb"):
        dataset = PairedStereoImageDataset(dataroot_gt=str(tmp_path / "gt"), dataroot_lq=str(tmp_path / lq), scale=2)
        assert dataset.keys == ["b", "café"]
        for sample in (dataset[0], dataset[1]):
            for kind in ("gt", "lq"):
                expected = [images[kind, view, sample["key"]] for view in ("image_2", "image_3")]
                found = sample[kind].permute(1, 2, 0).numpy()
                np.testing.assert_array_equal(found, np.concatenate(expected, axis=2))
        assert len(file_list(dataset)) == 8
    listed = PairedStereoImageDataset(
        dataroot_gt=str(tmp_path / "gt"), scale=2, meta_info_file=str(tmp_path / "list.txt")
    )
    assert listed.keys == ["café"]
    assert [(pair.name, pair.left.parent.name) for pair in find_marked(tmp_path / "gt")] == [
        ("b", "image_2"),
        ("café", "image_2"),
    ]


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (["left.png", "right.png"], [("left.png", "right.png")]),
        (["lr0.png", "lr1.png"], [("lr0.png", "lr1.png")]),
        (["left/2.png", "left/10.png", "right/2.png", "right/10.png"],
         [("left/2.png", "right/2.png"), ("left/10.png", "right/10.png")]),
        (["1/lr0.png", "1/lr1.png", "1/hr0.png", "1/hr1.png"], [("1/lr0.png", "1/lr1.png")]),
    ],
)  # fmt: skip
def test_a_folder_of_one_or_more_pairs_gives_their_files(
    tmp_path: Path, names: list[str], expected: list[tuple[str, str]]
) -> None:
    for name in names:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    assert pairs_in(tmp_path) == [(tmp_path / left, tmp_path / right) for left, right in expected]


def test_a_folder_without_pairs_is_refused(tmp_path: Path) -> None:
    (tmp_path / "a.png").touch()
    with pytest.raises(ValueError, match="two views"):
        pairs_in(tmp_path)
