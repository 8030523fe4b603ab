"""Files, folders and pipes take one path, with the same checks; an excerpt is a span of time."""

import contextlib
import io
import signal
import sys
from fractions import Fraction

import av
import numpy as np
import pytest
import torch
from doubling import Doubled, frames_of, level_of, photo
from file_jobs import restore_files
from torch.distributed.run import get_args_parser
from videos import counting, write_video

from vsr.cli.main import COMMANDS, _below, make_parser
from vsr.jobs import clip_outputs
from vsr.jobs.videos import segments


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO", logger="vsr")


class Pipe(io.BytesIO):
    """A standard input at whose end the user may press Ctrl-C."""

    interrupts = False

    def seekable(self):
        return False

    def read(self, size=-1):
        data = super().read(size)
        if self.interrupts and not data:
            signal.default_int_handler(signal.SIGINT, None)
        return data


@pytest.fixture
def pipe(monkeypatch):
    """Return a function that sets the standard input, and returns the buffer of the standard output."""

    def connect(data=b"", *, interrupts=False):
        stream = Pipe(data)
        stream.interrupts = interrupts
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(stream))
        monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(io.BytesIO()))
        return sys.stdout.buffer

    return connect


def y4m(count):
    """Return frames of 16x16 at 25 a second; the luma of frame n is 30 + 3 n."""
    frames = (b"FRAME\n" + bytes([30 + 3 * n]) * 256 + bytes([128]) * 128 for n in range(count))
    return b"YUV4MPEG2 W16 H16 F25:1 Ip A1:1 C420jpeg\n" + b"".join(frames)


def levels(path):
    return [int(frame[0, 0, 0]) for frame in frames_of(path)]


def screen_recording(path):
    """Write 12 s at 25 frames a second, without frames between 0.36 s and 11.2 s; frame n has the level 20 + 7 n."""
    with av.open(str(path), "w") as file:
        stream = file.add_stream("libx264", rate=25, options={"threads": "1", "qp": "0"})
        stream.height = stream.width = 16
        for number, time in enumerate([*range(10), *range(280, 300)]):
            frame = av.VideoFrame.from_ndarray(np.full((16, 16, 3), 20 + 7 * number, np.uint8), format="rgb24")
            frame.pts, frame.time_base = time, Fraction(1, 25)
            file.mux(stream.encode(frame))
        file.mux(stream.encode())
    return path


def seconds_of(path):
    with av.open(str(path)) as file:
        return file.duration / av.time_base


@pytest.mark.parametrize("output", ["out.mp4", "out.mkv"])
@pytest.mark.parametrize(
    ("start", "duration", "first", "count"),
    [(0.2, 2, 5, 5), (0, 5, 0, 10), (5, 7, 9, 21), (5, 6.24, 9, 2), (3.01, 2.5, 9, 1)],
)
@pytest.mark.long_cases("0*.mkv", "5-6*.mkv", "3*.mkv")
def test_an_excerpt_of_a_still_scene_begins_with_its_picture_and_lasts_as_asked(
    tmp_path, output, start, duration, first, count
):
    restore_files(Doubled(), [screen_recording(tmp_path / "in.mp4")], output, start=start, duration=duration)
    assert levels(output) == pytest.approx([20 + 7 * n for n in range(first, first + count)], abs=3)
    assert seconds_of(output) == pytest.approx(duration, abs=0.01)


def test_a_still_scene_keeps_its_length_in_pipes(tmp_path, pipe):
    stdout = pipe(screen_recording(tmp_path / "in.mkv").read_bytes())
    restore_files(Doubled(), ["-"], "out.mkv", start=11, duration=0.4)
    assert levels("out.mkv") == pytest.approx([20 + 7 * n for n in [9] * 5 + [10, 11, 12, 13, 14]], abs=3)
    restore_files(Doubled(), ["in.mkv"], "-", start=3, duration=2)
    assert (b" F1:2 " in stdout.getvalue(), stdout.getvalue().count(b"FRAME")) == (True, 1)


@pytest.mark.parametrize("name", ["in.avi", "in.ts", "in.mkv"])
def test_no_frame_of_a_piped_video_with_a_constant_rate_is_repeated(tmp_path, pipe, name):
    video = write_video(tmp_path / name, counting(12), rate=Fraction(30000, 1001), options={"bf": "2", "b-adapt": "0"})
    stdout = pipe(video.read_bytes())
    restore_files(Doubled(), ["-"], "-")
    assert stdout.getvalue().count(b"FRAME\n") == 12


@pytest.mark.parametrize(
    ("suffix", "options"),
    [
        (".mkv", {"start": 0.33, "duration": 0.2}),
        (".mkv", {"start": 0.13, "duration": 0.01}),
        (".mov", {"codec": "prores"}),  # has 10 bits
    ],
)
def test_a_pipe_gives_the_video_of_a_file(tmp_path, pipe, suffix, options):
    (tmp_path / "in.y4m").write_bytes(y4m(14))
    pipe(y4m(14))
    for source, name in (("in.y4m", "file"), ("-", "pipe")):
        restore_files(Doubled(weight=1.003), [source], name + suffix, **options)
    np.testing.assert_array_equal(frames_of(f"pipe{suffix}"), frames_of(f"file{suffix}"))


