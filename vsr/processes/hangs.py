"""A watchdog that ends a process without progress, so that its launcher ends or restarts the job.

A call of ``note_progress`` counts as progress. Most code never calls it, so three more things count:
- The stack of the working thread changes. A slow scan keeps changing its variables, but a blocked read does not.
- Child processes, such as compilers, use the CPU.
- Another rank makes progress, since this rank may have to wait for it.

A call that holds the GIL also stops the watchdog thread. ``outside_watch.py`` handles that case.

All times are sums of short waits instead of clock readings, so a job that was suspended overnight is not a hang.

This file does not import torch, because the watchdog starts before that import. The functions at its end read the
stacks of running threads. They open no file, because the disk may be what blocks these threads.
"""

import contextlib
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from itertools import chain, islice
from pathlib import Path, PurePath
from traceback import walk_stack
from typing import Any, NoReturn

from vsr.processes.launcher import is_one_of_several, report_to_launcher
from vsr.processes.outside_watch import Orders, OutsideWatch
from vsr.utils.progress import note_progress, noted_progress

DEFAULT_TIMEOUT = 600.0  # the default of dist.timeout, in seconds

# Times without progress, as multiples of dist.timeout.
READ_STACK_AFTER = 0.25  # not sooner: before Python 3.13, reading a frame's locals keeps them alive longer
PRINT_STACKS_AFTER = 0.8  # before the other processes give up, and the launcher kills this one
GIVE_UP_AFTER = 1  # stop waiting for the other ranks
EXIT_AFTER = 3

# CPU usage, as a fraction of one core, above which a process counts as working.
BUSY_CHILDREN = 0.05  # idle workers and loggers take less
BUSY_SELF = 0.2  # the threads of gloo, the heartbeat and the watchdog take less

LOOKS_PER_TIMEOUT = 20
LONGEST_PAUSE = 1.0  # seconds between two checks
LONGEST_LOCK = 10.0  # seconds for which a healthy call may hold the GIL, as the import of a large library does
REPORT_TIME = 5.0  # seconds for the last message: stderr may be a file on the disk that blocks

log_file: Path | None = None  # the run's log, to which the reason of an exit is also written
end_exchanges: Callable[[], None] | None = None  # makes all collective calls fail; ``dist`` sets it
has_given_up = False  # this process has called ``end_exchanges``, which gloo reports as a crash of another rank

_timeout = DEFAULT_TIMEOUT
_is_timeout_checked = False
_watch: "_Watch | None" = None
_overdue = ""  # see ``within_timeout``
_has_watched_command = False

FIRST_ENTRIES = 8  # how many entries of a tuple, list or dict are hashed; enough for the fields of a sample
DEBUGGERS = ("bdb", "pdb")  # modules on which ipdb, pudb and the debuggers of IPython build
EXCHANGES = ("torch.distributed", "torch.nn.parallel", "torch.autograd", "vsr.processes.transfer")  # DDP: in backward


def set_timeout(seconds: float) -> None:
    """Set dist.timeout of the run."""
    global _timeout, _is_timeout_checked
    note_progress()  # restart the count: a shorter timeout would have needed earlier readings of the stack
    _timeout = seconds
    _is_timeout_checked = True
    if _watch:
        _watch.show_life()


def expect_timeout(seconds: float) -> None:
    """Use an option file's dist.timeout, unless ``set_timeout`` was called: the file may belong to another run."""
    global _timeout
    if not _is_timeout_checked:
        note_progress()  # see ``set_timeout``
        _timeout = seconds


@contextlib.contextmanager
def watching(*, is_command: bool = False) -> Iterator[None]:
    """Watch the calling thread in this block, unless an outer block does.

    Args:
        is_command: The process is a command of vsr. Otherwise it is the user's program, which is watched only if it is
            one of several processes.
    """
    global _watch, _has_watched_command, _timeout, _is_timeout_checked, log_file
    if _watch is not None or not (is_command or is_one_of_several()):
        yield
        return
    _has_watched_command = is_command
    _timeout = DEFAULT_TIMEOUT
    _is_timeout_checked = False
    log_file = None
    _watch = _Watch()
    try:
        yield
    finally:
        _watch.close()
        _watch = None


@contextlib.contextmanager
def within_timeout(reason: str) -> Iterator[None]:
    """Exit with this reason if the block makes no progress for dist.timeout, instead of the usual 3 x dist.timeout."""
    global _overdue
    note_progress()
    _overdue = reason
    try:
        yield
    finally:
        _overdue = ""


