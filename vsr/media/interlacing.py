"""DVDs, television and tapes: detect interlacing and 3:2 pulldown, and choose what to do about them."""

import contextlib
import itertools
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import NamedTuple

import av.error
import cv2
import numpy as np
from av import VideoFrame
from av.filter import Graph
from numpy.typing import NDArray

from vsr.media.colour import ONE_THREAD
from vsr.media.pictures import SMALLEST, Picture

DEINTERLACE_MODES = ("auto", "off", "frames", "fields", "film")
CYCLE = 5  # video frames that hold four frames of film
NTSC_FIELD = Fraction(1001, 60000)  # seconds

_SAMPLES, _SAMPLE_FRAMES = 12, 22
_FAR = 50  # a sample starts at the key frame before it if that is further away than this
_HEIGHTS = range(48, 1089)  # in which unmarked video is examined; smaller frames give too few lines for a verdict
_LEANING, _LEANING_BOTH_WAYS = 0.3, 0.45  # see _leanings; uneven motion in video leans both ways, too
_ORDERS = {"tff": "top field first", "bff": "bottom field first"}


@dataclass(frozen=True)
class Treatment:
    """What is done about the fields of a video.

    Args:
        deinterlace, match: See ``Pictures``.
        doubled: Each field becomes a frame.
        pulldown: One of five frames is dropped, where they have the rate of NTSC.
        note: What was found and done; '': nothing.
    """

    deinterlace: str | None
    match: str | None = None
    doubled: bool = False
    pulldown: bool = False
    note: str = ""


class _Sample(NamedTuple):
    """The findings in some consecutive frames."""

    frames: int
    marked: bool  # as interlaced
    order: str = ""  # tff or bff if they are combed
    combed: int = 0  # number of frames
    film: bool = False  # the fields of neighbouring frames match
    repeats: bool = False  # fields are repeated


