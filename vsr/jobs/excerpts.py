"""Find the frames that are shown within a span of time, in a video, a pipe or a folder of frames."""

import bisect
import logging
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction

from vsr.jobs.frame_files import FrameFolder
from vsr.jobs.options import FileOptions
from vsr.media.encoding.pipes import PipeSource
from vsr.media.source import VideoSource

log = logging.getLogger(__name__)

Clip = VideoSource | FrameFolder

_EARLY = Fraction(1, 2000)  # seconds by which a frame may precede a typed time, which is rounded
# Seconds by which an excerpt may begin or end late to keep whole frames, and with them a constant frame rate.
_TOLERANCE = Fraction(1, 10)


@dataclass(frozen=True)
class Excerpt:
    """The frames from number ``first`` up to ``stop``; see ``VideoSource.cut`` for ``begin`` and ``end``."""

    first: int
    stop: int
    begin: Fraction | None = None
    end: Fraction | None = None


@dataclass(frozen=True)
class _Timing:
    """When the frames of a clip are shown; see the attributes of ``VideoSource``."""

    times: Sequence[int]
    end: int
    time_base: Fraction
    start: Fraction

    @classmethod
    def of(cls, clip: Clip, options: FileOptions) -> "_Timing":
        if isinstance(clip, FrameFolder):
            return cls(range(clip.frames), clip.frames, 1 / Fraction(options.rate), Fraction(0))
        return cls(clip.times, clip.end, clip.time_base, clip.start)

    def first_from(self, seconds: Fraction) -> int:
        """Return the number of the first frame that appears at this time or later."""
        return bisect.bisect_left(self.times, (seconds - _EARLY) / self.time_base)

    def seconds(self, number: int) -> Fraction:
        """Return the time at which a frame appears; after the last frame, the end."""
        time = self.times[number] if number < len(self.times) else self.end
        return time * self.time_base


def find_excerpt(clip: Clip, options: FileOptions) -> Excerpt:
    """Return the frames that are shown from ``options.start`` on, for ``options.duration`` seconds; perhaps none."""
    timing = _Timing.of(clip, options)
    begin = timing.start + Fraction(options.start or 0)
    first = timing.first_from(begin)
    stop = clip.frames
    early_end = None
    if options.duration:
        end = begin + Fraction(options.duration)
        stop = timing.first_from(end)
        if timing.seconds(stop) - end > _TOLERANCE:  # the excerpt ends within a still scene
            early_end = end
    begins_in_still_scene = timing.seconds(first) - begin > _TOLERANCE
    is_within_one_frame = first == stop < clip.frames
    if first > 0 and (begins_in_still_scene or is_within_one_frame):
        return Excerpt(first - 1, stop, begin, early_end)
    return Excerpt(first, stop, None, early_end)


def cut_excerpt(clip: Clip, options: FileOptions) -> Clip:
    """Return the excerpt of a clip that the options ask for; without ``start`` and ``duration`` the clip itself.

    Raises:
        ValueError: It has no frames.
    """
    if not options.is_excerpt:
        return clip
    excerpt = find_excerpt(clip, options)
    count = clip.skip(excerpt.first) if isinstance(clip, PipeSource) else clip.frames
    if excerpt.first >= min(excerpt.stop, count):
        timing = _Timing.of(clip, options)
        within = " within --duration" if options.duration else ""
        raise ValueError(
            f"{clip.path}: expected frames from --start {options.start or 0:g} on{within}, got none: the last one is "
            f"at {float(timing.seconds(count - 1) - timing.start):.2f} s."
        )
    if isinstance(clip, PipeSource):
        log.info("%s: taking frames from %d on", clip.path, excerpt.first + 1)
        return clip.limited(excerpt.stop - excerpt.first)
    log.info("%s: taking frames %d to %d of %d", clip.path, excerpt.first + 1, excerpt.stop, count)
    if isinstance(clip, FrameFolder):
        return clip.cut(excerpt.first, excerpt.stop)
    return clip.cut(excerpt.first, excerpt.stop, begin=excerpt.begin, end=excerpt.end)
