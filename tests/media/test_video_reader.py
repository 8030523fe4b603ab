"""Exact frames of all kinds of videos; damaged files are refused."""

import multiprocessing
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest
from videos import counting, numbers, write_video

from vsr.data.loading.workers import context_of
from vsr.media import reader
from vsr.media.reader import count_frames, estimated_frames, promised_frames, read_pictures

OPEN_GOP = {"x264-params": "open-gop=1:keyint=10:min-keyint=5:scenecut=0:bframes=3"}
INTRA_REFRESH = {"x264-params": "intra-refresh=1:keyint=12"}
KINDS: dict[str, dict[str, Any]] = {
    "open.mp4": {"options": OPEN_GOP},
    "open.mkv": {"options": OPEN_GOP},
    "open.ts": {"options": OPEN_GOP},
    "refresh.mp4": {"options": INTRA_REFRESH},
    "variable.mp4": {"times": [number + 3 * (number // 7) for number in range(40)]},
    "fragmented.mp4": {"container": {"movflags": "frag_keyframe+empty_moov"}, "options": OPEN_GOP},
    "hevc.mov": {"codec": "libx265", "options": {"x265-params": "keyint=10:bframes=4:log-level=none"}},
    "vp8.webm": {"codec": "libvpx", "options": {"auto-alt-ref": "1", "lag-in-frames": "16", "g": "15"}},
    "vp9.webm": {"codec": "libvpx-vp9", "options": {"auto-alt-ref": "1", "lag-in-frames": "16", "g": "15"}},
    "av1.mp4": {"codec": "libsvtav1", "options": {"g": "15", "preset": "12"}},
    "mpeg4.avi": {"codec": "mpeg4", "options": {"bf": "2", "g": "12", "b": "9000000"}},
    "mpeg2.mpg": {"codec": "mpeg2video", "options": {"bf": "2", "g": "12", "b": "9000000"}},
    "ffv1.mkv": {"codec": "ffv1"},
    "prores.mov": {"codec": "prores_ks", "pix_fmt": "yuv422p10le"},
}


@pytest.mark.parametrize("name", KINDS)
def test_each_frame_comes_once_and_a_part_equals_the_same_frames_of_the_whole(tmp_path: Path, name: str) -> None:
    path = write_video(tmp_path / name, counting(40, 64, 64), **KINDS[name])
    whole = list(read_pictures(path))
    assert numbers(whole) == list(range(40))
    assert count_frames(path) == 40
    for first, last in ((11, 25), (38, None), (0, 0)):
        part = list(read_pictures(path, first, last))
        np.testing.assert_array_equal(part, whole[first : None if last is None else last + 1])


def test_a_part_is_read_from_the_last_key_frame_before_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = write_video(tmp_path / "a.mp4", counting(40), options=OPEN_GOP)
    monkeypatch.setattr(reader, "decode", lambda path: pytest.fail("decodes from the start"))
    assert numbers(read_pictures(path, 33, 35)) == [33, 34, 35]


def test_a_video_trimmed_without_encoding_begins_where_it_was_cut(tmp_path: Path) -> None:
    source = write_video(tmp_path / "long.mp4", counting(40), options={"x264-params": "keyint=20:scenecut=0"})
    path = tmp_path / "trimmed.mp4"
    with av.open(str(source)) as old, av.open(str(path), "w", options={"avoid_negative_ts": "disabled"}) as new:
        stream = new.add_stream_from_template(old.streams.video[0])
        for packet in old.demux(video=0):
            if packet.dts is not None:  # 15 frames are in the file and before time 0: an edit list cuts them
                shift = round(15 / 25 / packet.time_base)
                packet.pts, packet.dts, packet.stream = packet.pts - shift, packet.dts - shift, stream
                new.mux(packet)
    assert numbers(read_pictures(path)) == list(range(15, 40))
    assert promised_frames(path) == count_frames(path) == 25
    assert numbers(read_pictures(path, 10, 12)) == [25, 26, 27]


def test_dropped_frames_of_an_avi_are_no_damage(tmp_path: Path) -> None:
    # the muxer fills gaps of time with empty packets
    path = write_video(tmp_path / "a.avi", counting(20), codec="mjpeg", pix_fmt="yuvj420p",
                       times=[number + number // 5 for number in range(20)])  # fmt: skip
    assert numbers(read_pictures(path)) == list(range(20))
    assert promised_frames(path) == count_frames(path) == 20
    assert estimated_frames(path) == 23


@pytest.mark.parametrize("name", ["a.mp4", "a.mkv", "a.avi", "a.webm", "a.wmv"])
def test_a_truncated_file_is_refused(tmp_path: Path, name: str) -> None:
    codec = {"a.webm": "libvpx-vp9", "a.avi": "mpeg4", "a.wmv": "wmv2"}.get(name, "libx264")
    container = {"movflags": "faststart"} if name == "a.mp4" else None
    path = write_video(tmp_path / name, counting(40), codec=codec, container=container)
    data = path.read_bytes()
    path.write_bytes(data[: int(0.8 * len(data))])
    with pytest.raises(ValueError, match=rf"{name}: expected a complete video, but at least \d+ bytes are missing"):
        next(read_pictures(path))


def test_a_broken_frame_is_refused_with_its_number(tmp_path: Path) -> None:
    noise = list(np.random.default_rng(0).integers(0, 256, (10, 64, 64, 3), np.uint8))
    path = write_video(tmp_path / "a.mkv", noise, codec="mjpeg", pix_fmt="yuvj420p")
    data = bytearray(path.read_bytes())
    data[len(data) // 2 : len(data) // 2 + 500] = bytes(500)
    path.write_bytes(data)
    with pytest.raises(
        ValueError, match=r"a\.mkv: expected a complete video, but after \d frames: frame \d cannot be decoded"
    ):
        list(read_pictures(path))


def test_a_recording_may_begin_and_end_anywhere(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    options = {"x264-params": "keyint=10:scenecut=0:bframes=0"}
    data = write_video(tmp_path / "whole.ts", counting(40), options=options).read_bytes()
    path = tmp_path / "part.ts"
    path.write_bytes(data[188 * (len(data) // 188 // 5) : 188 * (len(data) // 188 - 2)])
    found = numbers(read_pictures(path))
    assert found == list(range(found[0], found[-1] + 1))
    assert found[0] % 10 == 0
    assert len(found) >= 25


def test_covers_are_no_video_and_the_default_stream_is_read(tmp_path: Path) -> None:
    path = tmp_path / "a.mkv"
    with av.open(str(path), "w") as out:
        sizes = {"cover": 128, "second": 96, "first": 64}
        streams = {name: out.add_stream("mjpeg", rate=25) for name in sizes}
        for name, stream in streams.items():
            stream.codec_context.width = stream.codec_context.height = sizes[name]
            stream.codec_context.pix_fmt = "yuvj420p"
        streams["cover"].disposition = av.stream.Disposition.attached_pic
        streams["first"].disposition = av.stream.Disposition.default
        for picture in counting(5):
            for name, stream in streams.items():
                frame = av.VideoFrame.from_ndarray(np.resize(picture, (sizes[name], sizes[name], 3)))
                out.mux(stream.encode(frame))
    assert next(read_pictures(path)).shape == (64, 64, 3)


def test_sound_alone_and_other_files_are_refused(tmp_path: Path) -> None:
    with av.open(str(tmp_path / "a.mp4"), "w") as out:
        stream = out.add_stream("aac", rate=44100)
        frame = av.AudioFrame.from_ndarray(np.zeros((1, 1024), np.float32), format="fltp", layout="mono")
        frame.sample_rate = 44100
        out.mux(stream.encode(frame))
        out.mux(stream.encode(None))
    with pytest.raises(ValueError, match=r"a\.mp4: expected a video, got a file without one"):
        next(read_pictures(tmp_path / "a.mp4"))
    (tmp_path / "b.mp4").write_text("no video")
    with pytest.raises(ValueError, match=r"b\.mp4: expected a video, but it cannot be opened"):
        next(read_pictures(tmp_path / "b.mp4"))


def test_a_forked_process_reads_what_its_parent_has_read(tmp_path: Path) -> None:
    path = write_video(tmp_path / "a.mkv", counting(5), codec="ffv1")
    for _ in range(5):  # graphs that wait for the garbage collector, too
        assert numbers(read_pictures(path)) == list(range(5))
    child = context_of("fork").Process(target=_note_numbers, args=(path, tmp_path / "numbers"))
    child.start()  # again, if Python's own locks keep it from starting
    child.join(60)
    child.kill()
    assert (tmp_path / "numbers").read_text() == "[0, 1, 2, 3, 4]"


def _note_numbers(path: Path, target: Path) -> None:
    multiprocessing.current_process().answer()  # as loader workers do: one that hangs in fork is replaced
    target.write_text(str(numbers(read_pictures(path))))


def test_the_header_is_read_again_when_the_file_changes(tmp_path: Path) -> None:
    path = write_video(tmp_path / "a.mp4", counting(5, 48, 64))
    assert (promised_frames(path), reader.read_header(path).width) == (5, 64)
    write_video(path, counting(7, 48, 96))
    assert (promised_frames(path), reader.read_header(path).width) == (7, 96)
