"""Validation on what is trained on is found through links, copies and LMDBs; what only looks alike is not."""

import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from vsr.data.inspect import overlap
from vsr.data.inspect.overlap import shared_frames
from vsr.media.images import write_image
from vsr.registry import DATASETS
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Clips 000 and 001 of five frames of noise."""
    rng = np.random.default_rng(0)
    for clip in ("000", "001"):
        (tmp_path / "gt" / clip).mkdir(parents=True)
        for frame in range(5):
            image = rng.integers(0, 256, (32, 32, 3), dtype=np.uint8)
            write_image(tmp_path / "gt" / clip / f"{frame:08d}.png", image)
    return tmp_path / "gt"


def train_set(root: Any, kind: str = "VideoTrainDataset", **more: Any) -> Any:
    return DATASETS.build({"type": kind, "dataroot_gt": str(root), "num_frame": 3, "gt_size": 16, **more}, scale=4)


def val_set(root: Any, kind: str = "VideoTestDataset", **more: Any) -> Any:
    return DATASETS.build({"type": kind, "dataroot_gt": str(root), "num_frame": 3, **more}, scale=4)


def test_the_same_files_are_found_and_counted(root: Path) -> None:
    found = shared_frames(train_set(root), val_set(root, clips=["001"]))
    assert found == f"5, such as {root}/001/00000000.png"
    assert shared_frames(train_set(root, exclude_clips=["001"]), val_set(root, clips=["001"])) == ""
    assert shared_frames(train_set(root, frames=[0, 2]), val_set(root, frames=[2, 4])).startswith("2, ")
    assert (
        shared_frames(
            train_set(root, frames=[0, 2]), val_set(root, "VideoRecurrentTestDataset", frames=[3, 4], num_frame=-1)
        )
        == ""
    )


def test_links_copies_and_lmdbs_do_not_hide_them(root: Path, tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(root)
    assert shared_frames(train_set(tmp_path / "link"), val_set(root)).startswith("10, ")
    shutil.copytree(root / "001", tmp_path / "REDS4" / "deeper" / "001")
    make_lmdb(Recipe(str(root), str(tmp_path / "gt.lmdb")), workers=1)
    for train, val in (
        (root, tmp_path / "REDS4"),
        (tmp_path / "gt.lmdb", tmp_path / "REDS4"),
        (tmp_path / "gt.lmdb", root),
    ):
        found = shared_frames(train_set(train), val_set(val))
        assert "has the same pixels as" in found
        assert (
            shared_frames(
                train_set(train, exclude_clips=["001"]),
                val_set(val, clips=["deeper/001"] if val.name == "REDS4" else ["001"]),
            )
            == ""
        )


def test_a_mix_is_looked_through(root: Path, tmp_path: Path) -> None:
    parts = [
        {"type": "VideoTrainDataset", "dataroot_gt": str(root), "num_frame": 3, "gt_size": 16, "clips": [clip]}
        for clip in ("000", "001")
    ]
    mixed = DATASETS.build({"type": "MixedDataset", "datasets": parts}, scale=4)
    assert shared_frames(mixed, val_set(root, clips=["001"])).startswith("5, ")
    shutil.copytree(root / "001", tmp_path / "copy" / "001")
    assert "those of '001'" in shared_frames(mixed, val_set(tmp_path / "copy"))


def test_clips_of_one_name_that_differ_or_are_black_are_no_overlap(root: Path, tmp_path: Path) -> None:
    other = tmp_path / "other" / "000"
    shutil.copytree(root / "000", other)
    assert shared_frames(train_set(root), val_set(tmp_path / "other")) != ""
    write_image(other / "00000004.png", np.zeros((32, 32, 3), np.uint8))  # one frame of three differs
    assert shared_frames(train_set(root), val_set(tmp_path / "other")) == ""
    for folder in ("a", "b"):
        (tmp_path / folder / "000").mkdir(parents=True)
        for frame in range(5):
            write_image(tmp_path / folder / "000" / f"{frame}.png", np.zeros((32, 32, 3), np.uint8))
    assert shared_frames(train_set(tmp_path / "a"), val_set(tmp_path / "b")) == ""


def test_images_are_compared_by_their_files(root: Path) -> None:
    train = DATASETS.build({"type": "PairedImageDataset", "dataroot_gt": str(root), "gt_size": 16}, scale=4)
    assert shared_frames(
        train, DATASETS.build({"type": "PairedImageDataset", "dataroot_gt": str(root / "000")}, scale=4)
    ).startswith("5, ")


def image_sets(train: Path, val: Path, kind: str = "PairedImageDataset", **crop: int) -> tuple[Any, Any]:
    roots = "dataroot_gt", "dataroot_lq"
    used = roots if kind == "PairedStereoImageDataset" else roots[:1]
    return tuple(
        DATASETS.build({"type": kind, **dict.fromkeys(used, str(root)), **more}, scale=4)
        for root, more in ((train, crop), (val, {}))
    )  # type: ignore[return-value]


def test_copies_and_lmdbs_of_images_are_found_by_their_pixels(root: Path, tmp_path: Path) -> None:
    make_lmdb(Recipe(str(root), str(tmp_path / "all.lmdb")), workers=1)
    shutil.copytree(root / "001", tmp_path / "copy" / "001")
    for train, val in (
        (root, tmp_path / "all.lmdb"),  # folder and LMDB
        (tmp_path / "all.lmdb", tmp_path / "copy"),
        (root, tmp_path / "copy" / "001"),  # the folder itself as the root
        (root / "001", tmp_path / "copy" / "001"),
    ):
        assert "has the same pixels as" in shared_frames(*image_sets(train, val, gt_size=16))
    (tmp_path / "flat").mkdir()
    (tmp_path / "other").mkdir()
    for number, file in enumerate(sorted((root / "000").iterdir())):
        shutil.copy(file, tmp_path / "flat" / file.name)
        shutil.copy(file, tmp_path / "other" / f"{number + 1:08d}.png")
    assert "has the same pixels as" in shared_frames(*image_sets(root / "000", tmp_path / "flat", gt_size=16))
    found = shared_frames(*image_sets(root / "000", tmp_path / "other", gt_size=16))  # by other names
    assert found == f"a picture: {tmp_path}/other/00000001.png has the same pixels as {root}/000/00000000.png there"
    damaged = tmp_path / "flat" / "00000002.png"
    damaged.write_bytes(damaged.read_bytes()[:-20])  # reported when it is read; the others are equal
    assert "has the same pixels as" in shared_frames(*image_sets(root / "000", tmp_path / "flat", gt_size=16))
    assert shared_frames(*image_sets(root / "000", root / "001", gt_size=16)) == ""


def test_stereo_pairs_are_found_in_any_layout_by_either_view(tmp_path: Path) -> None:
    rng = np.random.default_rng(1)
    views = {key: rng.integers(0, 256, (2, 32, 48, 3), dtype=np.uint8) for key in ("0001", "0002", "0003")}

    def write(folder: str, left: str, right: str, keys: str, first: int = 0) -> Path:
        for key in keys.split():
            for number, name in enumerate((left, right)):
                path = tmp_path / folder / name.format(key)
                path.parent.mkdir(parents=True, exist_ok=True)
                write_image(path, views[key][(first + number) % 2])
        return tmp_path / folder

    def sets(train: Path, val: Path, *kinds: str) -> tuple[Any, Any]:
        kinds = kinds or ("PairedStereoImageDataset",) * 2
        return tuple(
            DATASETS.build({"type": kind, "dataroot_gt": str(root), **crop}, scale=4)
            for kind, root, crop in zip(kinds, (train, val), ({"gt_size": 16}, {}), strict=True)
        )  # type: ignore[return-value]

    train = write("train", "{}/hr0.png", "{}/hr1.png", "0001 0002")
    make_lmdb(Recipe(str(train), str(tmp_path / "train.lmdb")), workers=1)
    (tmp_path / "link").symlink_to(train)
    assert shared_frames(*sets(train, tmp_path / "link")).startswith("4, ")
    others = (
        write("same", "{}/hr0.png", "{}/hr1.png", "0002"),
        write("renamed", "x{}/hr0.png", "x{}/hr1.png", "0002"),
        write("kitti", "image_2/{}.png", "image_3/{}.png", "0002 0003"),
        write("swapped", "left/{}.png", "right/{}.png", "0002", first=1),
    )
    for known in (train, tmp_path / "train.lmdb"):
        for other in others:
            assert "has the same pixels as" in shared_frames(*sets(known, other)), (known, other)
        one_view = sets(known, tmp_path / "kitti" / "image_3", "PairedStereoImageDataset", "PairedImageDataset")
        assert "has the same pixels as" in shared_frames(*one_view)
        assert shared_frames(*sets(known, write("new", "{}_L.png", "{}_R.png", "0003"))) == ""


def test_of_a_large_set_pictures_with_names_in_common_are_looked_at_first(
    root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(overlap, "LOOKED_AT", 2)
    (tmp_path / "val").mkdir()
    shutil.copy(root / "001" / "00000003.png", tmp_path / "val" / "00000003.png")
    assert "has the same pixels as" in shared_frames(*image_sets(root, tmp_path / "val", gt_size=16))
    shutil.copy(root / "001" / "00000003.png", tmp_path / "val" / "x.png")
    (tmp_path / "val" / "00000003.png").unlink()
    assert shared_frames(*image_sets(root, tmp_path / "val", gt_size=16)) == ""  # two of ten are not enough for that


def test_clips_are_found_by_any_name_if_they_are_equal(root: Path, tmp_path: Path) -> None:
    """As REDS's clips 000 to 029 for validation, which are called 240 to 269 among those for training."""
    shutil.copytree(root / "001", tmp_path / "val" / "241")
    assert "has the same pixels as" in shared_frames(train_set(root), val_set(tmp_path / "val"))
    shutil.copytree(root / "001", root / "241")  # beside the others: separated by name
    assert shared_frames(train_set(root, exclude_clips=["241"]), val_set(root, clips=["241"])) == ""
    shutil.rmtree(root / "241")
    write_image(tmp_path / "val" / "241" / "00000004.png", np.zeros((32, 32, 3), np.uint8))
    assert shared_frames(train_set(root), val_set(tmp_path / "val")) == ""
    for kind in ("FMANetTestDataset", "VideoRecurrentTestDataset"):
        shutil.copy(root / "001" / "00000004.png", tmp_path / "val" / "241")
        assert "has the same pixels as" in shared_frames(train_set(root), val_set(tmp_path / "val", kind))


