"""The command that is running, so that a refusal can print it with the flag that lets it continue, such as --keep."""

import contextlib
import os
import shlex
from collections.abc import Iterator, Sequence

_running: list[Sequence[str]] = []  # one command may call another


@contextlib.contextmanager
def running(words: Sequence[str]) -> Iterator[None]:
    """Run the command of these words in this block."""
    _running.append(words)
    try:
        yield
    finally:
        _running.pop()


def with_flag(flag: str) -> str:
    """Return the running command with one more flag; only advice under a launcher, or in a call from Python."""
    if not _running:
        return f"add {flag}, or {flag.removeprefix('--')}=True in Python"
    if os.environ.get("WORLD_SIZE", "1") != "1":
        return f"add {flag}"
    return shlex.join([*_running[-1], flag])
