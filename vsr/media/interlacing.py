"""DVDs, television and tapes: detect interlacing and 3:2 pulldown, and choose what to do about them."""

import contextlib
import itertools
import math
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import NamedTuple

import cv2
import numpy as np
from av import VideoFrame
from numpy.typing import NDArray

from vsr.media.colour import ONE_THREAD
from vsr.media.pictures import SMALLEST, Picture

DEINTERLACE_MODES = ("auto", "off", "frames", "fields", "film")
CYCLE = 5  # video frames that hold four frames of film
NTSC_FIELD = Fraction(1001, 60000)  # seconds

_SAMPLES = 12
_SAMPLE_FRAMES = 22
_FAR = 50  # move a sample's start back to the previous key frame if that is more than this many frames away
_HEIGHTS = range(48, 1089)  # unmarked video is examined only at these heights; smaller frames have too few lines
_ORDERS = {"tff": ", top field first", "bff": ", bottom field first"}

# Kinds of video, as the log names them
_WHOLE = "no combing"
_VIDEO = "interlacing"
_PARTLY = "combing in some scenes"
_PULLDOWN = "film with 3:2 pulldown"
_SHIFTED = "film with shifted fields"

_NOISE = 4  # differences up to this many 8-bit levels count as noise
_MOTION = 0.002  # a frame has motion if its mean difference above the noise exceeds this many levels
_BLOCK = (4, 4)
# Pair a frame's top field with the bottom field of the previous or the next frame, instead of its own.
# "gain": how much that reduces the combing.
# "lean": the gain with the previous frame minus the gain with the next one. Its sign gives the order of the fields.
_FITS = 0.5  # above this gain, two fields belong to the same picture
_CLEAR = 0.25  # above this lean, combed fields have a clear order
_PLAIN = 0.35  # this lean alone proves interlacing


@dataclass(frozen=True)
class Treatment:
    """The filters and the change of rate for the fields of a video.

    Args:
        deinterlace, match: See ``Pictures``.
        doubled: Each field becomes a frame.
        pulldown: Drop one frame in five, in the parts of the video that have the NTSC frame rate.
        note: What was found and done; '': nothing.
    """

    deinterlace: str | None
    match: str | None = None
    doubled: bool = False
    pulldown: bool = False
    note: str = ""


class _Sample(NamedTuple):
    """The findings in some consecutive frames."""

    kind: str  # one of the kinds of video above; '': nothing moves
    marked: bool  # whether a frame is flagged as interlaced
    lean: float = 0  # above 0: the top field is first


