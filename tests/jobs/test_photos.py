"""Jobs over many photos: names, files that are there already, bad files, and a second run."""

import errno
import logging
from pathlib import Path

import numpy as np
import pytest
import torch
from torch import Tensor, nn

from vsr.jobs.job import RestoreJob
from vsr.jobs.photos import files as photo_files
from vsr.jobs.photos.files import restore_photos, result_names
from vsr.media.photo_files import Photo, read_photo, write_photo


class Brighter(nn.Module):
    """Adds a weight to every pixel; counts its calls."""

    scale, num_in_ch = 1, 3

    def __init__(self, levels: int) -> None:
        super().__init__()
        self.levels, self.calls = nn.Parameter(torch.tensor(levels / 255)), 0

    def forward(self, x: Tensor) -> Tensor:
        self.calls += 1
        return x + self.levels


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Return a folder with photos 0.png, 1.png and sub/2.png, of the level that the name says."""
    (tmp_path / "in" / "sub").mkdir(parents=True)
    for i, name in enumerate(("0.png", "1.png", "sub/2.png")):
        write_photo(tmp_path / "in" / name, Photo(np.full((4, 5, 3), i, np.uint8)))
    return tmp_path / "in"


def levels(folder: Path) -> dict[str, int]:
    return {p.relative_to(folder).as_posix(): int(read_photo(p).pixels.max()) for p in sorted(folder.rglob("*.png"))}


def test_photos_keep_their_names_and_a_second_run_does_what_is_missing(folder: Path, tmp_path: Path) -> None:
    files, out, network = sorted(folder.rglob("*.png")), tmp_path / "out", Brighter(10)
    outcome = restore_photos(network, files, out)
    assert levels(out) == {"0.png": 10, "1.png": 11, "sub/2.png": 12}
    assert set(outcome.finished) == {(file, out / file.relative_to(folder)) for file in files}
    assert network.calls == 3
    (out / "1.png").unlink()
    assert len(restore_photos(network, files, out).finished) == 3
    assert network.calls == 4
    write_photo(folder / "0.png", Photo(np.full((4, 5, 3), 100, np.uint8)))  # another source
    restore_photos(network, files, out)
    assert (network.calls, levels(out)["0.png"]) == (5, 110)
    restore_photos(Brighter(20), files, out, overwrite=True)  # other weights
    assert levels(out) == {"0.png": 120, "1.png": 21, "sub/2.png": 22}
    restore_photos(Brighter(20), files, out, outscale=2, overwrite=True)  # another option
    assert read_photo(out / "1.png").pixels.shape == (8, 10, 3)


def test_no_file_of_the_user_is_overwritten_unless_asked(folder: Path, tmp_path: Path) -> None:
    network, files = Brighter(10), [folder / "0.png", folder / "1.png"]
    with pytest.raises(ValueError, match=r"0.png: .* an input file"):
        restore_photos(network, files, folder)
    out = tmp_path / "out"
    restore_photos(network, files, out)
    write_photo(out / "1.png", Photo(np.full((90, 90, 3), 7, np.uint8)))  # the user has worked on it
    with pytest.raises(ValueError, match=r"1.png: .* did not write"):
        restore_photos(network, files, out)
    assert levels(out) == {"0.png": 10, "1.png": 7}
    for _ in range(2):  # the second time they are results, not sources
        restore_photos(network, files, folder, overwrite=True)
        assert levels(folder) == {"0.png": 10, "1.png": 11, "sub/2.png": 2}


def test_a_bad_photo_is_named_and_the_others_are_restored(
    folder: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (folder / "1.png").write_bytes(b"no picture")
    with caplog.at_level(logging.ERROR):
        outcome = restore_photos(Brighter(10), sorted(folder.rglob("*.png")), tmp_path / "out")
    assert list(outcome.failed) == [folder / "1.png"]
    assert caplog.text.count("1.png") == 1
    assert levels(tmp_path / "out") == {"0.png": 10, "sub/2.png": 12}


def test_a_full_disk_ends_the_job(folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object, **__: object) -> bytes:
        raise OSError(errno.ENOSPC, "no space left")

    monkeypatch.setattr(photo_files.ResultFolder, "write", full)
    with pytest.raises(OSError, match="no space left"):
        restore_photos(Brighter(10), sorted(folder.rglob("*.png")), tmp_path / "out")


def test_a_folder_that_cannot_be_written_is_reported_before_the_work(folder: Path, tmp_path: Path) -> None:
    network = Brighter(10)
    (tmp_path / "file").touch()
    with pytest.raises(OSError, match=r"more: expected a folder for the results: Not a directory"):
        restore_photos(network, [folder / "0.png"], tmp_path / "file" / "more")
    assert network.calls == 0


def test_processes_share_the_photos(folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files, shares = sorted(folder.rglob("*.png")), []
    monkeypatch.setattr(photo_files.dist, "world_size", lambda: 2)
    for rank in range(2):
        monkeypatch.setattr(photo_files.dist, "rank", lambda rank=rank: rank)
        shares.append([source for source, _ in restore_photos(Brighter(10), files, tmp_path / "out").finished])
    assert shares == [files[::2], files[1::2]]
    assert levels(tmp_path / "out") == {"0.png": 10, "1.png": 11, "sub/2.png": 12}


def test_losses_are_logged_once_before_the_work(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    for name in "ab":
        write_photo(tmp_path / f"{name}.png", Photo(np.zeros((4, 4, 4), np.uint16)))
    with caplog.at_level(logging.WARNING):
        restore_photos(
            Brighter(10), [tmp_path / "a.png", tmp_path / "b.png"], tmp_path / "out", suffix=".jpg", alpha="bicubic"
        )
    assert [record.getMessage() for record in caplog.records] == [
        "a.jpg and 1 more: JPEG cannot hold 16 bits per channel (8 are written) and an alpha channel (transparent "
        "parts become white). PNG and TIFF can"
    ]
    assert read_photo(tmp_path / "out" / "b.jpg").pixels.min() == 255


def test_names_never_collide(tmp_path: Path) -> None:
    def names(*files: str, target: str = "out", suffix: str = "") -> list[str]:
        found = result_names([(tmp_path / file,) for file in files], tmp_path / target, suffix)[1]
        return [name for part in found for name in part]

    assert names("a/1.png", "a/2.jp2") == ["1.png", "2.png"]
    assert result_names([(tmp_path / "a/1.png",)], tmp_path / "out", root=tmp_path)[1] == [("a/1.png",)]
    assert names("a/1.png", "b/1.png") == ["a/1.png", "b/1.png"]
    assert names("1.jpg", "1.png", "2.png", suffix=".png") == ["1.jpg.png", "1.png.png", "2.png"]
    assert names("1.jpg", target="new.png") == ["new.png"]
    with pytest.raises(ValueError, match=r"new.png: expected a folder for 2 photos"):
        names("1.jpg", "2.jpg", target="new.png")
    with pytest.raises(ValueError, match="got none"):
        names()


def test_a_pair_is_written_under_the_names_of_its_views(folder: Path, tmp_path: Path) -> None:
    restore_photos(Brighter(10), [(folder / "0.png", folder / "1.png")], tmp_path / "out")
    assert levels(tmp_path / "out") == {"0.png": 10, "1.png": 11}


def test_the_hash_follows_weights_and_options_but_not_the_device() -> None:
    def hash_of(level, **options):
        return RestoreJob.of(Brighter(level), **options).photo_hash.value

    known = hash_of(10, outscale=2)
    assert known == hash_of(10, outscale=2, device="cpu")
    assert known not in (hash_of(11, outscale=2), hash_of(10, outscale=3))
