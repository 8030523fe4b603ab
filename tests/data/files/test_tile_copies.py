"""The copies in tiles give the pixels of the files, and nothing else. The reference is the same set without copies."""

import errno
import logging
import os
import pickle
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pytest

from vsr.cli.main import main
from vsr.data.augment import Region
from vsr.data.files import picture_files
from vsr.data.files.storage import DiskStorage
from vsr.data.fingerprint import fingerprint
from vsr.media.images import read_image
from vsr.registry import DATASETS
from vsr.tools.prepare import tile_writer
from vsr.tools.prepare.tile_writer import make_copy

PART = Region(30, 50, 60, 70)  # touches all four tiles of a frame


def write(path: Path, seed: int, size: tuple[int, int] = (112, 144), dtype: Any = np.uint8) -> None:
    """Write noise without compression, so that all files of one size have one length."""
    path.parent.mkdir(parents=True, exist_ok=True)
    noise = np.random.default_rng(seed).integers(0, np.iinfo(dtype).max + 1, (*size, 3), dtype)
    cv2.imwrite(str(path), noise, [cv2.IMWRITE_PNG_COMPRESSION, 0])


@pytest.fixture(autouse=True)
def _log_all(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A clip of three frames, with its copies."""
    for number in range(3):
        write(tmp_path / f"gt/001/{number}.png", number)
    make_copy(tmp_path / "gt", workers=0)
    return tmp_path / "gt"


@pytest.fixture
def decoded(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The PNG files from which a crop was decoded."""
    names: list[str] = []
    decode = picture_files.decode_crop
    monkeypatch.setattr(picture_files, "decode_crop", lambda *given: names.append(given[1]) or decode(*given))
    return names


def opened(root: Path) -> DiskStorage:
    storage = DiskStorage()
    storage.clips(str(root), "dataroot_gt")
    return storage


def assert_has_the_file(storage: DiskStorage, path: Path) -> None:
    image = read_image(path)
    assert storage.size(str(path)) == image.shape[:2]
    np.testing.assert_array_equal(storage.read(str(path), PART), image[30:90, 50:120])


def assert_same_samples(got: Any, expected: list[dict[str, Any]]) -> None:
    for draw, sample in enumerate(expected):
        np.testing.assert_equal(got.sample_arrays((draw % len(got), draw)), sample)


def samples_of(dataset: Any) -> list[dict[str, Any]]:
    return [dataset.sample_arrays((draw % len(dataset), draw)) for draw in range(8)]


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
@pytest.mark.parametrize(
    "option",
    [
        {"type": "REDSDataset", "num_frame": 3, "dataroot_lq": "lq"},
        {"type": "REDSRecurrentDataset", "num_frame": 3},
        {"type": "FMANetDataset", "dataroot_lq": "lq", "dataroot_lq_sharp": "lq"},
        {"type": "PairedImageDataset", "gt_downscale": 2},
        {"type": "PairedImageDataset", "degradations": [{"type": "BlurDown"}]},
    ],
)
def test_samples_and_fingerprints_are_those_of_the_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, decoded: list[str], option: dict[str, Any], dtype: Any
) -> None:
    monkeypatch.chdir(tmp_path)
    for number in range(3):
        write(tmp_path / f"gt/001/{number}.png", number, (164, 200), dtype)
        write(tmp_path / f"lq/001/{number}.png", number, (41, 50), dtype)
    option = option | {"dataroot_gt": "gt", "gt_size": 64}
    plain = DATASETS.build(option, scale=4)
    expected = samples_of(plain)
    for name in ("gt", "lq"):
        make_copy(tmp_path / name, workers=0)
    fast = DATASETS.build(option, scale=4)
    decoded.clear()
    assert_same_samples(pickle.loads(pickle.dumps(fast)), expected)  # as a spawned worker gets it
    assert decoded == []
    assert (fingerprint(fast), fast.gt_files) == (fingerprint(plain), plain.gt_files)


def test_a_file_that_is_replaced_during_a_run_with_its_size_and_date_is_read_anew(root: Path) -> None:
    storage, path = opened(root), root / "001/1.png"
    assert_has_the_file(storage, path)
    before = path.stat()
    while path.stat().st_ctime_ns == before.st_ctime_ns:  # the clock of a file system has ticks
        write(path, 99)
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert path.stat().st_size == before.st_size
    assert_has_the_file(storage, path)
    write(path, 98, (100, 130))
    assert_has_the_file(storage, path)


def test_a_removed_file_is_missed_in_spite_of_its_copy(root: Path) -> None:
    storage = opened(root)
    (root / "001/1.png").unlink()
    with pytest.raises(FileNotFoundError, match=r"1\.png: expected an image file, got nothing"):
        storage.read(str(root / "001/1.png"), PART)


@pytest.mark.parametrize(
    "damage",
    [
        lambda data, other: b"",
        lambda data, other: data[:60],
        lambda data, other: data[:-1],
        lambda data, other: bytes(len(data)),
        lambda data, other: data[:4096] + bytes(len(data) - 4096),
        lambda data, other: data[:9000] + bytes([data[9000] ^ 1]) + data[9001:],
        lambda data, other: b"\2" + data[1:],  # a later format
        lambda data, other: other,
    ],
)
def test_a_damaged_copy_is_not_used(root: Path, decoded: list[str], damage: Callable[[bytes, bytes], bytes]) -> None:
    copy, other = (root.with_name("gt.tiles") / f"001/{number}.png.tiles" for number in (1, 2))
    copy.write_bytes(damage(copy.read_bytes(), other.read_bytes()))
    for number in range(3):
        assert_has_the_file(opened(root), root / f"001/{number}.png")
    assert decoded == [str(root / "001/1.png")]


