"""Measure what is wrong with one pair of LQ and GT, and with the two views of a stereo pair.

A fault counts only if undoing it removes most of the difference between LQ and GT. Noise, blur and compression leave a
difference that no shift, other frame or change of colour removes, so they raise no alarm.

LQ and GT count as swapped only if a plain degradation turns "LQ" into "GT". A sharper LQ proves nothing, because snow,
scratches and subtitles add edges to LQ, and a codec removes the grain of a master. So swapped pairs with real blur or
a video codec remain undetected.

In a stereo pair, depth moves a point only along its row. So the vertical distances of matched points come from the
cameras alone, and a few numbers describe them in the whole picture.
"""

import functools
import math
from collections.abc import Callable
from typing import NamedTuple

import cv2
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from vsr.data.inspect.pairing.fitting import (
    UNRELATED,
    colour_samples,
    find_geometry,
    grey,
    levels,
    mismatch,
    refine,
    resized,
    smooth,
    warp,
    within,
)
from vsr.media.images import Array, Frame
from vsr.media.optical_flow import dis_flow

SIDE = 256  # long side in pixels at which pictures are compared
SMALLEST = 24  # side of LQ below which nothing can be measured
FLAT = 4  # standard deviation, in levels, below which a picture shows too little
SHIFT, STRETCH = 0.3, 0.5  # thresholds in LQ pixels: for a shift, and for scale or rotation at the edges
WHOLE = 0.85  # a displacement above this many LQ pixels counts as a whole pixel, given the measurement error
SHAKEN = 1.0  # above this ``_blur`` in LQ pixels, the blur itself may shift a picture by any distance
SHARED = 6.5  # above this ``_likeness``, two pictures share content; unrelated pictures rarely reach it
LEVELS = 4  # a colour difference without a known cause counts from this mean, in levels of 255
REMOVES = 0.6  # undoing a fault must reduce the mismatch below this fraction
_SAME, _COARSE = np.eye(3), (16, 16)

Frames = Callable[[int], Frame | None]

FIRST_PIXEL = "first pixel"  # LQ keeps each block's first pixel; a fault only for weights trained on other LQ
SUBPIXEL = "subpixel"  # a displacement that two cameras leave, however well they are aligned
SMEARED = "smeared"  # a shift of a blurred picture, which a shaken camera leaves


class Fault(NamedTuple):
    """A kind of fault (see ``FAULTS`` in report.py), and the numbers that describe it."""

    kind: str
    values: tuple[float, ...] = ()


def find_faults(lq_at: Frames, gt_at: Frames, other_view: Frame | None = None, *, reach: int = 1) -> list[Fault] | None:
    """Return the faults of a pair; None if it is too small, flat, noisy or still to judge.

    Args:
        lq_at, gt_at: Return the frame at an offset from the pair (0: the pair itself), or None if there is none.
        other_view: The right view's LQ, if the pair is a left view.
        reach: Neighbours to try on each side. The search continues while the frames get closer to GT.
    """
    lq_at = functools.cache(lq_at)
    lq = lq_at(0)
    gt = gt_at(0)
    assert lq is not None
    assert gt is not None
    size = within(lq.shape, SIDE)

    def small(frame: Frame | None) -> Array:
        return np.full(size, np.nan, np.float32) if frame is None else grey(levels(frame, size))

    target = small(gt)
    small_at = functools.cache(lambda offset: small(lq_at(offset)))
    contrast = resized(target, _COARSE).std()
    if min(size) < SMALLEST or contrast < FLAT:
        return None
    if lq.shape == gt.shape and (degradation := made_gt(lq, gt)):
        return [Fault(f"GT with {degradation}")]
    faults = []
    if other_view is not None:
        if mismatch(small(other_view), target, _SAME) < REMOVES * mismatch(small_at(0), target, _SAME):
            return [Fault("views")]
        if _crossed(levels(lq, size), levels(other_view, size)):
            faults.append(Fault("crossed"))
    offset, geometry, error = _best_frame(small_at, target, reach)
    own = small_at(offset)
    frame = lq_at(offset)
    assert frame is not None
    if error > UNRELATED:
        if _likeness(small_at(0), target) > SHARED:  # they still match in part, as around the holes for inpainting
            return faults
        is_near = np.abs(geometry - _SAME).max() < 0.1  # some small parts of any two pictures fit by chance
        geometries = (geometry, _SAME) if is_near else (_SAME,)
        coarse = min(mismatch(resized(own, _COARSE), resized(target, _COARSE), each) for each in geometries)
        noise = _noise(own) * _COARSE[0] / min(size)  # the noise that remains at the coarse size
        is_unrelated = coarse > UNRELATED and noise < contrast / 4 and own.std() > FLAT
        return [Fault("unrelated")] if is_unrelated else None
    if offset and error > REMOVES * mismatch(own, small(gt_at(offset)), geometry):
        return None  # that frame fits its own GT as well: nothing moves, and it is only less degraded
    moved = []
    if error < REMOVES * mismatch(own, target, _SAME):
        blur = _blur(own, warp(target, geometry, size)) * lq.shape[0] / size[0]
        moved = _displacement(geometry, lq.shape[:2], gt.shape[0] / lq.shape[0], blur)
    faults += [Fault("time", (offset,))] if offset else []
    faults += moved
    gt_in_place = warp(levels(gt, size), geometry if moved else _SAME, size)
    return faults + _colour(levels(frame, size), gt_in_place, lq.shape[0])


