"""Fit GT to LQ: find where the pixels of LQ lie in GT, and how their colours differ.

A geometry is a matrix (3, 3) from positions in LQ to positions in GT. Positions go from -1 at the left and top edge of
a picture to 1 at the opposite ones, so one matrix serves all sizes. Pictures are float32 in levels of 255: RGB for the
colours, and grey for the geometry, which ignores NaN pixels such as bars.
"""

import itertools
from collections.abc import Sequence

import cv2
import numpy as np

from vsr.media.images import Array, Frame

Size = tuple[int, int]  # height, width

COARSEST = 32  # long side in pixels at which a search begins
UNRELATED = 0.3  # above this ``mismatch``, two pictures show different content
_STEPS, _SETTLED = 12, 0.01  # most steps per pyramid level; a step below this many pixels ends the level
_POINTS = 12000  # a step subsamples a large picture to no fewer than this many pixels
_FEATURE_SIDE, _FEATURES = 640, 12  # long side at which features are detected; minimum number of inliers


def levels(frame: Frame, size: Size | None = None) -> Array:
    """Return a frame of 8 or 16 bits as float32 in levels of 255, resized to ``size``."""
    white = 257 if frame.dtype == np.uint16 else 1
    return np.asarray(frame if size is None else resized(frame, size), np.float32) / white


def resized(picture: Array, size: Size) -> Array:
    shrinks = size[0] <= picture.shape[0] and size[1] <= picture.shape[1]
    return cv2.resize(picture, size[::-1], interpolation=cv2.INTER_AREA if shrinks else cv2.INTER_LINEAR)


def within(size: Sequence[int], side: int) -> Size:
    """Return a size, reduced so that its long side is at most ``side``."""
    factor = min(1, side / max(size[:2]))
    return max(1, round(size[0] * factor)), max(1, round(size[1] * factor))


def grey(picture: Array) -> Array:
    """Return the brightness of RGB levels; it is the same if red and blue are exchanged."""
    return cv2.transform(picture, np.array([[0.25, 0.5, 0.25]]))


def smooth(picture: Array, sigma: float = 1) -> Array:
    return cv2.GaussianBlur(picture, (2 * round(2 * sigma) + 1,) * 2, sigma)


def to_pixels(size: Sequence[int]) -> Array:
    """Return the matrix from positions to the pixel coordinates (x, y, 1) of a picture."""
    return np.array([[size[1] / 2, 0, size[1] / 2 - 0.5], [0, size[0] / 2, size[0] / 2 - 0.5], [0, 0, 1]])


def in_pixels(geometry: Array, lq: Sequence[int], gt: Sequence[int]) -> Array:
    """Return a geometry for the pixel coordinates of pictures of these sizes."""
    return np.asarray(to_pixels(gt) @ geometry @ np.linalg.inv(to_pixels(lq)))


def warp(gt: Array, geometry: Array, size: Sequence[int]) -> Array:
    """Warp GT onto the pixel grid of an LQ picture of ``size``. Pixels outside GT are NaN."""
    zoom = np.hypot(*geometry[:2, :2]).clip(0.25, 4)
    gt = resized(gt, (max(1, round(size[0] / zoom[1])), max(1, round(size[1] / zoom[0]))))
    matrix = in_pixels(geometry, size, gt.shape)
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    return cv2.warpPerspective(gt, matrix, (size[1], size[0]), flags=flags, borderValue=(np.nan,) * 3)


def mismatch(lq: Array, gt: Array, geometry: Array) -> float:
    """Return the share of LQ's variance that GT does not explain, at any tone curve: 0 to 1."""
    one = smooth(lq)
    other = smooth(warp(gt, geometry, lq.shape))
    known = np.isfinite(one + other)
    if known.sum() < max(64, known.size / 10):
        return 1
    one, other = (_standard(picture[known]).astype(float) for picture in (one, other))
    terms = np.stack([np.ones_like(other), other, other * other, other * other * other])
    explained = (terms @ one) @ np.linalg.solve(terms @ terms.T + 1e-6 * np.eye(4), terms @ one)
    return max(1e-6, 1 - float(explained) / len(one))


