"""What states keep of the data sets, and how a change between two starts is put into words."""

import base64
import hashlib
import json
import os
import shutil
import zlib
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
import pytest
from kit import write_frames

from vsr.data import build_dataset, file_list
from vsr.data.file_list import FileList, Group
from vsr.data.inventory import compare_inventories, content_of, inventory
from vsr.engine.records import data_record
from vsr.registry import DATASETS
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb


def clips_in(root: Path) -> object:
    return DATASETS.build(
        {"type": "VideoTrainDataset", "dataroot_gt": str(root), "scale": 2, "num_frame": 3, "gt_size": 16}
    )


def test_files_that_are_gone_new_or_of_another_size_are_counted_and_named(clips: Path) -> None:
    root = clips / "train"
    before = inventory(clips_in(root))
    assert compare_inventories(before, inventory(clips_in(root))) == ""
    (root / "b").rename(root / "c")
    cv2.imwrite(str(root / "a" / "0001.png"), np.zeros((32, 48, 3), np.uint8))
    shutil.copy(root / "a" / "0005.png", root / "a" / "0006.png")
    # 6 frames of a and 5 of b: b is gone, c is new, and so is the seventh frame of a
    assert compare_inventories(before, inventory(clips_in(root))) == (
        "12 samples now, 11 before; 5 files are gone (gt/b/0000.png, gt/b/0001.png, gt/b/0002.png ...); 6 files are "
        "new (gt/a/0006.png, gt/c/0000.png, gt/c/0001.png ...); 1 file is of another size (gt/a/0001.png)"
    )


def test_a_data_set_that_was_moved_is_the_same(clips: Path) -> None:
    before = inventory(clips_in(clips / "train"))
    (clips / "train").rename(clips / "elsewhere")
    assert compare_inventories(before, inventory(clips_in(clips / "elsewhere"))) == ""


@pytest.mark.parametrize("kind", ["PairedImageDataset", "SingleImageDataset", "MixedDataset"])
def test_all_data_sets_list_their_files(tmp_path: Path, kind: str) -> None:
    write_frames(tmp_path / "images", 3, (32, 32), seed=0)
    images = {"type": "PairedImageDataset", "dataroot_gt": str(tmp_path / "images"), "gt_size": 16}
    option = {
        "PairedImageDataset": {**images, "scale": 2},
        "SingleImageDataset": {"type": kind, "dataroot_lq": str(tmp_path / "images")},
        "MixedDataset": {"type": kind, "datasets": [images], "scale": 2},
    }[kind]
    before = inventory(DATASETS.build(option))
    (tmp_path / "images" / "0002.png").unlink()
    assert "1 file is gone" in compare_inventories(before, inventory(DATASETS.build(option)))


def test_a_list_that_chooses_others_is_a_change(tmp_path: Path) -> None:
    write_frames(tmp_path / "images", 3, (32, 32), seed=0)
    option = {"type": "PairedImageDataset", "dataroot_gt": str(tmp_path / "images"), "gt_size": 16, "scale": 2}
    chosen = {**option, "meta_info_file": str(tmp_path / "list.txt")}
    (tmp_path / "list.txt").write_text("0000.png (32,32,3)\n0001.png (32,32,3)\n")
    before = inventory(DATASETS.build(chosen))
    (tmp_path / "list.txt").write_text("0000.png (32,32,3)\n0002.png (32,32,3)\n")
    text = compare_inventories(before, inventory(DATASETS.build(chosen)))
    assert "1 file is gone" in text
    assert "1 file is new" in text


def test_an_lmdb_counts_by_its_names_and_its_size(clips: Path, tmp_path: Path) -> None:
    before = []
    for encoding in ("png", "raw"):
        make_lmdb(Recipe(str(clips / "train"), str(tmp_path / f"{encoding}.lmdb"), encoding))
        before.append(inventory(clips_in(tmp_path / f"{encoding}.lmdb")))
    assert compare_inventories(before[0], before[0]) == ""
    assert compare_inventories(*before) == "1 file is of another size (data.mdb of LMDB 1)"
    shutil.rmtree(clips / "train" / "b")
    make_lmdb(Recipe(str(clips / "train"), str(tmp_path / "less.lmdb"), "png"))
    assert "6 samples now, 11 before; 5 files are gone (gt/b/0000.png" in compare_inventories(
        before[0], inventory(clips_in(tmp_path / "less.lmdb"))
    )


def first_format(dataset: object) -> str:
    """The inventory that version 0.2.0 stored."""
    sizes = {name: os.path.getsize(path) for name, path in sorted(file_list.file_list(dataset))}
    return base64.b64encode(zlib.compress(json.dumps({"samples": len(dataset), "files": sizes}).encode())).decode()


