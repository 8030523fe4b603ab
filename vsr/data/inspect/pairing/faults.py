"""Measure what is wrong with one pair of LQ and GT.

A fault counts only if undoing it removes most of the difference between the two. Noise, blur and compression leave a
difference that no shift, other frame or change of colour removes, so they raise no alarm.
"""

import functools
from collections.abc import Callable
from typing import NamedTuple

import cv2
import numpy as np

from vsr.data.inspect.pairing.colour import colour_samples
from vsr.data.inspect.pairing.exchange import made_gt
from vsr.data.inspect.pairing.geometry import (
    UNRELATED,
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
from vsr.data.inspect.pairing.report import FIRST_PIXEL, SMEARED, SUBPIXEL, Fault
from vsr.media.images import Array, Frame
from vsr.media.optical_flow import dis_flow

SIDE = 256  # long side in pixels at which pictures are compared
SMALLEST = 24  # side of LQ below which nothing can be measured
FLAT = 4  # standard deviation, in levels, below which a picture shows too little
SHIFT, STRETCH = 0.3, 0.5  # LQ pixels that count: in the centre, and further at the edges
WHOLE = 0.85  # LQ pixels from which a displacement is a whole pixel, as far as it can be measured
SHAKEN = 1.0  # ``_blur`` in LQ pixels from which the blur itself may shift a picture by any distance
SHARED = 6.5  # ``_likeness`` from which two pictures share a part; few pairs of other pictures reach it
LEVELS = 4  # mean difference of colour that counts if it has no known cause
REMOVES = 0.6  # share of the mismatch that may be left after a fault is undone
_SAME, _COARSE = np.eye(3), (16, 16)

Frames = Callable[[int], Frame | None]


def find_faults(lq_at: Frames, gt_at: Frames, other_view: Frame | None = None, *, reach: int = 1) -> list[Fault] | None:
    """Return the faults of a pair; None if it is too small, flat, noisy or still to judge.

    Args:
        lq_at, gt_at: Return the pair's frame for 0, and else the one so many places later, if there is one.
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
        if _likeness(small_at(0), target) > SHARED:  # as beside the holes for inpainting
            return faults
        is_near = np.abs(geometry - _SAME).max() < 0.1  # some small parts of any two pictures fit by chance
        geometries = (geometry, _SAME) if is_near else (_SAME,)
        coarse = min(mismatch(resized(own, _COARSE), resized(target, _COARSE), each) for each in geometries)
        noise = _noise(own) * _COARSE[0] / min(size)  # what is left of it at that size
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
    """Return how far two grey pictures agree in their details, or in the places of their edges; by chance about 1."""
    of_details = _details(lq) * _details(gt)
    lq_edges, gt_edges = (np.hypot(*np.gradient(smooth(picture, 0.8))) for picture in (lq, gt))
    of_edges = _details(lq_edges) * _details(gt_edges)
    return float(max(abs(of_details.mean()), of_edges.mean()) * np.sqrt(lq.size))


def _details(picture: Array) -> Array:
    """Return the fine details with the same contrast everywhere, so that strong damage hides no faint part."""
    fine = smooth(picture, 0.8) - smooth(picture, 2)
    return np.asarray(fine / np.sqrt(smooth(fine * fine, 3) + 0.1))


class _Fit(NamedTuple):
    """An LQ frame, by its offset, with the geometry that fits it to GT and their mismatch."""

    offset: int
    geometry: Array
    error: float


def _best_frame(lq_at: Callable[[int], Array], gt: Array, reach: int) -> _Fit:
    """Return the LQ frame that shows GT; missing frames are NaN."""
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
    measured = (  # with the LQ pixels that each displaces, and those that count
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
_CAUSES: dict[str, Callable[[Array], Array]] = {  # what makes the colours of LQ from those of GT
    "red and blue": lambda gt: gt[:, ::-1],
    "limited range": lambda gt: gt * 219 / 255 + 16,
    "full range": lambda gt: (gt - 16) * 255 / 219,
    "BT.601": lambda gt: gt @ _BT709 @ np.linalg.inv(_BT601),
    "BT.709": lambda gt: gt @ _BT601 @ np.linalg.inv(_BT709),
}


def _colour(lq_picture: Array, gt_picture: Array, height: int) -> list[Fault]:
    """Return the difference of colour, by its cause if that is known; the pictures are reduced from ``height``."""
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
