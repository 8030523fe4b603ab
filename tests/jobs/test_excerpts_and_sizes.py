"""Excerpts, sizes, chains of networks, the forecast, and the memory of photos."""

import argparse
import re
from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import pytest
import torch
from doubling import Doubled, DoubledClip, frames_of, level_of, photo
from file_jobs import restore_files
from films import write_film
from hypothesis import given
from hypothesis import strategies as st
from videos import card, counting, numbers, write_video

from vsr.cli.restore import DEINTERLACE, seconds
from vsr.interfaces import Network
from vsr.jobs import forecast
from vsr.jobs.job import RestoreJob
from vsr.jobs.options import Size
from vsr.jobs.photos import channels
from vsr.jobs.photos import files as photo_files
from vsr.jobs.videos import segments
from vsr.media.interlacing import DEINTERLACE_MODES
from vsr.media.photo_files import Photo, read_photo, write_photo
from vsr.media.source import VideoSource
from vsr.utils import progress


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO", logger="vsr")


class Mean(Network):
    """The mean of three frames."""

    temporal, num_frame, scale = "window", 3, 1

    def forward(self, x):
        return x.mean(1)


def test_an_excerpt_has_the_frames_and_the_sound_of_its_time(tmp_path):
    film = write_film(tmp_path / "in.mp4", counting(30))
    restore_files(Doubled(), [film], "out.mp4", start=0.4, duration=0.4)
    assert numbers(frames_of("out.mp4")) == list(range(10, 20))  # 25 frames a second
    with av.open("out.mp4") as file:
        assert sum(frame.samples / frame.rate for frame in file.decode(audio=0)) == pytest.approx(0.4, abs=0.06)
    restore_files(Doubled(), [film], "out.mp4", start=1.1, overwrite=True)
    assert numbers(frames_of("out.mp4")) == [28, 29]
    with pytest.raises(ValueError, match=r"got none: the last one is at 1\.16 s"):
        restore_files(Doubled(), [film], "late.mp4", start=2)


def test_an_excerpt_of_frames_is_found_by_their_rate(tmp_path):
    for number in range(6):
        photo(tmp_path / "in" / f"{number}.png", number)
    restore_files(DoubledClip(), ["in"], "out", start=1, duration=1, fps=2)
    restore_files(DoubledClip(), ["in"], "out.mkv", start=1, duration=1, fps=2, lossless=True)
    assert {path.name: level_of(path) for path in tmp_path.glob("out/*.png")} == {"2.png": 2, "3.png": 3}
    assert [frame.max() for frame in frames_of("out.mkv")] == [2, 3]


def test_an_excerpt_destroys_neither_the_whole_result_nor_its_segments(tmp_path):
    video = write_video(tmp_path / "in.mp4", counting(9))
    with pytest.raises(KeyboardInterrupt):
        restore_files(Doubled(breaks_at=6), [video], "out.mp4")
    restore_files(Doubled(), [video], "out.mp4", duration=0.1, overwrite=True)
    restore_files(network := Doubled(), [video], "out.mp4", overwrite=True)
    with pytest.raises(ValueError, match="the result of a whole input"):
        restore_files(Doubled(), [video], "out.mp4", duration=0.1)
    assert (network.calls, len(frames_of("out.mp4"))) == (5, 9)


def test_the_command_takes_times_and_modes_as_they_are_known():
    assert [seconds(text) for text in ("90", "1:30", "1:01:30.5", ".5")] == [90, 90, 3690.5, 0.5]
    with pytest.raises(argparse.ArgumentTypeError):
        seconds("nan")
    assert tuple(DEINTERLACE_MODES) == DEINTERLACE


def test_options_change_the_hash_only_if_they_are_set():
    def hash_with(**options):
        return RestoreJob.of(Doubled(), crf=20, **options).clip_hash.value

    assert hash_with(compile=True, then=[], height=None, start=None, deinterlace="auto") == hash_with()
    changes = [{"then": [Doubled()]}, {"then": [Doubled(weight=0.5)]}, {"deinterlace": "off"}]
    changes += [{name: 8} for name in ("height", "width", "start", "duration")]
    assert len({hash_with(**change) for change in [{}, *changes]}) == 8


