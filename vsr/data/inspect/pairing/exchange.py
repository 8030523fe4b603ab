"""Prove that LQ and GT are exchanged, by finding the plain degradation that turns "LQ" into "GT".

It proves nothing that LQ is the sharper or the cleaner one: snow, scratches and subtitles add edges to LQ, and a codec
removes the grain of a master. So exchanged pairs with real blur or a video codec remain undetected.
"""

import cv2
import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from vsr.data.inspect.pairing.geometry import levels, smooth
from vsr.media.images import Array, Frame

SIDE = 256  # of the middle of the frames, in which they are compared
GRID = 16  # pixels of the largest blocks of JPEG
DIFFERENT = 1.0  # root mean square, in levels, below which two pictures differ too little to show anything
ROUNDED = 0.75  # the same for what a fitted filter may leave; each rounding to 8 bits adds 0.29
IRREVERSIBLE = 5  # times as much must be left by the best filter in the other direction
RADIUS = 10  # of a fitted filter, in pixels, at most
PERIODS = (1, 4, 3)  # in pixels: a blur is the same everywhere, but resizing down and up repeats with its factor
PER_WEIGHT = 4  # pixels that are fitted for each weight of a filter
JPEG_SIDE = 64
NOISY = 8  # standard deviation in levels; less may be the grain of a master
NOISY_VALUES = 4000  # fewer give no sure statistics
TOLERANCE = 0.2  # of the ratios of variances that are 1 for white noise


def made_gt(lq_frame: Frame, gt_frame: Frame) -> str:
    """Return 'blur', 'noise' or 'JPEG' if that makes GT from LQ, which is RGB of the same size; else ''."""
    lq, gt = (levels(_middle(frame, SIDE)) for frame in (lq_frame, gt_frame))
    if _rms(lq - gt) < DIFFERENT:
        return ""
    if _is_with_noise(lq, gt):
        return "noise"
    if _is_compressed(_middle(lq, JPEG_SIDE), _middle(gt, JPEG_SIDE)):
        return "JPEG"
    return "blur" if _is_blurred(lq, gt) else ""


def _is_blurred(original: Array, copy: Array) -> bool:
    """Return whether a filter gives the copy up to rounding, and none leads back, as one does after sharpening."""
    edges, copied_edges = (np.abs(picture - smooth(picture, 1)) for picture in (original, copy))
    differs_at_edges = _correlation(np.abs(original - copy), smooth(copied_edges, 2)) > 0.1  # unlike noise
    if _rms(copied_edges) > _rms(edges) or not differs_at_edges:  # it is quick, and most healthy pairs end here
        return False
    for period in PERIODS:
        left = _unexplained(original, copy, period)
        if left < ROUNDED:
            return _unexplained(copy, original, period) > IRREVERSIBLE * left
    return False


def _unexplained(source: Array, target: Array, period: int) -> float:
    """Return the deviation in levels that the best linear filter of ``source`` leaves; NaN if too few pixels tell."""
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
    # JPEG also takes faint noise off a picture that was a JPEG before. Then it takes off more of that noise, too.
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