def find_geometry(lq: Array, gt: Array, start: Array, *, perspective: bool = False) -> tuple[Array, float]:
    """Return the geometry and the mismatch of two grey pictures. Refine ``start``, and fall back on SIFT matches."""
    geometry = refine([(lq, gt)], start, coarsest=COARSEST, perspective=perspective)
    error = mismatch(lq, gt, geometry)
    guess = _by_features(lq, gt) if error > UNRELATED / 3 else None
    if guess is not None:
        other = refine([(lq, gt)], guess, coarsest=2 * COARSEST, perspective=perspective)
        other_error = mismatch(lq, gt, other)
        if other_error < error:
            return other, other_error
    return geometry, error


def refine(
    pairs: Sequence[tuple[Array, Array]], start: Array, *, coarsest: int | None = None, perspective: bool = False
) -> Array:
    """Return the geometry near ``start`` that fits grey pairs (LQ, GT) best.

    This is the method of Lucas and Kanade with robust weights. Unlike OpenCV's findTransformECC it takes several frames
    at once, and is not misled by subtitles, blur or another tone curve.

    Args:
        coarsest: Begin at about this long side, and double it up to LQ's size; None: at LQ's size only.
        perspective: Fit a homography, not an affine map.
    """
    geometry = start
    side = max(pairs[0][0].shape)
    for halvings in range(max(0, int(np.log2(side / (coarsest or side)))), -1, -1):
        size = within(pairs[0][0].shape, side >> halvings)
        rough = within(pairs[0][1].shape, 4 * side >> halvings)
        small = [(smooth(resized(lq, size)), resized(gt, rough)) for lq, gt in pairs]
        for _ in range(_STEPS):
            step = _step([(lq, smooth(warp(gt, geometry, size))) for lq, gt in small], perspective and halvings < 2)
            geometry = geometry @ (np.eye(3) + step)
            if np.abs(step).max() * max(size) / 2 < _SETTLED * (1 + 4 * halvings):
                break
    return geometry / geometry[2, 2]


def _step(pairs: Sequence[tuple[Array, Array]], perspective: bool) -> Array:
    """Return the update of the geometry, minus the identity matrix, that brings warped GT closer to LQ."""
    height, width = pairs[0][0].shape
    every = max(1, int(np.sqrt(height * width / _POINTS)))
    y, x = (2 * np.mgrid[:height:every, :width:every] + 1) / np.array([height, width])[:, None, None] - 1
    parts = []
    for lq, gt in pairs:
        slopes = (cv2.Sobel(gt, -1, 1, 0, scale=width / 16), cv2.Sobel(gt, -1, 0, 1, scale=height / 16))
        part = np.stack([x, y, *(each[::every, ::every] for each in (lq, gt, cv2.Laplacian(gt, -1), *slopes))])
        parts.append(part[:, np.isfinite(part.sum(0))])
    x, y, lq, gt, curvature, dx, dy = np.concatenate(parts, 1)
    if len(gt) < 64 or gt.std() < 0.1:
        return np.zeros((3, 3))
    moves = [dx * x, dx * y, dx, dy * x, dy * y, dy]
    if perspective:
        moves += [-(dx * x + dy * y) * x, -(dx * x + dy * y) * y]
    tone = _standard(gt)
    terms = np.stack([*moves, np.ones_like(gt), tone, tone * tone, curvature])  # the last four absorb tone and blur
    target = (_standard(lq) - tone) * gt.std()
    weights = np.ones_like(gt)
    for _ in range(2):
        normal = (terms * weights) @ terms.T
        damping = np.where(np.arange(len(terms)) < len(moves), 1e-4 * (normal[2, 2] + normal[5, 5]), 0) + 1e-6
        solution = np.linalg.solve(normal + np.diag(damping), terms @ (weights * target))
        left = np.abs(target - solution @ terms)
        weights = 1 / (1 + (left / (4 * left.mean() + 0.1)) ** 2) ** 2
    return np.pad(solution[: len(moves)], (0, 9 - len(moves))).reshape(3, 3).clip(-0.1, 0.1)


