"""Files that end within a frame, or in zeros."""

import av
import numpy as np
import pytest
from PIL import Image
from videos import write_video

from vsr.media.photo_files import read_photo
from vsr.media.reader import count_frames, read_pictures
from vsr.media.source import VideoSource

FRAMES = 12
H264 = {"options": {"bf": "0", "crf": "10"}}
RECORDINGS = {
    "h264.ts": H264,
    "hevc.ts": {"codec": "libx265", "options": {"x265-params": "bframes=0:log-level=none:pools=none:crf=10"}},
    "mpeg2.ts": {"codec": "mpeg2video"},
    "mpeg2.mpg": {"codec": "mpeg2video"},
    "bare.h264": H264,
    "live.mkv": {**H264, "container": {"live": "1"}},
    "fragments.mp4": {**H264, "container": {"movflags": "empty_moov+frag_keyframe+skip_trailer"}},
    "plain.y4m": {"codec": "rawvideo"},
}
SIZED = {
    "first.mp4": {**H264, "container": {"movflags": "faststart"}},
    "last.mp4": H264,
    "film.mkv": H264,
    "film.avi": {"codec": "mjpeg", "pix_fmt": "yuvj420p"},
    "film.wmv": {"codec": "wmv2"},
}


def noise(count=FRAMES):
    return list(np.random.default_rng(0).integers(40, 216, (count, 96, 96, 3), np.uint8))


def middle_of_last_frame(path):
    with av.open(str(path)) as file:
        size = [packet.size for packet in file.demux(video=0) if packet.size][-1]
    data = path.read_bytes()
    return len(data.rstrip(b"\xff") if path.suffix == ".mpg" else data) - size // 2


@pytest.mark.parametrize("zeros", [0, 20000])
@pytest.mark.parametrize("name", RECORDINGS)
@pytest.mark.long_cases("bare.h264-*", "hevc.ts-20000")
def test_a_recording_that_ends_within_a_frame_has_its_whole_frames(tmp_path, name, zeros):
    whole = write_video(tmp_path / name, noise(), **RECORDINGS[name])
    cut = tmp_path / f"cut_{name}"
    cut.write_bytes(whole.read_bytes()[: middle_of_last_frame(whole)] + bytes(zeros))
    expected = list(read_pictures(whole))
    assert (len(expected), count_frames(cut)) == (FRAMES, FRAMES - 1)
    np.testing.assert_array_equal(list(read_pictures(cut)), expected[:-1])
    assert len(list(VideoSource(cut).read())) == FRAMES - 1


@pytest.mark.parametrize("name", SIZED)
def test_a_video_whose_end_is_zeros_is_truncated(tmp_path, name):
    path = write_video(tmp_path / name, noise(), **SIZED[name])
    data = path.read_bytes()
    path.write_bytes(data[: len(data) // 2].ljust(len(data), b"\0"))
    for read in (count_frames, VideoSource):
        with pytest.raises(ValueError, match="copy it again"):
            read(path)


@pytest.mark.parametrize("name", SIZED | RECORDINGS)
def test_zeros_after_a_whole_video_are_padding(tmp_path, name):
    path = write_video(tmp_path / name, noise(), **(SIZED | RECORDINGS)[name])
    path.write_bytes(path.read_bytes() + bytes(4096))
    assert (count_frames(path), len(list(read_pictures(path)))) == (FRAMES, FRAMES)


def test_a_plain_video_may_end_in_black(tmp_path):
    frames = [*noise(2), np.zeros((96, 96, 3), np.uint8)]
    path = write_video(
        tmp_path / "a.mov", frames, codec="rawvideo", pix_fmt="rgb24", container={"movflags": "faststart"}
    )
    assert [int(picture.max()) for picture in read_pictures(path)] == [215, 215, 0]


@pytest.mark.parametrize(
    ("name", "how"),
    [("a.png", {}), ("a.jpg", {}), ("a.webp", {}), ("b.webp", {"lossless": True}), ("a.avif", {})],
)
def test_a_picture_whose_end_is_zeros_is_truncated_and_a_black_one_is_not(tmp_path, name, how):
    picture = noise(1)[0]
    picture[32:] = 0
    path = tmp_path / name
    Image.fromarray(picture).save(path, **how)
    data = path.read_bytes()
    for healthy in (data, data + bytes(512) * (name != "a.avif")):
        path.write_bytes(healthy)
        assert read_photo(path).pixels.shape == (96, 96, 3)
    path.write_bytes(data[: len(data) * 2 // 3].ljust(len(data), b"\0"))
    with pytest.raises(ValueError, match="ends too early"):
        read_photo(path)
