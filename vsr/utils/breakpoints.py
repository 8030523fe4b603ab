"""Replace ``breakpoint()`` where a debugger would be of no use."""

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
    """Ignore ``breakpoint()`` in this block. Use it for trial calls of the user's code with dummy input."""
    return replacing_breakpoints(lambda: None)
