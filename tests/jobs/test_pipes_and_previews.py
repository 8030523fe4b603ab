"""``vsr restore`` with pipes, and ``--preview``."""

import io
import sys

import av
import numpy as np
import pytest
import torch
from browser import chromium_page, needs_chromium
from doubling import Doubled, frames_of, photo
from file_jobs import preview, restore_files
from films import write_film
from videos import counting, numbers, write_video

import vsr
from vsr.cli.main import main
from vsr.inference import Settings
from vsr.interfaces import Network
from vsr.jobs import comparison
from vsr.jobs.videos import segments
from vsr.media.source import VideoSource


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)


class Mean(Network):
    """Gives each frame the mean of all that it sees."""

    temporal, scale = "clip", 1

    def forward(self, x):
        return x.mean(1, keepdim=True).expand_as(x)


def piped(monkeypatch, data, network, source, output, **options):
    """Run a job with this standard input, and return its standard output."""
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))
    monkeypatch.setattr(sys, "stdout", stdout := io.TextIOWrapper(io.BytesIO()))
    restore_files(network, [source], output, **options)
    return stdout.buffer.getvalue()


@pytest.mark.parametrize("count", [1, 8, 13])
@pytest.mark.long_cases("8")
def test_a_pipe_gives_the_frames_of_a_file(tmp_path, monkeypatch, count):
    y4m = piped(monkeypatch, b"", Doubled(), write_video(tmp_path / "in.mp4", counting(count)), "-")
    (tmp_path / "in.y4m").write_bytes(y4m)
    assert (y4m[:19], numbers(frames_of("in.y4m"))) == (b"YUV4MPEG2 W128 H96 ", list(range(count)))
    options = {"settings": Settings(ahead=2, behind=1), "then": [Mean()], "lossless": True}
    restore_files(Mean(), ["in.y4m"], "file.mkv", **options)
    assert piped(monkeypatch, y4m, Mean(), "-", "pipe.mkv", **options) == b""
    np.testing.assert_array_equal(frames_of("pipe.mkv"), frames_of("file.mkv"))
    assert sorted(path.name for path in tmp_path.glob("[!.]*")) == ["file.mkv", "in.mp4", "in.y4m", "pipe.mkv"]


def test_a_pipe_takes_an_excerpt_and_replaces_no_file(tmp_path, monkeypatch):
    y4m = piped(monkeypatch, b"", Doubled(), write_video(tmp_path / "in.mp4", counting(9)), "-", start=0.08)
    piped(monkeypatch, y4m, Doubled(), "-", "out.mp4", start=0.08, duration=0.08, height=48)
    assert numbers(frames_of("out.mp4")) == [4, 5]
    with pytest.raises(ValueError, match="--overwrite"):
        piped(monkeypatch, y4m, Doubled(), "-", "out.mp4")
    with pytest.raises(ValueError, match="--compare: expected files"):
        piped(monkeypatch, y4m, Doubled(), "-", "-", compare=True)
    piped(monkeypatch, y4m, Doubled(), "-", "exact.mp4", exact=True)  # only a recurrent network reads twice
    assert numbers(frames_of("exact.mp4")) == list(range(2, 9))


def test_a_preview_shows_the_middle_with_each_network_and_restores_only_what_it_shows(tmp_path, monkeypatch):
    monkeypatch.setattr(comparison, "WIDEST", 130)
    film, widths = write_film(tmp_path / "in.mp4", [np.full((48, 64, 3), 8 * n, np.uint8) for n in range(25)]), set()
    (dark := Doubled(weight=0.5)).register_forward_pre_hook(lambda _, given: widths.add(given[0].shape[-1]))
    page = preview({"same": Doubled(), "<b>dark": dark}, [film], "out.mp4", duration=0.2)
    video = VideoSource("out_preview.mp4")
    assert (page.name, video.frames, [track.kind for track in video.tracks][:1]) == ("out_preview.html", 5, ["audio"])
    first = next(video.read())[..., 0]
    assert [first[10, 10], first[10, 76], first[108, 10]] == pytest.approx([80, 80, 40], abs=3)  # frame 10
    assert widths == {32}
    text = page.read_text(encoding="utf-8")
    assert (text.count("<figure>"), "<b>dark" in text, (tmp_path / "out.mp4").exists()) == (6, False, False)


def test_the_command_previews_photos_with_all_weights_and_restores_with_the_last(tmp_path, capsys):
    network = vsr.build_network({"type": "MSRResNet", "num_feat": 8, "num_block": 1, "upscale": 2})
    for name in ("a.pth", "b.pth"):
        torch.save({"params": network.state_dict()}, name)
    command = ["restore", photo(tmp_path / "in.png").name, "-w", "a.pth", "-w", "b.pth"]
    assert main([*command, "--preview"]) == 0
    assert (tmp_path / "in_preview.html").read_text(encoding="utf-8").count("<figure>") == 2
    assert "ignored" not in capsys.readouterr().err
    assert main([*command, "--then", "b.pth"]) == 0
    assert "--weights a.pth is ignored" in capsys.readouterr().err
    with av.open("in_restored.png") as file:
        assert file.streams.video[0].width == 64


@needs_chromium
@pytest.mark.slow
def test_the_page_of_a_preview_loads_its_video_and_fits_a_phone(tmp_path):
    video = write_video(tmp_path / "in.mp4", counting(3)).rename(tmp_path / "50% #1.mp4")
    page = preview({"net": Doubled()}, [video])
    with chromium_page(tmp_path / "profile") as browser:
        browser.open(page, width=360, height=640)
        loaded = (
            "new Promise(done => { const v = document.querySelector('video'); const end = () => done(v.videoWidth);"
        )
        loaded += "v.onloadedmetadata = v.onerror = end; if (v.readyState || v.error) end(); })"
        width = browser.call("Runtime.evaluate", expression=loaded, awaitPromise=True)["result"]["value"]
        assert (width, browser.value("document.documentElement.scrollWidth")) == (258, 360)
