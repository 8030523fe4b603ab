"""Read the stacks of running threads. Nothing here opens a file, because a disk may be what blocks them."""

import contextlib
import os
import sys
import threading
from collections.abc import Iterator
from itertools import islice
from pathlib import PurePath
from traceback import walk_stack
from typing import Any

FIRST_ENTRIES = 8  # of a tuple, list or dict: enough for the fields of a sample


def stacks_text() -> str:
    """Return the stacks of all other threads, in the form of ``faulthandler``."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    lines = []
    for thread, innermost in sys._current_frames().items():
        if thread == threading.get_ident():
            continue
        lines.append(f"Thread {names.get(thread, thread)} (most recent call first):")
        for frame, line in walk_stack(innermost):
            lines.append(f'  File "{frame.f_code.co_filename}", line {line} in {frame.f_code.co_name}')
    return "\n".join(lines)


def state_of(thread: int) -> int:
    """Return a hash of the lines in the stack of a thread, and of the names and numbers in its local variables.

    A loop over files or frames keeps giving new hashes. A loop that only waits soon repeats them: its clock is a float,
    and floats do not count.
    """
    innermost = sys._current_frames().get(thread)
    state: list[object] = []
    for frame, line in walk_stack(innermost) if innermost else ():
        state += [frame.f_code.co_filename, line]
        for variable in list(frame.f_locals.values()):
            # The thread runs on: a path may be half made, and a dict may grow. No variable may end the watch for hangs.
            with contextlib.suppress(Exception):
                state += _names_and_numbers(variable)
    return hash(tuple(state))


def _names_and_numbers(variable: Any) -> Iterator[str | bytes | int]:
    """Yield the strings, paths and integers in a variable. Of a container, yield the length and the first entries."""
    values = [variable]
    if type(variable) in (tuple, list, dict):  # a subclass could run code of the user
        yield len(variable)
        values = list(islice(variable.values() if type(variable) is dict else variable, FIRST_ENTRIES))
    for value in values:
        if type(value) in (str, int):
            yield value
        elif issubclass(type(value), PurePath | os.DirEntry):
            yield os.fspath(value)
