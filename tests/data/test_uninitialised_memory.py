"""A sample must not depend on what was in the memory before, or no resumed run equals an uninterrupted one."""

import os
import platform
import subprocess
import sys

import cv2
import numpy as np
import pytest
from kit import ROOT

from vsr.data.degradations import video_compression
from vsr.registry import DATASETS, DEGRADATIONS


@pytest.mark.slow
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="MALLOC_PERTURB_ is glibc's")
@pytest.mark.long
def test_all_data_sets_and_degradations_give_the_same_samples_whatever_fills_new_memory(tmp_path):
    command = [sys.executable, str(ROOT / "tests/support/sample_digests.py"), str(tmp_path)]
    first, second = (
        subprocess.run(
            command,
            env={**os.environ, "MALLOC_PERTURB_": fill, "PYTHONPATH": str(ROOT)},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        ).stdout.splitlines()
        for fill in ("255", "100")
    )
    assert first == second
    assert {line.split()[0] for line in first} >= {*DATASETS.table, *DEGRADATIONS.table}


@pytest.mark.skipif(not cv2.checkHardwareSupport(11), reason="needs AVX2")
def test_x264_keeps_to_avx2_on_processors_with_avx_512_and_gives_the_same_frames(monkeypatch):
    scene = cv2.resize(np.random.default_rng(0).random((30, 30, 3), np.float32) * 255, (120, 120))
    frames = [scene[i : i + 96, i : i + 96] for i in range(8)]
    usual = video_compression.through("libx264", frames, {"crf": "20"}, stage="test")
    monkeypatch.setattr(cv2, "checkHardwareSupport", lambda feature: True)
    assert video_compression._fixed_options("libx264") == {"x264-params": "asm=AVX2"}
    np.testing.assert_array_equal(video_compression.through("libx264", frames, {"crf": "20"}, stage="test"), usual)


def test_x265_takes_frames_of_any_size():
    frames = [np.full((7, 9, 3), 100, np.float32)] * 2
    np.testing.assert_allclose(
        video_compression.through("libx265", frames, {"crf": "20"}, stage="test"), frames, atol=3
    )