def watch_exit() -> None:
    """Keep watching a command while the interpreter exits, because joining threads and closing files can hang, too."""
    global _watch
    if _has_watched_command and _watch is None:
        _watch = _Watch()


def own_progress() -> int:
    """Return a number that changes as long as this process itself makes progress."""
    watch = _watch
    return watch.progress if watch else noted_progress()


def excuse() -> None:
    """Reset the watchdog's timer, because this process has reason to wait. The other ranks' timers keep running."""
    if watch := _watch:
        watch.is_excused = True


def give_up_waiting() -> None:
    """Make all collective calls fail by closing the connections, if this system allows that."""
    global has_given_up
    if end_exchanges:
        has_given_up = True
        end_exchanges()


def exit_now(reason: str) -> NoReturn:
    """Print the stacks and an error, and exit with status 1, from any thread. Nothing is saved or closed."""
    text = f"{_stacks_text()}\n{_rank()}error: {reason}"
    writers = [
        threading.Thread(target=_append_to_log, args=(text,), daemon=True),
        threading.Thread(target=_print, args=(text,), daemon=True),
        threading.Thread(target=report_to_launcher, args=(reason,), daemon=True),
    ]
    try:
        for writer in writers:
            writer.start()
            writer.join(REPORT_TIME)
    except RuntimeError:  # Python 3.12 starts no thread once the program has begun to exit
        _print(text)
    finally:
        os._exit(1)


class _Watch:
    """The watchdog thread. It checks the progress of the thread that created it.

    Attributes:
        progress: The number of checks that found progress.
        is_excused: Whether ``excuse`` was called since the last check.
    """

    def __init__(self) -> None:
        self.progress = 0
        self.is_excused = False
        self._watched = threading.get_ident()
        self._noted = noted_progress()
        self._seen: set[int] = set()  # the hashes from ``_state_of`` since the last ``note_progress``
        self._since_note = 0.0
        self._since_progress = 0.0
        self._own_load = _Load(time.process_time, BUSY_SELF)
        self._load_of_children = _Load(lambda: _time_of_children(self._outside), BUSY_CHILDREN)
        self._outside = OutsideWatch() if self.may_end_process() else None
        self.show_life()
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="hang watch", daemon=True)
        self._thread.start()
        if self._outside:
            self._outside.spare_this_thread()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()
        if self._outside:
            self._outside.close()

    def show_life(self) -> None:
        """Send a heartbeat to the ``OutsideWatch`` process, with the time limits for the next heartbeat."""
        if self._outside is None:
            return
        end_after = max(EXIT_AFTER * _timeout, LONGEST_LOCK)
        show_after = max(PRINT_STACKS_AFTER * _timeout, LONGEST_LOCK) if is_one_of_several() else end_after
        error = f"{_rank()}error: {_no_progress()}"
        self._outside.send(Orders(show_after, end_after, error, str(log_file) if log_file else None))

    def may_end_process(self) -> bool:
        """Return False for a single process that runs in a terminal or a debugger, where the user sees a hang."""
        return is_one_of_several() or not (os.isatty(0) or _is_in_debugger(self._watched))

    def _run(self) -> None:
        while not self._closed.wait(_pause()):
            self.show_life()
            if not self.may_end_process():
                self._since_progress = 0.0
                continue
            has_progressed = self._has_progressed()
            self.progress += has_progressed
            if has_progressed or self.is_excused:
                self.is_excused = False
                self._since_progress = 0.0
            else:
                self._wait_longer()

    def _wait_longer(self) -> None:
        before = self._since_progress
        self._since_progress += _pause()
        if _overdue and self._since_progress >= _timeout:
            exit_now(_overdue)
        if self._since_progress >= EXIT_AFTER * _timeout:
            exit_now(_no_progress())
        if not is_one_of_several():
            return
        if before < PRINT_STACKS_AFTER * _timeout <= self._since_progress:
            self._print_stacks()
        # The stack of a backward pass is the same whether it computes or waits for other ranks, so check the CPU load.
        is_computing = self._own_load.is_busy
        is_overdue = self._since_progress >= GIVE_UP_AFTER * _timeout
        if is_overdue and not is_computing and _is_in_exchange(self._watched):
            give_up_waiting()

    def _has_progressed(self) -> bool:
        if self._noted != noted_progress():
            self._noted = noted_progress()
            self._since_note = 0.0
            self._seen.clear()
            self._own_load.reset()
            self._load_of_children.reset()
            return True
        self._since_note += _pause()
        if self._since_note < READ_STACK_AFTER * _timeout:
            return False
        self._own_load.look()
        self._load_of_children.look()
        state = _state_of(self._watched)
        is_new = bool(self._seen) and state not in self._seen
        self._seen.add(state)
        return is_new or self._load_of_children.is_busy

    def _print_stacks(self) -> None:
        text = (
            f"{_rank()}no progress for most of dist.timeout ({_timeout:g} s). This process is here:\n{_stacks_text()}"
        )
        with contextlib.suppress(RuntimeError):  # see ``exit_now``
            threading.Thread(target=_print, args=(text,), daemon=True).start()
            threading.Thread(target=_append_to_log, args=(text,), daemon=True).start()


