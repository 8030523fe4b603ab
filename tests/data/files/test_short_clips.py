"""Messages on clips that are too short."""

import pytest

from vsr.data.files.clip_selection import NAMED, require_frames, require_used


def test_every_short_clip_is_counted_and_named_ready_for_the_options() -> None:
    lengths = {"001": 2, "long": 9, "b: c": 4, "also long": 7}
    require_frames(lengths, 2, "num_frame 2")
    with pytest.raises(ValueError, match="expected 7 or more frames for num_frame 7") as error:
        require_frames(lengths, 7, "num_frame 7")
    assert "2 of 4 clips have fewer: 2 to 4" in str(error.value)
    assert str(error.value).endswith('exclude_clips: ["001", "b: c"]')


def test_one_short_clip_and_all_of_them() -> None:
    with pytest.raises(ValueError, match=r"clip 'a': expected 3 or more frames for x, got 1\. Add it to"):
        require_frames({"a": 1, "b": 3}, 3, "x")
    with pytest.raises(ValueError, match=r"all 2 clips have fewer: 1 to 2; 'b' is the longest\. Lower num_frame"):
        require_frames({"a": 1, "b": 2}, 3, "x")


def test_a_long_list_of_clips_is_cut() -> None:
    with pytest.raises(ValueError, match=r'"0299"\] and 100 more$'.replace("0299", f"{NAMED - 1:04d}")):
        require_frames({f"{n:04d}": 1 for n in range(NAMED + 100)} | {"long": 5}, 5, "x")


def test_all_clips_that_lack_frames_of_a_list_or_of_the_option_are_named() -> None:
    lengths = {"a": 100, "b": 50, "c": 40}
    require_used(lengths, {"a": 100, "b": 50}, [0, 39])
    require_used(lengths, {"c": 41}, [-1, 45])  # one clip: whoever cuts it names it
    with pytest.raises(ValueError, match=r'meta_info_file: .* 2 of 3 clips have fewer .*\["b", "c"\]$'):
        require_used(lengths, {"a": 100, "b": 100, "c": 100}, None)
    with pytest.raises(
        ValueError, match=r"61 or more frames for frames \[60, 99\], 2 of 3 .*: 40 to 50. Change frames"
    ):
        require_used(lengths, {}, [60, 99])
    require_used(lengths, {}, [0, 99])  # the range may end beyond a clip
    with pytest.raises(ValueError, match=r"60 or more frames for frames \[-60, -1\], 2 of 3"):
        require_used(lengths, {}, [-60, -1])
