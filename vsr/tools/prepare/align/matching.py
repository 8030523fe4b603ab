"""Find the GT frame of each LQ frame of a shot, from thumbnails; and the LQ frames that blend two frames of GT."""

import functools
import itertools
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from vsr.data.inspect.pairing.fitting import UNRELATED, find_geometry, mismatch, refine, resized, smooth, warp
from vsr.media.images import Array
from vsr.tools.prepare.align.edition import Edition, inside_bars, masked

FASTEST = 3  # GT frames per LQ frame, at most
SAMPLED = 6  # frames of a shot to which a geometry is fitted
NO_PARTNER = -1
_TINY = (12, 16)  # size of the thumbnails in the coarse search through all of GT
_CANDIDATES = 4  # the coarse search returns at most this many frames
_AROUND = 50  # GT frames before and after an expected one that are tried
_UNEVEN = 0.1  # penalty for a step that differs from the usual step, in units of a frame's log squared error
_GUESSES = [  # geometries that such a search tries
    np.array([[x, 0, side * max(0, 1 - x)], [0, y, 0], [0, 0, 1]])
    for x, y in itertools.product(np.geomspace(0.5, 2, 13), repeat=2)
    for side in ((0, -0.7, 0.7) if x < 0.85 else (0,))  # pan and scan
]


class Match(NamedTuple):
    """The GT frame of each frame of a shot (or NO_PARTNER), the geometric transform, and the typical error."""

    partners: list[int]
    geometry: Array
    error: float


class Search:
    """Searches every ``step``-th frame of GT for a picture, at any crop and aspect ratio."""

    def __init__(self, gt: Edition, step: int) -> None:
        self._gt, self.step = gt, step

    @functools.cached_property
    def _tiny(self) -> Array:
        numbers = range(0, len(self._gt), self.step)
        return np.stack([resized(self._gt.thumbnails(number)[0], _TINY).ravel() - 128 for number in numbers])

    def places(self, picture: Array, apart: int) -> Iterator[tuple[int, Array]]:
        """Yield the likeliest frames, more than ``apart`` from each other, each with a rough geometry."""
        scores = self._scores(picture)
        best_of_frame = scores.max(1)
        skipped = apart // self.step
        for _ in range(_CANDIDATES):
            at = int(best_of_frame.argmax())
            if best_of_frame[at] > 0:
                yield at * self.step, _GUESSES[scores[at].argmax()]
                best_of_frame[max(0, at - skipped) : at + skipped + 1] = 0

    def _scores(self, picture: Array) -> Array:
        """Return how well a picture correlates with each searched frame at each of _GUESSES, (frames, guesses)."""
        small = resized(picture, (4 * _TINY[0], 4 * _TINY[1]))
        size = (2 * _TINY[0], 2 * _TINY[1])
        views = np.stack([resized(warp(small, np.linalg.inv(guess), size), _TINY).ravel() for guess in _GUESSES])
        covered = np.isfinite(views).astype(np.float32)  # the pixels of GT that LQ shows under each guess
        pixels = covered.sum(1).clip(1)
        views = np.nan_to_num(views)
        views = (views - (views.sum(1) / pixels)[:, None]) * covered
        gt_variance = (self._tiny**2 @ covered.T - (self._tiny @ covered.T) ** 2 / pixels).clip(pixels)
        correlation = self._tiny @ views.T / np.sqrt(gt_variance * ((views**2).sum(1) + 1))
        significance = pixels**0.25 * (pixels > 30)  # a small overlap may correlate by chance
        return np.asarray(np.arctanh(correlation.clip(0, 0.999)) * significance)


