"""Workers started by fork, forkserver and spawn: the same samples, the same end, and no hang that lasts."""

import logging
import os
import signal
import sys
import time
from multiprocessing import forkserver
from multiprocessing.reduction import ForkingPickler
from pathlib import Path
from typing import Any

import pytest
import torch
from faultkit import in_child
from mnist_files import write_mnist
from torch.utils.data import Dataset

from vsr.config.schema import Component, DatasetOptions
from vsr.data.loading import forked_worker
from vsr.data.loading.bad_samples import ReplacingDataset
from vsr.data.loading.loader import build_val_loader
from vsr.data.loading.workers import WatchedLoader, start_method
from vsr.registry import DATASETS
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb

pytestmark = pytest.mark.fault
VIDEO = {"num_frame": 3, "gt_size": 16}
TEST = {"num_frame": 3}
PREDICTION = {"input_size": 2, "frame_interval": 1, "W": 16, "H": 16, "partition": "train"}


class Joined(Dataset[Any]):
    """One sample of each of several data sets."""

    def __init__(self, sets: list[Any]) -> None:
        self.sets = sets

    def __len__(self) -> int:
        return len(self.sets)

    def __getitem__(self, item: int) -> Any:
        dataset = self.sets[item]
        return dataset[0, 7] if getattr(dataset, "is_train", True) else dataset[0]


@pytest.fixture
def registered(write_clip: Any, tmp_path: Path) -> dict[str, Any]:
    """A data set of each registered type, and some in their other forms."""
    root = str(write_clip("gt", "001"))
    write_clip("gt", "002")
    for clip in ("00001/0001", "00001/0002"):
        write_clip("vimeo/sequences", clip, names=[f"im{i}" for i in range(1, 8)])
    (tmp_path / "vimeo" / "sep_trainlist.txt").write_text("00001/0001\n")
    (tmp_path / "vimeo" / "sep_testlist.txt").write_text("00001/0002\n")
    for name, size in {"hr0": (32, 48), "hr1": (32, 48), "lr0": (8, 12), "lr1": (8, 12)}.items():
        write_clip("pairs", "0001", names=[name], size=size)
        write_clip("pairs", "0002", names=[name], size=size)
    for partition in ("train", "val"):
        (tmp_path / "gt" / f"{partition}_list.csv").write_text("001\n" if partition == "train" else "002\n")
    make_lmdb(Recipe(root, str(tmp_path / "gt.lmdb")), workers=1)
    vimeo, gt = {"dataroot_gt": str(tmp_path / "vimeo/sequences")}, {"dataroot_gt": root}
    pairs = {"dataroot_gt": str(tmp_path / "pairs"), "dataroot_lq": str(tmp_path / "pairs")}
    train = {"type": "VideoTrainDataset", **gt, **VIDEO}
    blur = [{"type": "FrameAverage", "num_frame": 3}]
    options: dict[str, dict[str, Any]] = {
        "CharadesDataset": {"dataroot": root, **PREDICTION},
        "FMANetDataset": {**gt, **VIDEO, "degradations": blur},
        "FMANetTestDataset": {**gt, **TEST, "degradations": blur},
        "HumanEvaDataset": {"dataroot": root, **PREDICTION},
        "MixedDataset": {"datasets": [train, {**train, "clips": ["001"]}]},
        "MovingMNISTDataset": {"dataroot": str(write_mnist(tmp_path / "mnist")), "partition": "train"},
        "NextFrameDataset": {"dataroot": root, **PREDICTION},
        "PairedImageDataset": {**gt, "gt_size": 16, "degradations": [{"type": "Noise"}, {"type": "Resize"}]},
        "PairedStereoImageDataset": {**pairs, "gt_size": 16},
        **{f"PhotoClip{kind}Dataset": {**gt, **VIDEO} for kind in ("", "Recurrent", "Test")},
        "PhotoStereoDataset": {**gt, "gt_size": 16, "disparity_range": [0, 4]},
        "REDSDataset": {**gt, **VIDEO},
        "REDSRecurrentDataset": {**gt, **VIDEO},
        "SingleImageDataset": {"dataroot_lq": root},
        "VideoTrainDataset": train,
        "VideoRecurrentTrainDataset": {**gt, **VIDEO, "cache_data": True},
        "VideoTestDataset": {**gt, **TEST},
        "VideoRecurrentTestDataset": gt,
        "VideoTestVimeo90KDataset": vimeo,
        "Vimeo90KDataset": {**vimeo, "gt_size": 16},
        "Vimeo90KRecurrentDataset": {**vimeo, "gt_size": 16},
    }
    sets = {name: DATASETS.build({"type": name, **given}, scale=4, seed=3) for name, given in options.items()}
    sets["of an LMDB"] = DATASETS.build({**train, "dataroot_gt": str(tmp_path / "gt.lmdb")}, scale=4, seed=3)
    sets["replacing"] = ReplacingDataset(sets["VideoTrainDataset"], seed=3)
    return sets


