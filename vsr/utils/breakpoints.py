"""Decide what ``breakpoint()`` does where a debugger would be of no use."""

import contextlib
import os
import sys
from collections.abc import Callable, Iterator


def on_breakpoint(action: Callable[[], object]) -> None:
    """Call ``action`` in place of the debugger from now on, unless the user has switched breakpoints off."""
    if os.environ.get("PYTHONBREAKPOINT") != "0":
        sys.breakpointhook = lambda *_, **__: action()


@contextlib.contextmanager
def replacing_breakpoints(action: Callable[[], object]) -> Iterator[None]:
    """Call ``action`` in place of the debugger in this block."""
    before = sys.breakpointhook
    on_breakpoint(action)
    try:
        yield
    finally:
        sys.breakpointhook = before


def skipping_breakpoints() -> contextlib.AbstractContextManager[None]:
    """Do not stop in this block: it tries the user's code on made-up input, and an error in it does not count."""
    return replacing_breakpoints(lambda: None)
