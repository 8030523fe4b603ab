"""Find cuts and dissolves from thumbnails of the frames.

ffmpeg's scdet compares pixels in place, so it mistakes flashes and fast motion for cuts. This module compares pictures
after compensating their motion, brightness and contrast.
"""

import itertools
from collections.abc import Sequence
from typing import Any

import cv2
import numpy as np
from numpy.typing import NDArray

Thumbnail = NDArray[np.uint8]

SIZE = (64, 48)  # width and height of a thumbnail
FLASH = 4  # a change is a flash, not a cut, if the picture returns within this many frames
AROUND = 6  # the change at a cut is compared with the changes of this many frames on each side
CUT = 0.35  # a ``difference`` above this is a cut, however much the nearby frames change
JUMP, JUMP_FACTOR = 0.04, 5  # a change above JUMP is a cut if it is JUMP_FACTOR times the nearby lasting changes
FLUTTER_FACTOR = 2  # it must also be this many times the nearby changes, including those that do not last
DISSOLVES = (2, 4, 8, 16, 32)  # half lengths to look for, in frames
MIXED = 0.4  # a dissolve's middle is this close to the mean of its ends, relative to their distance
UNLIKE = 0.25  # the two ends of a dissolve must have a ``difference`` above this
CONTEXT = 2 * max(DISSOLVES)  # frames on each side that can affect the results for a frame
BLACK = 24  # highest grey level of a black bar
_SPREAD = 40  # levels: the usual standard deviation of ``_normalised``


def thumbnail(picture: NDArray[Any]) -> Thumbnail:
    """Return the small grey version of a picture, (h, w) or (h, w, 3), uint8 or uint16."""
    small = cv2.resize(picture, SIZE, interpolation=cv2.INTER_AREA)
    grey = small if small.ndim == 2 else small.mean(2)
    return np.asarray(np.rint(grey / (257 if picture.dtype == np.uint16 else 1)), np.uint8)


def find_cuts(thumbnails: Sequence[Thumbnail]) -> list[int]:
    """Return the position of the first frame of each shot, except the first shot. Flashes do not count as cuts."""
    changes = np.array([0, *itertools.starmap(difference, itertools.pairwise(thumbnails))], np.float32)
    lasting = changes.copy()
    for at in np.flatnonzero(changes > JUMP).tolist():
        lasting[at] = _lasting_change(thumbnails, at)
    cuts = []
    for at in np.flatnonzero(lasting > JUMP).tolist():
        # The largest change nearby may be another cut, and the two largest that do not last may be a flash.
        stands_out = lasting[at] > JUMP_FACTOR * _largest_around(lasting, at, rank=2)
        # Flapping wings change the picture in every frame, although few of these changes last.
        flutters = lasting[at] < FLUTTER_FACTOR * _largest_around(changes, at, rank=3)
        if lasting[at] > CUT or (stands_out and not flutters):
            cuts.append(at)
    return cuts


def _lasting_change(thumbnails: Sequence[Thumbnail], at: int) -> float:
    """Return the smallest ``difference`` across position ``at``, between frames with at most FLASH frames between."""
    before = range(max(0, at - FLASH), at)
    after = range(at, min(len(thumbnails), at + FLASH + 1))
    pairs = [(one, other) for one in before for other in after if other - one <= FLASH + 1]
    return min(difference(thumbnails[one], thumbnails[other]) for one, other in pairs)


def _largest_around(changes: NDArray[Any], at: int, *, rank: int) -> float:
    """Return the ``rank``-th largest change of the frames AROUND a frame, or the smallest if there are fewer."""
    others = np.r_[changes[max(0, at - AROUND) : at], changes[at + 1 : at + AROUND + 1]]
    return float(np.sort(others)[-rank:][0])


def find_dissolves(thumbnails: Sequence[Thumbnail]) -> NDArray[np.bool_]:
    """Return for each frame whether it is a mixture of two shots."""
    found = np.zeros(len(thumbnails), bool)
    details = [float(_detail(image).var()) for image in thumbnails]
    steps = np.array(list(itertools.starmap(cv2.norm, itertools.pairwise(thumbnails))))
    for half in DISSOLVES:
        for at in range(half, len(thumbnails) - half):
            if details[at] > 0.8 * (details[at - half] + details[at + half]) / 2:  # mixing halves the variance
                continue
            first, middle, last = (thumbnails[at + offset] for offset in (-half, 0, half))
            whole = cv2.norm(first, last)
            if (
                cv2.norm(middle, cv2.addWeighted(first, 0.5, last, 0.5, 0)) < MIXED * whole
                and steps[at - half : at + half].max() < MIXED * whole  # else there is a cut
                and cv2.norm(thumbnails[at - half // 2], thumbnails[at + half // 2]) < 0.8 * whole  # else it is shorter
                and difference(first, last) > UNLIKE
            ):
                found[at - half + 1 : at + half] = True
    return found


def difference(one: Thumbnail, other: Thumbnail) -> float:
    """Return the error between two thumbnails after motion compensation: mostly below 0.1 in a shot, 0.5 at a cut."""
    lit = np.maximum(one, other) > BLACK
    rows = np.flatnonzero(lit.any(1))
    columns = np.flatnonzero(lit.any(0))
    if min(len(rows), len(columns)) > 18:  # crop the bars, which all shots share; DIS needs 16 pixels
        one, other = (image[rows[1] : rows[-1], columns[1] : columns[-1]] for image in (one, other))
    first = _normalised(one)
    second = _normalised(other)
    search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    search.setFinestScale(0)
    places = search.calc(first, second, None) + np.dstack(np.indices(first.shape, np.float32)[::-1])  # type: ignore[call-overload]
    moved = cv2.remap(second, places, None, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)  # type: ignore[call-overload]
    return cv2.norm(first, moved, cv2.NORM_L2SQR) / first.size / (2 * _SPREAD**2)


def _detail(image: Thumbnail) -> NDArray[Any]:
    levels = image.astype(np.float32)
    return cv2.GaussianBlur(levels, (0, 0), 0.7) - cv2.GaussianBlur(levels, (0, 0), 3)


def _normalised(image: Thumbnail) -> Thumbnail:
    """Return the detail of a thumbnail with about the same contrast everywhere."""
    detail = _detail(image)
    power = cv2.GaussianBlur(detail**2, (0, 0), 4) + 0.1 * detail.var() + 1  # do not amplify noise in flat areas
    return np.asarray((128 + 1.2 * _SPREAD * detail / np.sqrt(power)).clip(0, 255), np.uint8)
