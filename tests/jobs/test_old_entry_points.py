"""The functions that earlier versions had in vsr.jobs still restore."""

import pytest
import torch
from doubling import Doubled, frames_of, level_of
from test_mixing import Black, video
from videos import counting, numbers, write_video

import vsr
from vsr._legacy import jobs as old
from vsr.jobs import mixing
from vsr.jobs.frame_files import FrameSequence
from vsr.jobs.job_hash import fingerprint
from vsr.media.source import VideoSource


def test_clips_are_restored_with_settings_as_keywords_and_dicts(tmp_path):
    path = write_video(tmp_path / "in.mp4", counting(3))
    assert old.restore_clip_file(Doubled(), path, tmp_path / "out.mp4", "mine", {"chunk": 0}, {"start": 0.04})
    assert numbers(frames_of(tmp_path / "out.mp4")) == [1, 2]
    pictures = FrameSequence(tmp_path / "out", 3, "mine")
    old.restore_clip(Doubled(weight=0.0), VideoSource(path), pictures, name="out", size=(6, 8), self_ensemble=True)
    assert level_of(tmp_path / "out" / "frame_000003.png") == 0


def test_mixed_for_returns_a_network_that_mixes(tmp_path, monkeypatch):
    monkeypatch.setitem(mixing.FOR_CLEAN_FRAMES, fingerprint(Black(), {}), "black")
    network = old.mixed_for(video(tmp_path, qp="36"), Black())
    assert float(vsr.restore(network, torch.ones(2, 3, 8, 8)).mean()) == pytest.approx(0.5)
