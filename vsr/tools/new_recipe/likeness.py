"""Measure whether two series of pictures are versions of each other.

Similar pictures prove nothing: all days of a fixed camera look alike. Versions also share what changes from one
picture to the next.
"""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass

import cv2
import numpy as np
from numpy.typing import NDArray

from vsr.media.images import Frame

SIDE = 40  # pixels of a thumbnail
DETAIL = 192  # side of the middle part in which sharpness and colours are measured
STILL = 0.25  # share of the thumbnails' variance that changes within a series, below which it shows one scene
DEVIATIONS = 5.5  # by which a correlation must exceed chance
OTHER_COLOUR_SPACE = 0.98  # correlation from which a mix of the channels counts; a choice of mixes adds to chance
MASK_COLOURS, PHOTO_COLOURS = 32, 64  # at most in a mask, and at least in a photo
OTHER_LIGHT, OTHER_SHARPNESS, OTHER_BYTES = 1.3, 1.2, 2.0  # ratios from which two pictures differ in quality
OTHER_TINT = 0.08  # the same for the difference of their mean colours, with white at 1
OTHER_PIXELS = 0.006  # mean difference of the pixels from which a picture is no copy
WHITE_NOISE = 0.83  # sharpness from which a difference is noise; that of white noise is 0.88
UNRELATED = 0.1  # correlation of a difference with the detail of a picture, above which it restores that detail
MASKS, DRAWINGS, DEEP_GREY, GREY, COLOUR = "masks", "flat colours", "grey of 16 bits", "grey", "colour"

Floats = NDArray[np.float32]


@dataclass(frozen=True)
class Look:
    """What is compared of a picture.

    Attributes:
        thumbnail: (SIDE * SIDE, 3), without slow changes of the brightness, and with a variance of 1.
        kind: MASKS, DRAWINGS, DEEP_GREY, GREY or COLOUR; '': it shows too little to say.
        middle: The brightness of its middle part, with white at 1.
        contrast: The deviation that ``thumbnail`` had. Blur, haze and darkness lower it.
        sharpness: The finest detail, relative to coarser detail. Blur lowers it, and noise raises it.
        stored_bytes: The size of its file; 0: unknown.
    """

    size: tuple[int, int]
    thumbnail: Floats
    kind: str
    colour: Floats
    middle: Floats
    contrast: float
    sharpness: float
    stored_bytes: int


@dataclass(frozen=True)
class Likeness:
    """How alike two series are, picture by picture.

    Attributes:
        pictures: The correlation of the thumbnails; 0 if chance explains it.
        changes: The correlation of what distinguishes each thumbnail from the others of its series.
        is_still: The first series hardly changes.
        differs: The two differ in size, light, colours, sharpness or the size of their files.
        is_altered: They coincide but for fine detail, such as noise or the blocks of a codec.
    """

    pictures: float
    changes: float
    is_still: bool
    differs: bool
    is_altered: bool