def test_a_moved_set_still_uses_its_copies(
    root: Path, tmp_path_factory: pytest.TempPathFactory, decoded: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    opened(root)
    assert "older than its files" not in caplog.text
    moved = shutil.copytree(root.parent, tmp_path_factory.mktemp("other") / "disk") / "gt"
    assert_has_the_file(opened(moved), moved / "001/1.png")
    assert decoded == []
    assert "gt.tiles: is incomplete, or older than its files" in caplog.text


def test_the_same_command_writes_only_what_is_missing_or_outdated(root: Path, decoded: list[str]) -> None:
    copies = sorted(root.with_name("gt.tiles").glob("001/*"))
    kept = copies[0].stat().st_ino
    copies[1].unlink()
    write(root / "001/2.png", 99, (100, 130))
    make_copy(root, workers=0)
    assert copies[0].stat().st_ino == kept
    for number in range(3):
        assert_has_the_file(opened(root), root / f"001/{number}.png")
    assert decoded == []


def test_a_damaged_picture_is_named_and_the_others_are_copied(root: Path, caplog: pytest.LogCaptureFixture) -> None:
    (root / "001/1.png").write_bytes(b"no picture")
    make_copy(root, workers=0)
    assert "has 2 pictures for fast loading" in caplog.text
    assert f"1 picture cannot be read. The first: {root / '001/1.png'}" in caplog.text
    with pytest.raises(ValueError, match=r"1\.png"):
        opened(root).read(str(root / "001/1.png"), PART)


@pytest.mark.parametrize(("times", "is_made"), [(1.5, False), (2.5, True)])
def test_a_copy_leaves_half_of_the_free_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, times: float, is_made: bool
) -> None:
    write(tmp_path / "gt/0.png", 0)
    monkeypatch.setattr(tile_writer, "free_bytes", lambda _: int(times * (tmp_path / "gt/0.png").stat().st_size))
    make_copy(tmp_path / "gt", workers=0)
    assert (tmp_path / "gt.tiles").exists() == is_made
    assert ("gt.tiles: skipped, as its" in caplog.text) != is_made


@pytest.mark.parametrize(("per_worker", "started"), [(tile_writer.PER_WORKER, 0), (50_000, 2), (1000, 8)])
def test_only_as_many_workers_start_as_the_work_repays(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, per_worker: int, started: int
) -> None:
    for number in range(3):
        write(tmp_path / f"gt/{number}.png", number)  # of 48 kB
    asked = []
    monkeypatch.setattr(tile_writer, "PER_WORKER", per_worker)
    monkeypatch.setattr(tile_writer, "run_jobs", lambda *_, workers, **__: asked.append(workers) or [])
    make_copy(tmp_path / "gt", workers=8)
    assert asked == [started]


def test_a_full_quota_removes_the_begun_copy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(*_: Path) -> None:
        raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))

    write(tmp_path / "gt/0.png", 0)
    monkeypatch.setattr(tile_writer, "write_copy", fail)
    make_copy(tmp_path / "gt", workers=0)
    assert "your quota is full" in caplog.text
    assert os.listdir(tmp_path) == ["gt"]


@pytest.mark.parametrize(
    ("command", "files", "option"),
    [
        (
            "reds --root REDS --allow_incomplete",
            ["REDS/train_sharp/001/00000000.png"],
            {"type": "REDSDataset", "dataroot_gt": "REDS/prepared/train_sharp", "num_frame": 1, "scale": 4},
        ),
        (
            "gopro GOPRO --root GoPro --crop_size 128 --step 128",
            ["GOPRO/train/a/sharp/1.png", "GOPRO/train/a/blur/1.png"],
            {"type": "PairedImageDataset", "scale": 1}
            | {"dataroot_gt": "GoPro/train/sharp_crops", "dataroot_lq": "GoPro/train/blur_crops"},
        ),
        (
            "flickr1024 Flickr --output Stereo",
            ["Flickr/Train/0001_L.png", "Flickr/Train/0001_R.png"],
            {"type": "PairedStereoImageDataset", "scale": 4, "flip_RGB": True}
            | {"dataroot_gt": "Stereo/patches_x4", "dataroot_lq": "Stereo/patches_x4"},
        ),
    ],
)
def test_prepare_adds_the_copies_to_a_set_that_has_none(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, decoded: list[str], command: str, files: list[str], option: Any
) -> None:
    monkeypatch.chdir(tmp_path)
    for seed, name in enumerate(files):
        write(tmp_path / name, seed, (144, 384))
    arguments = ["data", "prepare", *command.split(), "--workers", "0"]
    for flag in ("--no_tiles", "--dry_run"):
        assert main([*arguments, flag]) == 0
    assert list(tmp_path.rglob("*.tiles")) == []
    expected = samples_of(DATASETS.build(option | {"gt_size": 64}))
    assert main(arguments) == 0
    decoded.clear()
    assert_same_samples(DATASETS.build(option | {"gt_size": 64}), expected)
    assert decoded == []
