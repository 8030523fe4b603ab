"""Frames of a comparison video."""

import numpy as np

from vsr.jobs.comparison import side_by_side


def test_the_enlarged_input_is_at_the_left_and_the_restored_frame_at_the_right() -> None:
    before, after = np.full((30, 40, 3), 60, np.uint8), np.full((120, 160, 3), 200 * 257, np.uint16)
    frame = side_by_side(before, after)
    assert frame.shape == (120, 322, 3)
    assert (frame[:60, :160] == 60).all()
    assert (frame[:, 160:162] == 255).all()
    assert (frame[:60, 162:] == 200).all()


def test_wide_frames_show_the_same_middle_part_twice() -> None:
    before = np.tile(np.linspace(0, 255, 4000).astype(np.uint8)[None, :, None], (8, 1, 3))
    frame = side_by_side(before, before)
    assert frame.shape == (8, 3840, 3)
    np.testing.assert_array_equal(frame[0, :1919], before[0, 1040:2959])
    np.testing.assert_array_equal(frame[0, 1921:], before[0, 1040:2959])
