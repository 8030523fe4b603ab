"""File systems without inode numbers, or without a count of them."""

import os
from pathlib import Path

import pytest

from vsr.utils.disk_space import lack_of_files
from vsr.utils.files import same_file
from vsr.utils.locks import lock_file

pytestmark = pytest.mark.posix


@pytest.mark.parametrize("inode", [0, 2**32 - 1])
def test_files_without_numbers_are_told_apart_by_their_paths(tmp_path: Path, monkeypatch, inode: int) -> None:
    stat = os.stat

    def without_inode(*given, **named):
        mode, _, *rest = stat(*given, **named)
        return os.stat_result((mode, inode, *rest))

    for name in "ab":
        (tmp_path / name).touch()
    (tmp_path / "link").symlink_to("a")
    monkeypatch.setattr(os, "stat", without_inode)
    assert not same_file(tmp_path / "a", tmp_path / "b")
    assert same_file(tmp_path / "a", tmp_path / "link")
    lock_file(tmp_path / "a").close()


def test_a_hard_link_is_the_same_file(tmp_path: Path) -> None:
    (tmp_path / "a").touch()
    (tmp_path / "b").hardlink_to(tmp_path / "a")
    assert same_file(tmp_path / "a", tmp_path / "b")
    assert not same_file(tmp_path / "a", tmp_path / "missing")


@pytest.mark.parametrize(
    ("total", "free", "lacks"), [(0, 0, False), (9, -1, False), (9, 2**64 - 1, False), (9, 0, True)]
)
def test_only_a_real_count_of_inodes_warns(tmp_path: Path, monkeypatch, total: int, free: int, lacks: bool) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((1, 1, 1, 1, 1, total, free, free, 0, 255)))
    assert bool(lack_of_files(tmp_path, 8)) == lacks
