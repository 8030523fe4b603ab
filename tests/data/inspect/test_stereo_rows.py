"""Expected values are the distortions that the tests apply to a rectified, photographed pair."""

import functools

import cv2
import numpy as np
import pytest
from stereo_pairs import photographed_pair

from vsr.config.findings import refusing
from vsr.config.schema import Component, DatasetOptions, Options
from vsr.data.inspect.pairing.faults import row_faults
from vsr.data.inspect.pairing.report import check_pairs
from vsr.data.sets.paired_stereo_image import PairedStereoImageDataset
from vsr.media.images import write_image
from vsr.tools.prepare.check import check_data

HEIGHT, WIDTH = 124, 184


@functools.cache
def pair():
    return [cv2.resize(view, (WIDTH, HEIGHT), interpolation=cv2.INTER_AREA) for view in photographed_pair()]


def moved(view, *, down=0, clockwise=0, zoom=1):
    matrix = cv2.getRotationMatrix2D(((WIDTH - 1) / 2, (HEIGHT - 1) / 2), -clockwise, zoom)
    matrix[1, 2] += down
    return cv2.warpAffine(view, matrix, (WIDTH, HEIGHT), flags=cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE)


def noisy(view, sigma, seed):
    return np.clip(view + np.random.default_rng(seed).normal(0, sigma, view.shape), 0, 255).astype(np.uint8)


def faults(left, right):
    return dict(row_faults(left, right, HEIGHT, 4))


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"down": 16}, {"row offset": pytest.approx((16, 64), rel=0.02)}),
        ({"down": -1.5}, {"row offset": pytest.approx((-1.5, -6), rel=0.1)}),
        ({"clockwise": 2}, {"row rotation": pytest.approx((2,), abs=0.15)}),
        ({"zoom": 0.95}, {"row scale": pytest.approx((95,), abs=0.4)}),
        (
            {"down": 3, "clockwise": -3},
            {"row offset": pytest.approx((3, 12), rel=0.1), "row rotation": pytest.approx((-3,), abs=0.15)},
        ),
    ],
)
def test_the_cause_of_different_rows_is_named_and_measured(change, expected):
    left, right = pair()
    assert faults(left, moved(right, **change)) == expected


def test_cameras_that_converge_are_found():
    left, right = pair()
    corners = np.float32([[0, 0], [WIDTH, 0], [WIDTH, HEIGHT], [0, HEIGHT]])
    keystone = cv2.getPerspectiveTransform(corners, corners + np.float32([[0, -4], [0, 4], [0, -4], [0, 4]]))
    found = faults(left, cv2.warpPerspective(right, keystone, (WIDTH, HEIGHT)))
    assert found == {"row keystone": pytest.approx((4,), abs=0.6)}


@pytest.mark.parametrize(
    "change",
    [
        lambda view, side: view,
        lambda view, side: noisy(view, 20, side),
        lambda view, side: view // (1 + 3 * side),
        lambda view, side: noisy(cv2.GaussianBlur(view, (0, 0), 1.5) / 5 + 100, 1, side),
        lambda view, side: moved(view, down=0.4 * side),
        lambda view, side: view.astype(np.uint16) * 257,
    ],
    ids=["as it is", "noise", "exposure", "little texture", "less than half a row", "16 bits"],
)
def test_a_rectified_pair_raises_no_alarm(change):
    assert faults(*(change(view, side) for side, view in enumerate(pair()))) == {}


@pytest.mark.parametrize("sigma", [0, 30])
def test_views_with_nothing_in_common_are_not_judged(sigma):
    grey = np.full((HEIGHT, WIDTH, 3), 128)
    assert row_faults(noisy(grey, sigma, 0), noisy(grey, sigma, 1), HEIGHT, 4) is None


def write_pairs(root, down):
    for name in "abc":
        write_image(root / f"{name}_L.png", pair()[0])
        write_image(root / f"{name}_R.png", moved(pair()[1], down=down))


def checked(**arguments):
    sets = {"val": DatasetOptions(dataset=Component(type="PairedStereoImageDataset", args=arguments))}
    options = Options(name="x", model_type="StereoModel", scale=2, datasets=sets, network_g=Component(type="NAFSSR"))
    [result] = check_data(options)
    return result


@pytest.mark.parametrize(("root", "distance"), [("dataroot_gt", "+8.0 LQ pixels"), ("dataroot_lq", "+16.0 LQ pixels")])
def test_data_check_says_how_far_apart_the_rows_are_and_what_to_do(tmp_path, root, distance):
    write_pairs(tmp_path, 16)
    problem = checked(**{root: str(tmp_path)}).notes[-1]
    assert problem.startswith(f"the rows of the two views do not correspond: the right view is shifted by y {distance}")
    assert "(3 of 3 compared pairs: a, b, c)" in problem
    assert "Rectify" in problem


def test_data_check_says_that_rows_correspond(tmp_path):
    write_pairs(tmp_path, 0)
    result = checked(dataroot_gt=str(tmp_path))
    assert result.ok
    assert result.notes[-1] == "the rows of the two views correspond in all 3 compared pairs"


def test_rows_that_do_not_correspond_stop_a_training_but_no_test(tmp_path):
    write_pairs(tmp_path, 6)
    dataset = PairedStereoImageDataset(dataroot_gt=str(tmp_path), scale=2, gt_size=32)
    with refusing([]):
        check_pairs("test", dataset)
        with pytest.raises(ValueError, match=r"the rows of the two views do not .* accept: \[unrectified_views\]"):
            check_pairs("train", dataset)
