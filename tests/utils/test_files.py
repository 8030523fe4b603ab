"""Where files go that can be made again. That writes are whole is tested in tests/engine/test_checkpoint.py."""

import errno
import sys
from pathlib import Path

import pytest

from vsr.utils.files import atomic_write, cache_root, link_or_copy, read_text, way_to


def test_the_cache_is_below_the_users_own_by_default(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("VSR_CACHE", raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", "/somewhere")
    assert cache_root() == Path("/somewhere/vsr")
    monkeypatch.delenv("XDG_CACHE_HOME")
    assert cache_root() == Path.home() / ".cache" / "vsr"
    monkeypatch.setenv("VSR_CACHE", "/scratch/mine")
    assert cache_root() == Path("/scratch/mine")


def test_text_is_read_with_and_without_a_byte_order_mark(tmp_path: Path) -> None:
    for data in ("Straße 1\r\nb\rc\n".encode("utf-8-sig"), "Straße 1\nb\nc\n".encode()):
        (tmp_path / "list.txt").write_bytes(data)
        assert read_text(tmp_path / "list.txt") == "Straße 1\nb\nc\n"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (
            "a\n".encode("utf-16"),
            r"got NUL characters, as in UTF-16 or a binary file\. Save it as UTF-8",
        ),  # PowerShell's >
        ("a\nb\n".encode("utf-16-be"), "got NUL characters"),  # no mark: NUL is valid UTF-8
        ("clip 1\n".encode("utf-16-le"), "got NUL characters"),
        ("a\n".encode("utf-32"), "got NUL characters"),
        ("a\nStraße\n".encode("cp1252"), "got the byte 0xdf in line 2. Save it as UTF-8"),
        (b"\xef\xbb\xbfa\n\xdf\n", "got the byte 0xdf in line 2"),
        (b"\x1f\x8b\x08\0\0\0\0\0\0\x03abcdefghi\0", "got NUL characters"),
    ],
)
def test_text_in_another_encoding_is_refused_by_name(tmp_path: Path, data: bytes, message: str) -> None:
    (tmp_path / "list.txt").write_bytes(data)
    with pytest.raises(ValueError, match=f"list.txt: expected a text file in UTF-8, {message}"):
        read_text(tmp_path / "list.txt")


def test_lines_end_alike_on_every_system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.linesep", "\r\n")
    with atomic_write(tmp_path / "list.txt", "w") as file:
        file.write("\u00e9\n")
    assert (tmp_path / "list.txt").read_bytes() == b"\xc3\xa9\n"


def test_a_fault_after_the_renaming_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(folder: Path) -> None:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr("vsr.utils.files._sync_folder", fail)
    with (
        pytest.raises(OSError, match=r"list.txt: could not be written: .* Check the disk"),
        atomic_write(tmp_path / "list.txt"),
    ):
        pass


def test_another_process_may_remove_the_folder_once_the_file_is_there(tmp_path, monkeypatch) -> None:
    def used_at_once(new: Path, path: Path) -> None:
        new.rename(path)
        path.rename(tmp_path / "joined")
        path.parent.rmdir()

    monkeypatch.setattr("vsr.utils.files.take_place", used_at_once)
    (tmp_path / "parts").mkdir()
    with atomic_write(tmp_path / "parts" / "segment") as file:
        file.write(b"frames")
    assert (tmp_path / "joined").read_bytes() == b"frames"


def test_without_links_the_files_are_copied(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "clip").mkdir()
    (tmp_path / "clip" / "0.png").write_bytes(b"frame")

    def refuse(*_: object, **__: object) -> None:
        raise PermissionError(1, "no links here")

    for name, refused in (("link", False), ("copy", True)):
        if refused:
            monkeypatch.setattr("os.symlink", refuse)
        (tmp_path / name).mkdir()
        link_or_copy(tmp_path / name / "clip", "../clip")
        link_or_copy(tmp_path / name / "frame.png", "../clip/0.png")
        assert (tmp_path / name / "clip" / "0.png").read_bytes() == b"frame"
        assert (tmp_path / name / "frame.png").read_bytes() == b"frame"
        assert (tmp_path / name / "clip").is_symlink() != refused or sys.platform == "win32"


def test_between_two_drives_of_windows_the_path_is_absolute(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert way_to(tmp_path / "a" / "b", tmp_path / "c") == "../a/b"

    def other_drive(*_: str) -> str:
        raise ValueError("path is on mount 'D:', start on mount 'C:'")

    monkeypatch.setattr("os.path.relpath", other_drive)
    assert way_to(tmp_path / "a", tmp_path / "c") == (tmp_path / "a").as_posix()