def _likeness(lq: Array, gt: Array) -> float:
    """Return how well two grey pictures agree in their details or edge positions. Unrelated ones give about 1."""
    of_details = _details(lq) * _details(gt)
    lq_edges, gt_edges = (np.hypot(*np.gradient(smooth(picture, 0.8))) for picture in (lq, gt))
    of_edges = _details(lq_edges) * _details(gt_edges)
    return float(max(abs(of_details.mean()), of_edges.mean()) * np.sqrt(lq.size))


def _details(picture: Array) -> Array:
    """Return the fine details with normalised local contrast, so that strong damage does not hide faint parts."""
    fine = smooth(picture, 0.8) - smooth(picture, 2)
    return np.asarray(fine / np.sqrt(smooth(fine * fine, 3) + 0.1))


class _Fit(NamedTuple):
    """An LQ frame, by its offset, with the geometry that fits it to GT and their mismatch."""

    offset: int
    geometry: Array
    error: float


def _best_frame(lq_at: Callable[[int], Array], gt: Array, reach: int) -> _Fit:
    """Return the fit of the LQ frame that matches GT best. ``lq_at`` returns NaN for missing frames."""
    errors: dict[int, float] = {}  # without any change of geometry
    wanted = set(range(-reach, reach + 1))
    while wanted:
        errors |= {at: mismatch(lq_at(at), gt, _SAME) for at in wanted}
        nearest = min(errors, key=lambda at: errors[at] * (1 if at else 0.9))
        if not 0 < abs(nearest) < 16 * reach:
            break
        wanted = {*range(nearest - 2, nearest + 3)} - errors.keys()
    geometry, error = find_geometry(lq_at(0), gt, _SAME)
    removes = REMOVES / (1 + 4 * _blur(lq_at(0), gt))  # the mean of an even number of frames lies between two of GT
    if errors[nearest] < min(1.1 * error, removes * errors[0] - 1e-4):  # in a pan, a shift would do as well
        return _Fit(nearest, _SAME, errors[nearest])
    best = _Fit(0, geometry, error)
    if min(error, errors[nearest]) < REMOVES * errors[0]:  # there may be both an offset and a shift
        start = geometry if error < UNRELATED else _SAME
        for at in {nearest, *range(-reach - 1, reach + 2)} - {0}:
            fitted = refine([(lq_at(at), gt)], start, coarsest=max(gt.shape) // 2)
            remaining = mismatch(lq_at(at), gt, fitted)
            if remaining < min(best.error, removes * error - 1e-4):
                best = _Fit(at, fitted, remaining)
    return best


def _blur(lq: Array, gt: Array) -> float:
    """Return the approximate radius, in pixels, of LQ's blur in the direction in which it is strongest."""
    known = np.isfinite(gt)
    slopes = [np.reshape(np.gradient(smooth(np.where(known, each, np.nan))), (2, -1)) for each in (lq, gt)]
    one, other = (np.nan_to_num(slope) / (each[known].std() + 1) for slope, each in zip(slopes, (lq, gt), strict=True))
    kept = np.linalg.eigvals(np.linalg.solve(other @ other.T + 1e-3 * np.eye(2), one @ one.T)).real.min()
    return float(np.sqrt(max(0, 0.9 / max(kept, 0.05) - 1)))


def _displacement(geometry: Array, size: tuple[int, ...], scale: float, blur: float) -> list[Fault]:
    """Return the shift, scale and rotation of LQ's content against GT's, beyond what motion blur may cause."""
    half = np.array(size[::-1]) / 2
    inverse = np.linalg.inv(geometry)
    shift = inverse[:2, 2] * half
    zoom = inverse.diagonal()[:2]
    turn = np.arctan2(inverse[1, 0] * half[1] / half[0] - inverse[0, 1] * half[0] / half[1], zoom.sum())
    first_pixel = (scale - 1) / (2 * scale)  # DUF's BD samples the first pixel of each block, not its centre
    is_first_pixel = first_pixel > SHIFT / 2 and np.abs(shift - first_pixel).max() <= SHIFT / 2
    shift_kind = SMEARED if blur > SHAKEN else "shift"
    measured = (  # (fault, its displacement in LQ pixels, threshold)
        (Fault(shift_kind, tuple(shift)), 0 if is_first_pixel else np.abs(shift).max(), SHIFT),
        (Fault("scale", tuple(100 * zoom)), np.abs((zoom - 1) * half).max(), STRETCH),
        (Fault("rotation", (np.degrees(turn),)), abs(turn) * half.max(), STRETCH),
    )
    distances = {fault: distance for fault, distance, least in measured if distance > least + blur}
    faults = [fault for fault, distance in distances.items() if distance > WHOLE]
    if distances and not faults:
        faults = [Fault(SUBPIXEL, (max(distances.values()),))]
    return [Fault(FIRST_PIXEL), *faults] if is_first_pixel else faults


def _to_yuv(red: float, blue: float) -> Array:
    """Return the matrix from rows of RGB to YUV, for these weights in luma."""
    luma = np.array([red, 1 - red - blue, blue])
    return np.array([luma, ((0, 0, 1) - luma) / (1 - blue), ((1, 0, 0) - luma) / (1 - red)]).T


_BT601, _BT709 = _to_yuv(0.299, 0.114), _to_yuv(0.2126, 0.0722)
_CAUSES: dict[str, Callable[[Array], Array]] = {  # each function maps GT's colours to LQ's
    "red and blue": lambda gt: gt[:, ::-1],
    "limited range": lambda gt: gt * 219 / 255 + 16,
    "full range": lambda gt: (gt - 16) * 255 / 219,
    "BT.601": lambda gt: gt @ _BT709 @ np.linalg.inv(_BT601),
    "BT.709": lambda gt: gt @ _BT601 @ np.linalg.inv(_BT709),
}


def _colour(lq_picture: Array, gt_picture: Array, height: int) -> list[Fault]:
    """Return the colour fault, named by its cause if that is known. ``height`` is LQ's height before downscaling."""
    # Clipped noise lifts black and dims white.
    noise = _noise(np.nan_to_num(lq_picture - gt_picture)) * min(3, height / len(lq_picture))
    lq, gt = colour_samples(lq_picture, gt_picture, margin=2 + 1.5 * noise)
    if len(gt) < 32:
        return []
    error = float(np.abs(lq - gt).mean())
    left = {cause: float(np.abs(lq - change(gt)).mean()) for cause, change in _CAUSES.items()}
    cause = min(left, key=left.__getitem__)
    fits = left[cause] < 0.4 * error + min(0.5, error / 5)
    terms = np.c_[gt, gt * gt / 255, np.ones(len(gt))]
    explained = terms @ np.linalg.lstsq(terms, lq - gt, rcond=None)[0]  # without the scatter that a codec adds
    apart = np.abs(gt + explained - _CAUSES[cause](gt)).mean()
    is_exact = apart < 1 + noise / 10 or cause == "red and blue"  # thin haze resembles a limited range
    if error > 1 + noise / 10 and fits and is_exact:
        return [Fault(cause)]
    if error < LEVELS + noise / 5 or np.abs(lq - gt - explained).mean() > 0.4 * error:
        return []
    of_power_law = np.c_[np.log(gt.mean(1) / 255 + 1e-3), terms[:, -1]]
    gamma, gain = np.linalg.lstsq(of_power_law, np.log(lq.mean(1) / 255), rcond=None)[0]
    return [Fault("colour", (*(lq - gt).mean(0), np.exp(gain), gamma))]


def _noise(picture: Array) -> float:
    """Return the standard deviation of noise, from the flatter half of a picture (Immerkaer, CVIU 1996)."""
    rough = np.abs(cv2.sepFilter2D(picture, -1, np.array([1.0, -2, 1]), np.array([1.0, -2, 1])))
    return float(np.median(np.atleast_3d(resized(rough, (12, 12))).mean(2))) / 4.8


def _crossed(left: Array, right: Array) -> bool:
    """Return whether nearly all points lie further right in the right view, as if they were beyond infinity."""
    flow = dis_flow(left.astype(np.uint8), right.astype(np.uint8), "fast")[0]
    return bool(np.quantile(flow, 0.1) > 0 and np.median(flow) > 1)


# --- exchanged LQ and GT ------------------------------------------------------------------------------

MIDDLE_SIDE = 256  # the frames are compared in a centre crop of this side
GRID = 16  # the side of JPEG's largest blocks, in pixels
DIFFERENT = 1.0  # below this RMS difference, in levels, two pictures are too similar to judge
ROUNDED = 0.75  # the RMS residual that a fitted filter may leave; each rounding to 8 bits adds 0.29
IRREVERSIBLE = 5  # the best filter in the opposite direction must leave a residual this many times larger
RADIUS = 10  # the largest radius of a fitted filter, in pixels
PERIODS = (1, 4, 3)  # in pixels: a blur is the same everywhere, but resizing down and up repeats with its factor
PER_WEIGHT = 4  # pixels that are fitted for each weight of a filter
JPEG_SIDE = 64
NOISY = 8  # standard deviation in levels; less may be the grain of a master
NOISY_VALUES = 4000  # the noise statistics need at least this many values
TOLERANCE = 0.2  # allowed deviation of the variance ratios, which are 1 for white noise


def made_gt(lq_frame: Frame, gt_frame: Frame) -> str:
    """Return 'blur', 'noise' or 'JPEG' if that degradation turns LQ into GT; else ''. Both are RGB of one size."""
    lq, gt = (levels(_middle(frame, MIDDLE_SIDE)) for frame in (lq_frame, gt_frame))
    if _rms(lq - gt) < DIFFERENT:
        return ""
    if _is_with_noise(lq, gt):
        return "noise"
    if _is_compressed(_middle(lq, JPEG_SIDE), _middle(gt, JPEG_SIDE)):
        return "JPEG"
    return "blur" if _is_blurred(lq, gt) else ""


def _is_blurred(original: Array, copy: Array) -> bool:
    """Return whether a filter turns the original into the copy, and no filter undoes it, as it would sharpening."""
    edges, copied_edges = (np.abs(picture - smooth(picture, 1)) for picture in (original, copy))
    differs_at_edges = _correlation(np.abs(original - copy), smooth(copied_edges, 2)) > 0.1  # unlike noise
    if _rms(copied_edges) > _rms(edges) or not differs_at_edges:  # a quick exit for most correct pairs
        return False
    for period in PERIODS:
        left = _unexplained(original, copy, period)
        if left < ROUNDED:
            return _unexplained(copy, original, period) > IRREVERSIBLE * left
    return False


def _unexplained(source: Array, target: Array, period: int) -> float:
    """Return the RMS residual of the best linear filter from ``source`` to ``target``; NaN with too few pixels."""
    radius = min(RADIUS, min(source.shape[:2]) // (4 + 3 * period))
    windows = sliding_window_view(source, (2 * radius + 1,) * 2, (0, 1))[::period, ::period]  # type: ignore[call-overload]
    wanted = target[radius:-radius:period, radius:-radius:period]
    usable = np.flatnonzero((wanted > 0) & (wanted < 255))  # no filter gives clipped values
    weights = (2 * radius + 1) ** 2 + 1
    if len(usable) < PER_WEIGHT * weights:
        return np.nan
    chosen = np.unravel_index(np.random.default_rng(0).choice(usable, PER_WEIGHT * weights, False), wanted.shape)
    terms = np.c_[windows[chosen].reshape(-1, weights - 1), np.ones(PER_WEIGHT * weights)]
    fit = np.linalg.solve(terms.T @ terms + 1e-3 * np.eye(weights), terms.T @ wanted[chosen])
    return _rms(terms @ fit - wanted[chosen]) / np.sqrt(1 - 1 / PER_WEIGHT)  # the fit absorbs this share of any error


def _is_compressed(original: Array, copy: Array) -> bool:
    """Return whether JPEG at some quality gives the copy."""
    lost = original - copy
    if _rms(lost) < DIFFERENT:
        return False
    errors = {quality: _rms(_jpeg(original, quality) - copy) for quality in range(5, 96)}
    quality = min(errors, key=errors.__getitem__)
    # JPEG also removes faint noise from a picture that was a JPEG before. Rule that out by adding more of the lost
    # part: in that case JPEG would remove it, too.
    with_more = _rms(_jpeg(original + lost / 2, quality) - copy)
    return errors[quality] < 0.2 * _rms(lost) and with_more > 0.6 * _rms(lost)


def _jpeg(picture: Array, quality: int) -> Array:
    bgr = np.rint(picture[..., ::-1]).clip(0, 255).astype(np.uint8)
    _, encoded = cv2.imencode(".jpg", bgr, [cv2.IMWRITE_JPEG_QUALITY, quality])
    return np.asarray(cv2.imdecode(encoded, cv2.IMREAD_COLOR), np.float32)[..., ::-1]


def _is_with_noise(original: Array, copy: Array) -> bool:
    """Return whether the copy is the original plus strong white noise, which does not depend on the picture."""
    unclipped = np.abs(original - 127.5) < 127.5 - 1.5 * _rms(copy - original)
    noise = np.where(unclipped, copy - original, 0)
    if unclipped.sum() < NOISY_VALUES or _rms(noise[unclipped]) < NOISY:
        return False
    details = original - smooth(original, 1)
    at_edges = np.abs(details) > np.quantile(np.abs(details[unclipped]), 0.8)
    if not at_edges[unclipped].any() or abs(_correlation(noise[unclipped], details[unclipped])) > 0.05:
        return False
    variance = np.square(noise).mean()
    ratios = [np.square(noise[unclipped & at_edges]).mean() / np.square(noise[unclipped]).mean()]
    ratios += [np.square(cv2.blur(noise, (side, side)) * side).mean() / variance for side in (2, 4, 8)]
    if np.ptp(original, axis=2).any():  # grain is the same in all colours
        ratios.append(np.square(noise.sum(2)).mean() / (3 * variance))
    return all(abs(ratio - 1) < TOLERANCE for ratio in ratios)


def _middle(picture: Array, side: int) -> Array:
    top, left = (max(0, length - side) // (2 * GRID) * GRID for length in picture.shape[:2])
    return picture[top : top + side, left : left + side]


def _rms(values: Array) -> float:
    return float(np.sqrt(np.square(values).mean()))


def _correlation(one: Array, other: Array) -> float:
    return float(((one - one.mean()) * other).mean() / (one.std() * other.std() + 1e-6))


# --- the rows of a stereo pair ------------------------------------------------------------------------

MATCHED_SIDE = 800  # long side in pixels at which larger views are compared
APART = 0.75  # rows count as misaligned from this many LQ pixels
PRECISION = 0.3  # accuracy of the matches, in pixels of the compared pictures; smaller offsets never count
AGREES = 1.0  # a match is an inlier of a fit within this many of those pixels
MATCHES = 16  # the minimum number of inliers
TRIALS = 200  # RANSAC trials; the best fit is refined


class _Matches(NamedTuple):
    """Points of the right view, in pixels from its centre, and how much ``lower`` they are than in the left view."""

    x: Array
    y: Array
    lower: Array


def row_faults(left: Frame, right: Frame, lq_height: int, scale: int) -> list[Fault] | None:
    """Return why the rows of two RGB views are misaligned: [] if they are aligned, None if too few points match.

    Args:
        left, right: The two views, in the size of LQ or of GT.
        lq_height, scale: The height of LQ and the scale, for the distances in LQ and GT pixels.
    """
    size = within(left.shape, MATCHED_SIDE)
    matches = _match(grey(levels(left, size)), grey(levels(right, size)))
    if matches is None:
        return None
    # The four terms model a right camera that is tilted, rolled, zoomed, and turned towards the left camera.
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
    """Return the 90th percentile of the distances at the matches. Away from the matches, a fit is only a guess."""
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
    """Fit the coefficients of the terms to the targets by RANSAC. Return them and the mask of the inliers."""
    chosen = np.random.default_rng(0).integers(len(terms), size=(TRIALS, terms.shape[1]))
    trials = (np.linalg.pinv(terms[chosen]) @ target[chosen, None])[..., 0]
    errors = np.minimum(np.abs(trials @ terms.T - target), AGREES)
    fit = trials[errors.sum(1).argmin()]
    for _ in range(3):
        agree = np.abs(terms @ fit - target) < AGREES
        fit = np.linalg.lstsq(terms[agree], target[agree], rcond=None)[0]
    return fit, agree
