"""Set up logging: rank 0 to the screen and a file, other ranks only errors to the screen."""

import contextlib
import functools
import logging
import logging.handlers
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tqdm import tqdm

from vsr.processes import hangs, launcher
from vsr.utils.logins import without_logins

log = logging.getLogger(__name__)

_YELLOW, _RED, _NO_COLOUR = "\x1b[33m", "\x1b[31m", "\x1b[0m"
_shown_at = time.monotonic()


class _Stream:
    """A standard stream that may be closed without stopping the run (``train.py 2>&1 | head``, a closed terminal).

    After that, output to it is dropped.
    """

    def __init__(self, stream: Any) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        try:
            try:
                return self._stream.write(text)
            except UnicodeEncodeError as error:  # Windows consoles and pipes (cp1252) lack many characters
                return self._stream.write(text.encode(error.encoding, "replace").decode(error.encoding))
        except (OSError, ValueError) as error:  # ValueError: the stream is closed
            self._leave(error)
            return len(text)

    def flush(self) -> None:
        try:
            self._stream.flush()
        except (OSError, ValueError) as error:
            self._leave(error)

    def _leave(self, error: Exception) -> None:
        self._stream = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115 (until the process ends)
        log.warning("cannot write to the screen any more (%s); the run and its log file continue", error)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class _Formatter(logging.Formatter):
    """Removes user names and passwords from the URLs in a message or traceback."""

    def format(self, record: logging.LogRecord) -> str:
        text: str = without_logins(super().format(record))
        return text


class _Screen(logging.Handler):
    """Writes through tqdm, so that log lines do not break progress bars. Marks warnings."""

    def __init__(self, level: int, prefix: str) -> None:
        super().__init__(level)
        self._plain = _Formatter(f"%(asctime)s {prefix}%(message)s", "%H:%M:%S")
        self._marked = _Formatter(f"%(asctime)s {prefix}warning: %(message)s", "%H:%M:%S")

    def emit(self, record: logging.LogRecord) -> None:
        global _shown_at
        _shown_at = time.monotonic()
        try:
            text = (self._marked if record.levelno == logging.WARNING else self._plain).format(record)
            # A notebook shows all that goes to stderr in red.
            stream = sys.stdout if record.levelno < logging.WARNING and "ipykernel" in sys.modules else sys.stderr
            if record.levelno >= logging.WARNING and _has_colours(stream):
                text = f"{_YELLOW if record.levelno == logging.WARNING else _RED}{text}{_NO_COLOUR}"
            tqdm.write(text, file=stream)
        except Exception:  # as in logging's own handlers: a failed log line must not stop the program
            self.handleError(record)


def _has_colours(stream: Any) -> bool:
    is_refused = bool(os.environ.get("NO_COLOR")) or os.environ.get("TERM", "dumb") == "dumb"
    return not is_refused and stream.isatty()


def seconds_of_silence() -> float:
    """Return how long ago the last log line went to the screen."""
    return time.monotonic() - _shown_at


class _File(logging.handlers.WatchedFileHandler):
    """A log file that is reopened when it is moved away (log rotation), and whose errors do not stop the program."""

    _failed = False

    def reopenIfNeeded(self) -> None:  # noqa: N802 (logging's own name)
        if sys.platform != "win32":  # open files cannot be moved there
            super().reopenIfNeeded()

    def emit(self, record: logging.LogRecord) -> None:
        try:
            super().emit(record)
        except OSError:  # reopening failed
            self.handleError(record)

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 (logging's own name)
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            super().handleError(record)
        elif not self._failed:
            self._failed = True
            log.warning("%s: could not be written: %s; the run continues", self.baseFilename, error)

    def close(self) -> None:
        try:
            super().close()
        except OSError:  # the buffered rest could not be written
            self.handleError(logging.makeLogRecord({}))


class _Early(logging.Handler):
    """Keeps the first log lines for the file, which is opened later, when its folder is known."""

    def __init__(self) -> None:
        super().__init__()
        self.records: deque[logging.LogRecord] = deque(maxlen=10_000)

    def emit(self, record: logging.LogRecord) -> None:
        self.records.append(record)


class _OwnHandlers(logging.Handler):
    """Passes lines on to the handlers that a program has given to a logger and to its parents."""

    def __init__(self, logger: logging.Logger) -> None:
        super().__init__(logger.getEffectiveLevel())
        self._handlers = [*logger.handlers, *(logging.root.handlers if logger.propagate else ())]

    def emit(self, record: logging.LogRecord) -> None:
        for handler in self._handlers:
            if record.levelno >= handler.level:
                handler.handle(record)

    def shows(self, record: logging.LogRecord) -> bool:
        """Return whether one of the handlers writes this line to the screen."""
        return any(
            record.levelno >= max(self.level, handler.level)
            and (isinstance(handler, _Screen) or getattr(handler, "stream", None) in (sys.stdout, sys.stderr))
            for handler in self._handlers
        )


def _own_screen_lock() -> None:
    """Replace tqdm's lock, which forks share. A worker killed while it logs would otherwise block all the rest."""
    tqdm.set_lock(threading.RLock())


@functools.cache  # once in a process
def _renew_lock_in_forks() -> None:
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=_own_screen_lock)  # another thread may hold the lock during a fork


