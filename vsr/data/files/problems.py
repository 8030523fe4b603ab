"""Report what is wrong with the files of a data set: a training raises the first problem, `vsr data check` lists all.

Code that builds an index calls ``report`` in place of ``raise``, and goes on without the faulty files if that returns.
"""

import contextlib
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from vsr.data.files.listing import setting


@dataclass
class Collected:
    """The problems of a block, and each ``Index`` that it has begun: the data set itself may never be complete."""

    problems: list[str] = field(default_factory=list)
    indexes: list[Any] = field(default_factory=list)


_collected: ContextVar[Collected | None] = ContextVar("collected", default=None)


def collecting() -> contextlib.AbstractContextManager[Collected]:
    """Collect the problems that are reported in this block. Data sets that it builds are not fit for samples."""
    return setting(_collected, Collected())


def collected() -> Collected | None:
    """Return what ``collecting`` has so far; None outside of it."""
    return _collected.get()


def report(error: Exception, details: Iterable[str] = ()) -> None:
    """Raise an error. In ``collecting``, add its ``details``, a line for each faulty file, or else its own message."""
    found = collected()
    if found is None:
        raise error
    found.problems += list(details) or [str(error)]


@contextlib.contextmanager
def reported() -> Iterator[None]:
    """Pass the error of this block to ``report``."""
    try:
        yield
    except (ValueError, OSError) as error:
        report(error)