def _by_features(lq: Array, gt: Array) -> Array | None:
    """Return the affine geometry on which the SIFT features of two pictures agree; None if too few do."""
    small = [np.nan_to_num(resized(picture, within(picture.shape, _FEATURE_SIDE))) for picture in (lq, gt)]
    sift = cv2.SIFT.create(1000, contrastThreshold=0.02)
    (one, ours), (other, theirs) = (sift.detectAndCompute(each.astype(np.uint8), None) for each in small)  # type: ignore[call-overload]
    if min(len(one), len(other)) < _FEATURES:
        return None
    matches = [a for a, b in cv2.BFMatcher().knnMatch(ours, theirs, 2) if a.distance < 0.8 * b.distance]
    if len({match.trainIdx for match in matches}) < _FEATURES:
        return None
    points = np.array([[one[m.queryIdx].pt for m in matches], [other[m.trainIdx].pt for m in matches]], np.float32)
    matrix, agree = cv2.estimateAffine2D(points[0], points[1])
    if matrix is None or agree.sum() < _FEATURES or abs(np.linalg.det(matrix[:, :2])) < 1e-3:
        return None
    return np.asarray(np.linalg.inv(to_pixels(small[1].shape)) @ [*matrix, (0, 0, 1)] @ to_pixels(small[0].shape))


def _standard(values: Array) -> Array:
    return (values - values.mean()) / (values.std() + 1e-3)


# --- colours ------------------------------------------------------------------------------------------

_SIDE = 96  # long side at which colours are compared: noise, blur and subsampled chroma hardly matter there
_STRIP = 1 << 14  # pixels that are converted together, within a core's cache


def colour_samples(lq: Array, gt: Array, margin: float = 2) -> Array:
    """Sample the colours (2, n, 3) of an aligned pair, in its smoothest parts and where LQ is not clipped.

    Args:
        margin: Distance from black and white, in levels, within which a colour counts as clipped.
    """
    size = within(lq.shape, min(_SIDE, max(lq.shape) // 2))
    both = np.stack([smooth(resized(picture, size), 0.7) for picture in (lq, gt)])
    curved = np.abs(cv2.Laplacian(both[1], -1)).max(2)
    usable = np.isfinite(curved + both.sum((0, 3))) & (np.abs(both[0] - 127.5).max(2) < 127.5 - margin)
    return both[:, usable & (curved <= np.quantile(curved[usable], 0.75))] if usable.any() else both[:, usable]


def fit_colours(samples: Array) -> Array:
    """Return the coefficients for ``recoloured`` that take the GT colours of ``colour_samples`` to those of LQ.

    The model is a cubic polynomial in the square roots of red, green and blue, which covers range, matrix, gamma and
    most grading. Colours that the samples lack follow the linear fit.
    """
    lq, gt = samples.astype(float)
    cube = np.array(list(itertools.product(np.linspace(0, 255, 5), repeat=3)))
    ones = np.ones((len(gt), 1))
    linear = np.c_[cube, np.ones(len(cube))] @ _robust(np.c_[gt, ones], lq - gt, np.c_[cube, 0 * cube[:, 0]], 0 * cube)
    return _robust(_terms(gt).T, lq - gt, _terms(cube).T, linear)


def recoloured(picture: Array, coefficients: Array) -> Array:
    """Return GT in the colours of LQ, not clipped."""
    pixels = picture.reshape(-1, 3)
    factors = coefficients.astype(np.float32)
    strips = np.array_split(pixels, 1 + len(pixels) // _STRIP)
    return np.concatenate([strip + _terms(strip).T @ factors for strip in strips]).reshape(picture.shape)


def _terms(colours: Array) -> Array:
    roots = list(np.sqrt(np.ascontiguousarray(colours.T).clip(0, 255) / 255 + 0.05))
    factors = itertools.combinations_with_replacement([np.ones_like(roots[0]), *roots], 3)
    return np.stack([a * b * c for a, b, c in factors])


def _robust(terms: Array, target: Array, prior: Array, expected: Array) -> Array:
    """Solve ``terms @ x = target`` robustly against outliers, with ``prior @ x = expected`` as a weak regulariser."""
    weights = np.ones((len(terms), 1))
    weak = 1e-4 * len(terms) / len(prior) * prior
    for _ in range(4):
        weighted = (terms * weights).T
        solution = np.linalg.solve(weighted @ terms + weak.T @ prior, weighted @ target + weak.T @ expected)
        left = np.abs(target - terms @ solution).mean(1, keepdims=True)
        weights = 1 / (1 + (left / (3 * np.median(left) + 0.3)) ** 2)
    return solution
