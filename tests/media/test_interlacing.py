"""DVDs, television and tapes: what is detected, and the frames and times that result."""

import functools
import logging
from fractions import Fraction
from pathlib import Path

import av.filter
import cv2
import numpy as np
import pytest
from films import rewritten
from videos import write_video

from vsr.data.files.video_cache import frames_of_video, read_cached, video_length
from vsr.media.encoding.writer import plan_output
from vsr.media.images import read_image
from vsr.media.reader import read_pictures
from vsr.media.source import VideoSource

NTSC, FILM = Fraction(30000, 1001), Fraction(24000, 1001)
DEMO = Path(__file__).parents[2] / "datasets/demo/bigbuckbunny.mp4"


def pan(count: int) -> list[np.ndarray]:
    """Return a pan over grey blotches."""
    noise = np.random.default_rng(0).integers(20, 236, (12, 60, 1), np.uint8).repeat(3, 2)
    picture = cv2.resize(noise, None, fx=8, fy=8, interpolation=cv2.INTER_CUBIC)
    return [picture[:64, 3 * number : 3 * number + 96].copy() for number in range(count)]


def pattern(name: str, count: int, size: str = "128x96") -> list[np.ndarray]:
    """Return frames of one of ffmpeg's test patterns."""
    graph = av.filter.Graph()
    graph.threads = 1
    steps = graph.add(name, f"size={size}"), graph.add("format", "yuv420p"), graph.add("buffersink")
    graph.link_nodes(*steps).configure()
    return [graph.pull().to_ndarray(format="rgb24", threads=1) for _ in range(count)]


def woven(fields: list[np.ndarray], order: str = "bff") -> list[np.ndarray]:
    first = (np.arange(len(fields[0])) % 2 == (order == "bff"))[:, None, None]
    return [np.where(first, one, other) for one, other in zip(fields[::2], fields[1::2], strict=False)]


def telecined(film: list[np.ndarray], order: str = "bff") -> list[np.ndarray]:
    return woven([frame for number, frame in enumerate(film) for _ in range(2 + number % 2)], order)


def dvd(path: Path, frames: list[np.ndarray], rate: Fraction | int = 25, *, marked: bool = True, **how) -> Path:
    """Write MPEG-2; marked: as interlaced, bottom field first."""
    options = {"qmin": "2", "qmax": "2", "bf": "2", **({"flags": "+ildct+ilme"} if marked else {})}
    return write_video(path, frames, codec="mpeg2video", rate=rate, options=options, **how)


def psnr(one, other) -> float:
    return float(10 * np.log10(255**2 / np.mean((np.float32(one) - other) ** 2)))


def moments(source: VideoSource, film: list[np.ndarray]) -> list[int]:
    """Return which frame of the film each frame shows; check that any part equals the same frames of the whole."""
    whole = list(source.read())
    assert len(whole) == source.frames == len(source.times)
    for first, stop in ((0, 1), (3, 9), (4, 8), (7, 8), (len(whole) - 3, len(whole))):
        np.testing.assert_array_equal(list(source.read(first, stop)), whole[first:stop])
    assert min(max(psnr(picture, frame) for frame in film) for picture in whole[1:-1]) > 30
    return [int(np.argmax([psnr(picture, frame) for frame in film])) for picture in whole]


@pytest.fixture(autouse=True)
def _log(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "vsr")