def match_shot(shot: Array, gt: Edition, search: Search, last: Match | None) -> Match | None:
    """Find a shot's thumbnails in GT, trying first behind the ``last`` match; None if the middle frame is not in GT."""
    shot = masked(shot, inside_bars(shot, 1))
    middle = len(shot) // 2
    anchor = shot[middle]
    if np.nanstd(anchor) < 2:  # a flat picture matches anything
        return None

    def searched() -> list[Match]:
        places = search.places(anchor, _AROUND // 2)
        return [_match_near(anchor, gt, number, rough, search.step - 1) for number, rough in places]

    if last is None:
        matches = searched()
    else:
        expected = _match_near(anchor, gt, max(last.partners) + middle, last.geometry, _AROUND + middle)
        matches = [expected]
        if expected.error > 2 * last.error + 0.002:  # it may be another shot from the same camera
            matches += [match for match in searched() if match.error < 0.8 * expected.error]
    best = min(matches, key=lambda match: match.error, default=None)
    if best is None or not best.error < UNRELATED:
        return None
    return _extend(shot, gt, best)


def _match_near(picture: Array, gt: Edition, centre: int, rough: Array, reach: int) -> Match:
    """Match a picture with the GT frames within ``reach`` frames of ``centre``, starting from a rough geometry."""
    first, window = _window(gt, centre, reach)
    number = first + int(np.argmin([mismatch(picture, frame, rough) for frame in window]))
    geometry, error = find_geometry(picture, _without_bars(gt, number), rough)
    if error < 2 * UNRELATED:
        return _best_offset([picture], gt, [number], geometry)
    return Match([number], geometry, error)


def _without_bars(gt: Edition, number: int) -> Array:
    _, (picture,) = _window(gt, number, 0)
    return np.asarray(picture)


def _window(gt: Edition, centre: int, reach: int) -> tuple[int, Array]:
    """Return the first frame number and the thumbnails within ``reach`` frames of ``centre``, with bars masked."""
    centre = min(max(0, centre), len(gt) - 1)
    first = max(0, centre - reach)
    window = gt.thumbnails(first, centre + reach + 1 - first)
    return first, masked(window, inside_bars(window[centre - first :][:1], 1))


def _best_offset(frames: Sequence[Array], gt: Edition, partners: Sequence[int], geometry: Array) -> Match:
    """Shift all GT partners by a common offset, and refit the geometry, for as long as the match improves.

    When the camera moves, a wrong geometry hides a wrong offset, so neither can be found without the other.
    """
    tried: dict[int, Match] = {}

    def cost(offset: int) -> float:
        # In a steady pan, all offsets match equally well. So an offset must be clearly better than 0.
        penalty = 1.04 + 0.005 * abs(offset) if offset else 1
        return tried[offset].error * penalty

    best = 0
    while untried := [offset for offset in range(best - 2, best + 3) if offset not in tried and abs(offset) <= _AROUND]:
        for offset in untried:
            numbers = np.clip(np.add(partners, offset), 0, len(gt) - 1).tolist()
            pairs = [(frame, _without_bars(gt, number)) for frame, number in zip(frames, numbers, strict=True)]
            fitted = refine(pairs, geometry)
            geometric_mean = np.exp(np.mean([np.log(mismatch(*pair, fitted) + 1e-4) for pair in pairs]))
            tried[offset] = Match(numbers, fitted, float(geometric_mean))
        best = min(tried, key=cost)
        geometry = tried[best].geometry
    return tried[best]


def _extend(shot: Array, gt: Edition, anchor: Match) -> Match:
    """Extend the middle frame's match to the whole shot, by finding partners and refitting the geometry in turns."""
    first, window = _window(gt, anchor.partners[0], FASTEST * len(shot) // 2 + _AROUND)
    match = anchor
    sampled = np.array([len(shot) // 2])  # the frames of the shot that ``match`` is about
    usual_steps = np.ones(len(shot) - 1)
    for attempt in range(4):
        sampled_partners = np.subtract(match.partners, first).clip(0, len(window) - 1)
        costs = _costs(shot, window, match.geometry, sampled, sampled_partners)
        path = _cheapest_path(np.log(costs.clip(0, UNRELATED) + 2e-5), usual_steps)
        partners = first + path
        errors = costs[np.arange(len(shot)), path]
        is_found = errors < min(UNRELATED, 8 * np.quantile(errors, 0.25) + 0.02)
        if not is_found.any():
            break
        found = np.flatnonzero(is_found)
        sampled = found[np.linspace(0, len(found) - 1, min(SAMPLED, len(found))).astype(int)]
        usual_steps = _cadence(np.diff(path))
        match = _best_offset(shot[sampled], gt, partners[sampled].tolist(), match.geometry)
        has_settled = attempt > 0 and match.partners == partners[sampled].tolist()
        if has_settled or match.error > UNRELATED:
            break
    return match._replace(partners=np.where(is_found, partners, NO_PARTNER).tolist())


def _costs(shot: Array, window: Array, geometry: Array, sampled: Array, partners: Array) -> Array:
    """Return the squared difference of each LQ and each GT frame, relative to the variance of the shot.

    The tone curve is taken from the ``sampled`` frames and their ``partners``.
    """
    lq = np.stack([smooth(frame, 0.7) for frame in shot])
    gt = np.stack([smooth(warp(frame, geometry, shot.shape[1:]), 0.7) for frame in window])
    known = np.isfinite(lq[0] + gt[0])
    lq = lq[:, known] / 128 - 1
    gt = gt[:, known] / 128 - 1
    powers = np.vander(gt[partners].ravel(), 4)
    curve = np.linalg.lstsq(powers, lq[sampled].ravel(), rcond=1e-4)[0].astype(np.float32)
    gt = np.polyval(curve, gt.clip(gt[partners].min() - 0.1, gt[partners].max() + 0.1))  # a cubic must not extrapolate
    if len(sampled) > 2:  # cancel logos and other differences that are the same in all frames
        gt += np.median(lq[sampled] - gt[partners], 0)
    variance = lq[sampled].var()
    shared = lq.mean(0)  # subtracting the mean frame keeps float32 accurate enough
    lq = _zero_mean(lq - shared)
    gt = _zero_mean(gt - shared)
    squares = (lq**2).sum(1)[:, None] + (gt**2).sum(1) - 2 * lq @ gt.T
    return np.asarray(squares / (known.sum() * variance + 1e-6))


def _zero_mean(pictures: Array) -> Array:
    return np.asarray(pictures - pictures.mean(1, keepdims=True))


def _cadence(steps: Array) -> Array:
    """Return the regular pattern in the steps from one GT frame to the next, such as 1 1 1 1 0 for 24 and 30 fps.

    The pattern breaks ties where compression has made neighbouring frames look alike.
    """
    periods = [period for period in range(1, 7) if 4 * period < len(steps)]
    period = min(periods, key=lambda each: np.mean(steps[each:] != steps[:-each]), default=1)
    usual = []
    for at in range(len(steps)):
        same_phase = steps[at % period :: period]
        start = max(0, at // period - 6)  # the phase may change within a shot: only 13 cycles vote
        usual.append(np.median(same_phase[start : start + 13]))
    return np.array(usual)


def _cheapest_path(costs: Array, steps: Array) -> Array:
    """Return one column per row, never decreasing, that minimises the costs plus the deviations from ``steps``.

    This is Viterbi's algorithm.
    """
    columns = np.arange(costs.shape[1])
    total = costs[0]  # of the best path to each column of the current row
    origins = []
    for row, usual_step in zip(costs[1:], steps, strict=True):
        # A column is reached by a small step, or by a jump from the cheapest column before it.
        lowest_so_far = np.minimum.accumulate(total)
        jump = np.maximum.accumulate(np.where(total == lowest_so_far, columns, 0))
        ways = np.array([*((columns - step).clip(0) for step in range(FASTEST + 1)), jump])
        sums = total[ways] + _UNEVEN * np.abs(columns - ways - usual_step).clip(0, 2 * FASTEST)
        origins.append(ways[sums.argmin(0), columns])
        total = sums.min(0) + row
    path = [int(total.argmin())]
    for origin in reversed(origins):
        path.append(origin[path[-1]])
    return np.array(path[::-1])


# --- blended frames, which a change of frame rate leaves ----------------------------------------------

LEAST_WEIGHT = 0.2  # a frame counts as blended only if the second frame has at least this weight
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

    Film jitters in the scanner (gate weave), and in a pan a shifted frame looks like a blend with the next frame.
    """
    down, across = np.gradient(picture)
    terms = np.stack([down[known], across[known], picture[known], np.ones(known.sum())], 1)
    return np.linalg.qr(terms)[0]


def _is_mixed_in(change: Array, residual: Array, harmless: Array) -> bool:
    """Return whether the residual, LQ minus its GT frame, is a fraction of the ``change`` to another GT frame."""
    change = change - harmless @ (harmless.T @ change)
    residual = residual - harmless @ (harmless.T @ residual)
    weight = float(change @ residual / (change @ change + 1e-6))
    second_frame = weight * change
    explains_enough = second_frame @ second_frame > EXPLAINED * (residual @ residual)
    return bool(weight >= LEAST_WEIGHT and explains_enough and np.abs(second_frame).max() >= VISIBLE)