def look_at(picture: Frame, stored_bytes: int = 0) -> Look:
    """Return the look of an RGB picture of 8 or 16 bits."""
    white = np.iinfo(picture.dtype).max
    small = cv2.resize(picture, (SIDE, SIDE), interpolation=cv2.INTER_AREA).astype(np.float32) / white
    details = (small - cv2.GaussianBlur(small, (0, 0), SIDE / 10)).reshape(-1, 3)
    details -= details.mean(0)
    contrast = float(details.std())
    height, width = picture.shape[:2]
    top, left = (max(0, (side - DETAIL) // 2) for side in (height, width))
    middle = picture[top : top + DETAIL, left : left + DETAIL].mean(2, np.float32) / white
    return Look(
        size=(height, width),
        thumbnail=(details / max(contrast, 1e-6)).astype(np.float32),
        kind=_kind(picture),
        colour=small.mean((0, 1)),
        middle=middle,
        contrast=contrast,
        sharpness=_sharpness(middle),
        stored_bytes=stored_bytes,
    )


def is_noisy_copy(look: Look, other: Look) -> bool:
    """Return whether a picture is another one with noise added, and not a sharper version of it."""
    if look.size != other.size or look.sharpness <= other.sharpness:
        return False
    added = look.middle - other.middle
    detail = _detail(other.middle, 1)
    restores_detail = (added * detail).mean() > UNRELATED * added.std() * detail.std()
    return _sharpness(added) > WHITE_NOISE and not restores_detail


def _detail(brightness: Floats, sigma: float) -> Floats:
    return np.asarray(brightness - cv2.GaussianBlur(brightness, (0, 0), sigma), np.float32)


def _sharpness(brightness: Floats) -> float:
    return float(_detail(brightness, 1).std()) / max(float(_detail(brightness, 4).std()), 1e-6)


def _kind(picture: Frame) -> str:
    stride = max(1, max(picture.shape[:2]) // 96)
    pixels = picture[::stride, ::stride].reshape(-1, 3).astype(np.int64)
    white = np.iinfo(picture.dtype).max
    colours = len(np.unique(pixels @ np.array([1 << 32, 1 << 16, 1])))
    is_grey = bool((pixels == pixels[:, :1]).all())
    black_share = (pixels.max(1) < 0.03 * white).mean()
    white_share = (pixels.min(1) > 0.97 * white).mean()
    is_matte = is_grey and white_share > 0 and black_share + white_share > 0.9  # with soft edges, or as JPEG
    if colours == 1:
        return ""
    if is_matte or (colours <= MASK_COLOURS and (is_grey or black_share > 0.25)):
        return MASKS
    if colours < PHOTO_COLOURS:
        return DRAWINGS if colours <= MASK_COLOURS else ""
    if is_grey:
        return DEEP_GREY if picture.dtype == np.uint16 else GREY
    return COLOUR


def usual_kind(looks: Sequence[Look]) -> str:
    """Return the most frequent kind among pictures; '' if none has one."""
    return statistics.mode([look.kind for look in looks if look.kind] or [""])


def likeness(ones: Sequence[Look], others: Sequence[Look]) -> Likeness:
    """Compare each picture of a series with the one at its position in another."""
    first, second = (np.stack([look.thumbnail for look in looks]) for looks in (ones, others))
    either_way = (_in_one_channel(first, second), _in_one_channel(second, first)[::-1])
    one, other = max(either_way, key=lambda series: _correlation(*series))
    if _correlation(one, other) < OTHER_COLOUR_SPACE:
        one, other = first.mean(2), second.mean(2)
    correlation = _correlation(one, other)
    changes = _changes(one), _changes(other)
    is_still = bool(changes[0].var() <= STILL * one.var())
    coincide = not is_still and (one - other).var() < changes[0].var() / 10
    return Likeness(
        pictures=correlation if correlation > _by_chance(one, other) else 0.0,
        changes=_correlation(*changes),
        is_still=is_still,
        differs=2 * sum(map(_differ, ones, others)) > len(ones),
        is_altered=bool(coincide) and all(map(_has_other_pixels, ones, others)),
    )


def _in_one_channel(target: Floats, source: Floats) -> tuple[Floats, Floats]:
    """Return ``target`` in grey, and the mix of the channels of ``source`` that is closest: it may be YCbCr."""
    grey = target.mean(2)
    weights, *_ = np.linalg.lstsq(source.reshape(-1, 3), grey.ravel(), rcond=1e-2)
    return grey, source @ weights


def _changes(series: Floats) -> Floats:
    """Return a series without its mean picture in any tone curve: the light of a day repeats on the next."""
    mean = series.mean(0)
    curves = np.stack([mean**power for power in range(4)], 1)
    weights, *_ = np.linalg.lstsq(curves, series.T, rcond=1e-4)
    rest: Floats = series - (curves @ weights).T
    return rest - rest.mean(0)


def _correlation(one: Floats, other: Floats) -> float:
    """Return the correlation of arrays with a mean of 0; it is 0 if one holds only rounding errors."""
    return float((one * other).mean() / max(float(one.std() * other.std()), 1e-4))


def _by_chance(one: Floats, other: Floats) -> float:
    """Return a correlation that unrelated series hardly reach. It is high for smooth pictures (Bartlett's formula)."""
    powers = [np.abs(np.fft.fftn(series.reshape(-1, SIDE, SIDE))) ** 2 + 1e-12 for series in (one, other)]
    variance = (powers[0] * powers[1]).sum() / (powers[0].sum() * powers[1].sum())
    return float(np.tanh(DEVIATIONS * np.sqrt(variance)))


def _has_other_pixels(one: Look, other: Look) -> bool:
    return one.size != other.size or bool(np.abs(one.middle - other.middle).mean() > OTHER_PIXELS)


def _differ(one: Look, other: Look) -> bool:
    def ratio(first: float, second: float) -> float:
        return max(first, second) / min(first, second) if first and second else 1.0

    tints = (look.colour - look.colour.mean() for look in (one, other))
    return (
        one.size != other.size
        or (one.kind == COLOUR) != (other.kind == COLOUR)
        or ratio(float(one.colour.mean()), float(other.colour.mean())) > OTHER_LIGHT
        or ratio(one.contrast, other.contrast) > OTHER_LIGHT
        or ratio(one.sharpness, other.sharpness) > OTHER_SHARPNESS
        or ratio(one.stored_bytes, other.stored_bytes) > OTHER_BYTES
        or bool(np.abs(np.subtract(*tints)).max() > OTHER_TINT)
    )
