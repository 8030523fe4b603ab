"""Measure how far the rows of the two views of a stereo pair are from corresponding.

Depth moves a point only along its row. So the vertical distances of matched points belong to the cameras alone, and a
few numbers describe them in the whole picture.
"""

import math
from typing import NamedTuple

import cv2
import numpy as np

from vsr.data.inspect.pairing.geometry import grey, levels, within
from vsr.data.inspect.pairing.report import Fault
from vsr.media.images import Array, Frame

SIDE = 800  # long side in pixels at which larger views are compared
APART = 0.75  # LQ pixels from which rows count as different
PRECISION = 0.3  # of the matches, in pixels of the compared pictures: less never counts
AGREES = 1.0  # distance in these pixels within which a match supports a fit
MATCHES = 16  # that must support it
TRIALS = 200  # fits to random matches, of which the best is refined


class _Matches(NamedTuple):
    """Points of the right view, in pixels from its centre, and how much ``lower`` they are than in the left view."""

    x: Array
    y: Array
    lower: Array


def row_faults(left: Frame, right: Frame, lq_height: int, scale: int) -> list[Fault] | None:
    """Return why the rows of two RGB views differ; nothing if they correspond, None if too few points match.

    Args:
        left, right: The two views, in the size of LQ or of GT.
        lq_height, scale: The height of LQ and the scale, for the distances in LQ and GT pixels.
    """
    size = within(left.shape, SIDE)
    matches = _match(grey(levels(left, size)), grey(levels(right, size)))
    if matches is None:
        return None
    # What the right camera does if it is tilted, rolled, zoomed, and turned towards the left one.
    terms = np.stack([np.ones_like(matches.x), matches.x, matches.y, matches.x * matches.y], 1)
    fit, agree = _robust_fit(terms, matches.lower)
    if agree.sum() < max(MATCHES, len(agree) / 2):
        return None

    to_lq = lq_height / size[0]
    limit = max(APART / to_lq, PRECISION)
    terms, lower = terms[agree], matches.lower[agree]
    explains = np.abs(lower - terms @ fit).mean() < np.abs(lower).mean() / 2
    if not explains or _reach(terms @ fit) < limit:
        return []

    offset, slope, stretch, keystone = fit
    in_corners = abs(keystone) * size[0] * size[1] / 4 * to_lq
    faults = [
        Fault("row offset", (offset * to_lq, offset * to_lq * scale)),
        Fault("row rotation", (math.degrees(math.atan(slope)),)),
        Fault("row scale", (100 / (1 - stretch),)),
        Fault("row keystone", (in_corners,)),
    ]
    reaches = [_reach(part) for part in (terms * fit).T]
    least = min(max(reaches), max(limit / 2, max(reaches) / 10))  # a large cause leaves traces in the other terms
    return [fault for fault, reach in zip(faults, reaches, strict=True) if reach >= least]


def _reach(distances: Array) -> float:
    """Return the distance that a tenth of the matches exceed; where nothing matches, a fit is only a guess."""
    return float(np.quantile(np.abs(distances), 0.9))


def _match(left: Array, right: Array) -> _Matches | None:
    """Match the SIFT features of two grey pictures; None if there are too few."""
    sift = cv2.SIFT.create(1000, contrastThreshold=0.02)
    found = (sift.detectAndCompute(_full_contrast(view), None) for view in (left, right))  # type: ignore[call-overload]
    (left_points, left_features), (right_points, right_features) = found
    if min(len(left_points), len(right_points)) < MATCHES:
        return None
    nearest = cv2.BFMatcher().knnMatch(left_features, right_features, 2)
    clear = [best for best, second in nearest if best.distance < 0.7 * second.distance]
    # SIFT gives a point once for each of its directions.
    places = sorted({(*right_points[match.trainIdx].pt, left_points[match.queryIdx].pt[1]) for match in clear})
    if len(places) < MATCHES:
        return None
    x, y, left_y = np.transpose(places)
    height, width = right.shape
    return _Matches(x - (width - 1) / 2, y - (height - 1) / 2, y - left_y)


def _full_contrast(picture: Array) -> Array:
    """Return 8 bits with the same mean and deviation for any exposure."""
    standard = (picture - picture.mean()) / max(float(picture.std()), 1e-3)
    return np.asarray(np.rint(128 + 48 * standard).clip(0, 255), np.uint8)


def _robust_fit(terms: Array, target: Array) -> tuple[Array, Array]:
    """Return the coefficients of the terms that fit most targets (RANSAC), and which ones these are."""
    chosen = np.random.default_rng(0).integers(len(terms), size=(TRIALS, terms.shape[1]))
    trials = (np.linalg.pinv(terms[chosen]) @ target[chosen, None])[..., 0]
    errors = np.minimum(np.abs(trials @ terms.T - target), AGREES)
    fit = trials[errors.sum(1).argmin()]
    for _ in range(3):
        agree = np.abs(terms @ fit - target) < AGREES
        fit = np.linalg.lstsq(terms[agree], target[agree], rcond=None)[0]
    return fit, agree
