"""Find how the colours of LQ differ from those of GT. Pictures are RGB, float32, in levels of 255."""

import itertools

import cv2
import numpy as np

from vsr.data.inspect.pairing.geometry import resized, smooth, within
from vsr.media.images import Array

_SIDE = 96  # long side at which colours are compared: noise, blur and subsampled chroma hardly matter there
_STRIP = 1 << 14  # pixels that are converted together, within a core's cache


def colour_samples(lq: Array, gt: Array, margin: float = 2) -> Array:
    """Return the colours of a pair of the same geometry, (2, n, 3), where it is smoothest and LQ is not clipped.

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

    The model is a cubic polynomial of the roots of red, green and blue, which covers range, matrix, gamma and most
    grading. Colours that the samples lack follow the linear fit.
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
    """Solve ``terms @ x = target`` in spite of outliers, and ``prior @ x = expected`` where that leaves x open."""
    weights = np.ones((len(terms), 1))
    weak = 1e-4 * len(terms) / len(prior) * prior
    for _ in range(4):
        weighted = (terms * weights).T
        solution = np.linalg.solve(weighted @ terms + weak.T @ prior, weighted @ target + weak.T @ expected)
        left = np.abs(target - terms @ solution).mean(1, keepdims=True)
        weights = 1 / (1 + (left / (3 * np.median(left) + 0.3)) ** 2)
    return solution
