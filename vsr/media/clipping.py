"""Count and log the values that arrays.clip and --clip have changed."""

import contextlib
import logging
from collections.abc import Iterator
from pathlib import Path

from vsr.utils.text import amount

log = logging.getLogger(__name__)

NAMED = 3  # pictures that a process names

_counts: dict[str, int] = {}  # by picture, which may be read several times


def note_clipped(name: str | Path, count: int, size: int, ends: str) -> None:
    """Record that ``count`` of the ``size`` values that were read of a picture lay outside the range."""
    is_new = str(name) not in _counts
    _counts[str(name)] = max(count, _counts.get(str(name), 0))
    if is_new and len(_counts) <= NAMED:
        more = ". Further pictures are clipped without a line of their own" * (len(_counts) == NAMED)
        log.warning("%s: clipped %d of %d values to %s%s", name, count, size, ends, more)


@contextlib.contextmanager
def counting_clipped() -> Iterator[None]:
    """Count from zero in this block, and then log the total of this process if several pictures were clipped."""
    _counts.clear()
    yield
    if len(_counts) > 1:
        log.warning("clipped %s in %s", amount(sum(_counts.values()), "value"), amount(len(_counts), "picture"))
    _counts.clear()