@pytest.fixture
def large(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file_list, "SMALL", 8)
    monkeypatch.setattr(file_list, "SAMPLED_FILES", 3)


@pytest.mark.usefixtures("large")
def test_a_large_set_keeps_its_clips_and_a_sample_of_its_files(clips: Path) -> None:
    root = clips / "train"
    before = inventory(clips_in(root))
    assert list(content_of(before).files) == ["gt/a/0000.png", "gt/a/0005.png", "gt/b/0004.png"]
    cv2.imwrite(str(root / "a" / "0000.png"), np.zeros((32, 48, 3), np.uint8))
    assert compare_inventories(before, inventory(clips_in(root))) == "1 file is of another size (gt/a/0000.png)"
    before = inventory(clips_in(root))
    (root / "b").rename(root / "c")
    (root / "a" / "0005.png").unlink()
    assert compare_inventories(before, inventory(clips_in(root))) == (
        "10 samples now, 11 before; 1 clip is gone (gt/b); 1 clip is new (gt/c); 1 clip is made of other frames (gt/a)"
    )


@pytest.mark.parametrize("is_large", [False, True])
def test_the_records_of_earlier_runs_are_still_compared(clips: Path, request: pytest.FixtureRequest, is_large) -> None:
    root = clips / "train"
    before = first_format(clips_in(root))
    if is_large:
        request.getfixturevalue("large")
    now = inventory(clips_in(root))
    assert compare_inventories(before, now) == ""
    assert data_record(before).has_same_content(data_record(now))
    (root / "b").rename(root / "c")
    now = inventory(clips_in(root))
    assert ("other names" if is_large else "5 files are gone") in compare_inventories(before, now)
    assert not data_record(before).has_same_content(data_record(now))


@pytest.mark.parametrize("nested", ["a/b/", "a b/", 'é"\n/'])
def test_the_digest_of_the_names_is_that_of_their_sorted_list(nested: str) -> None:
    names = ("z.png", "10.png", '2"\n.png', "z.png")
    files = FileList([Group("b/", names, Path()), Group("a/", names, Path()), Group(nested, names, Path())])
    listed = [*sorted({name for name, _ in files}), "more"]
    assert files.digest_of_names(["more"]) == (9, hashlib.sha256(json.dumps(listed).encode()).hexdigest())


def test_the_files_that_a_set_of_the_user_names_count_by_their_bytes(tmp_path: Path) -> None:
    class Arrays:
        def __init__(self, *, folder: str, cache_dir: str) -> None: ...

        def __len__(self) -> int:
            return 1

        def __getitem__(self, item: int) -> dict:
            return {"lq": np.zeros((3, 4, 4), np.uint8)}

    def record(folder: str = "data") -> str:
        option = {"type": "Arrays", "folder": str(tmp_path / folder), "cache_dir": str(tmp_path / "kept")}
        return inventory(build_dataset(option, scale=1, seed=0, key="val"))

    DATASETS.register(Arrays)
    for folder in ("data/lq", "kept"):
        (tmp_path / folder).mkdir(parents=True)
    np.save(tmp_path / "data/lq/a.npy", np.zeros(9))
    before = record()
    for written in ("kept/a.npy", "data/lq/a_cache.npy", "data/calls.txt"):
        (tmp_path / written).write_text("no data")
    (tmp_path / "data").rename(tmp_path / "moved")
    assert record("moved") == before
    np.save(tmp_path / "moved/lq/a.npy", np.ones(9))
    np.save(tmp_path / "moved/lq/b.npy", np.ones(9))
    assert compare_inventories(before, record("moved")) == "1 file is new (lq/b.npy); 1 file is changed (lq/a.npy)"
    assert not data_record(before).has_same_content(data_record(record("moved")))
    assert replace(data_record(before), named="").has_same_content(data_record(record("moved")))  # an earlier run


def test_a_video_counts_by_its_own_size_whatever_the_cache_holds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def record(name: str, contrast: int) -> None:
        (tmp_path / "videos").mkdir(exist_ok=True)
        writer = cv2.VideoWriter(str(tmp_path / "videos" / name), cv2.VideoWriter.fourcc(*"MJPG"), 10, (48, 32))
        for frame in np.random.default_rng(0).integers(0, contrast, (5, 32, 48, 3), np.uint8):
            writer.write(frame)
        writer.release()

    record("a.avi", 256)
    found = []
    for cache in ("one", "two"):
        monkeypatch.setenv("VSR_CACHE", str(tmp_path / cache))
        found.append(inventory(clips_in(tmp_path / "videos")))
    assert compare_inventories(*found) == ""
    record("a.avi", 9)
    record("b.avi", 99)
    assert compare_inventories(found[0], inventory(clips_in(tmp_path / "videos"))) == (
        "10 samples now, 5 before; 1 file is new (gt/b); 1 file is of another size (gt/a)"
    )