class _Load:
    """Measures CPU usage over intervals of READ_STACK_AFTER x dist.timeout.

    Attributes:
        is_busy: The usage in the last interval was at least ``busy``, a fraction of one core.
    """

    def __init__(self, seconds_used: Callable[[], float], busy: float) -> None:
        self._seconds_used = seconds_used
        self._busy = busy
        self.reset()

    def reset(self) -> None:
        self.is_busy = False
        self._at_start: float | None = None
        self._span = 0.0

    def look(self) -> None:
        """Count one pause of the watch."""
        if self._at_start is None:
            self._at_start = self._seconds_used()
            return
        self._span += _pause()
        if self._span >= READ_STACK_AFTER * _timeout:
            used = self._seconds_used()
            self.is_busy = used - self._at_start >= self._busy * self._span
            self._at_start = used
            self._span = 0.0


def _time_of_children(watch: OutsideWatch | None) -> float:
    """Return the CPU time of all child processes, running or ended, except the ``OutsideWatch`` process."""
    import psutil  # every command imports this file, and few are watched

    own = os.times()
    seconds = own.children_user + own.children_system
    with contextlib.suppress(psutil.Error, OSError):
        for child in psutil.Process().children(recursive=True):
            if watch and child.pid == watch.pid:
                continue
            with contextlib.suppress(psutil.Error):  # it has just ended
                times = child.cpu_times()
                seconds += times.user + times.system + times.children_user + times.children_system
    return seconds


def _no_progress() -> str:
    return (
        f"dist.timeout: expected progress within {EXIT_AFTER} x {_timeout:g} s, got none. The stacks of this process "
        "show where it hangs. If that place is only slow, raise dist.timeout."
    )


def _pause() -> float:
    return min(LONGEST_PAUSE, _timeout / LOOKS_PER_TIMEOUT)


def _rank() -> str:
    return f"[rank {os.environ.get('RANK', '0')}] " if is_one_of_several() else ""


def _print(text: str) -> None:
    """Write to stderr in one piece, and without ``logging``, whose lock the blocked thread may hold."""
    with contextlib.suppress(OSError):
        os.write(2, f"{text}\n".encode(sys.getfilesystemencoding(), "replace"))


def _append_to_log(text: str) -> None:
    """Append to the log file without ``logging``. Any rank may do so, because only the hung rank has its stacks."""
    if log_file is None or not os.path.isfile(log_file):  # another machine may have the run folder
        return
    with contextlib.suppress(OSError), log_file.open("a", encoding="utf-8", errors="replace") as file:
        file.write(f"{time.strftime('%Y-%m-%d %H:%M:%S')},000 ERROR {__name__}: {text}\n")


def _stacks_text() -> str:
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


def _state_of(thread: int) -> int:
    """Return a hash of the lines in the stack of a thread, and of the names and numbers in its local variables.

    A loop over files or frames keeps giving new hashes. A loop that only waits soon repeats them, because floats such
    as its clock are not hashed. PyTorch's own threads are included, since they run and compile a GPU's backward pass.
    """
    of_python = {each.ident for each in threading.enumerate() if not isinstance(each, threading._DummyThread)}
    working = [frame for each, frame in sys._current_frames().items() if each == thread or each not in of_python]
    state: list[object] = []
    for frame, line in chain.from_iterable(map(walk_stack, working)):
        state += [frame.f_code.co_filename, line]
        for variable in list(frame.f_locals.values()):
            # The thread keeps running, so a path may be half built or a dict may grow. The watchdog must survive that.
            with contextlib.suppress(Exception):
                state += _names_and_numbers(variable)
    return hash(tuple(state))


def _is_in_debugger(thread: int) -> bool:
    """Return whether a thread stands at the prompt of a debugger, or may do so."""
    if "pydevd" in sys.modules:  # the debugger of VS Code and PyCharm, whose compiled frames are in no stack
        return True
    return any(module in DEBUGGERS for module in _modules(thread))


def _is_in_exchange(thread: int) -> bool:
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