def loaded(dataset: Any, method: str, workers: int = 1) -> list[Any]:
    loader = WatchedLoader(
        dataset, key="train", num_workers=workers, timeout=100, prefetch_factor=1, method=method, batch_size=None
    )
    return list(loader)


SLOW = [pytest.param(method, marks=pytest.mark.slow) for method in ("forkserver", "spawn")]  # PyTorch is imported


@pytest.mark.parametrize("method", ["copied", "fork", *SLOW])
@pytest.mark.long_except("copied", "fork")
def test_every_data_set_gives_the_same_samples_however_its_workers_start(
    method: str, registered: dict[str, Any]
) -> None:
    assert {name for name in registered if name in DATASETS.table} == DATASETS.table.keys()
    dataset = Joined(list(registered.values()))
    expected = [dataset[i] for i in range(len(dataset))]  # LMDBs are open by now
    if method == "copied":  # as the other methods send it, but to no other process
        copy = ForkingPickler.loads(ForkingPickler.dumps(dataset))
        found = [copy[i] for i in range(len(copy))]
    else:
        found = loaded(dataset, method)
    for name, sample, wanted in zip(registered, found, expected, strict=True):
        assert sample.keys() == wanted.keys(), name
        for key, value in wanted.items():
            same = torch.equal(sample[key], value) if isinstance(value, torch.Tensor) else sample[key] == value
            assert same, f"{name}: {key}"


def test_beside_nccl_workers_are_not_forked(monkeypatch: pytest.MonkeyPatch) -> None:
    assert start_method(None) == "fork"
    assert start_method("spawn") == "spawn"
    monkeypatch.setattr("torch.distributed.is_initialized", lambda: True)
    for backend, method in {"gloo": "fork", "nccl": "forkserver", "cpu:gloo,cuda:nccl": "forkserver"}.items():
        monkeypatch.setattr("torch.distributed.get_backend", lambda backend=backend: backend)
        assert start_method(None) == method
        assert start_method("fork") == "fork"


