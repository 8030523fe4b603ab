"""Waiting for folders that are away."""

import itertools
import time
from pathlib import Path

import pytest

from vsr.utils import drives
from vsr.utils.drives import read_again


@pytest.fixture(autouse=True)
def _short(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(drives, "_PAUSES", (0.01,))
    monkeypatch.setattr(drives, "_lost", set())
    monkeypatch.delenv("VSR_READ_WAIT", raising=False)


def until(file: Path, comes_back):
    """Return a function that reads a file, whose folder comes back at the worst moment: just as a try has failed."""
    tries = itertools.count(1)

    def read() -> bytes:
        try:
            return file.read_bytes()
        finally:
            if next(tries) == 4:
                comes_back()

    return read


def test_a_folder_that_comes_back_is_read(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "set/clip").mkdir(parents=True)
    file = tmp_path / "set/clip/0.png"
    file.write_bytes(b"pixels")
    (tmp_path / "set").rename(tmp_path / "elsewhere")
    assert read_again(until(file, lambda: (tmp_path / "elsewhere").rename(tmp_path / "set")), file) == b"pixels"
    assert f"{tmp_path / 'set'}: the folder is unavailable" in caplog.text
    assert f"{file}: readable again" in caplog.text


def test_an_empty_folder_is_a_drive_that_is_not_mounted(tmp_path: Path) -> None:
    (tmp_path / "drive").mkdir()
    (tmp_path / "other").mkdir()
    file = tmp_path / "drive/0.png"
    assert read_again(until(file, lambda: file.write_bytes(b"pixels")), file) == b"pixels"


def test_it_waits_only_once_for_a_missing_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VSR_READ_WAIT", "1")
    (tmp_path / "there").mkdir()
    for clip, least, most in (("a", 1.0, 9.0), ("b", 0.0, 0.5)):
        file, began = tmp_path / "set" / clip / "0.png", time.monotonic()
        with pytest.raises(FileNotFoundError, match=clip):
            read_again(file.read_bytes, file)
        assert least <= time.monotonic() - began < most


def test_a_missing_file_in_a_folder_that_is_there_fails_soon(tmp_path: Path) -> None:
    (tmp_path / "1.png").touch()
    tries = []

    def read() -> bytes:
        tries.append(1)
        return (tmp_path / "0.png").read_bytes()

    with pytest.raises(FileNotFoundError, match=r"0\.png"):
        read_again(read, tmp_path / "0.png")
    assert len(tries) == 3


def test_a_temporary_error_of_the_drive_is_retried(tmp_path: Path) -> None:
    (tmp_path / "0.png").touch()
    answers = iter([OSError(5, "Input/output error"), OSError(116, "Stale file handle")])

    def read() -> str:
        for error in answers:
            raise error
        return "pixels"

    assert read_again(read, tmp_path / "0.png") == "pixels"


def test_an_invalid_waiting_time_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VSR_READ_WAIT", "5m")
    with pytest.raises(ValueError, match="VSR_READ_WAIT: expected a whole number of seconds, got '5m'"):
        drives.wait_limit()
