"""MotionBlur, by the traces that a single bright point leaves."""

import math

import numpy as np
import pytest

from vsr.data import degrade
from vsr.data.degradations.blur import MotionBlur, Path, path_kernel

SIDE = 31


def traces(seed, frames=1, **arguments):
    clip = np.zeros((frames, SIDE, SIDE, 1), np.float32)
    clip[:, SIDE // 2, SIDE // 2] = 1
    return degrade(clip, [{"type": "MotionBlur", "gamma": 1, **arguments}], seed=seed, color="bands")["lq"][..., 0]


def moments(trace):
    """Return the centre of a trace, relative to the middle, and its variances across and along."""
    places = np.indices(trace.shape).reshape(2, -1) - len(trace) // 2
    weights = trace.ravel().clip(min=0)
    return places @ weights, np.linalg.eigvalsh(np.cov(places, aweights=weights, bias=True))


def test_a_line_along_a_row_spends_equal_time_on_its_inner_pixels():
    kernel = path_kernel(Path(length=5, direction=0))
    by_hand = np.array([1, 7, 8, 8, 8, 7, 1]) / 40  # a box of 5, interpolated linearly
    np.testing.assert_allclose(kernel[3], by_hand, atol=1e-6)
    assert kernel.sum() == pytest.approx(1)


@pytest.mark.parametrize("seed", range(4))
def test_a_line_has_its_length_in_any_direction(seed):
    _, (across, along) = moments(traces(seed, length=[15, 15], bend=0)[0])
    assert across < 0.26
    assert math.sqrt(12 * along) == pytest.approx(15, abs=0.15)  # the variance of a uniform distribution


def test_curved_paths_keep_the_brightness_and_the_place():
    found = traces(0, frames=12, length=[19, 19], bend=120, shake=[1, 1])
    centres, variances = zip(*map(moments, found), strict=True)
    np.testing.assert_allclose(found.sum((1, 2)), 1, atol=1e-4)
    np.testing.assert_allclose(centres, 0, atol=1e-3)
    assert max(across for across, _ in variances) > 1


def test_shake_sets_how_much_the_path_changes_from_frame_to_frame():
    steady, slight, strong = (np.abs(np.diff(traces(0, 8, shake=[s, s]), axis=0)).sum() for s in (0, 0.1, 1))
    assert 0 == steady < slight < strong


def test_light_is_averaged_and_not_its_encoded_values():
    np.testing.assert_allclose(np.abs(traces(1, gamma=2.2)) ** 2.2, traces(1), atol=1e-5)


@pytest.mark.parametrize("size", [(1, 1), (2, 9), (40, 40)])
@pytest.mark.parametrize("length", [0, 19])
def test_a_flat_picture_of_any_size_stays_as_it_is(size, length):
    flat = np.full((*size, 3), 77, np.uint8)
    np.testing.assert_array_equal(degrade(flat, [{"type": "MotionBlur", "length": [length] * 2}])["lq"], flat)


def test_a_black_bar_beside_white_stays_black():
    picture = np.zeros((200, 200, 3), np.uint8)
    picture[100:] = 255
    assert not degrade(picture, [{"type": "MotionBlur", "length": [19, 19]}], seed=0)["lq"][:88].any()


@pytest.mark.parametrize("arguments", [{"length": [9, 3]}, {"length": [1, 999]}, {"shake": [0, 2]}, {"gamma": 0}])
def test_impossible_arguments_are_refused(arguments):
    with pytest.raises(ValueError, match=f"{next(iter(arguments))}: expected"):
        MotionBlur(**arguments)
