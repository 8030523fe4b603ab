"""Log the size of a result and the time and disk space that it will take, measured on the first frames."""

import logging
import shutil
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from vsr.media.pictures import Picture
from vsr.processes import dist
from vsr.utils.disk_space import lack_of_files
from vsr.utils.progress import duration_text, size_text

log = logging.getLogger(__name__)

FRAMES = 24  # the forecast is logged after this many frames, or after SECONDS
SECONDS = 10.0
SAMPLE = 8  # frames that are encoded to measure their size


class Space(NamedTuple):
    """The disk space of a job in bytes: the size of its result, and the peak that it needs from now on."""

    folder: Path
    result: int
    peak: int
    files: int = 1  # the number of files that are still to be written


@dataclass
class Forecast:
    """Watches the first restored frames of a clip, and then logs one line.

    Args:
        name: The name of the result.
        network_pace: Returns the seconds per frame that the networks have taken so far; None: not yet known.
        frames: Number of all frames; None: unknown.
        done: Number of frames that an earlier job has restored.
        space: See ``Sink.space``.
    """

    name: str
    network_pace: Callable[[], float | None]
    frames: int | None
    done: int
    space: Callable[[Sequence[Picture], int], Space | None]

    def __post_init__(self) -> None:
        self._sample: deque[Picture] = deque(maxlen=SAMPLE)  # the last ones: many videos start in black
        self._times: list[float] = []
        self.is_logged = False

    def see(self, picture: Picture) -> None:
        """Record a restored frame and its time. Log the forecast once enough frames or seconds have passed."""
        if self.is_logged:
            return
        self._sample.append(picture)
        self._times.append(time.perf_counter())
        if len(self._times) >= FRAMES or self._times[-1] - self._times[0] > SECONDS:
            self.log()

    def log(self) -> None:
        """Log the line with what has been measured so far, unless that has been done."""
        network_pace = self.network_pace()
        if self.is_logged or not self._sample or network_pace is None:
            return
        writing_pace = (self._times[-1] - self._times[0]) / max(1, len(self._times) - 1)
        pace = max(network_pace, writing_pace)
        height, width = self._sample[0].shape[:2]
        if self.frames is None:
            log.info("%s: %dx%d; about %.3g frames per second", self.name, width, height, 1 / pace)
        else:
            left = self.frames - self.done
            seconds = pace * left / dist.world_size()
            what = f"{width}x{height}, {self.frames} {'frame' if self.frames == 1 else 'frames'}"
            log_forecast(self.name, what, seconds, self.space(list(self._sample), left))
        self.is_logged = True
        self._sample.clear()


def log_forecast(name: str, what: str, seconds: float, space: Space | None) -> None:
    """Log a job's output size, time and disk space, and warn if the disk is too small."""
    line = f"{name}: {what}; will take about {duration_text(seconds)}"
    if space is None:
        log.info("%s", line)
        return
    joining = f" ({size_text(space.peak)} while joining)" if space.peak > space.result else ""
    log.info("%s and %s of disk%s", line, size_text(space.result), joining)
    free = shutil.disk_usage(space.folder).free
    if space.peak > free:
        log.warning(
            "%s: needs about %s of disk space, but only %s are free", name, size_text(space.peak), size_text(free)
        )
    elif lack := lack_of_files(space.folder, space.files):
        log.warning("%s: needs %d files, but %s", name, space.files, lack)


class _Mark(NamedTuple):
    frames: int
    seconds: float


class Meter:
    """Measures the time that one network of a chain takes.

    When a network reads a frame, the network ``before`` it computes that frame. This time is subtracted.
    """

    def __init__(self, before: "Meter | None") -> None:
        self.frames = 0
        self.seconds = 0.0
        self._before = before
        self._since = time.perf_counter()
        self._first = self._last = _Mark(0, 0.0)

    @property
    def pace(self) -> float:
        """Seconds per frame. The first measurement includes the warm-up, so it is used only until there is a second."""
        if self._last is self._first:
            return self._last.seconds / self._last.frames
        return (self._last.seconds - self._first.seconds) / (self._last.frames - self._first.frames)

    def count(self, frames: int) -> None:
        if not frames:
            return
        self.frames += frames
        own_seconds = self.seconds + time.perf_counter() - self._since
        if self._before:
            own_seconds -= self._before.seconds
        self._last = _Mark(self.frames, own_seconds)
        if not self._first.frames:
            self._first = self._last

    def resume(self) -> None:
        self._since = time.perf_counter()

    def pause(self) -> None:
        self.seconds += time.perf_counter() - self._since
