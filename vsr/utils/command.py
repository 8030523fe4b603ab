"""Remember the command line, so that an error message can repeat it with an extra flag, such as --keep."""

import contextlib
import os
import shlex
from collections.abc import Iterator, Sequence

_running: list[Sequence[str]] = []  # one command may call another


@contextlib.contextmanager
def running(words: Sequence[str]) -> Iterator[None]:
    """Record ``words`` as the current command line during this block."""
    _running.append(words)
    try:
        yield
    finally:
        _running.pop()


def with_flag(flag: str) -> str:
    """Return the command line with ``flag`` appended. With several ranks, or from Python, return 'add FLAG' advice."""
    if not _running:
        return f"add {flag}, or {flag.removeprefix('--')}=True in Python"
    if os.environ.get("WORLD_SIZE", "1") != "1":
        return f"add {flag}"
    return shlex.join([*_running[-1], flag])
