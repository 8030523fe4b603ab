"""End a process that makes no progress, so that its launcher ends or restarts the job.

Progress is a call of ``note_progress``. Most code never calls that, least of all the user's. So a new state of the
working thread's stack is progress, too: a slow scan keeps changing its variables, and a blocked read does not.

This file does not import torch: the watch begins before that.
"""

import contextlib
import faulthandler
import os
import sys
import threading
from collections.abc import Iterator
from typing import NoReturn

from vsr.processes.launcher import is_one_of_several, report_to_launcher
from vsr.processes.stacks import stacks_text, state_of
from vsr.utils.progress import note_progress, noted_progress

DEFAULT_TIMEOUT = 600.0  # of dist.timeout, in seconds

# Times without progress, as multiples of dist.timeout.
READ_STACK_AFTER = 0.25  # not sooner: before Python 3.13, a variable that was read stays in memory for longer
PRINT_STACKS_AFTER = 0.8  # before the other processes time out, and the launcher kills this one
EXIT_AFTER = 3
LAST_RESORT_AFTER = 4

LOOKS_PER_TIMEOUT = 20
LONGEST_PAUSE = 1.0  # seconds between two looks
REPORT_TIME = 5.0  # seconds for the last message: stderr may be a file on the disk that blocks

_timeout = DEFAULT_TIMEOUT
_is_timeout_checked = False
_is_in_step = False
_watch: "_Watch | None" = None
_has_watched_command = False


def set_timeout(seconds: float) -> None:
    """Set dist.timeout of the run."""
    global _timeout, _is_timeout_checked
    _timeout = seconds
    _is_timeout_checked = True


def expect_timeout(seconds: float) -> None:
    """Use the dist.timeout of an option file until ``set_timeout`` is called: a run also reads files of other runs."""
    global _timeout
    if not _is_timeout_checked:
        _timeout = seconds


@contextlib.contextmanager
def watching(*, is_command: bool = False) -> Iterator[None]:
    """Watch the calling thread in this block, unless an outer block does.

    Args:
        is_command: The process is a command of vsr. Otherwise it is the user's program, which is watched only if it is
            one of several processes.
    """
    global _watch, _has_watched_command, _timeout, _is_timeout_checked
    if _watch is not None or not (is_command or is_one_of_several()):
        yield
        return
    _has_watched_command = is_command
    _timeout = DEFAULT_TIMEOUT
    _is_timeout_checked = False
    _watch = _Watch()
    try:
        yield
    finally:
        _watch.close()
        _watch = None


def watch_exit() -> None:
    """Watch a command that was watched until its process ends: Python still joins threads and closes files."""
    global _watch
    if _has_watched_command and _watch is None:
        _watch = _Watch()


@contextlib.contextmanager
def in_steps() -> Iterator[None]:
    """Begin the first step of a loop, and end the last one."""
    begin_step()
    try:
        yield
    finally:
        end_step()


def begin_step() -> None:
    """Begin a training step, with the wait for its data. For several processes, only the end of a step is progress."""
    global _is_in_step
    note_progress()
    _is_in_step = True


def end_step() -> None:
    """End a step: call before work that may rightly take much longer."""
    global _is_in_step
    note_progress()
    _is_in_step = False


def exit_now(reason: str) -> NoReturn:
    """Print the stacks and an error, and exit with status 1, from any thread. Nothing is saved or closed."""
    text = f"{stacks_text()}\n{_rank()}error: {reason}"
    writers = [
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
    """The thread that looks for the progress of the thread that has created it."""

    def __init__(self) -> None:
        self._watched = threading.get_ident()
        self._noted = noted_progress()
        self._seen: set[int] = set()  # see ``state_of``; since the last call of ``note_progress``
        self._has_last_resort = False
        # Sums of pauses, not readings of a clock: a job that was suspended for a night does not hang.
        self._since_note = 0.0
        self._since_progress = 0.0
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="hang watch", daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()
        if self._has_last_resort:
            faulthandler.cancel_dump_traceback_later()

    def _run(self) -> None:
        while not self._closed.wait(_pause()):
            if is_one_of_several():
                self._delay_last_resort()
            elif os.isatty(0):  # its user sees it, and may be in a debugger
                continue
            before = self._since_progress
            self._since_progress = 0.0 if self._has_progressed() else before + _pause()
            if self._since_progress >= EXIT_AFTER * _timeout:
                exit_now(
                    f"dist.timeout: expected progress within {EXIT_AFTER} x {_timeout:g} s, got none. The stacks of "
                    "this process show where it hangs. If that place is only slow, raise dist.timeout."
                )
            if is_one_of_several() and before < PRINT_STACKS_AFTER * _timeout <= self._since_progress:
                self._print_stacks()

    def _has_progressed(self) -> bool:
        if self._noted != noted_progress():
            self._noted = noted_progress()
            self._since_note = 0.0
            self._seen.clear()
            return True
        self._since_note += _pause()
        if self._since_note < READ_STACK_AFTER * _timeout or (_is_in_step and is_one_of_several()):
            return False
        state = state_of(self._watched)
        is_new = bool(self._seen) and state not in self._seen
        self._seen.add(state)
        return is_new

    def _print_stacks(self) -> None:
        text = f"{_rank()}no progress for most of dist.timeout ({_timeout:g} s). This process is here:\n{stacks_text()}"
        with contextlib.suppress(RuntimeError):  # see ``exit_now``
            threading.Thread(target=_print, args=(text,), daemon=True).start()

    def _delay_last_resort(self) -> None:
        """Restart a timer that needs no Python: a call that blocks with the GIL held stops this thread, too.

        Not for a single process, which its user may suspend for any time.
        """
        with contextlib.suppress(OverflowError, RuntimeError):  # dist.timeout may be infinite
            faulthandler.dump_traceback_later(LAST_RESORT_AFTER * _timeout, exit=True, file=2)
            self._has_last_resort = True


def _pause() -> float:
    return min(LONGEST_PAUSE, _timeout / LOOKS_PER_TIMEOUT)


def _rank() -> str:
    return f"[rank {os.environ.get('RANK', '0')}] " if is_one_of_several() else ""


def _print(text: str) -> None:
    """Write to stderr in one piece, and without ``logging``, whose lock the blocked thread may hold."""
    with contextlib.suppress(OSError):
        os.write(2, f"{text}\n".encode(sys.getfilesystemencoding(), "replace"))
