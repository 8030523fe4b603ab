"""Better weights are named for videos that are too compressed for the chosen ones."""

import logging
from itertools import islice
from pathlib import Path

import av
import pytest
from kit import ROOT

import vsr
from vsr.jobs.clip_inputs import chain_for
from vsr.jobs.feed import Feed
from vsr.jobs.job import RestoreJob
from vsr.jobs.videos.mixing import better_weights
from vsr.media.source import VideoSource


@pytest.fixture(scope="module")
def frames() -> list[av.VideoFrame]:
    with av.open(str(ROOT / "datasets" / "demo" / "bigbuckbunny.mp4")) as source:
        return [frame.reformat(128, 72) for frame in islice(source.decode(video=0), 12)]


@pytest.mark.parametrize(
    ("codec", "pixels", "options", "strong"),
    [
        ("libx264", "yuv420p", {"crf": "18"}, False),
        ("libx264", "yuv420p", {"crf": "30"}, True),
        ("libx264", "yuv420p10le", {"crf": "18"}, False),
        ("libx264", "yuv420p10le", {"crf": "30"}, True),
        ("mpeg4", "yuv420p", {"qmin": "2", "qmax": "2"}, False),
        ("mpeg4", "yuv420p", {"qmin": "25", "qmax": "25"}, True),
        ("ffv1", "yuv420p", {}, False),
    ],
)
def test_strong_compression_is_detected(tmp_path: Path, frames, codec, pixels, options, strong) -> None:
    video = tmp_path / "in.mkv"
    with av.open(str(video), "w") as file:
        stream = file.add_stream(codec, 25, options, width=128, height=72, pix_fmt=pixels)
        for frame in frames:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(frame.to_ndarray(format="rgb24"), "rgb24")))
        file.mux(stream.encode())
    for weights in ("basicvsr_reds4", tmp_path / "BasicVSR_REDS4.pth"):
        assert ("--weights realbasicvsr_x4" in (better_weights(video, weights) or "")) == strong
    assert ("builtin_live_x4" in (better_weights(video, "builtin_clean_x4") or "")) == (codec != "ffv1")
    assert better_weights(video, "realbasicvsr_x4") is better_weights(video, "mine.pth") is None


def test_a_loaded_network_gets_the_advice_on_its_weights(caplog, monkeypatch) -> None:
    monkeypatch.setattr(logging.getLogger("vsr"), "propagate", True)
    video = VideoSource(ROOT / "datasets" / "demo" / "bigbuckbunny.mp4")
    chain_for(RestoreJob.of(vsr.load_network("builtin_clean_x4")), video, Feed())
    assert "builtin_clean_x4 is only for clean frames" in caplog.text
