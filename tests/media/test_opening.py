"""Files under any name, animations, pipes, and files that are not videos."""

import io
import os
import sys
from fractions import Fraction
from pathlib import Path

import av
import numpy as np
import pytest
from films import rewritten
from PIL import Image
from videos import card, corners, counting, numbers, write_video

from vsr.data.files.video_cache import frames_of_video
from vsr.media.colour import is_grey
from vsr.media.describe import describe
from vsr.media.encoding.pipes import PipeSource, Y4mWriter, write_stream
from vsr.media.opening import is_animated
from vsr.media.source import VideoSource

NAMES = ["100%d", "a%03d b", "-i", "a#b[1]{2}&'", "x" * 245]
if sys.platform != "win32":
    NAMES += ["2024-05-01T12:30", "file:a", "concat:a|b", "what?*"]
if sys.platform == "linux":
    NAMES += [os.fsdecode(b"caf\xe9")]


@pytest.mark.parametrize("name", NAMES, ids=lambda name: ascii(name[:20]))
def test_any_name_is_a_file(tmp_path: Path, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    path = write_video(tmp_path / "plain.mkv", counting(4)).rename(Path(f"{name}.mkv"))
    target = rewritten(path, Path(name, f"{name}.mp4")).target
    assert numbers(VideoSource(target).read()) == [0, 1, 2, 3]
    assert "64x48" in describe(path)
    assert len(frames_of_video(path)[1]) == 4


@pytest.mark.parametrize("name", ["a.png", "a.webp", "a.gif", "a%d.png", "a%d.webp", "a%d.gif"])
def test_animations_are_videos_with_their_times(tmp_path: Path, name: str) -> None:
    first, *others = map(Image.fromarray, counting(4))
    first.save(tmp_path / name, save_all=True, append_images=others, duration=[40, 120, 40, 200], lossless=True, loop=0)
    first.save(still := tmp_path / f"still{name}")
    assert (is_animated(tmp_path / name), is_animated(still)) == (not name.endswith("gif"), False)
    result = VideoSource(rewritten(tmp_path / name, tmp_path / "b.mp4").target)
    assert numbers(result.read()) == [0, 1, 2, 3]
    assert [time * result.time_base * 1000 for time in (*result.times, result.end)] == [0, 40, 160, 200, 400]


@pytest.mark.parametrize(
    ("name", "data", "message"),
    [("a.mp4", b"", "it is an empty file"), ("a.mp4", b"\n<!DOCTYPE html><html>", "it is a web page"),
     ("a.mp4", b"version https://git-lfs.github.com/spec/v1", "git lfs pull"), ("a.zip", b"PK\3\4", "it is an archive"),
     ("a.iso", bytes(0x8001) + b"CD001", "it is a disc image"), ("a.ifo", b"DVDVIDEO-VTS", "the index of a DVD"),
     ("a.m3u8", b"#EXTM3U\n", "it is a playlist"), ("a.txt", b"some words\n" * 900, "got a file without one"),
     ("a.mp4", b"\0\0\0\x10ftypisom\0\0\0\0\0\0\0\0mdat" + bytes(99), "its index is missing"),
     ("a.mkv", bytes(range(99)), "cannot be opened: Invalid data found when processing input. The file")],
    ids=lambda value: value if isinstance(value, str) else "",
)  # fmt: skip
def test_other_files_are_refused_as_what_they_are(tmp_path: Path, name: str, data: bytes, message: str) -> None:
    (tmp_path / name).write_bytes(data)
    with pytest.raises(ValueError, match=rf"{name}: expected a video.*{message}"):
        VideoSource(tmp_path / name)


class Pipe(io.BytesIO):
    def seekable(self) -> bool:
        return False


@pytest.mark.parametrize("pix_fmt", [None, "yuv444p10le"])
def test_frames_pass_through_a_pipe(tmp_path: Path, pix_fmt: str | None) -> None:
    source, pipe = VideoSource(write_video(tmp_path / "a.mp4", [card()] * 5, rate=Fraction(30000, 1001))), Pipe()
    frames = (picture[:47, :63] for picture in source.read())
    Y4mWriter(source, pipe, size=(63, 47), pixel_aspect=Fraction(8, 9), pix_fmt=pix_fmt).write(frames)
    piped = PipeSource(Pipe(pipe.getvalue()))
    assert (piped.width, piped.height, piped.bits) == (63, 47, 10 if pix_fmt else 8)
    write_stream(piped, piped.read(), tmp_path / "b.mkv", size=(63, 47), record=lambda _: None)
    result = VideoSource(tmp_path / "b.mkv")
    assert (result.frames, result.rate, result.pixel_aspect) == (5, source.rate, Fraction(8, 9))
    assert corners(next(result.read())[..., ::-1]) == "RGBW"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a.mp4", "b.mkv"]


def test_a_pipe_that_breaks_keeps_its_whole_frames(tmp_path: Path) -> None:
    data = write_video(tmp_path / "a.y4m", counting(5), codec="rawvideo").read_bytes()
    source, pipe = PipeSource(Pipe(data[:-100])), Pipe()
    Y4mWriter(source, pipe, size=(64, 48)).write(source.read())
    with av.open(io.BytesIO(pipe.getvalue())) as film:
        assert numbers(frame.to_ndarray(format="rgb24", threads=1) for frame in film.decode()) == [0, 1, 2, 3]


def test_a_pipe_without_video_and_options_of_encoders_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="standard input: expected a video, got none"):
        PipeSource(Pipe(b""))
    source = VideoSource(write_video(tmp_path / "a.mp4", counting(1)))
    with pytest.raises(ValueError, match="codec, crf, lossless: expected none for a pipe"):
        Y4mWriter(source, Pipe(), size=(64, 48), crf=20)


@pytest.mark.parametrize("pix_fmt", ["gray", "yuv420p", "yuv420p10le"])
def test_black_and_white_is_recognised_in_any_format(tmp_path: Path, pix_fmt: str) -> None:
    grey = np.random.default_rng(0).integers(0, 256, (48, 64, 1), np.uint8).repeat(3, 2)
    tinted = grey.copy()
    tinted[20:24, 20:24] = (120, 100, 100)
    source = VideoSource(write_video(tmp_path / "a.mkv", [grey, tinted], codec="ffv1", pix_fmt=pix_fmt))
    assert [is_grey(picture) for picture in source.read()] == [True, pix_fmt == "gray"]
