"""Names of inputs and outputs, and the segments of a clip."""

import os
from pathlib import Path

import pytest
from doubling import Doubled, DoubledClip, frames_of, photo
from file_jobs import restore_files
from hypothesis import example, given
from hypothesis import strategies as st
from PIL import Image
from videos import counting, numbers, write_video

from vsr.interfaces import spec_of
from vsr.jobs.inputs import Found, Inputs
from vsr.jobs.names import NumberedNames, folded, lengthened
from vsr.jobs.photos.files import result_names
from vsr.jobs.videos.segments import SEGMENT, segments_of
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.photo_files import FORMATS

STEMS = st.sampled_from(
    ["a", "A", "a_2", "a.png", "a.avi", "\u00e9", "e\u0301", "5%d", "\u96ea" * 83, "\u96ea" * 83 + "b"]
)


def find_inputs(network, names):
    return Inputs(names).find(spec_of(network))


def has_videos(names):
    return Inputs(names).has_videos()


def files(*suffixes):
    names = st.tuples(st.sampled_from(["", "b/", "B/"]), STEMS, st.sampled_from(suffixes)).map("".join)
    return st.lists(names, min_size=2, max_size=12, unique=True)


def check_names(names, count, suffixes):
    assert len({folded(name) for name in names}) == count
    assert all(len(os.fsencode(Path(name).name)) <= 255 and Path(name).suffix.lower() in suffixes for name in names)


@given(files(".png", ".PNG", ".jpg", ".jp2"), st.sampled_from(["", ".png"]))
@example(["a.png", "A.png", "a.jp2", "a.png.png", "a.png_2.png"], "")
@pytest.mark.posix
def test_each_photo_gets_a_name_of_its_own_on_any_file_system(names, suffix):
    found = result_names([(Path("in", name),) for name in names], Path("out"), suffix, "in")[1]
    check_names([name for (name,) in found], len(names), FORMATS)
    assert [Path(name).parent for (name,) in found] == [Path(name).parent for name in names]


@given(files(".mp4", ".MP4", ".avi", ".mpeg"))
@example(["a.avi", "a.avi.mp4"])
@pytest.mark.posix
def test_each_video_gets_a_name_of_its_own_on_any_file_system(names):
    found = Found(Path("in"), named=False, videos=[Path("in", name) for name in names])
    check_names([found.result(video, Path("out")).as_posix() for video in found.videos], len(names), CONTAINERS)


@given(st.text("ab \u96ea", min_size=1, max_size=250))
def test_a_name_is_only_cut_if_it_does_not_fit(stem):
    name = lengthened(Path(f"{stem}.png"), "_restored.png").name
    assert len(name.encode()) <= 255
    assert name.endswith("_restored.png")
    assert (name == f"{stem}_restored.png") == (len(stem.encode()) <= 242)


@given(st.integers(0, 10 * SEGMENT))
def test_segments_hold_each_frame_once_and_in_order(frames):
    segments = segments_of(frames)
    assert [number for segment in segments for number in segment] == list(range(frames))
    assert all(0 < len(segment) <= SEGMENT for segment in segments)
    assert all(len(segment) == SEGMENT for segment in segments[:-1])


def test_only_the_number_of_a_pattern_is_special():
    assert list(NumberedNames(Path("50%_%%d_%02d.png"), 2)) == ["50%_%d_01.png", "50%_%d_02.png"]


@pytest.mark.parametrize("name", ["100%", "50%done", "\u96ea" * 82 + "12345"])
@pytest.mark.long_cases("100%")
def test_percent_signs_and_long_names_work_in_all_outputs(tmp_path, name):
    video, picture = write_video(tmp_path / "in.mp4", counting(2)), photo(tmp_path / "in" / f"{name}.png")
    video = video.rename(tmp_path / f"{name}.mp4")
    for source, output in ((video, None), (video, tmp_path / name), (picture.parent, tmp_path / name), (picture, None)):
        [(_, result)] = restore_files(Doubled(), [source], output, compare=output is None).finished
        assert (result.is_file(), result.name[:4]) == (True, name[:4])


@pytest.mark.posix
def test_brackets_in_folders_and_links_before_two_dots_are_followed(tmp_path, monkeypatch):
    picture = photo(tmp_path / "[2020] trip" / "day" / "a.png")
    (tmp_path / "link").symlink_to(picture.parent)
    assert find_inputs(Doubled(), [picture.with_name("*.png")]).photos == [picture]
    assert find_inputs(Doubled(), [tmp_path / "link/../day/a.png"]).photos == [picture]
    monkeypatch.chdir(picture.parent)
    assert find_inputs(Doubled(), ["[ab].png"]).photos == [picture]


@pytest.mark.posix
def test_invisible_characters_and_broken_links_are_named(tmp_path):
    picture = photo(tmp_path / "a.png")
    (tmp_path / "link.png").symlink_to("gone.png")
    with pytest.raises(FileNotFoundError, match=r"U\+202A"):
        restore_files(Doubled(), [f"\u202a{picture}"])
    with pytest.raises(FileNotFoundError, match=r"a broken link to gone\.png"):
        restore_files(Doubled(), [tmp_path / "link.png"])
    for ending, code in (("\u200b", "200B"), ("\r", "000D"), (" ", "0020")):
        with pytest.raises(ValueError, match=code):
            restore_files(Doubled(), [picture], f"{tmp_path}/out.png{ending}")


def test_a_text_file_among_photos_does_not_make_them_a_video(tmp_path):
    photo(tmp_path / "a.png").with_suffix(".xmp").touch()
    assert not has_videos([tmp_path / "*"])
    assert has_videos([tmp_path / "a.xmp"])


def test_animations_are_videos(tmp_path):
    still, moving = photo(tmp_path / "a.png"), tmp_path / "sub" / "b.png"
    moving.parent.mkdir()
    first, *others = map(Image.fromarray, counting(3))
    first.save(moving, save_all=True, append_images=others, duration=40)
    found = find_inputs(Doubled(), [tmp_path])
    assert (found.photos, found.videos, has_videos([tmp_path]), has_videos([moving])) == (
        [still],
        [moving],
        False,
        True,
    )
    assert find_inputs(DoubledClip(), [moving.parent]).videos == [moving]
    restore_files(Doubled(), [moving])
    assert numbers(frames_of(moving.with_name("b_restored.mp4"))) == [0, 1, 2]