def test_frames_in_memory_are_not_copied_to_workers(
    registered: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    dataset, workers = registered["VideoTestDataset"], {}
    for method in ("fork", "forkserver"):
        monkeypatch.setattr("vsr.data.loading.loader.start_method", lambda asked, method=method: method)
        for cached in (False, True):
            section = DatasetOptions(dataset=Component(type="x", args={"cache_data": cached}), num_worker_per_gpu=1)
            loader = build_val_loader(dataset, section, rank=0, world_size=1, pin_memory=False)
            workers[method, cached] = loader.num_workers
    assert workers == {("fork", False): 1, ("fork", True): 1, ("forkserver", False): 1, ("forkserver", True): 0}


class Unsendable(Dataset[int]):
    """Holds what cannot be sent to another process."""

    def __init__(self) -> None:
        self.function = lambda item: item

    def __len__(self) -> int:
        return 2

    def __getitem__(self, item: int) -> int:
        return int(self.function(item))


@pytest.mark.filterwarnings("ignore:Got pickle error")
def test_what_cannot_be_sent_is_forked_or_refused_where_the_method_was_asked_for(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(ValueError, match=r"datasets\.train: .* spawn .*worker_start_method: fork"):
        loaded(Unsendable(), "spawn")
    monkeypatch.setattr("vsr.data.loading.workers.start_method", lambda asked: asked or "spawn")
    caplog.set_level("INFO")
    assert loaded(Unsendable(), None) == [0, 1]  # type: ignore[arg-type]
    assert "using fork" in caplog.text


HANGS = "VSR_TEST_HANGS"  # in the environment: a file; the next forked child that finds it takes it away and hangs


def hang_once() -> None:
    """What CPython does before 3.11.10, now and then: nothing of Python's own runs in the child any more."""
    path = os.environ.get(HANGS)
    if path and os.path.exists(path):
        os.unlink(path)
        time.sleep(600)


os.register_at_fork(after_in_child=hang_once)


@pytest.mark.slow
@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_worker_that_hangs_in_fork_is_started_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(forked_worker, "PATIENCE", 1.0)
    monkeypatch.setattr(forked_worker, "_logged", False)
    monkeypatch.setenv(HANGS, str(tmp_path / "hang"))
    numbers = Joined([[{"x": torch.tensor(i)}] for i in range(8)])
    monkeypatch.setattr(Joined, "__getitem__", lambda self, item: self.sets[item][0])
    for _ in range(2):
        (tmp_path / "hang").touch()
        start = time.monotonic()
        assert [int(sample["x"]) for sample in loaded(numbers, "fork", workers=2)] == list(range(8))
        assert not (tmp_path / "hang").exists()
        assert time.monotonic() - start < 20
    (line,) = [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR]
    assert "hung in fork and was restarted" in line
    assert f"Python {'.'.join(map(str, sys.version_info[:3]))}" in line


class Slow(Dataset[int]):
    """Writes down who reads it."""

    def __init__(self, note: str) -> None:
        self.note = note

    def __len__(self) -> int:
        return 100

    def __getitem__(self, item: int) -> int:
        with open(self.note, "a") as file:
            file.write(f"{os.getpid()}\n")
        time.sleep(0.2)
        return item


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.parametrize("method", SLOW)
@pytest.mark.long_except("forkserver")
def test_workers_that_are_not_forked_end_with_a_killed_run(method: str, tmp_path: Path) -> None:
    note = tmp_path / "workers"

    def killed() -> None:
        section = DatasetOptions(dataset=Component(type="x"), num_worker_per_gpu=1, worker_start_method=method)  # type: ignore[arg-type]
        for _ in build_val_loader(Slow(str(note)), section, rank=0, world_size=1, pin_memory=False):
            os.kill(os.getpid(), signal.SIGKILL)

    forkserver._forkserver._stop()  # one of an earlier test is no child of the child
    assert in_child(killed) == -signal.SIGKILL
    worker, end = int(note.read_text().split()[0]), time.monotonic() + 10
    while (
        Path(f"/proc/{worker}").exists()
        and Path(f"/proc/{worker}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    ):
        assert time.monotonic() < end
        time.sleep(0.05)


class Signalled(Dataset[int]):
    """Signals each worker, and the process that has started it, while the worker is still being set up."""

    def __len__(self) -> int:
        return 2

    def __getitem__(self, item: int) -> int:
        return item

    def __reduce__(self) -> tuple[Any, ...]:
        return signalled_at_start, (os.getpid(),)


def signalled_at_start(run: int) -> Signalled:
    for process in {os.getpid(), os.getppid()} - {run}:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR1, signal.SIGHUP):
            os.kill(process, number)
    return Signalled()


@pytest.mark.skipif(sys.platform == "win32", reason="needs signals")
@pytest.mark.parametrize("method", SLOW)
@pytest.mark.long_except("spawn")
def test_a_worker_survives_signals_while_it_starts(method: str) -> None:
    if forkserver._forkserver._forkserver_pid:  # the server of an earlier test may block other signals
        os.kill(forkserver._forkserver._forkserver_pid, signal.SIGKILL)
        forkserver._forkserver._stop()
    assert loaded(Signalled(), method) == [0, 1]
