"""Report problems with the files of a data set. Training raises the first problem, and `vsr data check` lists all.

Code that builds an index calls ``report`` instead of ``raise``. If ``report`` returns, it skips the faulty files.
"""

import contextlib
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from vsr.data.files.listing import setting


@dataclass
class Collected:
    """The problems reported in ``collecting``, and each ``Index`` built there, even if its data set then failed."""

    problems: list[str] = field(default_factory=list)
    indexes: list[Any] = field(default_factory=list)


_collected: ContextVar[Collected | None] = ContextVar("collected", default=None)


def collecting() -> contextlib.AbstractContextManager[Collected]:
    """Collect the problems that are reported in this block. Do not read samples from data sets that it builds."""
    return setting(_collected, Collected())


def collected() -> Collected | None:
    """Return the problems that ``collecting`` has gathered so far, or None outside ``collecting``."""
    return _collected.get()


def report(error: Exception, details: Iterable[str] = ()) -> None:
    """Raise ``error``. In ``collecting``, record its ``details`` (a line per faulty file) or its message instead."""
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
