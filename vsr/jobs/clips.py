"""Restore a long clip in segments: an interrupted job continues, and several processes share the work."""

import bisect
import itertools
import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from vsr.inference import AnyNetwork
from vsr.jobs.chain import AHEAD, Chain
from vsr.jobs.chain import to_frame as to_frame
from vsr.jobs.forecast import Forecast, Space
from vsr.media.pictures import Picture
from vsr.reports.comparison import Frames
from vsr.utils.background import handing_over
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)

SEGMENT = 120  # frames; the most that an interrupted job loses


class Sink(Protocol):
    """Receives restored frames, one segment at a time."""

    def has(self, segment: range) -> bool:
        """Return whether a segment is complete, written by this job or an earlier one."""

    def free(self, segments: Sequence[range]) -> Iterator[range]:
        """Yield the segments that this process has to write."""

    def write(self, segment: range, frames: Iterator[Picture]) -> object:
        """Write the frames of a segment atomically."""


def segments_of(frames: int) -> list[range]:
    """Return the segments in which a clip is restored; they only depend on its length."""
    return [range(first, min(first + SEGMENT, frames)) for first in range(0, frames, SEGMENT)]


def restore_clip(
    network: AnyNetwork,
    source: Frames,
    target: Sink,
    *,
    name: str,
    bits: int = 8,
    size: tuple[int, int],
    then: Sequence[AnyNetwork] = (),
    exact: Path | None = None,
    space: Callable[[Sequence[Picture], int], Space] | None = None,
    **how: Any,
) -> list[range]:
    """Restore the segments of a clip that the target assigns to this process; return all segments.

    Reading, restoring and writing run concurrently.

    Args:
        network, then: See ``Chain``.
        bits: Bits per channel of the output, 8 or 16.
        size: Height and width of the output.
        exact: A folder for the features of recurrent networks, which then see the whole clip.
        space: See ``Forecast``.
        how: See ``Settings``.
    """
    chain, segments = Chain([network, *then], exact=exact is not None, **how), segments_of(source.frames)
    had = [each for each in segments if target.has(each)]
    before = list(itertools.accumulate(map(len, had), initial=0))  # frames of the first 0, 1, 2 ... of these
    progress = Progress(name, source.frames, unit="frames" if source.frames != 1 else "frame", done=before[-1])
    forecast = Forecast(name, chain, source.frames, source.frames - before[-1], space)
    for each in target.free(segments):
        # all earlier segments are complete, or other processes work on them
        progress.others(each.start + before[-1] - before[bisect.bisect(had, each.start, key=min)])
        with handing_over(partial(target.write, each), AHEAD, "writing") as write:
            for picture in chain.pictures(source, each, size, bits=bits, features=exact, report=progress.step):
                write(forecast.see(picture))
        forecast.log()
    if had == segments:
        log.info("%s: all frames were already restored in the same way", name)
    elif all(map(target.has, segments)):
        progress.others(source.frames)
        progress.end()
    return segments
