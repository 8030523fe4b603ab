"""``vsr restore`` killed again and again, and shared by two processes: the frames are those of an undisturbed job."""

import os
import subprocess
import sys

import numpy as np
import pytest
import torch
from kit import ROOT
from videos import counting, write_video

import vsr
from vsr.media.source import VideoSource

pytestmark = [pytest.mark.slow, pytest.mark.fault]
FRAMES = 44  # in 4 parts
PROGRAM = """
import os, random, signal, sys, time
from pathlib import Path

import vsr.jobs.run, vsr.utils.devices  # once, before the forks
from vsr.cli.main import main
from vsr.jobs.videos import segments

segments.SEGMENT = 11


def begin(name):
    child = os.fork()
    if child == 0:
        os._exit(main(["restore", "in.mp4", name, "--weights", "weights.pth"]))
    return child


def end(child):
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


if sys.argv[1] == "share":
    begun = [begin("out.mp4") for _ in range(2)]
else:
    moments, parts = random.Random(1), Path("out.mp4.parts")
    for _ in range(10):
        child = begin("out.mp4")
        while not list(parts.glob("*/*.lock")) and os.waitpid(child, os.WNOHANG)[0] == 0:
            time.sleep(0.005)
        time.sleep(moments.uniform(0, 0.3))
        os.kill(child, signal.SIGKILL)
        assert end(child) == -signal.SIGKILL
    print("parts of 4:", len(list(parts.glob("*/*.mp4"))))
    begun = [begin("out.mp4")]
assert [end(child) for child in (*begun, begin("whole.mp4"))] == [0] * (len(begun) + 1)
"""


@pytest.mark.parametrize("how", ["kill", "share"])
@pytest.mark.long_cases("share")
def test_an_interrupted_job_gives_the_frames_of_an_uninterrupted_one(how, tmp_path):
    write_video(tmp_path / "in.mp4", counting(FRAMES, 16, 16))
    torch.manual_seed(0)
    network = vsr.build_network({"type": "BasicVSR", "num_feat": 8, "num_block": 1})
    torch.save({"params": network.state_dict()}, tmp_path / "weights.pth")
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    subprocess.run([sys.executable, "-c", PROGRAM, how], cwd=tmp_path, env=environment, timeout=300, check=True)
    disturbed, whole = (np.stack(list(VideoSource(tmp_path / f"{name}.mp4").read())) for name in ("out", "whole"))
    np.testing.assert_array_equal(disturbed, whole)
    assert not (tmp_path / "out.mp4.parts").exists()
