"""Apply --fresh only once: torchrun repeats the whole command after a failure, and when a machine comes or goes."""

import contextlib
import logging
import os
from pathlib import Path

from vsr.processes import machines
from vsr.processes.errors import SharedError
from vsr.runs.origin import digest_of

log = logging.getLogger(__name__)

_started: set[Path] = set()  # the markers that this process has written; a program may ask for a fresh run again


def starts_over(name: str, *, fresh: bool) -> bool:
    """Return ``fresh``, unless a torchrun of the run has started it before. All processes call it.

    Args:
        name: The name of the run.

    Raises:
        SharedError: Only some of the machines ask for a fresh run.
    """
    marker = _marker(name)
    is_restart = marker is not None and marker not in _started and marker.exists()
    answers = machines.gather([fresh, is_restart])  # also makes all processes look before the first one writes
    asking = [machine for machine, (asks, _) in answers if asks]
    is_restart = any(restarts for _, (_, restarts) in answers)
    if asking and len(asking) < len(answers) and not is_restart:
        raise SharedError(
            f"--fresh: expected it on all machines or on none, got it only on {machines.named(asking)}. "
            "Nothing was changed."
        )
    if marker is not None and not is_restart:
        _started.add(marker)
    if marker is not None and asking:
        with contextlib.suppress(OSError):
            marker.touch()
    if asking and is_restart:
        log.info("--fresh: ignored, as torchrun has started the run again")
    return fresh and not is_restart


def _marker(name: str) -> Path | None:
    """Return a file for this run in the log folder of this process's torchrun, which lasts as long as that does.

    TORCHELASTIC_RESTART_COUNT would not do: it does not count the restarts for a machine that joins.
    """
    error_file = Path(os.environ.get("TORCHELASTIC_ERROR_FILE", ""))  # LOGS/attempt_0/LOCAL_RANK/error.json
    if not error_file.parent.parent.name.startswith("attempt_"):
        return None
    return error_file.parents[2] / f"vsr_fresh_{digest_of(name)}"