def sample_starts(frames: int, key_before: Callable[[int], int]) -> list[int]:
    """Return the first frames of the samples by which a video is judged."""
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
        first: Its first frame.
        marks: See ``deinterlacer``.
        starts: See ``sample_starts``.
        take: Returns the frames of a range of numbers.
    """
    marked = bool(first.interlaced_frame) or "deint=all" in (marks or "")
    if mode == "off" or min(first.width, first.height) < SMALLEST:
        return Treatment("", note="marked as interlaced; the frames are restored as they are" if marked else "")
    if marks is None and marked:  # the fields are separate pictures, which Pictures refuses
        return Treatment(None)
    if mode == "auto" and not marked and first.height not in _HEIGHTS:
        return Treatment(marks)
    samples = []
    for start in starts:
        with contextlib.closing(take(start, start + _SAMPLE_FRAMES)) as frames:
            samples.append(_examine(frames))
    marked = marked or any(sample.marked for sample in samples)
    combed = [sample for sample in samples if sample.order]
    orders = Counter(sample.order for sample in combed)
    stated = next((name for name in _ORDERS if name in (marks or "")), "auto")
    order = orders.most_common(1)[0][0] if orders else stated
    found = _verdict(samples, marked=marked)
    if mode == "auto" and found == "progressive":
        if not marked:
            return Treatment(marks)
        return Treatment("", note="marked as interlaced, but the frames show no combing; they are restored as they are")
    text = f"found {found}" + (f", {_ORDERS[order]}" if found != "progressive" and order in _ORDERS else "")
    text = text.replace("progressive", "no combing") + ("" if marked or not combed else ", not marked as such")
    if mode == "film" or (mode == "auto" and "film" in found):
        pulldown = "pulldown" in found or (mode == "film" and "shifted" not in found)
        done = "the fields are matched to whole frames" + (", and repeated frames are dropped" if pulldown else "")
        return Treatment(_bwdif("frame", order, "interlaced"), order, pulldown=pulldown, note=f"{text}; {done}")
    trusted = marked and all(sample.marked for sample in combed) and "deint=interlaced" in (marks or "")
    if trusted and len(orders) > 1:  # the order changes within the video
        order = "auto"
    if mode == "fields":
        return Treatment(_bwdif("field", order, "all"), doubled=True, note=f"{text}; each field becomes a frame")
    which = "interlaced" if trusted and mode == "auto" else "all"
    done = "deinterlaced to one picture per frame (--deinterlace fields keeps both moments of each frame)"
    return Treatment(_bwdif("frame", order, which), note=f"{text}; {done}")


def _bwdif(unit: str, order: str, which: str) -> str:
    return f"mode=send_{unit}:parity={order}:deint={which}"


def _verdict(samples: Sequence[_Sample], *, marked: bool) -> str:
    """Return the kind of a video, in the words of the log."""
    combed = [sample for sample in samples if sample.order]
    if marked and sum(sample.frames for sample in samples) < CYCLE:  # too short to contradict its marks
        return "interlacing"
    # Fine horizontal lines can look like combing, so without marks it must be frequent and in one order.
    most = max(sum(sample.order == order for sample in combed) for order in _ORDERS)
    convincing = 3 * most >= len(samples) and 4 * most >= 3 * len(combed) and sum(s.combed for s in combed) >= 6
    if not combed or not (marked or convincing):
        return "progressive"
    film = [sample for sample in combed if sample.film]
    if 3 * len(film) < 2 * len(combed):
        return "interlacing"
    return "film with 3:2 pulldown" if 2 * sum(s.repeats for s in film) >= len(film) else "film with shifted fields"


def _examine(frames: Iterable[VideoFrame]) -> _Sample:
    alike = itertools.groupby(frames, lambda frame: (frame.width, frame.height, frame.format.name))
    window = next((list(group) for _, group in alike), [])
    marked = any(frame.interlaced_frame for frame in window)
    kinds = _detect(window)
    order, other = sorted(_ORDERS, key=kinds.__getitem__, reverse=True)
    if kinds[order] < max(2, 0.35 * kinds.total(), 4 * kinds[other]):
        return _Sample(len(window), marked)
    lumas = [frame.to_ndarray(format="gray", threads=ONE_THREAD)[:, ::2].astype(np.float32) for frame in window]
    # idet takes moving pictures with doubled lines for interlaced, too
    if not marked and not any(2 * _zigzag(luma) > _zigzag(luma[::2]) for luma in lumas):
        return _Sample(len(window), marked)
    leanings = _leanings(lumas, order)
    repeats = bool(np.mean(leanings < -_LEANING) > 1 / CYCLE)
    film = bool(np.median(np.abs(leanings)) > (_LEANING_BOTH_WAYS if repeats else _LEANING))
    return _Sample(len(window), marked, order, kinds[order], film, repeats)


def _detect(window: Sequence[VideoFrame]) -> Counter[str]:
    """Return how often ffmpeg's ``idet`` finds each kind of frame."""
    if len(window) < 3:
        return Counter()
    first, graph, found = window[0], Graph(), []
    graph.threads = 1
    source = f"video_size={first.width}x{first.height}:pix_fmt={first.format.name}:time_base=1/25:pixel_aspect=1/1"
    graph.link_nodes(graph.add("buffer", source), graph.add("idet"), graph.add("buffersink")).configure()
    for frame in (*window, None):
        graph.push(frame)
        with contextlib.suppress(av.error.BlockingIOError, av.error.EOFError):
            while True:
                found.append(graph.pull().metadata)
    inner = found[1:-1]  # the others lack a neighbour
    return Counter(facts.get("lavfi.idet.single.current_frame", "") for facts in inner)


def _zigzag(luma: NDArray[np.float32]) -> float:
    """Return by how much lines are brighter or darker than both of their neighbours, on average."""
    return float(np.sqrt(np.maximum(0, (luma[1:-1] - luma[:-2]) * (luma[1:-1] - luma[2:]))).mean())


