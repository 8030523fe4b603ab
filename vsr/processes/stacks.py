"""Read the stacks of running threads. Nothing here opens a file, because a disk may be what blocks them."""

import contextlib
import os
import sys
import threading
from collections.abc import Iterator
from itertools import chain, islice
from pathlib import PurePath
from traceback import walk_stack
from typing import Any

FIRST_ENTRIES = 8  # of a tuple, list or dict: enough for the fields of a sample
DEBUGGERS = ("bdb", "pdb")  # modules on which ipdb, pudb and the debuggers of IPython build
EXCHANGES = ("torch.distributed", "torch.nn.parallel", "torch.autograd", "vsr.processes.transfer")  # DDP: in backward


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
    and floats do not count. Threads that PyTorch has started count as part of the thread: on a GPU, they run and
    compile its backward pass.
    """
    of_python = {each.ident for each in threading.enumerate() if not isinstance(each, threading._DummyThread)}
    working = [frame for each, frame in sys._current_frames().items() if each == thread or each not in of_python]
    state: list[object] = []
    for frame, line in chain.from_iterable(map(walk_stack, working)):
        state += [frame.f_code.co_filename, line]
        for variable in list(frame.f_locals.values()):
            # The thread runs on: a path may be half made, and a dict may grow. No variable may end the watch for hangs.
            with contextlib.suppress(Exception):
                state += _names_and_numbers(variable)
    return hash(tuple(state))


def is_in_debugger(thread: int) -> bool:
    """Return whether a thread stands at the prompt of a debugger, or may do so."""
    if "pydevd" in sys.modules:  # that of VS Code and PyCharm, whose compiled frames are in no stack
        return True
    return any(module in DEBUGGERS for module in _modules(thread))


def is_in_exchange(thread: int) -> bool:
    """Return whether a thread is in a call that may wait for the other processes."""
    return next(_modules(thread), "").startswith(EXCHANGES)


def _modules(thread: int) -> Iterator[str]:
    """Yield the module of each call in the stack of a thread, the innermost first."""
    innermost = sys._current_frames().get(thread)
    for frame, _ in walk_stack(innermost) if innermost else ():
        yield str(frame.f_globals.get("__name__"))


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
