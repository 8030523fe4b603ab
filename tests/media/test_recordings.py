"""Recordings that change in the middle: their times, sound, size, subtitles and chapters."""

import logging
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest
from films import ASS, flashes_and_beeps, rewritten, subtitles_of, write_film, write_recording
from hypothesis import given
from hypothesis import strategies as st
from videos import counting, numbers, write_video

from vsr.media import frame_index
from vsr.media.clock import steady_times
from vsr.media.encoding import joining
from vsr.media.encoding.sound import Sound
from vsr.media.encoding.writer import join, plan_output, write_segment
from vsr.media.reader import read_pictures
from vsr.media.source import VideoSource

DVD = {"codec": "mpeg2video", "sound": "ac3"}


def joined(path: Path, *parts: dict[str, Any]) -> Path:
    path.write_bytes(b"".join([write_recording(path, **part) for part in parts]))
    return path


def assert_in_step(path: Path, count: int, tolerance: float = 0.035) -> list[float]:
    """The tolerance is that of a packet of sound, which copying cannot cut."""
    flashes, beeps = flashes_and_beeps(path)
    assert len(flashes) == len(beeps) == count, (flashes, beeps)
    np.testing.assert_allclose(beeps, flashes, atol=tolerance)
    return flashes


@pytest.mark.slow
@pytest.mark.parametrize("target", ["b.mp4", "b.mkv"])
@pytest.mark.parametrize(
    ("name", "parts"),
    [("again.vob", [DVD] * 3), ("again.ts", [{}] * 3), ("again.mkv", [{"first": 5}] * 2),
     ("earlier.ts", [{"first": 90000}, {"first": 7}]), ("later.ts", [{"first": 7}, {"first": 90000}]),
     ("a little.ts", [{"first": 7}, {"first": 50}]), ("later.vob", [DVD, DVD | {"first": 9000}]),
     ("rate.ts", [{"sound": "aac"}, {"sound": "aac", "rate": 24000}]),
     ("layout.ts", [{"sound": "ac3"}, {"sound": "ac3", "layout": "5.1"}]),
     ("mono.ts", [{"sound": "aac", "layout": "mono"}, {"sound": "aac"}]),
     ("codec.ts", [{}, {"sound": "ac3"}, {"sound": "aac"}]), ("size.ts", [{}, {"width": 96}])],
)  # fmt: skip
@pytest.mark.long_except(
    "again.vob*mkv", "again.ts*mp4", "again.mkv*b.mkv", "later.ts*mkv", "rate.ts*mkv", "codec.ts*mkv", "size.ts*mkv"
)
def test_joined_recordings_keep_all_frames_and_their_sound(
    tmp_path: Path, name: str, parts: list[dict], target: str, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.INFO, "vsr"):
        plan = rewritten(joined(tmp_path / name, *parts), tmp_path / target)
    assert VideoSource(plan.target).frames == 50 * len(parts)
    np.testing.assert_allclose(np.diff(assert_in_step(plan.target, len(parts))), 2, atol=0.002)
    assert "the stored times jump" in caplog.text
    assert ("changes its format" in caplog.text) is (name in ("rate.ts", "layout.ts", "mono.ts", "codec.ts"))
    assert "cannot be written" not in caplog.text


@pytest.mark.parametrize("target", ["b.mp4", "b.mkv", "b.webm"])
@pytest.mark.parametrize("name", ["a.ts", "a.mkv"])
@pytest.mark.long_except("a.ts-b.mp4", "a.mkv-b.webm")
def test_a_gap_in_the_sound_does_not_shift_it(tmp_path: Path, name: str, target: str) -> None:
    path = joined(tmp_path / name, {"heard": lambda number: not 8 < number < 20})
    if name == "a.ts":  # a transport stream packs the sound on both sides of the gap into one block, with one time
        path = joined(path, {"heard": lambda number: number < 8}, {"first": 50})
    flashes, beeps = flashes_and_beeps(rewritten(path, tmp_path / target).target)
    assert beeps == pytest.approx(flashes[-1:], abs=0.015)


@pytest.mark.slow
def test_sound_that_outlasts_the_pictures_of_its_recording_is_kept(tmp_path: Path) -> None:
    path = joined(tmp_path / "a.ts", {"frames": 75, "shown": lambda number: number < 50}, {})
    assert np.diff(assert_in_step(rewritten(path, tmp_path / "b.mkv").target, 2)) == pytest.approx([3], abs=0.05)


