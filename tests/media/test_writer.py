"""Restored videos: plans, segments, joining, colours and sizes."""

import ctypes
import errno
import itertools
import os
import platform
import sys
from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pytest
from videos import card, corners, counting, numbers, write_video

from vsr.media.colour import Colour, HdrLight
from vsr.media.encoding.plan import draft_plan
from vsr.media.encoding.writer import Plan, join, kept_priority, plan_output, write_segment
from vsr.media.source import VideoSource


def enlarged(pictures, scale: int = 2) -> Iterator[np.ndarray]:
    return (picture.repeat(scale, 0).repeat(scale, 1) for picture in pictures)


def rewritten(source: VideoSource, target: Path, scale: int = 1, **options: Any) -> Plan:
    plan = plan_output(source, target, scale=scale, **options)
    part = target.with_suffix(".part")
    write_segment(plan, enlarged(source.read(), scale), 0, part)
    join(plan, [part])
    return plan


@pytest.mark.parametrize("target", ["b.mp4", "b.mkv"])
def test_segments_are_joined_with_the_times_of_the_source(tmp_path: Path, target: str) -> None:
    times = [0, 1, 2, 7, 8, 20, 21, 22, 23, 30, 31]
    source = VideoSource(write_video(tmp_path / "a.mkv", counting(11), times=times))
    plan, segments = plan_output(source, tmp_path / target, scale=2), []
    for first in (0, 5, 10):  # the last one has a single frame
        stop = min(first + 5, 11)
        segments.append(tmp_path / f"{first}.part")
        assert write_segment(plan, enlarged(source.read(first, stop)), first, segments[-1]) == stop - first
        part = VideoSource(segments[-1])
        assert numbers(part.read()) == list(range(first, stop))
        assert part.times[0] == 0
    assert not plan.target.exists()
    join(plan, segments)
    result = VideoSource(plan.target)
    assert (result.width, result.height) == (128, 96)
    assert [time * result.time_base * 25 for time in result.times] == times
    assert numbers(result.read()) == list(range(11))


def test_missing_frames_and_foreign_segments_leave_the_target_as_it_was(tmp_path: Path) -> None:
    source = VideoSource(write_video(tmp_path / "a.mp4", counting(6)))
    plan, other = (plan_output(source, tmp_path / "b.mp4", scale=scale) for scale in (1, 2))
    assert plan.identity != other.identity
    plan.target.write_text("old")
    write_segment(plan, source.read(0, 3), 0, tmp_path / "0")
    write_segment(plan, source.read(3, 5), 3, tmp_path / "3")
    write_segment(other, enlarged(source.read(3)), 3, tmp_path / "other")
    with pytest.raises(ValueError, match=r"b\.mp4: expected segments with 6 frames, got 5"):
        join(plan, [tmp_path / "0", tmp_path / "3"])
    with pytest.raises(ValueError, match=r"other: expected a segment like the first one, got other settings"):
        join(plan, [tmp_path / "0", tmp_path / "other"])
    assert plan.target.read_text() == "old"
    with pytest.raises(ValueError, match=r"expected frames .* \(48, 64, 3\), got \(96, 128, 3\)"):
        write_segment(plan, enlarged(source.read()), 0, tmp_path / "4")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["0", "3", "a.mp4", "b.mp4", "other"]


