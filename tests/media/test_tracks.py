"""Sound, subtitles, chapters, covers and metadata of restored videos."""

import logging
from fractions import Fraction
from pathlib import Path

import av
import cv2
import numpy as np
import pytest
from films import delay, flashing, rewritten, subtitles_of, write_film
from videos import counting

from vsr.media.describe import describe
from vsr.media.source import VideoSource


def complete(out, stream) -> None:
    out.metadata.update({"title": "A film", "artist": "Somebody"})
    names = [{"id": number, "start": 400 * number, "end": 400 * number + 400, "time_base": Fraction(1, 1000),
              "metadata": {"title": name}} for number, name in enumerate(("begin", "end"))]  # fmt: skip
    out.set_chapters(names)


@pytest.mark.parametrize(
    ("source", "sound", "subtitles", "target", "expected", "changed"),
    [("a.mkv", "pcm_s16le", "subrip", "b.mp4", {"h264", "aac", "mov_text"}, 2),
     ("a.mkv", "ac3", "ass", "b.mkv", {"h264", "ac3", "ass"}, 0),
     ("a.mp4", "aac", "mov_text", "b.mkv", {"h264", "aac", "subrip"}, 1),
     ("a.mp4", "aac", "mov_text", "b.mov", {"h264", "aac", "mov_text"}, 0),
     ("a.mkv", "pcm_s16le", "subrip", "b.webm", {"vp9", "opus", "webvtt"}, 2)],
)  # fmt: skip
def test_tracks_are_copied_or_converted_to_what_the_container_holds(
    tmp_path: Path, source: str, sound: str, subtitles: str, target: str, expected: set[str], changed: int
) -> None:
    path = write_film(tmp_path / source, flashing(25, 15), sound=sound, subtitles=subtitles, beep=0.6, prepare=complete)
    plan = rewritten(path, tmp_path / target)
    assert len([note for note in plan.notes if "is converted to" in note]) == len(plan.notes) == changed
    result = VideoSource(plan.target)
    assert {result.codec, *(track.codec for track in result.tracks)} == expected
    assert [track.metadata.get("language") for track in result.tracks if track.kind == "audio"] == ["fra"]
    assert subtitles_of(plan.target) == [("one", 0.1), ("two", 0.5)]
    assert [chapter["metadata"]["title"] for chapter in result.chapters] == ["begin", "end"]
    assert {key.lower(): value for key, value in result.metadata.items()}.items() >= {
        ("title", "A film"),
        ("artist", "Somebody"),
    }
    assert abs(delay(plan.target)) < 0.002


@pytest.mark.parametrize("target", ["b.mp4", "b.mkv"])
@pytest.mark.parametrize(
    ("name", "film"),
    [("a.mkv", {"first": 12, "sound": "pcm_s16le"}), ("a.mp4", {"sound_start": 0.4}), ("a.ts", {"sound": "mp2"})],
)
@pytest.mark.long_except("a.mkv*b.mp4", "a.mp4*b.mkv", "a.ts*b.mp4")
def test_sound_that_begins_before_or_after_the_picture_stays_in_time(
    tmp_path: Path, name: str, film: dict, target: str
) -> None:
    path = write_film(tmp_path / name, flashing(25, 15), beep=(15 + film.get("first", 0)) / 25, **film)
    assert abs(delay(path)) < 0.002
    assert abs(delay(rewritten(path, tmp_path / target).target)) < 0.002


@pytest.mark.parametrize("target", ["b.mp4", "b.mkv"])
def test_parts_cut_by_an_edit_list_stay_cut_and_in_sync(tmp_path: Path, target: str) -> None:
    whole, path = write_film(tmp_path / "whole.mp4", flashing(50, 30), beep=1.2), tmp_path / "a.mp4"
    with av.open(str(whole)) as old, av.open(str(path), "w", options={"avoid_negative_ts": "disabled"}) as new:
        streams = [new.add_stream_from_template(stream, opaque=True) for stream in old.streams]
        for packet in old.demux():
            if packet.size:  # the first 0.6 s are in the file, before time 0
                shift = round(0.6 / packet.time_base)
                packet.pts, packet.dts, packet.stream = (
                    packet.pts - shift,
                    packet.dts - shift,
                    streams[packet.stream.index],
                )
                new.mux(packet)
    plan = rewritten(path, tmp_path / target)
    assert abs(delay(plan.target)) < 0.002
    with av.open(str(plan.target)) as film:
        assert next(frame.time for frame in film.decode(video=0)) < 0.03