def sample_starts(frames: int, key_before: Callable[[int], int]) -> list[int]:
    """Return the first frame of each short run of frames (a sample) that is examined for interlacing."""
    count = min(_SAMPLES, max(1, frames // _SAMPLE_FRAMES))
    starts = (number * frames // count for number in range(count))
    return sorted({key_before(start) if start - key_before(start) > _FAR else start for start in starts})


def choose_treatment(
    mode: str, first: VideoFrame, marks: str | None, starts: Sequence[int],
    take: Callable[[int, int], Generator[VideoFrame]],
) -> Treatment:  # fmt: skip
    """Examine samples of a video, and return its treatment.

    Args:
        mode: One of ``DEINTERLACE_MODES``.
        marks: The arguments of the deinterlacing filter, from ``deinterlacer`` in ``pictures.py``.
        starts: See ``sample_starts``.
        take: ``take(start, stop)`` yields these frames of the video.
    """
    marked = bool(first.interlaced_frame) or "deint=all" in (marks or "")
    if mode == "off" or min(first.width, first.height) < SMALLEST:
        return Treatment("", note="marked as interlaced; the frames are restored as they are" if marked else "")
    if marks is None and marked:  # each field is coded on its own; the class Pictures refuses that later
        return Treatment(None)
    if mode == "auto" and not marked and first.height not in _HEIGHTS:
        return Treatment(marks)

    samples = []
    for start in starts:
        with contextlib.closing(take(start, start + _SAMPLE_FRAMES)) as frames:
            samples.append(_examine(frames))
    marked = marked or any(sample.marked for sample in samples)
    found = _verdict(samples, marked=marked)
    if mode == "auto" and found == _WHOLE:
        if not marked:
            return Treatment(marks)
        return Treatment("", note="marked as interlaced, but the frames show no combing; they are restored as they are")

    combed = [sample for sample in samples if sample.kind not in ("", _WHOLE) and abs(sample.lean) > _CLEAR]
    order = next((name for name in _ORDERS if name in (marks or "")), "auto")
    if combed:
        order = "tff" if sum(sample.lean for sample in combed) > 0 else "bff"
    text = f"found {found}"
    if found != _WHOLE:
        text += _ORDERS.get(order, "")
        if not marked:
            text += ", not marked as such"

    if mode == "film" or (mode == "auto" and found != _VIDEO):
        pulldown = found == _PULLDOWN or (mode == "film" and found != _SHIFTED)
        text += "; the fields are matched to whole frames"
        if pulldown:
            text += ", and repeated frames are dropped"
        return Treatment(_bwdif("frame", order, "interlaced"), order, pulldown=pulldown, note=text)

    trusts_marks = marked and all(sample.marked for sample in combed) and "deint=interlaced" in (marks or "")
    order_changes = len({sample.lean > 0 for sample in combed}) > 1
    if trusts_marks and order_changes:
        order = "auto"
    if mode == "fields":
        return Treatment(_bwdif("field", order, "all"), doubled=True, note=f"{text}; each field becomes a frame")
    which = "interlaced" if trusts_marks and mode == "auto" else "all"
    done = "deinterlaced to one picture per frame (--deinterlace fields keeps both moments of each frame)"
    return Treatment(_bwdif("frame", order, which), note=f"{text}; {done}")


def _bwdif(unit: str, order: str, which: str) -> str:
    return f"mode=send_{unit}:parity={order}:deint={which}"


def _verdict(samples: Sequence[_Sample], *, marked: bool) -> str:
    """Return the kind of a video."""
    kinds: Counter[str] = Counter()
    for sample in (sample for sample in samples if sample.kind):
        may_be_noise = not marked and abs(sample.lean) <= _CLEAR  # noise looks like combing, but has no field order
        kinds[_WHOLE if may_be_noise else sample.kind] += 1
    needed_share = 0.9 if marked else 0.5
    if kinds[_WHOLE] >= needed_share * kinds.total():
        return _WHOLE
    if 4 * kinds[_VIDEO] > kinds.total():
        return _VIDEO
    return max((_PARTLY, _PULLDOWN, _SHIFTED), key=kinds.__getitem__)


def _examine(frames: Iterable[VideoFrame]) -> _Sample:
    """Classify frames by whether each top field best fits its own bottom field, a neighbour's, or neither.

    ffmpeg's ``idet`` cannot do this. It mistakes film, and some progressive graphics, for interlaced video.
    """
    window = list(frames)
    marked = any(frame.interlaced_frame for frame in window)
    if len(window) < CYCLE:  # too few frames to overrule the interlacing flags
        return _Sample(_VIDEO, marked)
    fits = _measure_fits(window)
    gains = fits.gains
    fewest = 2 if marked else CYCLE
    if len(gains) < fewest:
        return _Sample("", marked)
    leans_agree = abs(sum(fits.leans)) > 0.8 * sum(map(abs, fits.leans))
    lean = sum(fits.leans) / len(fits.leans) if leans_agree else 0
    # Without a clear field order, require strong combing, because fine detail in a slow pan looks combed.
    # With a clear order, require a little, because video with doubled lines has an order but no combing.
    least_combing = 0.1 if abs(lean) > _CLEAR else 0.7
    if fits.in_frames < least_combing * fits.in_fields:
        return _Sample(_WHOLE, marked)

    # whole: the share of frames whose own field fits best. matched: the share where a neighbour's field fits better.
    whole = sum(gain < -_FITS for gain in gains.values()) / len(gains)
    phases = Counter(number % CYCLE for number, gain in gains.items() if gain > _FITS)
    matched = phases.total() / len(gains)
    in_two_phases = max(phases[phase] + phases[(phase + 1) % CYCLE] for phase in range(CYCLE))
    has_cadence = in_two_phases >= 0.85 * phases.total()  # pulldown combs two consecutive frames of each five
    if matched >= 0.2 and whole >= 0.2 and has_cadence and whole + matched >= 0.7:
        return _Sample(_PULLDOWN, marked, lean)
    if whole >= 0.7 and abs(lean) < _PLAIN:  # compression blurs slight combing, but leaves the order of the fields
        return _Sample(_WHOLE, marked)
    return _Sample(_SHIFTED if matched >= 0.7 else _VIDEO, marked, lean)


@dataclass
class _Fits:
    """How the top fields of consecutive frames fit the bottom fields.

    Args:
        gains: Maps the number of each frame with motion to the ``_gain`` of its better neighbour.
        leans: For the same frames, the gain of the previous frame minus the gain of the next frame.
        in_frames, in_fields: The sum of the combing within the frames, and for comparison within single fields.
    """

    gains: dict[int, float]
    leans: list[float]
    in_frames: float = 0.0
    in_fields: float = 0.0


def _measure_fits(frames: Sequence[VideoFrame]) -> _Fits:
    size = math.ceil(frames[0].width / 2), frames[0].height
    greys = (frame.to_ndarray(format="gray", threads=ONE_THREAD) for frame in frames)
    lumas = [cv2.resize(grey, size, interpolation=cv2.INTER_AREA).astype(np.float32) for grey in greys]
    fits = _Fits({}, [])
    for number in range(1, len(lumas) - 1):
        before, own, after = (_combing(lumas[number], other) for other in lumas[number - 1 : number + 2])
        field = lumas[number][::2]
        fits.in_frames += float(own.mean())
        fits.in_fields += float(_combing(field, field).mean())
        earlier = _gain(own, before)
        later = _gain(own, after)
        known = [gain for gain in (earlier, later) if gain is not None]
        if known:
            fits.gains[number] = max(known)
            fits.leans.append((earlier or 0) - (later or 0))
    return fits


def _combing(top: NDArray[np.float32], bottom: NDArray[np.float32]) -> NDArray[np.float32]:
    """Return by how much each pixel of a bottom field lies outside its two neighbours in a top field."""
    above = top[:-2:2]
    below = top[2::2]
    middle = bottom[1:-1:2]
    return np.abs(middle - np.clip(middle, np.minimum(above, below), np.maximum(above, below)))


def _gain(own: NDArray[np.float32], other: NDArray[np.float32]) -> float | None:
    """Return how much less combing another field gives than a frame's own, from -1 to 1; None: nothing moves."""
    change = cv2.blur(own - other, _BLOCK)  # combing covers an area, while noise cancels out
    better, worse = (float(np.maximum(0, sign * change - _NOISE).mean()) for sign in (1, -1))
    return (better - worse) / (better + worse) if better + worse > _MOTION else None


def film_times(times: Sequence[int], end: int, unit: Fraction) -> tuple[list[int], int, list[int]]:
    """Return the times of the frames that remain without pulldown.

    A cycle that is not at the NTSC rate keeps all its frames, since DVDs mix telecined frames with film frames.

    Args:
        times, end: The times and the end of the stored frames, in units of ``unit`` seconds.

    Returns:
        1. The timestamps of the kept frames, followed by the end time, in quarters of the unit.
        2. The index of the first kept frame of each cycle, followed by the number of all kept frames.
    """
    result: list[int] = []
    before = [0]
    last = 4 * end
    step = 0  # in quarters, between the four frames of a cycle; 0: the cycle has no pulldown
    for first in range(0, len(times), CYCLE):
        cycle = times[first : first + CYCLE]
        cycle_end = times[first + CYCLE] if first + CYCLE < len(times) else end
        length = cycle_end - cycle[0]
        if len(cycle) == CYCLE:
            is_ntsc = abs(length * unit / NTSC_FIELD - 2 * CYCLE) < 1
            step = length if is_ntsc else 0
        if step:  # the last, incomplete cycle keeps its frames at the rate of the one before
            result += [4 * cycle[0] + number * step for number in range(min(len(cycle), CYCLE - 1))]
            last = result[-1] + step
        else:
            result += [4 * time for time in cycle]
            last = 4 * end
        before.append(len(result))
    return result, last, before


def without_repeats(pictures: Iterator[Picture], counts: Iterable[int], before: Picture | None) -> Iterator[Picture]:
    """Yield the pictures, but drop the repeat in each cycle: the picture that differs least from its predecessor.

    ffmpeg's ``decimate`` cannot skip a cycle, and would lose its count where the size of the frames changes.

    Args:
        counts: How many pictures each cycle keeps.
        before: The picture before the first, if there is one.
    """
    for count in counts:
        cycle = list(itertools.islice(pictures, CYCLE))
        pairs = list(itertools.pairwise([before, *cycle]))
        before = cycle[-1] if cycle else None
        if len(cycle) > count:
            changes = [_change(*pair) for pair in pairs]
            del cycle[changes.index(min(changes))]
        yield from cycle


def _change(one: Picture | None, other: Picture | None) -> float:
    """Return the mean difference of two pictures in their most different 32 x 32 block, so small motion counts."""
    if one is None or other is None:
        return float("inf")
    blocks = max(1, one.shape[1] // 32), max(1, one.shape[0] // 32)
    difference = cv2.absdiff(one, other).astype(np.float32)
    return float(cv2.resize(difference, blocks, interpolation=cv2.INTER_AREA).sum(2).max())


def even_film_times(times: Sequence[int], unit: Fraction) -> tuple[int, ...] | None:
    """Return evenly spaced times for soft-telecined film, whose frames last 3 and 2 fields in turn; else None."""
    field = float(NTSC_FIELD / unit)
    fields = [round((later - time) / field, 1) for time, later in itertools.pairwise(times)]
    late = {n for n in range(1, len(fields)) if abs(fields[n - 1] - 3) < 0.15 and abs(fields[n] - 2) < 0.15}
    late = {number for number in late if number - 2 in late or number + 2 in late}
    if 8 * len(late) < len(times):
        return None
    if len(times) - 3 in late and abs(fields[-1] - 3) < 0.15:
        times = [*times[:-1], times[-1] - round(field / 2)]
    return tuple((times[n - 1] + times[n + 1]) // 2 if n in late else time for n, time in enumerate(times))
