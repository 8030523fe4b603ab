"""Walks through folders that real people have."""

import os
import sys
from pathlib import Path
from typing import Any

import pytest

from vsr.data.files.folders import Skipped, kind_of, noted, walk
from vsr.data.files.storage import DiskStorage


def make(root: Path, *names: str) -> Path:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text("x")
    return root


def images(root: Path, **arguments: Any) -> list[str]:
    found = walk(root, **arguments)
    return sorted((folder / name).relative_to(root).as_posix() for folder, names, _ in found for name in names)


@pytest.fixture
def forbid(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Deny the right to list folders; the tests may run as root, who has every right."""
    closed: set[str] = set()
    scandir = os.scandir

    def listed(path: Any) -> Any:
        if os.fspath(path) in closed:
            raise PermissionError(13, "Permission denied", os.fspath(path))
        return scandir(path)

    monkeypatch.setattr(os, "scandir", listed)
    return lambda path: closed.add(str(path))


@pytest.mark.parametrize(
    "name",
    [
        "@eaDir/a.png/SYNOPHOTO_THUMB_M.jpg", "#recycle/old.png", "@Recycle/old.png", ".@__thumb/defaulta.png",
        ".AppleDouble/a.png", "._a.png", "__MACOSX/gt/._a.png", "$RECYCLE.BIN/S-1-5-21/$R1.png", "Thumbs.db",
        "System Volume Information/x.png", ".thumbnails/1.jpg", "lost+found/#12.png", ".stversions/a~2024.png",
        ".Trash-1000/files/a.png", "deep/er/@eaDir/b.png", "M4ROOT/THMBNL/C0001T01.JPG",
    ],
)  # fmt: skip
def test_files_of_operating_systems_and_devices_are_ignored(name: str, tmp_path: Path) -> None:
    assert images(make(tmp_path, "a.png", "deep/b.png", name)) == ["a.png", "deep/b.png"]


def test_folders_with_similar_names_are_data_and_skipped_ones_are_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    names = ["Recycle/0.png", "eaDir/0.png", "lost and found/0.png", "thumbnails/0.png", "tmp/0.png"]
    with caplog.at_level("INFO"):
        assert images(make(tmp_path, *names, "@eaDir/0.png")) == names
    assert f"{tmp_path}: skipped the system folders @eaDir" in caplog.text


def test_a_system_folder_that_is_the_root_itself_is_read(tmp_path: Path) -> None:
    assert images(make(tmp_path / "lost+found", "0.png")) == ["0.png"]


def test_pictures_that_are_not_read_are_counted_in_one_line_with_the_way_out(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    make(tmp_path, "1.jpg", "2.HEIC", "3.heic", "sub/4.cr2", "notes.txt", "model.pth")
    assert images(tmp_path) == ["1.jpg"]
    (line,) = caplog.messages
    assert "skipped 3 files (.cr2 1, .heic 2), which vsr does not read. " in line
    assert "heif-convert" in line
    assert "Develop" in line


def test_a_set_that_trained_on_the_usual_kinds_keeps_its_files(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    make(tmp_path, "a.png", "b.jfif", "c/c.PGM", "d.mts")  # a is what vsr has always taken
    assert images(tmp_path) == ["a.png"]
    assert "skipped 3 files (.jfif 1, .mts 1, .pgm 1), because there are files with the usual suffixes" in caplog.text
    assert images(tmp_path, every_kind=True) == ["a.png", "b.jfif", "c/c.PGM"]


def test_a_set_of_rarer_kinds_alone_is_read(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    make(tmp_path, "a.jfif", "c/c.PGM", "e.gif")
    assert images(tmp_path) == ["a.jfif", "c/c.PGM"]
    assert "(.gif 1)" in caplog.text
    assert "jfif" not in caplog.text
    (clip,) = DiskStorage().clips(str(make(tmp_path / "v", "x.mts")), "dataroot_gt").values()
    assert (clip.name, kind_of(clip.folder)) == ("x", "video")


def test_a_mask_beside_its_picture_is_no_second_one(tmp_path: Path) -> None:
    assert images(make(tmp_path, "a.jpg", "a.pgm", "b.pgm"), every_kind=True) == ["a.jpg", "b.pgm"]


@pytest.mark.posix
def test_a_folder_that_cannot_be_read_is_named_and_skipped(
    tmp_path: Path, forbid: Any, caplog: pytest.LogCaptureFixture
) -> None:
    make(tmp_path, "a/0.png", "b/0.png", "c/0.png")
    (tmp_path / "away").symlink_to("/nowhere/clip")
    forbid(tmp_path / "b")
    assert list(DiskStorage().clips(str(tmp_path), "dataroot_gt")) == ["a", "c"]
    (line,) = caplog.messages
    assert "skipped 2 unreadable folders" in line
    assert f"{tmp_path / 'b'} (Permission denied)" in line
    assert f"{tmp_path / 'away'} (a broken or unreadable link)" in line


@pytest.mark.parametrize("find", ["clips", "images"])
def test_what_was_skipped_is_in_the_error_if_nothing_is_left(find: str, tmp_path: Path, forbid: Any) -> None:
    make(tmp_path, "b/0.png", "1.avif", "@eaDir/2.png")
    forbid(tmp_path / "b")
    with pytest.raises(ValueError, match=r"dataroot_gt: expected .*got none.*b \(Permission denied\).*avif.*@eaDir"):
        getattr(DiskStorage(), find)(str(tmp_path), "dataroot_gt")
    forbid(tmp_path)
    with pytest.raises(ValueError, match=r"dataroot_gt: expected .*got none.*Permission denied"):
        getattr(DiskStorage(), find)(str(tmp_path), "dataroot_gt")


def test_notes_about_skipped_files_are_collected_on_request(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    make(tmp_path, "a.png", "b.heic")
    with noted() as notes:
        images(tmp_path)
        images(tmp_path)
    assert len(notes) == 1
    assert "heic" in notes[0]
    assert not caplog.messages


@pytest.mark.posix
def test_names_of_all_sorts_are_found(tmp_path: Path) -> None:
    names = [
        "with space/0 1.png",
        "100%/%s.png",
        "new\nline/0.png",
        "🎬/é e\u0301.png",
        "x" * 250 + ".png",
        "A.png",
        "a.png",
    ]
    names += ["a.png.d/0.png", "folder.png/0.png", "-opt/--set.png", "*/?.png", "a\\b.png", "'\"$HOME`.png"]
    assert images(make(tmp_path, *names)) == sorted(names)
    assert sorted(DiskStorage().images(str(tmp_path), "x")) == sorted(names)


def test_folders_of_any_depth_are_read(tmp_path: Path) -> None:
    name = "d/" * 200 + "0.png"
    make(tmp_path, name)
    limit, frame = sys.getrecursionlimit(), sys._getframe()
    depth = 0
    while frame:
        frame, depth = frame.f_back, depth + 1  # type: ignore[assignment]
    sys.setrecursionlimit(depth + 150)
    try:
        found = images(tmp_path)
    finally:
        sys.setrecursionlimit(limit)
    assert found == [name]


@pytest.mark.posix
def test_links_in_a_circle_are_followed_once(tmp_path: Path) -> None:
    make(tmp_path, "a/0.png", "b/1.png")
    (tmp_path / "a/b").symlink_to(tmp_path / "b")
    (tmp_path / "b/a").symlink_to(tmp_path / "a")
    (tmp_path / "self.png").symlink_to("self.png")
    skipped = Skipped(tmp_path)
    assert images(tmp_path, skipped=skipped) == ["a/0.png", "a/b/1.png", "b/1.png", "b/a/0.png", "self.png"]
    assert not skipped.lines()