def test_a_gap_and_damage_in_the_sound_neither_stop_nor_shift_it(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    whole, path = write_film(tmp_path / "whole.mkv", flashing(50, 40), beep=1.6, sound="ac3"), tmp_path / "a.mkv"
    with av.open(str(whole)) as old, av.open(str(path), "w") as new:
        streams = [new.add_stream_from_template(stream, opaque=True) for stream in old.streams]
        for packet in old.demux():
            time = (packet.pts or 0) * packet.time_base
            if packet.size and not (packet.stream.type == "audio" and 0.5 < time < 1):
                if packet.stream.type == "audio" and 0.2 < time < 0.3:
                    packet.update(bytes(packet.size))
                packet.stream = streams[packet.stream.index]
                new.mux(packet)
    with caplog.at_level(logging.WARNING, "vsr"):
        plan = rewritten(path, tmp_path / "b.webm")
    assert "audio track 1 (ac3): dropped 0.10 s that is damaged, first at 0.2 s" in caplog.text
    assert abs(delay(plan.target)) < 0.002


def test_covers_and_attachments_are_kept_or_named(tmp_path: Path) -> None:
    def prepare(out, stream) -> None:
        picture = cv2.imencode(".jpg", np.full((32, 32, 3), 90, np.uint8))[1].tobytes()
        out.add_attachment("cover.jpg", "image/jpeg", picture)
        out.add_attachment("font.ttf", "font/ttf", b"letters")

    path = write_film(tmp_path / "a.mkv", counting(4), prepare=prepare)
    assert rewritten(path, tmp_path / "b.mkv").notes == ()
    assert [track.kind for track in VideoSource(tmp_path / "b.mkv").tracks] == ["audio", "cover", "attachment"]
    notes = rewritten(path, tmp_path / "b.mp4").notes
    assert notes == ("attachment track 3 (font.ttf) is dropped: mp4 files do not support attachments; .mkv does",)
    assert [track.kind for track in VideoSource(tmp_path / "b.mp4").tracks] == ["audio", "cover"]


def test_metadata_that_the_container_cannot_hold_is_named(tmp_path: Path) -> None:
    path = write_film(
        tmp_path / "a.mkv", counting(4), prepare=lambda out, _: out.metadata.update({"Camera": "7", "title": "x"})
    )
    notes = rewritten(path, tmp_path / "b.mp4").notes
    assert notes == ("metadata is dropped, which mp4 files do not support: CAMERA",)


def test_a_timecode_is_kept(tmp_path: Path) -> None:
    def prepare(out, stream) -> None:
        stream.metadata["timecode"] = "01:02:03:04"

    path = write_film(tmp_path / "a.mov", counting(4), prepare=prepare)
    assert [track.kind for track in VideoSource(path).tracks] == ["audio", "data"]
    assert rewritten(path, tmp_path / "b.mp4").notes == ()
    assert VideoSource(tmp_path / "b.mp4").track_metadata["timecode"] == "01:02:03:04"


def test_a_language_that_quicktime_has_no_code_for_is_named(tmp_path: Path) -> None:
    def prepare(out, stream) -> None:
        out.streams.audio[0].metadata["language"] = "deu"
        out.streams.subtitles[0].metadata["language"] = "cym"

    path = write_film(tmp_path / "a.mkv", counting(4), subtitles="subrip", prepare=prepare)
    notes = rewritten(path, tmp_path / "b.mov").notes
    assert notes[1:] == ("the language of subtitle track 2 (subrip, cym) is dropped: mov files have no code for it",)
    assert VideoSource(tmp_path / "b.mov").tracks[0].metadata["language"] == "ger"


def test_a_file_is_described_with_its_streams(tmp_path: Path) -> None:
    path = write_film(tmp_path / "a.mkv", counting(25), subtitles="subrip", prepare=complete)
    lines = describe(path).splitlines()
    assert lines[0] == "a.mkv: matroska, 1.021 s from 0.000 s"  # with the sound's lead-in
    assert lines[1].startswith("  video track 0 (h264): 64x48, yuv420p, pixels 1, 25 fps")
    assert lines[2:4] == ["  audio track 1 (aac, fra): 48000 Hz, stereo", "  subtitle track 2 (subrip)"]
    assert not any("frames:" in line for line in lines)  # upright and progressive
    assert lines[-2:] == ["  chapter 0.400 to 0.800 s: end", "  metadata: ARTIST=Somebody, title=A film"]


@pytest.mark.parametrize("target", ["b.mp4", "b.mkv"])
def test_metadata_in_a_code_page_is_kept_with_replacement_characters(tmp_path: Path, target: str) -> None:
    def prepare(out, stream) -> None:
        out.container_options["write_crc32"] = "0"
        for metadata in (out.metadata, stream.metadata, out.streams.audio[0].metadata):
            metadata["title"] = "cafQ"
        out.set_chapters([{"id": 1, "start": 0, "end": 1, "time_base": Fraction(1), "metadata": {"title": "cafQ"}}])

    path = write_film(tmp_path / "a.mkv", counting(4), prepare=prepare)
    path.write_bytes(path.read_bytes().replace(b"cafQ", "café".encode("cp1252")))
    assert describe(path).count("caf\ufffd") == 4
    result = VideoSource(rewritten(path, tmp_path / target).target)
    assert result.metadata["title"] == result.chapters[0]["metadata"]["title"] == "caf\ufffd"
