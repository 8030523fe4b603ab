"""Log the progress of long work: steps done, speed and remaining time."""

import logging
import re
import time

log = logging.getLogger(__name__)

SECONDS_BETWEEN_LINES = 5.0

_noted = 0


def note_progress() -> None:
    """Record that this process has completed a piece of work, so that it does not count as hung. Thread-safe."""
    global _noted
    _noted += 1


def noted_progress() -> int:
    """Return a number that ``note_progress`` changes."""
    return _noted


class Progress:
    """Counts steps, and logs them every few seconds.

    Args:
        what: Name of the work, at the start of each line.
        total: Number of steps; None: unknown.
        unit: Name of a step, in the plural.
        done: Steps completed by an earlier run.
    """

    def __init__(self, what: str, total: int | None, *, unit: str = "images", done: int = 0) -> None:
        self._what = what
        self._total = total
        self._unit = unit
        self._done = done
        self._new = 0  # steps of this run and process, from which the rate follows
        self._start = time.monotonic()
        self._logged_at = self._start - SECONDS_BETWEEN_LINES * 4 / 5  # the first line comes sooner

    def step(self, count: int = 1, more: str = "") -> None:
        """Count steps; ``more`` is appended to the rate, such as ', 3.1 GB'."""
        note_progress()
        self._new += count
        now = time.monotonic()
        if now - self._logged_at > SECONDS_BETWEEN_LINES:
            self._logged_at = now
            rate = self._new / (now - self._start)
            done = self._done + self._new
            of = left = ""
            if self._total is not None:
                remaining = max(0, self._total - done)
                of = f" of {self._total}"
                left = f", {duration_text(remaining / rate)} left"
            log.info("%s: %d%s %s, %s per second%s%s", self._what, done, of, self._unit, _rate(rate), more, left)

    def postpone(self) -> None:
        """Restart the timer for the next log line."""
        self._logged_at = time.monotonic()

    def others(self, all_done: int) -> None:
        """Include steps of other processes: ``all_done`` is the number of all completed steps so far."""
        self._done = all_done - self._new

    def end(self, more: str = "") -> None:
        """Log the final count; ``more`` is appended to it."""
        took = time.monotonic() - self._start
        log.info(
            "%s: %d %s%s in %s (%s per second)",
            self._what, self._done + self._new, self._unit, more, duration_text(took),
            _rate(self._new / max(took, 1e-9)),
        )  # fmt: skip


def _rate(rate: float) -> str:
    """Format steps per second; large frames on a CPU take many seconds each."""
    return f"{rate:.2g}" if 0 < rate < 0.95 else f"{rate:.1f}"


def size_text(count: float) -> str:
    """Format a number of bytes with three digits: '900 B', '2.34 MB', '2.00 TB'."""
    from tqdm import tqdm  # slow to import

    text = tqdm.format_sizeof(count, suffix="B")
    return re.sub("[A-Za-z]+", r" \g<0>", text)


def duration_text(seconds: float) -> str:
    """Format a duration in a unit that suits it: '0.4 s', '45 s', '1.7 min', '25 min', '7.8 h', '12.5 days'."""
    minutes = seconds / 60
    hours = minutes / 60
    if seconds < 90:
        return f"{_rounded(seconds):g} s"
    if minutes < 90:
        return f"{_rounded(minutes):g} min"
    if hours < 100:  # users give their budgets in hours
        return f"{round(hours, 1):g} h"
    return f"{round(hours / 24, 1):g} days"


def _rounded(number: float) -> float:
    """Round to a whole number, or below 10 to tenths: 100 s and 140 s must not both read '2 min'."""
    return round(number, 1 if number < 10 else 0)
