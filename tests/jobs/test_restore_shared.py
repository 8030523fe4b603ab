"""Several processes run the same ``vsr restore``: all of them work, and each frame is restored once."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
import torch
from file_jobs import restore_files
from kit import run, write_frames
from torch.nn import functional as F
from videos import counting, numbers, write_video

import vsr
from vsr.interfaces import Network
from vsr.jobs.job import RestoreJob
from vsr.jobs.job_hash import JobHash
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.videos import segments
from vsr.jobs.videos.frame_files import FrameFolder, FrameSequence
from vsr.media.source import VideoSource
from vsr.processes import work_queue


class Meeting(Network):
    """Doubles frames; its first call waits until the other worker has got work, too."""

    scale, temporal = 2, "clip"

    def __init__(self, both_work):
        super().__init__()
        self.both_work, self.frames = both_work, 0

    def forward(self, x):
        if not self.frames:
            self.both_work.wait(20)
        self.frames += x.shape[1]
        return F.interpolate(x[0], scale_factor=2)[None]


@pytest.fixture(autouse=True)
def _short_parts_and_waits(monkeypatch):
    monkeypatch.setattr(segments, "SEGMENT", 8)
    monkeypatch.setattr(work_queue, "SECONDS_BETWEEN_LOOKS", 0.01)


def restore_by_two(source, target):
    """Return the outcomes of two workers, and how many frames they restored together."""
    both_work = threading.Barrier(2)
    networks = [Meeting(both_work), Meeting(both_work)]
    with ThreadPoolExecutor(2) as pool:
        how = {"ahead": 0, "behind": 0}
        outcomes = list(pool.map(lambda network: restore_files(network, [source], target, **how), networks))
    assert not any(outcome.failed for outcome in outcomes)
    return outcomes, sum(network.frames for network in networks)


def test_videos_of_one_segment_each_are_shared_out(tmp_path):
    (tmp_path / "in").mkdir()
    for name in "abc":
        write_video(tmp_path / "in" / f"{name}.mp4", counting(5))
    outcomes, frames = restore_by_two(tmp_path / "in", tmp_path / "out")
    assert (frames, [len(outcome.finished) for outcome in outcomes]) == (15, [3, 3])
    assert [numbers(VideoSource(tmp_path / "out" / f"{name}.mp4").read()) for name in "abc"] == [list(range(5))] * 3
    assert sorted(path.name for path in (tmp_path / "out").iterdir())[1:] == ["a.mp4", "b.mp4", "c.mp4"]


@pytest.mark.parametrize("lengths", [(5, 5, 5), (30,)])
def test_folders_of_frames_are_shared_out(lengths, tmp_path):
    for number, length in enumerate(lengths):
        write_frames(tmp_path / "in" / str(number), length, (16, 16), seed=number)
    assert restore_by_two(tmp_path / "in", tmp_path / "out")[1] == sum(lengths)
    for number in range(len(lengths)):
        source, result = (FrameFolder(tmp_path / side / str(number)) for side in ("in", "out"))
        np.testing.assert_array_equal(np.stack(list(result.read()))[:, ::2, ::2], np.stack(list(source.read())))
        assert not any(path.is_dir() for path in result.path.iterdir())


def test_a_late_process_takes_what_is_left_and_then_the_part_of_a_killed_one(tmp_path):
    parts, frame = [range(i, i + 1) for i in range(4)], np.zeros((4, 6, 3), np.uint8)
    source = VideoSource(write_video(tmp_path / "in.mp4", counting(4)))
    early, late = (FrameSequence(RestoreJob.of(torch.nn.Identity()), source, tmp_path / "out") for _ in range(2))
    of_early, of_late = early.free(parts), late.free(parts)
    early.write(next(of_early), [frame])
    assert [next(of_early), next(of_late), next(of_late)] == parts[1:]
    of_early.close()
    assert list(of_late) == [parts[1]]


def test_a_record_is_read_when_it_is_complete_and_after_a_damaged_one(tmp_path):
    reader, record = ResultFolder(tmp_path, JobHash("same")), tmp_path / ".vsr-results.jsonl"
    ResultFolder(tmp_path, JobHash("same")).write("a.png", b"a")
    line = record.read_bytes()
    record.write_bytes(line[:20])
    assert not reader.has("a.png", ())
    record.write_bytes(line + line[:20])
    assert reader.has("a.png", ())
    ResultFolder(tmp_path, JobHash("same")).write("b.png", b"b")
    assert reader.has("b.png", ())


def test_temporary_files_of_running_processes_are_kept(tmp_path):
    old, new = tmp_path / ".a.png.0000000a.tmp", tmp_path / ".a.png.0000000b.tmp"
    old.touch()
    results = ResultFolder(tmp_path, JobHash("same"))
    new.touch()
    for path, seconds in ((old, -5), (new, 5)):
        os.utime(path, (time.time() + seconds,) * 2)
    results.write("a.png", b"a")
    assert (old.exists(), new.exists()) == (False, True)


@pytest.mark.slow
def test_under_torchrun_a_damaged_photo_does_not_stop_the_other_process(tmp_path):
    torch.save({"params": vsr.build_network({"type": "MSRResNet"}).state_dict()}, tmp_path / "net.pth")
    write_frames(tmp_path / "in", 12, (96, 96), seed=0)
    for path in sorted((tmp_path / "in").iterdir())[::2]:  # the share of the first process
        path.write_bytes(b"damaged")
    arguments = (tmp_path / "in", tmp_path / "out", "--weights", tmp_path / "net.pth")
    status, output = run("vsr/__main__.py", "restore", *map(str, arguments), world=2)
    assert (status, len(list((tmp_path / "out").glob("*.png")))) == (1, 6), output