def _leanings(lumas: Sequence[NDArray[np.float32]], order: str) -> NDArray[np.float64]:
    """Return for each frame how much better its first field fits the field before it than the one after it.

    The unit is the misfit of the third field after it. Video has values near 0, because its fields are equally far
    apart. Film has large ones: all positive if its fields are shifted, of both signs with pulldown.
    """
    first, found = int(order == "bff"), []
    for number in range(1, len(lumas) - 1):
        lines = lumas[number][first::2]
        between = (lines[:-1] + lines[1:]) / 2
        others = (luma[first + 1 :: 2][: len(between)] for luma in lumas[number - 1 : number + 2])
        before, own, after = (float(np.abs(other - between).mean()) for other in others)
        found.append((own - before) / max(max(before, own, after) - min(before, own), 1e-6))
    return np.array(found)


def film_times(times: Sequence[int], end: int, unit: Fraction) -> tuple[list[int], int, list[int]]:
    """Return the times of the frames that remain without pulldown.

    Cycles of another rate than NTSC's keep their frames: DVDs mix telecined frames with frames of film.

    Args:
        times, end: Of the stored frames, in units of ``unit`` seconds.

    Returns:
        The times and their end, in quarters of the unit; and the number of frames before each cycle and after the last.
    """
    result, before, step, last = list[int](), [0], 0, 4 * end
    for first in range(0, len(times), CYCLE):
        cycle = times[first : first + CYCLE]
        length = (times[first + CYCLE] if first + CYCLE < len(times) else end) - cycle[0]
        if len(cycle) == CYCLE:
            step = length if abs(length * unit / NTSC_FIELD - 2 * CYCLE) < 1 else 0
        if step:  # the last, incomplete cycle keeps its frames at the rate of the one before
            result += [4 * cycle[0] + number * step for number in range(min(len(cycle), CYCLE - 1))]
        else:
            result += [4 * time for time in cycle]
        last = result[-1] + step if step else 4 * end
        before.append(len(result))
    return result, last, before


def without_repeats(pictures: Iterator[Picture], counts: Iterable[int], before: Picture | None) -> Iterator[Picture]:
    """Yield the pictures of cycles, without the one in each that differs least from the picture before it.

    ffmpeg's ``decimate`` cannot skip a cycle, and would lose its count where the size of the frames changes.

    Args:
        counts: How many pictures each cycle keeps.
        before: The picture before the first, if there is one.
    """
    for count in counts:
        cycle = list(itertools.islice(pictures, CYCLE))
        pairs, before = list(itertools.pairwise([before, *cycle])), cycle[-1] if cycle else None
        if len(cycle) > count:
            del cycle[min(range(len(cycle)), key=[_change(*pair) for pair in pairs].__getitem__)]
        yield from cycle


def _change(one: Picture | None, other: Picture | None) -> float:
    """Return the largest mean difference of two pictures in blocks of 32 pixels, so that a small motion counts."""
    if one is None or other is None:
        return float("inf")
    blocks = max(1, one.shape[1] // 32), max(1, one.shape[0] // 32)
    difference = cv2.absdiff(one, other).astype(np.float32)
    return float(cv2.resize(difference, blocks, interpolation=cv2.INTER_AREA).sum(2).max())


def even_film_times(times: Sequence[int], unit: Fraction) -> tuple[int, ...] | None:
    """Return even times for film whose frames are shown for three and two fields in turn; None for other video."""
    field = float(NTSC_FIELD / unit)
    fields = [round((later - time) / field, 1) for time, later in itertools.pairwise(times)]
    late = {n for n in range(1, len(fields)) if abs(fields[n - 1] - 3) < 0.15 and abs(fields[n] - 2) < 0.15}
    late = {number for number in late if number - 2 in late or number + 2 in late}
    if 8 * len(late) < len(times):
        return None
    if len(times) - 3 in late and abs(fields[-1] - 3) < 0.15:
        times = [*times[:-1], times[-1] - round(field / 2)]
    return tuple((times[n - 1] + times[n + 1]) // 2 if n in late else time for n, time in enumerate(times))
