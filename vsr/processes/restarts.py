"""Keep a snapshot of the user's code and option files, so that later edits do not change a job that is under way.

The runs of a sweep read that snapshot, and so does a command that torchrun or SLURM starts again.
"""

import contextlib
import json
import logging
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from vsr.processes import logs
from vsr.utils import snapshot
from vsr.utils.files import cache_root
from vsr.utils.provenance import short_digest
from vsr.utils.snapshot import Snapshot

log = logging.getLogger(__name__)

HANDED_OVER = "VSR_SNAPSHOT"  # 'DIGEST:FILE', which a sweep sets for its runs
RESTARTED = "VSR_RESTARTED"  # a batch script sets it before it repeats a command that has failed
DAYS_KEPT = 90  # the snapshot of a SLURM job is deleted after this many days

_OF_ONE_START = ("--fresh", "--where", "--local_rank", "--local-rank")  # flags that a restart may drop or change


@dataclass
class _Kept:
    """The snapshot of the running command, and the files from which a restart would take it."""

    snapshot: Snapshot
    files: list[Path]
    saved: int = 0  # the number of the snapshot's texts that are already saved


_kept: list[_Kept] = []


@contextlib.contextmanager
def holding_files(command: Sequence[str]) -> Iterator[bool]:
    """Run a command with one snapshot of the user's files: its sweep's, the one from before a restart, or a new one.

    Yields:
        Whether the command is part of another command, such as a sweep.
    """
    if snapshot.current() is not None:
        yield True
        return
    if handed_over := os.environ.pop(HANDED_OVER, ""):
        digest, _, file = handed_over.partition(":")
        with Snapshot.load(Path(file), digest):
            yield True
        return

    words = [word for word in command if not word.startswith(_OF_ONE_START)]
    name = f"{short_digest(json.dumps([os.getcwd(), *words]).encode())}.json"
    of_torchrun = (folder := torchrun_folder()) and folder / name
    of_slurm = (folder := _slurm_folder()) and folder / name
    repeated = [of_torchrun, of_slurm if of_slurm and _is_repeated(of_slurm) else None]
    stored = next((file for file in repeated if file and file.is_file()), None)
    if stored and stored == of_slurm:
        with logs.shown():
            log.info("the job has started again, and takes your files as they were at its first start")
    with Snapshot.load(stored) if stored else Snapshot() as held:
        _kept.append(_Kept(held, [file for file in (of_torchrun, of_slurm) if file]))
        try:
            yield False
        finally:
            _kept.pop()


def remember() -> None:
    """Store the snapshot of the command for a restart by torchrun or SLURM. Call it when options are loaded."""
    kept = _kept[-1] if _kept else None
    if kept is None or not kept.files or kept.snapshot is not snapshot.current():
        return
    if kept.saved == len(kept.snapshot.texts):
        return
    kept.saved = len(kept.snapshot.texts)
    for file in kept.files:
        try:
            kept.snapshot.save(file)
        except OSError as error:
            log.info("%s: could not be written, so a restart stops if you edit your files: %s", file, error)
    _remove_old_jobs()


def note_done() -> None:
    """Mark the command as finished, so that the same command later in the batch script does not count as a restart."""
    for file in _kept[-1].files if _kept else ():
        if file.parent == _slurm_folder():
            with contextlib.suppress(OSError):
                _finished(file).touch()


def torchrun_folder() -> Path | None:
    """Return the log folder of this process's torchrun. It stays the same across torchrun's restarts.

    TORCHELASTIC_RESTART_COUNT cannot replace it, because it omits the restarts caused by a machine that joins.
    """
    error_file = Path(os.environ.get("TORCHELASTIC_ERROR_FILE", ""))  # LOGS/attempt_0/LOCAL_RANK/error.json
    return error_file.parents[2] if error_file.parent.parent.name.startswith("attempt_") else None


def _slurm_folder() -> Path | None:
    """Return the folder for this SLURM job's snapshots. None outside a job, and for an interactive command."""
    job = os.environ.get("SLURM_JOB_ID")
    if job is None or (sys.stdin is not None and sys.stdin.isatty()):
        return None
    return cache_root() / "jobs" / short_digest(f"{os.environ.get('SLURM_CLUSTER_NAME')} {job}".encode())


def _is_repeated(file: Path) -> bool:
    is_restart = _restart_count() != "0" or bool(os.environ.get(RESTARTED))
    return is_restart and snapshot.is_private(file) and not _finished(file).exists()


def _restart_count() -> str:
    return os.environ.get("SLURM_RESTART_COUNT") or "0"


def _finished(file: Path) -> Path:
    return file.with_suffix(f".finished_{short_digest(_restart_count().encode())}")


def _remove_old_jobs() -> None:
    for folder in (cache_root() / "jobs").glob("*"):
        with contextlib.suppress(OSError):  # another job removes it, too
            if time.time() - folder.stat().st_mtime > DAYS_KEPT * 86400:
                shutil.rmtree(folder)


def hand_over(folder: Path) -> str:
    """Save the active snapshot in a folder, and return the value of $VSR_SNAPSHOT that makes a command load it."""
    active = snapshot.current() or Snapshot()
    file = folder.absolute() / f"{os.urandom(8).hex()}.json"
    return f"{active.save(file)}:{file}"


@contextlib.contextmanager
def handing_over() -> Iterator[None]:
    """Let the commands that are started in this block take the active snapshot."""
    with tempfile.TemporaryDirectory(prefix="vsr-sweep-") as folder:
        os.environ[HANDED_OVER] = hand_over(Path(folder))
        try:
            yield
        finally:
            os.environ.pop(HANDED_OVER, None)