@given(st.integers(50, 4000), st.integers(50, 4000), st.integers(500, 4000), st.integers(500, 4000))
def test_a_result_fits_into_height_and_width_and_keeps_its_shape(height, width, most_height, most_width):
    rows, columns = Size(None, most_height, most_width).of_result(height, width, 4, step=2)
    assert (rows == most_height and columns <= most_width) or (rows <= most_height and columns == most_width)
    assert min(abs(columns - rows * width / height), abs(rows - columns * height / width)) <= 1


def test_a_side_gives_square_pixels(tmp_path):
    assert Size(height=1080).of_result(576, 720, 4, pixel_aspect=Fraction(64, 45), step=2) == (1080, 1920)
    video = write_video(
        tmp_path / "in.mp4",
        counting(2),
        prepare=lambda stream: setattr(stream.codec_context, "sample_aspect_ratio", Fraction(4, 3)),
    )
    restore_files(Doubled(), [video], "out.mp4", height=90)
    result = VideoSource("out.mp4")
    assert (result.width, result.height, result.pixel_aspect) == (160, 90, 1)
    restore_files(Doubled(), [photo(tmp_path / "a.png")], "b.png", width=20)
    assert read_photo("b.png").pixels.shape == (15, 20, 3)
    with pytest.raises(ValueError, match="height: expected it or outscale"):
        restore_files(Doubled(), [video], "out.mp4", height=90, outscale=2)


def test_a_chain_continues_and_equals_one_network_after_the_other(tmp_path):
    levels = [30 * (number * 5 % 7) for number in range(9)]  # their means are whole numbers
    for number, level in enumerate(levels):
        photo(tmp_path / "in" / f"{number}.png", level)
    restore_files(Mean(), ["in"], "between")
    restore_files(Doubled(), ["between"], "steps.mkv", lossless=True)
    with pytest.raises(KeyboardInterrupt):
        restore_files(Mean(), ["in"], "chain.mkv", lossless=True, then=[Doubled(breaks_at=6)])
    restore_files(Mean(), ["in"], "chain.mkv", lossless=True, then=[second := Doubled()])
    np.testing.assert_array_equal(frames_of("chain.mkv"), frames_of("steps.mkv"))
    assert second.calls == 5
    restore_files(Doubled(), ["in"], "turned", then=[Mean()])  # the later network makes the pictures a clip
    assert [level_of(tmp_path / "turned" / f"{number}.png") for number in (3, 4)] == [
        sum(levels[n : n + 3]) // 3 for n in (2, 3)
    ]


def test_a_chain_clamps_photos_between_its_networks(tmp_path):
    restore_files(Doubled(weight=2.0), [photo(tmp_path / "a.png", 200)], "b.png", then=[Doubled(weight=0.2)])
    assert (read_photo("b.png").pixels.shape, level_of("b.png")) == ((48, 64, 3), 51)


def test_grey_frames_stay_grey(tmp_path):
    tinting = Doubled()
    tinting.weight.data = torch.tensor([1.0, 0.5, 1.0])[:, None, None]
    video = write_video(tmp_path / "in.mp4", [np.full((48, 64, 3), 100, np.uint8), card()])
    restore_files(tinting, [video], "out.mkv", lossless=True)
    assert [bool(np.ptp(frame, axis=2).any()) for frame in frames_of("out.mkv")] == [False, True]


def test_a_grey_frame_is_logged_unless_it_is_blank(tmp_path, caplog):
    frames = [0 * card(), card(), card()[..., [1, 1, 1]]]
    for number, frame in enumerate(frames):
        write_photo(tmp_path / f"{number}.png", Photo(np.ascontiguousarray(frame)))
    restore_files(DoubledClip(), [tmp_path], "out.mkv")
    assert re.findall(r"frame (\d) is grey", caplog.text) == ["3"]