def test_clips_to_predict_are_found_by_their_pixels(root: Path, tmp_path: Path) -> None:
    make_lmdb(Recipe(str(root), str(tmp_path / "copy.lmdb")), workers=1)
    for partition, names in {"train": "000", "val": "001"}.items():
        for folder in (root, tmp_path):
            (folder / f"{partition}_list.csv").write_text(f"{names}\n")
    (tmp_path / "lists.csv").write_text("000\n")
    given = {"type": "CharadesDataset", "input_size": 2, "frame_interval": 1, "W": 16, "H": 16}
    train = DATASETS.build({**given, "dataroot": str(root), "partition": "train"}, scale=1)
    for lists, expected in (({}, False), ({"meta_info_file": str(tmp_path / "lists.csv")}, True)):
        copy = {"dataroot": str(tmp_path / "copy.lmdb"), "io_backend": {"type": "lmdb"}, "partition": "val"}
        for partition in ("train", "val"):
            shutil.copy(tmp_path / f"{partition}_list.csv", tmp_path / "copy.lmdb")
        val = DATASETS.build({**given, **copy, **lists}, scale=1)
        assert ("has the same pixels as" in shared_frames(train, val)) == expected


def test_a_copy_of_a_photo_that_clips_are_made_of_is_found(root, tmp_path):
    clips = train_set(root / "000", "PhotoClipDataset")
    for name, is_shared in (("000", True), ("001", False)):
        copy = shutil.copytree(root / name, tmp_path / f"copy_{name}")
        photos = DATASETS.build({"type": "PairedImageDataset", "dataroot_gt": str(copy)}, scale=4)
        assert ("has the same pixels as" in shared_frames(clips, photos)) == is_shared


def test_a_subclass_may_have_an_index_of_its_own(root):
    train = train_set(root)
    train.index = [3, 1, 2]
    assert train[0]["gt"].shape[-1] == 16
    assert shared_frames(train, val_set(root))
