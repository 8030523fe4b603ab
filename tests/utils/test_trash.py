"""Deleted and replaced files take no space in a trash, and nothing else is harmed by that."""

import errno
import mmap
import os
import stat
import sys
from pathlib import Path

import pytest

from vsr.config import load_options
from vsr.engine.run_folder import RunFolder
from vsr.engine.train import train
from vsr.utils.files import atomic_write
from vsr.utils.trash import LARGE, remove, remove_tree

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="files are emptied on Linux")
OLD = b"o" * LARGE


@pytest.fixture
def trashed(monkeypatch):
    """Records the size of each file that is deleted or replaced, as Drive's trash would count it."""
    sizes = []
    unlink, replace = os.unlink, os.replace

    def counting_unlink(path, *, dir_fd=None):
        sizes.append(os.stat(path, dir_fd=dir_fd, follow_symlinks=False).st_size)
        unlink(path, dir_fd=dir_fd)

    def counting_replace(new, path):
        if os.path.exists(path):
            sizes.append(os.path.getsize(path))
        replace(new, path)

    monkeypatch.setattr(os, "unlink", counting_unlink)
    monkeypatch.setattr(os, "replace", counting_replace)
    return sizes


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "MyDrive" / "best.pth"
    path.parent.mkdir()
    path.write_bytes(OLD)
    return path


def write_new(path):
    with atomic_write(path) as new:
        new.write(b"new")


@pytest.mark.parametrize("drop", [remove, write_new, lambda path: remove_tree(path.parent)])
def test_the_trash_gets_an_empty_file(file, trashed, drop):
    drop(file)
    assert trashed == [0]
    assert [path.read_bytes() for path in file.parent.glob("*")] == ([b"new"] if drop is write_new else [])


@pytest.mark.parametrize("drop", [remove, write_new, lambda path: remove_tree(path.parent)])
@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_the_other_end_of_a_link_stays_whole(file, tmp_path, drop, link):
    kept = file.rename(tmp_path / "kept.pth")
    link(kept, file)
    drop(file)
    assert kept.read_bytes() == OLD


def test_a_linked_folder_stays_whole(file):
    work = file.parent / "work"
    work.mkdir()
    (work / "link").symlink_to(file.parent)
    remove_tree(work / "link", ignore_errors=True)
    remove_tree(work)
    assert file.read_bytes() == OLD


@pytest.mark.parametrize("drop", [remove, write_new])
def test_a_reader_reads_to_the_end(file, drop):
    with file.open("rb") as reader:
        mapped = mmap.mmap(reader.fileno(), 0, access=mmap.ACCESS_READ)
    with mapped:
        drop(file)
        assert mapped.size() == LARGE


def test_no_file_is_empty_under_its_real_name(file, monkeypatch):
    def killed(*_, **__):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        patch.setattr(os, "unlink", killed)
        remove(file)
    assert not file.exists()


def test_a_failed_replacement_leaves_the_old_file(file, monkeypatch):
    def fail(*_):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "replace", fail)
    with pytest.raises(OSError, match="could not be written"):
        write_new(file)
    assert os.listdir(file.parent) == [file.name]
    assert file.read_bytes() == OLD


def test_elsewhere_one_rename_replaces_a_file(file, tmp_path, trashed):
    write_new(file.rename(tmp_path / file.name))
    assert trashed == [LARGE]


def test_a_run_puts_back_what_a_kill_has_left_aside(tiny):
    folder = RunFolder(load_options(tiny), fresh=False)
    folder.close()
    (folder.models / ".net_g_best.pth.replaced").write_bytes(b"old")
    (folder.models / ".net_g_4.pth.replaced").write_bytes(b"old")
    (folder.models / "net_g_4.pth").write_bytes(b"new")
    RunFolder(load_options(tiny), fresh=False).close()
    left = {path.name: path.read_bytes() for path in folder.models.iterdir()}
    assert left == {"net_g_best.pth": b"old", "net_g_4.pth": b"new"}


def test_the_old_states_of_a_run_are_emptied(tiny, trashed):
    every_step = ["logger.save_checkpoint_freq=1", "logger.keep_last=2", "train.total_iter=4", "datasets.val=null"]
    options = load_options(tiny, [*every_step, "logger.keep_weights=2"])
    train(options)
    assert trashed.count(0) >= 6  # two states, with their descriptions and weights
    run = Path(options.path.experiments_root, options.name)
    record = (run / "identity.json").stat().st_size  # the largest of the small files that are replaced whole
    assert max(trashed) <= record + 100 < (run / "training_states" / "4.state").stat().st_size / 2


def test_a_drive_that_cannot_flush_a_folder_is_written_to(tmp_path: Path, monkeypatch):
    def fsync(descriptor):
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "Invalid argument")

    monkeypatch.setattr(os, "fsync", fsync)
    write_new(tmp_path / "state")
    assert (tmp_path / "state").read_bytes() == b"new"
