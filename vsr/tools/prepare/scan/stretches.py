"""Divide a clip, by the measures of its frames, into shots and stretches that are unfit for training."""

import itertools
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from vsr.data.augment import Region
from vsr.data.files.shots import Shot
from vsr.tools.prepare.scan.frames import STILL, Frames

KINDS = ("shot", "blurred", "repeated", "fade", "flat", "black")  # of a frame; a later one takes precedence
SHOT, BLURRED, REPEATED, FADE, FLAT, BLACK = range(len(KINDS))
BLUR = 0.5  # share of the usual sharpness below which frames are blurred
SMOOTHED = 9  # frames of which most must be blurred
EDGE = 2  # pixels next to a bar that are dropped with it: they are often darker


class Stretch(NamedTuple):
    """Consecutive frames of one of the KINDS, without a cut."""

    kind: str
    shot: Shot


def find_stretches(clips: Sequence[Frames], *, keep: Collection[str] = ()) -> Iterator[list[Stretch]]:
    """Yield the stretches of each clip, which cover all its frames.

    Clips are judged together: a frame is blurred in comparison with all of its size, and a shot may repeat one of
    an earlier clip.

    Args:
        keep: 'blurred' and 'repeated' frames are not searched for if they are named.
    """
    by_size = defaultdict(list)
    for frames in clips:
        by_size[tuple(frames["size"][0])].append(frames["sharpness"][~(frames["black"] | frames["flat"])])
    usual = {size: np.quantile(np.concatenate([[0], *values]), 0.75) for size, values in by_size.items()}
    seen: dict[tuple[int, int], list[NDArray[Any]]] = defaultdict(list)
    for frames in clips:
        size = (int(frames["size"][0, 0]), int(frames["size"][0, 1]))
        least_sharpness = 0 if "blurred" in keep else BLUR * usual[size]
        kinds = _kinds(frames, least_sharpness, stills="repeated" not in keep)
        has_picture = kinds < FADE
        bars = np.zeros((2, 2))
        if has_picture.any():
            bars = np.quantile(frames["bars"][has_picture], 0.25, axis=0)
        stretches = []
        for part in _runs(kinds, np.flatnonzero(frames["cut"] & has_picture).tolist()):
            own = frames[part.start : part.stop]
            kind = kinds[part.start]
            if kind == SHOT and "repeated" not in keep and _occurred(own, seen):
                kind = REPEATED
            stretches.append(Stretch(KINDS[kind], Shot(len(frames), size, part, _picture(own, size, bars))))
        yield stretches


def _kinds(frames: Frames, least_sharpness: float, *, stills: bool) -> NDArray[Any]:
    """Return the kind of each frame."""
    kinds = np.full(len(frames), SHOT)
    for part in _runs(kinds, np.flatnonzero(frames["cut"]).tolist()):
        blurred = np.pad(frames["sharpness"][part] < least_sharpness, SMOOTHED // 2, "reflect")
        kinds[part] = BLURRED * (np.convolve(blurred, np.ones(SMOOTHED), "valid") > SMOOTHED / 2)
    for at in np.flatnonzero(frames["still"] & stills):
        kinds[at - STILL + 1 : at + 1] = REPEATED
    kinds[frames["dissolve"]] = FADE
    empty = frames["black"] | frames["flat"]
    for order in (slice(None), slice(None, None, -1)):
        _mark_fades(kinds[order], frames["contrast"][order], empty[order])
    kinds[frames["flat"]] = FLAT
    kinds[frames["black"]] = BLACK
    return kinds


def _mark_fades(kinds: NDArray[Any], contrast: NDArray[Any], empty: NDArray[Any]) -> None:
    """Mark the frames after empty ones in which the contrast rises from a low value."""
    for first in np.flatnonzero(empty[:-1] & ~empty[1:]) + 1:
        last = first
        while contrast[last : last + 4].max() > 1.02 * contrast[last]:
            last += 1
        if contrast[first] < 0.6 * contrast[last]:
            kinds[first : last + 1] = FADE


def _runs(kinds: NDArray[Any], cuts: Iterable[int]) -> list[range]:
    """Return the ranges of frames with one kind and no cut."""
    ends = {0, len(kinds), *cuts, *(np.flatnonzero(np.diff(kinds)) + 1).tolist()}
    return list(itertools.starmap(range, itertools.pairwise(sorted(ends))))


def _picture(frames: Frames, size: tuple[int, int], usual: NDArray[Any]) -> Region:
    """Return the part of a shot's frames within the bars.

    Dark scenery looks like a bar as well: it only counts as far as it is symmetric, or as the clip's ``usual`` bars go.
    """
    own = np.median(frames["bars"], axis=0)
    rows = _between_bars(own[0], usual[0], size[0])
    columns = _between_bars(own[1], usual[1], size[1])
    return Region(rows.start, columns.start, len(rows), len(columns))


def _between_bars(own: NDArray[Any], usual: NDArray[Any], side: int) -> range:
    """Return the rows or columns to keep, from the widths of a shot's two opposite bars and those of its clip."""
    symmetric_or_usual = np.maximum(own.min(), np.minimum(own, usual))
    for bars in (symmetric_or_usual, usual):
        if bars.sum() <= 0.75 * side:  # wider ones are a dark scene
            before, after = (int(bar) + EDGE * int(bar >= 1) for bar in bars)
            return range(before, side - after) or range(side)
    return range(side)


def _occurred(frames: Frames, seen: dict[tuple[int, int], list[NDArray[Any]]]) -> bool:
    """Return whether ``seen`` has a shot with the same length and pictures; else add this one."""
    signs = frames["sign"][np.linspace(0, len(frames) - 1, 8, dtype=int)].astype(np.int16)
    if np.ptp(signs, axis=0).max() <= 2:  # all shots of a fixed camera look alike at this size
        return False
    level = round(signs.mean())
    alike = (other for near in (-1, 0, 1) for other in seen.get((len(frames), level + near), ()))
    if len(frames) > STILL and any(np.abs(other - signs).max() <= 1 for other in alike):
        return True
    seen[len(frames), level].append(signs)
    return False
