"""Find LQ frames that mix two frames of GT, as a change of frame rate by blending leaves them."""

import functools
from collections.abc import Sequence

import numpy as np

from vsr.data.inspect.pairing.geometry import smooth, warp
from vsr.media.images import Array
from vsr.tools.prepare.align.edition import Edition, inside_bars, masked

LEAST_WEIGHT = 0.2  # of the second frame in a mixture
EXPLAINED = 0.25  # share of the squared difference from GT that the second frame must explain
VISIBLE = 1.5  # levels by which the second frame must change some pixel of a thumbnail


def find_blends(shot: Array, gt: Edition, partners: Sequence[int], geometry: Array) -> list[bool]:
    """Return for each LQ thumbnail (n, h, w) whether it shows a neighbour of its GT frame as well."""

    @functools.cache
    def registered(number: int) -> Array:
        picture = gt.thumbnails(number)
        return smooth(warp(masked(picture, gt_region)[0], geometry, shot.shape[1:]), 0.7)

    gt_region = inside_bars(gt.thumbnails(partners[len(partners) // 2]), 1)
    lq = np.stack([smooth(frame, 0.7) for frame in masked(shot, inside_bars(shot, 1))])
    own = np.stack([registered(number) for number in partners])
    known = np.isfinite(lq[0] + sum(np.gradient(own[0])))
    if known.sum() < 64:
        return [False] * len(shot)
    curve = _tone_curve(own[:, known], lq[:, known])
    residuals = lq[:, known] - curve(own[:, known])
    if len(shot) > 2:
        residuals -= np.median(residuals, 0)  # logos, and the blur of a still background

    blended = []
    for partner, picture, residual in zip(partners, own, residuals, strict=True):
        neighbours = [number for number in (partner - 1, partner + 1) if 0 <= number < len(gt)]
        changes = [curve(registered(number)[known]) - curve(picture[known]) for number in neighbours]
        blended.append(any(_is_mixed_in(change, residual, _harmless_changes(picture, known)) for change in changes))
    return blended


def _tone_curve(gt: Array, lq: Array) -> np.polynomial.Polynomial:
    """Return the cubic polynomial that takes the levels of GT to those of LQ."""
    step = gt.size // 100_000 + 1
    terms = np.vander(gt.ravel()[::step] / 128 - 1, 4, increasing=True)
    coefficients = np.linalg.lstsq(terms, lq.ravel()[::step], rcond=1e-4)[0]
    return np.polynomial.Polynomial(coefficients, domain=[0, 256])


def _harmless_changes(picture: Array, known: Array) -> Array:
    """Return an orthonormal basis (pixels, 4) for a small shift and for flicker.

    Film weaves, and in a pan a shifted frame looks like a mixture with the next one.
    """
    down, across = np.gradient(picture)
    terms = np.stack([down[known], across[known], picture[known], np.ones(known.sum())], 1)
    return np.linalg.qr(terms)[0]


def _is_mixed_in(change: Array, residual: Array, harmless: Array) -> bool:
    """Return whether LQ's difference from its GT frame is a share of the ``change`` to another GT frame."""
    change = change - harmless @ (harmless.T @ change)
    residual = residual - harmless @ (harmless.T @ residual)
    weight = float(change @ residual / (change @ change + 1e-6))
    second_frame = weight * change
    explains_enough = second_frame @ second_frame > EXPLAINED * (residual @ residual)
    return bool(weight >= LEAST_WEIGHT and explains_enough and np.abs(second_frame).max() >= VISIBLE)