def test_a_full_disk_is_named_before_joining(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = VideoSource(write_video(tmp_path / "a.mp4", counting(3)))
    plan = plan_output(source, tmp_path / "b.mp4")
    monkeypatch.setattr("shutil.disk_usage", lambda path: type("Usage", (), {"free": 100})())
    write_segment(plan, source.read(), 0, tmp_path / "0")
    with pytest.raises(OSError, match=r"b\.mp4: no space left on the disk: need .* or more, free") as caught:
        join(plan, [tmp_path / "0"])
    assert caught.value.errno == errno.ENOSPC


COLOURS = np.array(list(itertools.product((0, 128, 255), repeat=3))[1:26:2], np.uint8)  # 13 of them


def patches() -> np.ndarray:
    return np.resize(COLOURS, (4, 4, 3)).repeat(24, 0).repeat(24, 1)


@pytest.mark.parametrize(
    ("target", "scale", "options", "matrix"),
    [("b.mp4", 1, {}, 6), ("b.mp4", 14, {"crf": 20}, 1), ("b.mp4", 1, {"codec": "hevc"}, 6),
     ("b.mkv", 1, {"codec": "av1"}, 6), ("b.webm", 1, {}, 6), ("b.mov", 1, {"codec": "prores"}, 6),
     ("b.mp4", 1, {"pix_fmt": "yuv444p10le"}, 6)],
)  # fmt: skip
def test_colours_survive_sd_enlarged_to_hd_included(
    tmp_path: Path, target: str, scale: int, options: dict[str, Any], matrix: int
) -> None:
    source = VideoSource(write_video(tmp_path / "a.mkv", [patches()], codec="ffv1", pix_fmt="bgr0"))
    result = VideoSource(rewritten(source, tmp_path / target, scale, **options).target)
    assert result.colour == Colour(matrix, range=1, transfer=1, primaries=6)
    picture = next(result.read())
    picture = picture[12 * scale :: 24 * scale, 12 * scale :: 24 * scale] / (257 if picture.dtype == np.uint16 else 1)
    np.testing.assert_allclose(picture, patches()[12::24, 12::24], atol=2)


@pytest.mark.parametrize(("target", "codec"), [("b.mkv", None), ("b.mp4", None), ("b.mp4", "hevc"), ("b.webm", None)])
def test_lossless_video_keeps_each_value(tmp_path: Path, target: str, codec: str | None) -> None:
    noise = np.random.default_rng(0).integers(0, 256, (48, 64, 3), np.uint8)
    source = VideoSource(write_video(tmp_path / "a.mkv", [noise], codec="ffv1", pix_fmt="bgr0"))
    result = VideoSource(rewritten(source, tmp_path / target, lossless=True, codec=codec).target)
    np.testing.assert_array_equal(next(result.read()), noise)


@pytest.mark.parametrize(("target", "mark"), [("b.mp4", b"clap"), ("b.mkv", bytes.fromhex("54dd8101"))])
def test_odd_sizes_are_padded_and_marked_for_cropping(tmp_path: Path, target: str, mark: bytes) -> None:
    source = VideoSource(write_video(tmp_path / "a.mkv", counting(3, 47, 63), codec="ffv1", pix_fmt="bgr0"))
    plan = rewritten(source, tmp_path / target)
    result = VideoSource(plan.target)
    assert (plan.width, plan.height, result.width, result.height) == (63, 47, 64, 48)
    assert mark in plan.target.read_bytes()
    assert numbers(result.read()) == [0, 1, 2]


def test_turned_and_anamorphic_videos_are_upright_with_their_shape(tmp_path: Path) -> None:
    def prepare(stream) -> None:
        stream.set_display_rotation(-90)
        stream.codec_context.sample_aspect_ratio = Fraction(16, 15)

    source = VideoSource(write_video(tmp_path / "a.mp4", [card()] * 2, prepare=prepare))
    result = VideoSource(rewritten(source, tmp_path / "b.mp4").target)
    assert (result.width, result.height, result.rotation, result.pixel_aspect) == (48, 64, 0, Fraction(15, 16))
    assert corners(next(result.read())[..., ::-1]) == "BRWG"


@pytest.mark.parametrize(
    ("target", "codec"),
    [("b.mkv", "ffv1"), ("b.mkv", "h264"), ("b.mkv", "prores"), ("b.mkv", "av1"), ("b.webm", "vp9"), ("b.mp4", "vp9"),
     ("b.mp4", "av1"), ("b.mov", "prores")],
)  # fmt: skip
@pytest.mark.parametrize("title", [{}, {"title": "Wide..."}])
@pytest.mark.long_except("title0-*", "title1-b.mkv-ffv1", "title1-b.webm-*")
def test_every_container_keeps_the_shape_of_the_pixels(tmp_path: Path, target: str, codec: str, title: dict) -> None:
    def prepare(stream) -> None:
        stream.codec_context.sample_aspect_ratio = Fraction(32, 27)

    source = VideoSource(write_video(tmp_path / "a.mp4", counting(2, 64, 108), prepare=prepare))
    result = VideoSource(rewritten(source.but(track_metadata=title), tmp_path / target, codec=codec).target)
    assert (
        result.width,
        result.pixel_aspect,
        numbers(np.uint8(p >> result.bits // 10 * 8) for p in result.read()),
    ) == (108, Fraction(32, 27), [0, 1])
    if target in ("b.mkv", "b.webm"):
        assert result.track_metadata.get("title") == title.get("title")
    assert plan_output(source, tmp_path / target, pixel_aspect=Fraction(1)).source.pixel_aspect == 1


@pytest.mark.parametrize(
    ("size", "rate", "codec", "used"),
    [((4096, 2304), 50, None, "h264"), ((5120, 2880), 25, None, "hevc"), ((3840, 2160), 100, None, "hevc"),
     ((8800, 64), 25, None, "hevc"), ((5120, 2880), 25, "h264", "h264")],
)  # fmt: skip
def test_a_result_beyond_level_5_2_is_hevc_unless_h264_is_asked_for(tmp_path, size, rate, codec, used):
    source = VideoSource(write_video(tmp_path / "a.mp4", counting(2), rate=rate))
    plan = draft_plan(source, tmp_path / "b.mp4", size, codec=codec, crf=None, pix_fmt=None, lossless=False)
    assert plan.encoding.codec == used
    assert any("beyond H.264 level 5.2" in note for note in plan.notes) == (codec == "h264")


def hdr_video(path: Path, transfer: int) -> Path:
    def prepare(stream) -> None:
        context = stream.codec_context
        context.colorspace, context.color_range, context.color_trc, context.color_primaries = 9, 1, transfer, 9

    light = "master-display=G(13250,34500)B(7500,3000)R(34000,16000)WP(15635,16450)L(10000000,50):max-cll=1000,400"
    options = {"x265-params": f"log-level=none:crf=5:{light if transfer == 16 else ''}"}
    return write_video(path, [patches()] * 3, codec="libx265", pix_fmt="yuv420p10le", options=options, prepare=prepare)


@pytest.mark.parametrize(("transfer", "name"), [(16, "PQ"), (18, "HLG")])
@pytest.mark.parametrize("codec", [None, "av1"])
def test_hdr_is_kept_with_its_tags_on_demand(tmp_path: Path, transfer: int, name: str, codec: str | None) -> None:
    source = VideoSource(hdr_video(tmp_path / "a.mkv", transfer), hdr="keep")
    plan = rewritten(source, tmp_path / "b.mp4", codec=codec)
    result = VideoSource(plan.target, hdr="keep")
    assert (result.hdr, result.bits, plan.notes) == (name, 10, ())
    assert result.colour == Colour(9, range=1, transfer=transfer, primaries=9)
    if transfer == 16:
        assert isinstance(result.light, HdrLight)
        np.testing.assert_allclose(
            result.light.display[:9], [0.68, 0.32, 0.265, 0.69, 0.15, 0.06, 0.3127, 0.329, 0.005], atol=1e-4
        )
        assert (round(result.light.display[9]), result.light.levels) == (1000, (1000, 400))
    np.testing.assert_allclose(next(result.read())[12::24, 12::24], next(source.read())[12::24, 12::24], atol=2 * 257)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="other systems have no such priorities")
def test_an_encoder_leaves_the_priority_of_all_threads_alone(tmp_path: Path) -> None:
    before, parameter = os.sched_getscheduler(0), os.sched_getparam(0)
    with kept_priority():
        if os.geteuid() == 0:  # as SVT-AV1 does
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(99))
    assert (os.sched_getscheduler(0), os.sched_getparam(0)) == (before, parameter)
    rewritten(VideoSource(write_video(tmp_path / "a.mkv", counting(3))), tmp_path / "b.mp4", codec="av1")
    assert {os.sched_getscheduler(int(thread)) for thread in os.listdir("/proc/self/task")} == {before}


def test_hdr_becomes_bt709_otherwise(tmp_path: Path) -> None:
    source = VideoSource(hdr_video(tmp_path / "a.mkv", 16))
    plan = plan_output(source, tmp_path / "b.mp4")
    assert (source.hdr, plan.colour, plan.encoding.codec) == (None, Colour(6, 1, 1, 1), "h264")
    assert plan.notes == ("HDR (PQ) is converted to BT.709",)


@pytest.mark.parametrize(
    ("target", "options", "message"),
    [("b.avi", {}, r"b\.avi: expected a video file that ends in \.mp4, .*, got '\.avi'"),
     ("b.mp4", {"codec": "x264"}, "codec: expected one of h264, hevc, av1, vp9, prores, ffv1, got 'x264'"),
     ("b.webm", {"codec": "h264"}, r"codec: expected one of av1, vp9 for webm files, got 'h264'"),
     ("b.mp4", {"crf": 60}, r"crf: expected 0 \(the best\) to 51 for h264, got 60"),
     ("b.mov", {"codec": "prores", "crf": 1}, "crf: expected none for prores"),
     ("b.mp4", {"lossless": True, "crf": 1}, "crf: expected none for lossless video, got 1"),
     ("b.mp4", {"codec": "av1", "lossless": True}, "lossless: expected one of the codecs h264, hevc, vp9, ffv1"),
     ("b.mp4", {"pix_fmt": "rgb24"}, "pix_fmt: expected one of yuv420p, .* for h264, got 'rgb24'"),
     ("a.mp4", {}, r"a\.mp4: expected another file than the input"),
     ("b.mp4", {"size": (20000, 64), "codec": "h264"}, r"b\.mp4: libx264 or the mp4 file rejects frames of 20000x64")],
)  # fmt: skip
def test_what_does_not_fit_is_refused_before_the_first_frame(
    tmp_path: Path, target: str, options: dict[str, Any], message: str
) -> None:
    source = VideoSource(write_video(tmp_path / "a.mp4", counting(2)))
    with pytest.raises(ValueError, match=message):
        plan_output(source, tmp_path / target, **options)
    assert [path.name for path in tmp_path.iterdir()] == ["a.mp4"]


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc's M_PERTURB")
def test_the_same_frames_give_the_same_file_whatever_was_in_memory(tmp_path: Path) -> None:
    noise = cv2.blur(np.random.default_rng(0).integers(0, 256, (202, 360, 3), np.uint8), (5, 5))
    source = VideoSource(write_video(tmp_path / "a.mkv", [noise[:, i : i + 330].copy() for i in range(12)]))
    files, mallopt = set(), ctypes.CDLL(None).mallopt
    try:
        for byte in (1, 112, 186):
            mallopt(-6, byte)  # M_PERTURB: fill new memory
            files.add(rewritten(source, tmp_path / "b.mp4").target.read_bytes())
    finally:
        mallopt(-6, 0)
    assert len(files) == 1