def setup() -> None:
    """Log to the screen, and keep the lines for ``to_file``. Called once, by the entry points."""
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        if not isinstance(stream, _Stream):  # None if it was closed before the program started
            setattr(sys, name, _Stream(stream or open(os.devnull, "w", encoding="utf-8")))  # noqa: SIM115
    logger = logging.getLogger("vsr")
    for handler in logger.handlers[:]:
        logger.removeHandler(handler)
        handler.close()
    _add_handlers(logger, logging.INFO)


def _add_handlers(logger: logging.Logger, level: int) -> logging.Handler:
    """Let a logger without handlers log to the screen, and keep its lines for a file; return the screen's handler."""
    _own_screen_lock()
    _renew_lock_in_forks()
    logger.setLevel(logging.DEBUG)
    logger.propagate = False
    screen = _Screen(level, "") if launcher.is_main() else _Screen(logging.ERROR, f"[rank {launcher.rank()}] ")
    logger.addHandler(screen)
    if launcher.is_main():
        logger.addHandler(_Early())
    return screen


@contextlib.contextmanager
def shown() -> Iterator[None]:
    """Log as the commands do in this block, which runs inside another program; then restore that program's logging.

    The program's own handlers get the lines that they would get otherwise. If it has set the level of the logger
    'vsr', that is the level of the screen.
    """
    logger = logging.getLogger("vsr")
    handlers, level, propagates, lock = logger.handlers, logger.level, logger.propagate, tqdm.get_lock()
    own = _OwnHandlers(logger)
    logger.handlers = [own]
    screen = _add_handlers(logger, level or logging.INFO)
    screen.addFilter(lambda record: not own.shows(record))
    try:
        yield
    finally:
        for handler in logger.handlers:
            handler.close()
        logger.handlers, logger.propagate = handlers, propagates
        logger.setLevel(level)
        tqdm.set_lock(lock)


@contextlib.contextmanager
def muted(level: int, *, exactly: bool = False) -> Iterator[None]:
    """Drop log lines up to this level in the block. Use it for repeated work that is logged elsewhere.

    With ``exactly``, lines above the level are logged even if an outer ``muted`` block drops them.
    """
    before = logging.root.manager.disable
    logging.disable(level if exactly else max(level, before))
    try:
        yield
    finally:
        logging.disable(before)


def file_in_use() -> Path | None:
    """Return the log file of this process; None if it only logs to the screen."""
    handlers = logging.getLogger("vsr").handlers
    return next((Path(each.baseFilename) for each in handlers if isinstance(each, logging.FileHandler)), None)


def close_files_in(folder: Path) -> None:
    """Close log files in a folder that is about to be moved."""
    logger = logging.getLogger("vsr")
    for handler in logger.handlers[:]:
        if isinstance(handler, logging.FileHandler) and folder.resolve() in Path(handler.baseFilename).parents:
            logger.removeHandler(handler)
            handler.close()


def to_file(path: Path) -> None:
    """Append the log lines, with tracebacks, to ``path`` instead of any earlier file; on rank 0 alone.

    The first call also writes the lines since ``setup``.
    """
    hangs.log_file = path.absolute()
    logger = logging.getLogger("vsr")
    early = [kept for kept in logger.handlers if isinstance(kept, _Early)]
    for kept in early:
        logger.removeHandler(kept)
    for handler in [h for h in logger.handlers if isinstance(h, logging.FileHandler)]:
        logger.removeHandler(handler)
        handler.close()
    if not launcher.is_main():
        return
    try:
        handler = _File(path, encoding="utf-8")
    except OSError as error:
        log.warning("%s: could not be opened: %s; the run continues without it", path, error)
        return
    handler.setFormatter(_Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
    for record in [record for kept in early for record in kept.records]:
        handler.handle(record)
    logger.addHandler(handler)
