"""Log the size of a result and the time and disk space that it will take, measured on the first frames."""

import logging
import shutil
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from vsr.jobs.chain import Chain
from vsr.media.pictures import Picture
from vsr.processes import dist
from vsr.utils.progress import duration_text, size_text

log = logging.getLogger(__name__)

FRAMES, SECONDS = 24, 10.0  # measuring ends with the first of these limits
SAMPLE = 8  # frames that are encoded to measure their size


class Space(NamedTuple):
    """The disk space of a job in bytes: that of its result, and the most that it needs besides what it has written."""

    folder: Path
    result: int
    peak: int


class Forecast:
    """Watches the first restored frames of a clip, and then logs one line.

    Args:
        name: Of the result.
        chain: Restores the frames.
        frames, left: Number of all frames, and of those that are not restored yet; None: unknown.
        space: Returns the disk space for ``left`` frames like some consecutive ones; None: nothing is stored.
    """

    def __init__(
        self,
        name: str,
        chain: Chain,
        frames: int | None,
        left: int | None,
        space: Callable[[Sequence[Picture], int], Space] | None = None,
    ) -> None:
        self._name, self._chain, self._frames, self._left, self._space = name, chain, frames, left, space
        self._sample: list[Picture] = []
        self._times: list[float] = []
        self._logged = False

    def see(self, picture: Picture) -> Picture:
        """Measure with a restored frame, and return it."""
        if not self._logged:
            self._sample = [*self._sample, picture][-SAMPLE:]  # the last ones: many videos start in black
            self._times.append(time.perf_counter())
            if len(self._times) >= FRAMES or self._times[-1] - self._times[0] > SECONDS:
                self.log()
        return picture

    def log(self) -> None:
        """Log the line with what has been measured so far, unless that has been done."""
        if self._logged or not self._sample or (pace := self._chain.pace) is None:
            return
        pace = max(pace, (self._times[-1] - self._times[0]) / max(1, len(self._times) - 1))  # writing may be slower
        height, width = self._sample[0].shape[:2]
        if self._left is None:
            log.info("%s: %dx%d; about %.3g frames per second", self._name, width, height, 1 / pace)
        else:
            what = f"{width}x{height}, {self._frames} frame{'s' * (self._frames != 1)}"
            space = self._space(self._sample, self._left) if self._space else None
            log_forecast(self._name, what, pace * self._left / dist.world_size(), space)
        self._logged, self._sample = True, []


def log_forecast(name: str, what: str, seconds: float, space: Space | None) -> None:
    """Log what a job makes and needs, and warn if the disk is too small."""
    disk = ""
    if space is not None:
        joining = f" ({size_text(space.peak)} while joining)" if space.peak > space.result else ""
        disk = f" and {size_text(space.result)} of disk{joining}"
    log.info("%s: %s; will take about %s%s", name, what, duration_text(seconds), disk)
    if space is not None and space.peak > (free := shutil.disk_usage(space.folder).free):
        log.warning(
            "%s: needs about %s of disk space, but only %s are free", name, size_text(space.peak), size_text(free)
        )