@pytest.mark.slow
def test_sound_that_continues_without_pictures_is_kept(tmp_path: Path) -> None:
    path = joined(tmp_path / "a.ts", {"frames": 350, "shown": lambda number: not 40 < number < 340}, {})
    flashes = assert_in_step(rewritten(path, tmp_path / "b.mkv").target, 2)
    assert flashes[1] - flashes[0] == pytest.approx(14, abs=0.002)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a.vob", "a.ts"])
@pytest.mark.long_except("a.vob")
def test_a_track_that_begins_late_is_found(tmp_path: Path, name: str) -> None:
    path = joined(tmp_path / name, DVD | {"frames": 300, "heard": lambda number: False}, DVD | {"first": 300})
    flashes, beeps = flashes_and_beeps(rewritten(path, tmp_path / "b.mp4").target)
    assert beeps == pytest.approx(flashes[1:], abs=0.015)


def test_a_track_without_sound_is_named(tmp_path: Path) -> None:
    path = tmp_path / "a.ts"
    data = np.frombuffer(write_recording(path), np.uint8).reshape(-1, 188)
    path.write_bytes(data[data[:, 2] != 1].tobytes())  # its packets have the number 0x101
    (note,) = rewritten(path, tmp_path / "b.mp4").notes
    assert note.endswith("is dropped: it contains no sound")


