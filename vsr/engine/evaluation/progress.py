"""Show how far the passes over a set have come: a bar on a terminal, and else a line now and then."""

import logging
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import TypeVar

from tqdm import tqdm

from vsr.processes import dist
from vsr.utils.progress import duration_text

log = logging.getLogger(__name__)

Item = TypeVar("Item")
SECONDS_BETWEEN_LINES = 20


class SetProgress:
    """Rank 0's progress on one set. The time between lines runs on from pass to pass: each may be short."""

    def __init__(self) -> None:
        self.begin()

    def begin(self) -> None:
        """Begin the passes of one validation or test."""
        self._last_line = time.perf_counter()

    def of(self, items: Iterable[Item], title: str, count: int) -> Iterator[Item]:
        """Yield the batches of one pass, which have ``count`` frames in all."""
        shows_bar = dist.is_main() and sys.stderr.isatty()
        logs_lines = dist.is_main() and not shows_bar
        began = time.perf_counter()
        done = 0
        with tqdm(total=count, desc=title, unit="frame", leave=False, disable=not shows_bar, dynamic_ncols=True) as bar:
            for item in items:
                yield item
                frames = _frames_in(item)
                done += frames
                bar.update(frames)
                now = time.perf_counter()
                if logs_lines and now - self._last_line >= SECONDS_BETWEEN_LINES:
                    self._last_line = now
                    seconds_left = (now - began) / done * (count - done)
                    log.info("%s: %d of %d frames, about %s left", title, done, count, duration_text(seconds_left))


def _frames_in(batch: object) -> int:
    if isinstance(batch, Mapping) and "frames" in batch:  # a whole clip
        return len(batch["frames"])
    return 1
