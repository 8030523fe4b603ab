"""Log heartbeat lines with the remaining time of a training or a test, for jobs without a progress bar."""

import contextlib
import logging
import sys
import threading
import time
from collections.abc import Callable, Iterator

from vsr.processes import logs
from vsr.utils.progress import duration_text

log = logging.getLogger(__name__)

SECOND_LINE = 10.0  # seconds until the second line; it corrects the estimate from the first step, which is slow
BETWEEN_LINES = 45.0  # seconds between later lines; a line is logged when the next step ends
LONGEST_SILENCE = 55.0  # seconds after which a line comes even if no step has ended
WEEKS = 14 * 24 * 3600.0  # seconds


class SignsOfLife:
    """Logs the first step with the expected duration, and then further steps, without synchronising with the device.

    Args:
        start: Steps done before; total: steps of the whole run.
        has_bar: A progress bar shows the steps, so only the advice on a very long run is logged.
    """

    def __init__(self, start: int, total: int, *, has_bar: bool) -> None:
        self._start = self._step = start
        self._total = total
        self._has_bar = has_bar
        self._seconds = 0.0  # of the steps since the last line
        self._count = 0
        self._lines = 0
        self._line_at = self._step_at = time.monotonic()
        self._has_advised = False

    def step(self, step: int, seconds: float, *, rate: float, steps_left: float, is_logged: bool) -> None:
        """Count a step that took ``seconds``; ``is_logged``: it has a line with its losses already."""
        self._step = step
        self._step_at = time.monotonic()
        self._seconds += seconds
        self._count += 1
        pause = {0: 0.0, 1: SECOND_LINE}.get(self._lines, BETWEEN_LINES)
        if not is_logged and self._step_at - self._line_at < pause:
            return

        is_first = step == self._start + 1
        per_step = self._seconds / self._count
        if not (is_logged or self._has_bar):
            log.info(
                "step %d/%d  lr %.3g  %.3f s/step  left %s%s",
                step, self._total, rate, per_step, duration_text(steps_left * per_step),
                " (by the first step, which is the slowest)" if is_first else "",
            )  # fmt: skip
        if not is_first:
            self._advise(steps_left * per_step)
        self._seconds = 0.0
        self._count = 0
        self._lines += 1
        self._line_at = self._step_at

    def _advise(self, seconds_left: float) -> None:
        if seconds_left > WEEKS and not self._has_advised:
            self._has_advised = True
            log.info(
                "at this speed the run takes %s. --hours 8 (in Python, hours=8) shortens the whole recipe to 8 hours, "
                "with its learning rates and phases. To use it, stop this run, and start it again with --fresh",
                duration_text(seconds_left),
            )

    def what_is_going_on(self) -> str:
        """Return the line for ``breaking_silence``."""
        done = "it began" if self._step == self._start else f"it finished step {self._step} of {self._total}"
        return f"the run is still working; {done} {duration_text(time.monotonic() - self._step_at)} ago"


@contextlib.contextmanager
def breaking_silence(line: Callable[[], str]) -> Iterator[None]:
    """Log ``line()`` whenever this block has logged nothing for about a minute. On a terminal, do nothing."""
    ended = threading.Event()

    def watch() -> None:
        spoke_at = time.monotonic()
        while not ended.wait(LONGEST_SILENCE / 20):
            if min(logs.seconds_of_silence(), time.monotonic() - spoke_at) >= LONGEST_SILENCE:
                spoke_at = time.monotonic()
                log.info("%s", line())

    if sys.stderr is None or not sys.stderr.isatty():
        threading.Thread(target=watch, name="signs of life", daemon=True).start()
    try:
        yield
    finally:
        ended.set()
