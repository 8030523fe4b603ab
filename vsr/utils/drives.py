"""Retry reads from folders that are temporarily unavailable, such as network drives."""

import logging
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

log = logging.getLogger(__name__)

WAIT = 60.0  # seconds to wait for an unavailable folder; the environment variable VSR_READ_WAIT overrides it
_PAUSES = (0.1, 0.4, 1.0)  # seconds between attempts; the last one repeats
_TRIES = 3  # attempts to read a file whose folder is available

Result = TypeVar("Result")

_lost: set[str] = set()  # folders that did not come back; this process waits only once for each


def read_again(read: Callable[[], Result], path: str | Path) -> Result:
    """Return ``read()``; if it fails because the folder of ``path`` is unavailable, retry until it is back.

    A folder is unavailable if it is missing, cannot be listed, or is empty although it contained the file. If the
    folder is available but the file is missing or damaged, the error is raised after half a second.

    Args:
        read: Reads the file; called again after an OSError.

    Raises:
        OSError: From the last attempt, about ``wait_limit()`` seconds after the first one.
    """
    began = time.monotonic()
    tries = 0
    with_folder = 0  # failed attempts after which the folder existed; it may have returned just after an attempt
    while True:
        try:
            result = read()
        except PermissionError:
            raise
        except OSError as error:
            tries += 1
            away = missing_part(os.path.dirname(os.path.abspath(path)))
            with_folder = 0 if away else with_folder + 1
            if away in _lost or with_folder >= _TRIES:
                raise
            _wait(away, error, tries, time.monotonic() - began)
        else:
            if tries:
                log.error("%s: readable again after %.1f seconds", path, time.monotonic() - began)
                _lost.clear()
            return result


def _wait(away: str, error: OSError, tries: int, seconds: float) -> None:
    """Pause before the next attempt; raise ``error`` if the folder ``away`` has been missing for too long."""
    if away and seconds >= wait_limit():
        _lost.add(away)
        raise error
    if away and tries == 2:
        log.error("%s: the folder is unavailable; retrying for up to %g seconds", away, wait_limit())
    time.sleep(_PAUSES[min(tries, len(_PAUSES)) - 1])


def wait_limit() -> float:
    """Return how many seconds to wait for an unavailable folder: VSR_READ_WAIT, or else WAIT.

    Raises:
        ValueError: VSR_READ_WAIT is not a whole number of seconds.
    """
    text = os.environ.get("VSR_READ_WAIT") or str(int(WAIT))
    if not text.isdecimal():
        raise ValueError(f"VSR_READ_WAIT: expected a whole number of seconds, got '{text}'.")
    return float(text)


def missing_part(folder: str) -> str:
    """Return the topmost missing folder in the path of ``folder``, such as a drive; '' if all exist."""
    away = ""
    while not _is_there(folder) and folder != os.path.dirname(folder):
        away, folder = folder, os.path.dirname(folder)
    return away


def _is_there(folder: str) -> bool:
    try:
        with os.scandir(folder) as entries:
            return next(entries, None) is not None
    except PermissionError:  # accessible, although it cannot be listed
        return True
    except OSError:
        return False
