"""Files that are given as weights: what is read of them, what never runs, and what others are called."""

import argparse
import collections
import datetime
import enum
import pickle
import subprocess
import zipfile
from pathlib import Path

import numpy as np
import pytest
import torch
from torch import nn

from vsr.weights.files import read_file, write_file


class OwnDict(dict):
    pass


class OwnList(list):
    pass


class Settings:
    def __init__(self) -> None:
        self.rate = 1e-4

    def halve(self) -> None:
        self.rate /= 2


class Kind(enum.Enum):
    SLOW = 1


def beside() -> dict:
    """What trainers save beside the weights; of the classes of other people only the names would be known."""
    return {
        "epoch": np.float64(3), "history": np.zeros(3), "args": argparse.Namespace(lr=1), "path": Path("x"),
        "when": datetime.datetime(2018, 9, 1), "metrics": collections.defaultdict(list, {"psnr": [30.0]}),
        "last": collections.deque([1, 2]), "config": OwnDict(type="EDSR"), "steps": OwnList([1]), "own": Settings(),
        "call": nn.functional.relu, "method": Settings.halve, "kind": Kind.SLOW,
    }  # fmt: skip


@pytest.mark.parametrize("archive", [True, False], ids=["archive", "before torch 1.6"])
def test_weights_are_read_whatever_lies_beside_them(archive: bool, tmp_path: Path) -> None:
    value = torch.rand(3)
    content = {**beside(), "params": {"a": value}, "after": beside()}
    torch.save(content, tmp_path / "net.pth", _use_new_zipfile_serialization=archive)
    found = read_file(tmp_path / "net.pth")
    assert found.keys() == content.keys()
    assert torch.equal(found["params"]["a"], value)
    assert type(found["own"]) is not Settings  # no class of the file's is imported


class Touch:
    def __reduce__(self):
        return Path.touch, (Path("pwned"),)


class Run:
    def __reduce__(self):
        return subprocess.call, (["touch", "pwned"],)


class Evaluate:
    def __reduce__(self):
        return eval, ("open('pwned', 'w')",)


@pytest.mark.fault
@pytest.mark.parametrize("archive", [True, False])
@pytest.mark.parametrize("code", [Touch, Run, Evaluate])
def test_code_beside_good_weights_is_not_run_and_the_file_is_refused(
    code: type, archive: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    content = {"params": {"a": torch.zeros(1)}, "x": code()}
    torch.save(content, tmp_path / "net.pth", _use_new_zipfile_serialization=archive)
    with pytest.raises(ValueError, match=r"net\.pth: expected .* which was not run"):
        read_file(tmp_path / "net.pth")
    assert not (tmp_path / "pwned").exists()


def flip_a_bit(path: Path) -> None:
    """Change one bit in the largest part of a zip archive, as the archive's own directory places it."""
    with zipfile.ZipFile(path) as archive:
        part = max(archive.infolist(), key=lambda part: part.file_size)
    data = bytearray(path.read_bytes())
    extra = int.from_bytes(data[part.header_offset + 28 : part.header_offset + 30], "little")
    data[part.header_offset + 30 + len(part.filename) + extra + 403] ^= 0x40
    path.write_bytes(data)


@pytest.mark.fault
def test_one_flipped_bit_is_found(tmp_path: Path) -> None:
    torch.save({"params": {"a": torch.rand(1000)}}, tmp_path / "net.pth")
    flip_a_bit(tmp_path / "net.pth")
    assert torch.load(tmp_path / "net.pth", weights_only=True)["params"]["a"].isfinite().all()  # torch does not look
    with pytest.raises(ValueError, match=r"net\.pth: expected unchanged data, .*data/0.* differs"):
        read_file(tmp_path / "net.pth")


def test_an_archive_that_was_written_without_checksums_is_read(tmp_path: Path) -> None:
    before = torch.serialization.get_crc32_options()
    torch.serialization.set_crc32_options(False)
    try:
        torch.save({"a": torch.ones(9)}, tmp_path / "net.pth")
    finally:
        torch.serialization.set_crc32_options(before)
    assert read_file(tmp_path / "net.pth")["a"].sum() == 9


def others(folder: Path) -> dict[str, str]:
    """Write files that are no checkpoints; return their names and what a message has to call them."""
    torch.jit.freeze(torch.jit.script(nn.Conv2d(1, 1, 1).eval())).save(str(folder / "frozen.pt"))
    np.savez(folder / "a.npz", a=np.zeros(2))
    (folder / "pickle.pth").write_bytes(pickle.dumps({"a": 1}))
    with zipfile.ZipFile(folder / "packed.zip", "w") as archive:
        archive.writestr("weights/net.pth", b"")
    starts = {
        "net.param": (b"7767517\n75 83\n", "a network of ncnn"),
        "net.bin": (bytes(64), "weights of ncnn"),
        "net.onnx": (b"\x08\x07\x12\x07pytorch", "an ONNX model"),
        "renamed.pth": (b"\x08\x07\x12\x07pytorch", "an ONNX model"),
        "pointer.pth": (b"version https://git-lfs.github.com/spec/v1\noid sha256:0", "git lfs pull"),
        "net.h5": (b"\x89HDF\r\n\x1a\n", "HDF5"),
        "packed.pth.gz": (b"\x1f\x8b\x08", "Unpack it"),
        "photo.pth": (b"\x89PNG\r\n", "a picture"),
        "train.yml": (b"name: a\n", "an option file"),
        "empty.pth": (b"", "an empty file"),
    }
    for name, (start, _) in starts.items():
        (folder / name).write_bytes(start)
    return {name: what for name, (_, what) in starts.items()} | {
        "frozen.pt": "a frozen TorchScript program", "a.npz": "NumPy arrays", "pickle.pth": "a plain pickle",
        "packed.zip": "Unpack it",
    }  # fmt: skip


@pytest.mark.skipif(not hasattr(torch.jit, "freeze"), reason="this PyTorch writes no TorchScript")
@pytest.mark.filterwarnings("ignore:`torch.jit:DeprecationWarning")
def test_files_of_other_kinds_are_named_with_the_way_out(tmp_path: Path) -> None:
    for name, what in others(tmp_path).items():
        with pytest.raises(ValueError, match="expected a checkpoint of PyTorch") as refused:
            read_file(tmp_path / name)
        assert what in str(refused.value), name


def test_the_content_decides_not_the_suffix(tmp_path: Path) -> None:
    pytest.importorskip("safetensors")
    write_file(tmp_path / "a.safetensors", {"a": torch.ones(2)})
    (tmp_path / "a.safetensors").rename(tmp_path / "a.pth")
    torch.save({"a": torch.ones(2)}, tmp_path / "b.safetensors")
    assert all(read_file(tmp_path / name)["a"].sum() == 2 for name in ("a.pth", "b.safetensors"))