def test_a_pipe_becomes_numbered_pictures_and_replaces_those_of_no_other_pipe(tmp_path, pipe):
    (tmp_path / "in.y4m").write_bytes(y4m(9))
    restore_files(Doubled(), ["in.y4m"], "file/%d.png")
    pipe(y4m(9))
    restore_files(Doubled(), ["-"], "pipe/%d.png")
    found = [{path.name: level_of(path) for path in tmp_path.glob(f"{name}/*.png")} for name in ("file", "pipe")]
    assert (len(found[0]), found[0]) == (9, found[1])
    pipe(y4m(9))
    with pytest.raises(ValueError, match="the result of an earlier pipe"):
        restore_files(Doubled(), ["-"], "pipe/%d.png")


@pytest.mark.parametrize("output", ["-", "out.mp4", "out/%d.png"])
def test_a_start_after_the_end_of_a_pipe_writes_nothing(tmp_path, pipe, output):
    stdout = pipe(y4m(20))
    with pytest.raises(ValueError, match=r"got none: the last one is at 0\.76 s"):
        restore_files(Doubled(), ["-"], output, start=5)
    assert (stdout.getvalue(), list(tmp_path.iterdir())) == (b"", [])


@pytest.mark.parametrize(("frames", "kept"), [(0, 0), (2, 0), (30, 2)])
def test_ctrl_c_on_a_pipe_is_no_end_of_the_video_and_keeps_the_segments(tmp_path, pipe, frames, kept):
    pipe(y4m(frames), interrupts=True)
    with pytest.raises(KeyboardInterrupt):
        restore_files(Doubled(), ["-"], "out.mp4")
    assert [path.name for path in tmp_path.iterdir()] == ["out.mp4.parts"] * bool(kept)
    assert len(list(tmp_path.glob("*/*/*.mp4"))) == kept


def test_a_pipe_reports_a_cut_frame_and_unused_options(pipe, caplog):
    pipe(y4m(3))
    restore_files(Doubled(), ["-"], "-", alpha="bicubic")
    assert ("--alpha is ignored" in caplog.text, "ends within a frame" in caplog.text) == (True, False)
    assert "ffmpeg -colorspace 6 -color_trc 1 -color_primaries 6 -i -" in caplog.text
    pipe(y4m(3)[:-9])
    restore_files(Doubled(), ["-"], "-")
    assert "ends within a frame" in caplog.text


@pytest.mark.parametrize("value", [torch.nan, torch.inf])
@pytest.mark.parametrize(("output", "then"), [("-", []), ("out/%d.png", []), ("out.mp4", []), ("out.mp4", [Doubled()])])
def test_values_that_are_not_finite_fail_any_output(tmp_path, pipe, value, output, then):
    stdout = pipe(y4m(3))
    with pytest.raises(ValueError, match=r"frame 1 .*NaN or infinite.*float16"):
        restore_files(Doubled(weight=value), ["-"], output, then=then)
    assert (stdout.getvalue(), list(tmp_path.glob("out.mp4")), list(tmp_path.glob("out/*.png"))) == (b"", [], [])


def test_a_shorter_sequence_replaces_all_of_a_longer_one_but_no_file_of_the_user(tmp_path, caplog):
    video = write_video(tmp_path / "in.mp4", counting(12))
    restore_files(Doubled(), [video], "try/%04d.png", duration=0.2)
    photo(tmp_path / "try" / "0009.png")
    restore_files(Doubled(), [video], "try/%04d.png", start=0.4, overwrite=True)
    assert sorted(path.name for path in tmp_path.glob("try/*.png")) == ["0001.png", "0002.png", "0009.png"]
    assert "also holds 0009.png" in caplog.text


def test_results_of_frames_that_the_source_has_lost_are_named(tmp_path, caplog):
    frames = [photo(tmp_path / "in" / f"{number}.png") for number in range(3)]
    network = Doubled()
    network.temporal = "clip"
    restore_files(network, ["in"], "out")
    frames[1].unlink()
    restore_files(network, ["in"], "out")
    assert "also holds 1.png" in caplog.text


def test_a_source_that_changes_during_the_job_fails_pictures_too(tmp_path):
    video = write_video(tmp_path / "in.mp4", counting(2))
    with pytest.raises(ValueError, match="the same content until the end"):
        restore_files(Doubled(events={2: lambda: write_video(video, counting(3))}), [video], "out/%d.png")


@pytest.mark.parametrize("output", ["-", "out.mp4", "out/%d.png"])
def test_a_height_that_is_given_as_outscale_is_refused_before_any_work(tmp_path, pipe, monkeypatch, output):
    monkeypatch.setattr(clip_outputs, "free_memory", lambda _: 4 << 30)
    pipe(y4m(3))
    with pytest.raises(ValueError, match=r"17280x17280.*use --height 1080"):
        restore_files(Doubled(), ["-"], output, outscale=1080)
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
def test_each_flag_of_each_command_has_a_spelling_that_gets_past_torchrun():
    torchrun = get_args_parser()

    def passes(flag):
        with contextlib.redirect_stderr(io.StringIO()), contextlib.suppress(SystemExit):
            return torchrun.parse_args(["-m", "vsr", "restore", flag, "1"]).training_script_args[1] == flag
        return False

    assert not passes("--start")
    for command in (name for name in COMMANDS if not _below(name)):
        for action in make_parser(command)._actions:
            assert not action.option_strings or any(map(passes, action.option_strings)), action.option_strings