@pytest.mark.slow
@pytest.mark.parametrize("target", ["b.mp4", "b.mkv"])
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.long_except("0-b.mp4")
def test_bad_reception_stops_nothing(tmp_path: Path, seed: int, target: str) -> None:
    path, random = tmp_path / "a.ts", np.random.default_rng(seed)
    data = np.frombuffer(write_recording(path, sound="aac") * 2 + write_recording(path, sound="aac"), np.uint8).copy()
    data[random.integers(len(data) // 8, len(data) // 2, 60)] = 0x55
    path.write_bytes(np.delete(data.reshape(-1, 188), random.integers(40, len(data) // 400, 8), 0).tobytes())
    plan = rewritten(path, tmp_path / target)
    flashes, beeps = flashes_and_beeps(plan.target)
    assert plan.source.frames > 130
    assert beeps[-1] == pytest.approx(flashes[-1], abs=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(("layout", "channels"), [("5.1(side)", 6), ("2.1", 3), ("4.0", 4), ("hexadecagonal", 8)])
@pytest.mark.parametrize("target", ["b.mp4", "b.webm"])
@pytest.mark.long_except("b.mp4-4.0-4", "b.webm-hexadecagonal-8")
def test_sound_is_converted_to_what_the_encoder_takes(tmp_path: Path, layout: str, channels: int, target: str) -> None:
    path = joined(tmp_path / "a.mkv", {"frames": 35, "sound": "pcm_s16le", "layout": layout, "rate": 192000})
    assert_in_step(rewritten(path, tmp_path / target).target, 1, 0.01)
    with av.open(str(tmp_path / target)) as film:
        assert film.streams.audio[0].codec_context.channels == channels


@pytest.mark.parametrize(("name", "codec"), [("a.vob", "mpeg2video"), ("a.ts", "libx264"),
                                             ("a.h264", "libx264"), ("a.m2v", "mpeg2video")])  # fmt: skip
@pytest.mark.long_except("a.vob-*", "a.h264-*")
def test_a_late_part_costs_no_more_than_an_early_one(
    tmp_path: Path, name: str, codec: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    noise = list(np.random.default_rng(0).integers(0, 256, (100, 48, 64, 3), np.uint8))
    path = write_video(tmp_path / name, noise, codec=codec, options={"g": "10", "bf": "2"})
    path.write_bytes(path.read_bytes() * 2)
    source, packets_of, read = VideoSource(path), frame_index.packets_of, []
    whole = list(source.read())
    monkeypatch.setattr(frame_index, "packets_of", lambda *given: (read.append(p) or p for p in packets_of(*given)))
    for first in (35, 95, 165):
        read.clear()
        np.testing.assert_array_equal(list(source.read(first, first + 10)), whole[first : first + 10])
        assert len(read) < 100
    assert (source.frames, source.rate) == (200, 25)


@pytest.mark.parametrize(("name", "codec", "pix_fmt"), [("a.mp4", "libx264", "yuv420p"), ("a.gif", "gif", "rgb8")])
def test_rare_key_frames_do_not_restart_the_decoder(
    tmp_path: Path, name: str, codec: str, pix_fmt: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(frame_index, "_FAR", 5)
    source = VideoSource(
        write_video(
            tmp_path / name,
            counting(40),
            codec=codec,
            pix_fmt=pix_fmt,
            options={"sc_threshold": "0"} if codec == "libx264" else {},
        )
    )
    whole, stored, starts = list(source.read()), source._stored, []
    monkeypatch.setattr(source, "_stored", lambda start, stop: starts.append(start) or stored(start, stop))
    for first in (8, 10, 15, 25, 12):
        np.testing.assert_array_equal(list(source.read(first, first + 10)), whole[first : first + 10])
    assert len(starts) == 2


@pytest.mark.parametrize(("name", "lost"), [("a.mp4", 2), ("a.mkv", 1)])
def test_appended_files_that_would_be_ignored_are_refused(tmp_path: Path, name: str, lost: int) -> None:
    path = write_video(tmp_path / name, counting(10))
    path.write_bytes(path.read_bytes() * 3)
    with pytest.raises(ValueError, match=f"of which FFmpeg ignores {lost}"):
        VideoSource(path)


def test_data_sets_get_the_same_frames_from_any_start(tmp_path: Path) -> None:
    path = tmp_path / "a.ts"
    parts = [(counting(20), range(1, 41, 2)), (counting(40, 48, 96)[20:], range(0, 40, 2))]
    options = {"g": "5", "bf": "0"}
    data = [write_video(path, frames, times=list(times), options=options).read_bytes() for frames, times in parts]
    path.write_bytes(b"".join(data))
    source = VideoSource(path)
    assert numbers(source.read()) == list(range(40))
    assert {picture.shape for picture in source.read(30)} == {(48, 64, 3)}
    path = path.with_suffix(".h264")
    path.write_bytes(b"".join([write_video(path, frames, options=options).read_bytes() for frames, _ in parts]))
    np.testing.assert_array_equal(list(read_pictures(path, 30)), list(read_pictures(path))[30:])


@given(st.lists(st.one_of(st.none(), st.integers(-(10**6), 10**6)), min_size=1, max_size=40), st.booleans())
def test_any_stored_times_become_ascending(times: list[int | None], recording: bool) -> None:
    packets, heard = range(len(times)), [(0.0, 0.0)] * len(times)
    steady, _ = steady_times(times, packets, heard, Fraction(40), Fraction(1, 1000), recording=recording)
    assert len(steady) == len(times)
    assert all(0 < step <= (10000 if recording else np.inf) for step in np.diff(steady))


def test_one_wrong_time_is_no_jump() -> None:
    times = [0, 40, 80, 5000, 160, None, 240, -9, 320]
    steady, clock = steady_times(times, range(9), [(0.0, 0.0)] * 9, Fraction(40), Fraction(1, 1000), recording=True)
    assert (steady, clock.jumps) == (tuple(range(0, 360, 40)), ())


def with_lines(path: Path, lines: list[tuple[int, int, bytes]]) -> Path:
    """Write a video with SRT lines: start and end in milliseconds, and text."""
    with av.open(str(write_video(path.with_suffix(".mp4"), counting(40)))) as old, av.open(str(path), "w") as out:
        video, text = out.add_stream_from_template(old.streams[0], opaque=True), out.add_stream("subrip")
        text.codec_context.subtitle_header, text.metadata["language"] = ASS, "fra"
        for packet in old.demux():
            packet.stream = video
            out.mux([packet] if packet.size else [])
        for start, end, words in lines:
            packet = av.Packet(words)
            packet.stream, packet.time_base = text, Fraction(1, 1000)
            packet.pts, packet.dts, packet.duration = start, start, end - start
            out.mux(packet)
    return path


@pytest.mark.parametrize("target", ["b.mp4", "b.mkv", "b.webm"])
def test_late_subtitles_in_a_code_page_are_kept_with_a_warning(
    tmp_path: Path, target: str, caplog: pytest.LogCaptureFixture
) -> None:
    path = with_lines(tmp_path / "a.mkv", [(100, 200, "été".encode()), (3_000_000, 3_001_000, b"caf\xe9")])
    assert subtitles_of(rewritten(path, tmp_path / target).target) == [("été", 0.1), ("caf\ufffd", 3000)]
    assert "subtitle track 1 (subrip, fra): characters that are not UTF-8 were replaced: 1 line" in caplog.text


def test_overlapping_subtitles_are_shown_together(tmp_path: Path) -> None:
    path = with_lines(tmp_path / "a.mkv", [(100, 900, b"one"), (100, 300, b"two"), (500, 1000, b"three")])
    expected = [("one\ntwo", 0.1), ("one", 0.3), ("one\nthree", 0.5), ("three", 0.9)]
    assert subtitles_of(rewritten(path, tmp_path / "b.mp4").target) == expected
    assert subtitles_of(rewritten(path, tmp_path / "b.mkv").target) == [("one", 0.1), ("two", 0.1), ("three", 0.5)]


def chapters(*given: tuple[int, int, str]) -> list[Any]:
    unit = Fraction(1, 1000)
    return [{"id": 0, "start": a, "end": b, "time_base": unit, "metadata": {"title": title}} for a, b, title in given]


def chapters_of(path: Path) -> list[tuple[float, str]]:
    return [(float(c["start"] * c["time_base"]), c["metadata"]["title"]) for c in VideoSource(path).chapters]


@pytest.mark.parametrize("target", ["b.mp4", "b.mkv"])
def test_odd_chapters_are_put_in_order(tmp_path: Path, target: str, caplog: pytest.LogCaptureFixture) -> None:
    odd = chapters((800, 0, "c"), (-50, 9000, "a"), (400, 400, "b"), (400, 500, "twin"), (7000, 8000, "late"))
    source = VideoSource(write_video(tmp_path / "a.mkv", counting(40))).but(chapters=odd)
    assert chapters_of(rewritten(source, tmp_path / target).target) == [(0, "a"), (0.4, "b"), (0.8, "c")]
    assert "'twin' is dropped" in caplog.text
    assert "'late' is dropped" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("target", ["b.mp4", "b.mkv", "b.webm"])
@pytest.mark.long_except("b.mp4")
def test_a_cut_has_its_sound_subtitles_and_chapters(tmp_path: Path, target: str) -> None:
    path = joined(tmp_path / "a.ts", {}, {"first": 3}, {})
    source = VideoSource(path).but(
        chapters=chapters((0, 1000, "a"), (1000, 3500, "b"), (3500, 5000, "c"), (5000, 6000, "d"))
    )
    plan = rewritten(source.cut(60, 110), tmp_path / target)
    assert assert_in_step(plan.target, 1) == pytest.approx([0.8], abs=0.025)
    assert [title for _, title in chapters_of(plan.target)] == ["b", "c"]
    with av.open(str(plan.target)) as film:
        assert film.duration / 1e6 == pytest.approx(2, abs=0.06)
    lines = VideoSource(
        with_lines(tmp_path / "a.mkv", [(0, 100, b"a"), (300, 500, b"b"), (600, 700, b"c"), (900, 950, b"d")])
    )
    plan = rewritten(lines.cut(10, 20), tmp_path / target)
    assert subtitles_of(plan.target) == [("b", 0), ("c", 0.2)]
    assert numbers(VideoSource(plan.target).read()) == list(range(10, 20))


@pytest.mark.parametrize(
    ("broken", "tracks", "note"),
    [(["_copied"], ["flac", "subrip"], "audio track 1 (aac, fra) is converted to flac, because"),
     (["_copied", "_converted"], ["subrip"], "audio track 1 (aac, fra) is dropped, because"),
     ([], ["aac", "subrip"], "chapters and metadata are dropped, because")],
)  # fmt: skip
def test_what_cannot_be_written_costs_no_frame(
    tmp_path: Path, broken: list[str], tracks: list[str], note: str, monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:  # fmt: skip
    source = VideoSource(write_film(tmp_path / "a.mkv", counting(20), subtitles="subrip"))
    plan = plan_output(source.but(chapters=chapters((0, 100, "a"))), tmp_path / "b.mkv")
    write_segment(plan, source.read(), 0, tmp_path / "0")
    for name in broken:
        monkeypatch.setattr(Sound, name, lambda *_: (1 / 0 for _ in "x"))
    if not broken:
        monkeypatch.setattr(joining, "_chapters", lambda source, notes: [1 / 0 for _ in source.chapters])
    join(plan, [tmp_path / "0"])
    result = VideoSource(plan.target)
    assert (numbers(result.read()), [track.codec for track in result.tracks]) == (list(range(20)), tracks)
    assert note in caplog.text