@pytest.mark.parametrize("options", [{}, {"lossless": True}, {"crf": 20}, {"codec": "ffv1"}])
def test_a_lossy_codec_is_logged_unless_it_was_chosen(tmp_path, caplog, options):
    restore_files(Doubled(), [write_video(tmp_path / "in.mp4", [card()] * 2)], "out.mkv", **options)
    assert ("out.mkv: is compressed with h264, which is lossy" in caplog.text) == (not options)


@pytest.mark.parametrize(("seconds_per_frame", "first"), [(1, "will take about"), (6, "per second")])
def test_the_forecast_comes_before_the_progress_unless_frames_are_slow(monkeypatch, caplog, seconds_per_frame, first):
    network = Doubled()
    monkeypatch.setattr(progress, "time", argparse.Namespace(monotonic=lambda: seconds_per_frame * network.calls))
    restore_files(network, [write_video(Path("in.mp4"), [card()] * 12)], "out/%d.bmp")
    assert re.search("will take about|per second", caplog.text)[0] == first


def test_the_forecast_has_the_size_the_time_of_all_networks_and_the_disk_space(tmp_path, monkeypatch, caplog):
    now = [0.0]

    def taking(seconds):  # the first call warms up
        return Doubled(
            events={call: lambda c=call: now.append(now[-1] + seconds + 500 * (c == 1)) for call in range(13)}
        )

    monkeypatch.setattr(forecast.time, "perf_counter", lambda: now[-1])
    monkeypatch.setattr(forecast.shutil, "disk_usage", lambda _: argparse.Namespace(free=10**6))
    noise = np.random.default_rng(0).integers(0, 256, (12, 48, 64, 3), np.uint8)
    restore_files(taking(1), [write_video(tmp_path / "in.mp4", list(noise))], "out/%d.bmp", then=[taking(2)])
    size = sum(path.stat().st_size for path in tmp_path.glob("out/*.bmp")) / 1e6
    assert f"256x192, 12 frames; will take about 36 s and {size:.2f} MB of disk" in caplog.text
    assert "but only 1.00 MB are free" in caplog.text


def test_the_forecast_of_a_video_is_near_its_size(tmp_path, caplog):
    noise = np.random.default_rng(0).integers(0, 256, (12, 96, 128, 3), np.uint8)
    restore_files(Doubled(), [write_video(tmp_path / "in.mp4", list(noise))], "out.mkv", lossless=True)
    size, peak = map(float, re.search(r"and (\S+) kB of disk \((\S+) MB while joining", caplog.text).groups())
    assert (size / 1000, peak / 2) == pytest.approx(((tmp_path / "out.mkv").stat().st_size / 1e6,) * 2, rel=0.2)


def test_the_forecast_of_a_large_photo_comes_before_its_work(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(photo_files, "SAMPLE", 2)
    with pytest.raises(KeyboardInterrupt):
        restore_files(Doubled(breaks_at=3), [photo(tmp_path / "a.png")])
    assert "a_restored.png: 32x24; will take about" in caplog.text


def test_a_photo_that_cannot_fit_is_refused_before_all_work(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(channels, "free_memory", lambda _: 10**5)
    small, large = photo(tmp_path / "in" / "a.png"), tmp_path / "in" / "b.png"
    write_photo(large, Photo(np.zeros((100, 100, 3), np.uint8)))
    logged = []
    outcome = restore_files(Doubled(events={1: lambda: logged.append(caplog.text)}), ["in"], "out")
    assert ([source for source, _ in outcome.finished], list(outcome.failed)) == ([small], [large])
    assert "about 720 kB, got 100 kB. Cut the photo into parts, or use --weights with a smaller scale" in logged[0]


def test_a_comparison_reads_results_above_the_limit_for_inputs(tmp_path, monkeypatch):
    monkeypatch.setenv("VSR_MAX_PIXELS", "200")
    photo(tmp_path / "in" / "a.png")
    for network, output in ((Doubled(), "photos"), (DoubledClip(), "frames")):
        restore_files(network, ["in"], output, compare=True)
        assert "32x24" in (tmp_path / f"{output}_compared.html").read_text(encoding="utf-8")