def test_film_that_is_only_marked_is_left_alone(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = dvd(tmp_path / "a.mpg", pan(20))
    pictures = list(VideoSource(path).read())
    assert "marked as interlaced, but the frames show no combing" in caplog.text
    np.testing.assert_array_equal(pictures, list(VideoSource(path, deinterlace="off").read()))
    assert psnr(pictures, pan(20)) > psnr(list(VideoSource(path, deinterlace="frames").read()), pan(20))


@pytest.mark.parametrize(("order", "marked"), [("bff", True), ("tff", True), ("tff", False)])
@pytest.mark.parametrize("count", [20, 34])
@pytest.mark.long_except("20-bff-True", "34-tff-False")
def test_pulldown_is_undone(
    tmp_path: Path, order: str, marked: bool, count: int, caplog: pytest.LogCaptureFixture
) -> None:
    source = VideoSource(dvd(tmp_path / "a.mpg", telecined(pan(count), order), NTSC, marked=marked))
    assert moments(source, pan(count)) == list(range(count))
    assert "found film with 3:2 pulldown" in caplog.text
    result = VideoSource(rewritten(source, tmp_path / "b.mp4").target)
    assert (result.frames, result.rate) == (count, FILM)


def test_film_whose_fields_are_shifted_is_matched(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    source = VideoSource(dvd(tmp_path / "a.mpg", woven([frame for frame in pan(21) for _ in range(2)][1:])))
    assert set(np.diff(moments(source, pan(21))[1:-1])) == {1}
    assert (source.frames, source.rate) == (20, 25)
    assert "found film with shifted fields" in caplog.text


def test_frames_of_film_between_telecined_ones_are_kept(tmp_path: Path) -> None:
    film = pan(44)
    times = [*range(0, 60, 2), *(60 + 5 * (number // 2) + 3 * (number % 2) for number in range(20))]  # in fields
    frames = telecined(film[:24]) + film[24:]
    source = VideoSource(write_video(tmp_path / "a.mp4", frames, rate=2 * NTSC, times=times), deinterlace="film")
    assert moments(source, film) == list(range(44))
    np.testing.assert_allclose(np.diff(source.times) * float(source.time_base), float(1 / FILM), atol=1e-4)


@pytest.mark.parametrize("count", [24, 25])
def test_film_that_is_marked_for_pulldown_gets_even_times(tmp_path: Path, count: int) -> None:
    times = [5 * (number // 2) + 3 * (number % 2) for number in range(count)]
    source = VideoSource(write_video(tmp_path / "a.mkv", pan(count), rate=2 * NTSC, times=times))
    assert (source.frames, source.rate) == (count, FILM)


@pytest.mark.parametrize(("order", "marked"), [("bff", True), ("tff", True), ("tff", False), ("bff", False)])
def test_interlaced_video_keeps_half_or_all_of_its_moments(
    tmp_path: Path, order: str, marked: bool, caplog: pytest.LogCaptureFixture
) -> None:
    path = dvd(tmp_path / "a.mpg", woven(pan(30), order), marked=marked)
    frames, fields = VideoSource(path), VideoSource(path, deinterlace="fields")
    assert (moments(frames, pan(30)), frames.rate) == (list(range(0, 30, 2)), 25)
    assert (moments(fields, pan(30)), fields.rate) == (list(range(30)), 50)
    assert f"found interlacing, {'top' if order == 'tff' else 'bottom'} field first" in caplog.text
    assert ("not marked" in caplog.text) is not marked
    assert (fields.end - fields.times[0]) * fields.time_base == Fraction(15, 25)
    assert (
        len(
            {
                plan_output(source, tmp_path / "b.mp4").identity
                for source in (frames, VideoSource(path, deinterlace="off"))
            }
        )
        == 2
    )


@pytest.mark.parametrize("kind", ["pan", "noise", "stripes", "rising", "doubled", "testsrc2"])
def test_progressive_video_is_never_touched(tmp_path: Path, kind: str) -> None:
    random = np.random.default_rng(0)
    tall = random.integers(0, 256, (64, 96, 3), np.uint8)
    frames = {
        "pan": pan(20),
        "noise": list(random.integers(0, 256, (20, 64, 96, 3), np.uint8)),
        "stripes": [frame * (np.arange(64, dtype=np.uint8) % 2)[:, None, None] for frame in pan(20)],
        "rising": [np.roll(tall, number, 0) for number in range(20)],
        "doubled": [np.roll(tall[::2], number, 0).repeat(2, 0) for number in range(20)],
        "testsrc2": pattern("testsrc2", 20),
    }[kind]
    path = write_video(tmp_path / "a.mp4", frames)
    source = VideoSource(path)
    assert source.treatment is None
    np.testing.assert_array_equal(np.array(list(source.read()))[..., ::-1], list(read_pictures(path)))


@pytest.mark.parametrize("mode", ["auto", "off", "frames", "fields", "film"])
@pytest.mark.parametrize("count", [1, 2])
def test_the_shortest_videos_work_in_every_mode(tmp_path: Path, mode: str, count: int) -> None:
    source = VideoSource(dvd(tmp_path / "a.mkv", woven(pan(2 * count)), NTSC), deinterlace=mode)
    assert len(list(source.read())) == source.frames == count * (2 if mode == "fields" else 1)


def test_an_unknown_mode_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="deinterlace: expected one of auto, off, frames, fields, film, got 'on'"):
        VideoSource(tmp_path / "a.mp4", deinterlace="on")


@pytest.mark.parametrize(("across", "down"), [(0, 1), (0, 4), (1, 0)])
def test_a_slow_pan_over_fine_detail_is_no_combing(tmp_path: Path, across: int, down: int) -> None:
    photo = next(read_pictures(DEMO))[200:]
    views = (photo[down * number :, across * number :][:288, :512] for number in range(24))
    film = [cv2.resize(view, (128, 72), interpolation=cv2.INTER_AREA) for view in views]
    assert "show no combing" in VideoSource(dvd(tmp_path / "a.mpg", film)).treatment.note


@pytest.mark.slow
@pytest.mark.long
def test_copies_of_the_demo_clip_come_back(tmp_path: Path) -> None:
    film = [cv2.resize(frame, (360, 240), interpolation=cv2.INTER_AREA) for frame in VideoSource(DEMO).read()]
    plain = psnr(list(VideoSource(dvd(tmp_path / "a.mpg", film, FILM, marked=False)).read()), film)
    for frames, rate in ((telecined(film), NTSC), (film, 25)):
        source = VideoSource(dvd(tmp_path / "b.mpg", frames, rate))
        assert source.frames == len(film)
        assert psnr(list(source.read()), film) > plain - 1
    unmarked = write_video(tmp_path / "c.mp4", woven(film), options={"crf": "23", "preset": "veryfast"})
    assert "found interlacing, bottom field first, not marked" in VideoSource(unmarked).treatment.note
    path = dvd(tmp_path / "c.mpg", woven(film))
    assert "found interlacing" in VideoSource(path).treatment.note
    assert len(list(VideoSource(path, deinterlace="fields").read())) == len(film)


@pytest.mark.parametrize(("mode", "count"), [(None, 25), ("auto", 20), ("off", 25), ("fields", 50), ("film", 20)])
def test_data_sets_have_the_same_choice(
    tmp_path: Path, mode: str | None, count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    path = dvd(tmp_path / "a.mpg", telecined([frame // np.uint8([1, 2, 3]) for frame in pan(20)]), NTSC)
    usual, _ = frames_of_video(path)
    assert video_length(path, deinterlace=mode) == count
    folder, names = frames_of_video(path, 6, 11, deinterlace=mode)
    assert (folder == usual) is (mode is None)
    expected = list(VideoSource(path, deinterlace=mode or "frames").read(6, 12))
    (folder / names[0]).unlink()
    found = [read_cached(functools.partial(read_image, folder / name), folder / name) for name in names]
    np.testing.assert_array_equal(found, expected)
    assert len(frames_of_video(path, deinterlace=mode)[1]) == count
