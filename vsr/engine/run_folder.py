"""Create, resume, archive and lock the folders of runs and tests."""

import contextlib
import logging
import os
import re
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr.config import Options, dump_options
from vsr.config.dump import flatten, to_data
from vsr.config.traits import trait_at
from vsr.processes import dist, logs
from vsr.processes.transfer import on_rank_0
from vsr.reports.file_names import archived_name
from vsr.runs.budget import Budget
from vsr.runs.folder import has_started, run_root
from vsr.runs.places import write_id
from vsr.runs.record import Record, write_record
from vsr.runs.status import status_of
from vsr.utils import names
from vsr.utils.files import atomic_write
from vsr.utils.locks import UNPROTECTED, LockedError, NoLocksError, lock_file
from vsr.utils.source_files import Files
from vsr.utils.trash import put_back, remove, remove_tree

log = logging.getLogger(__name__)

LAST_STEP_OF_BASICSR = "last_step_of_basicsr"  # key in ``RunFolder.resumed_from``


class RunFolder:
    """The folder ``experiments/NAME`` and its files.

    Construct it on every process; rank 0 creates the folders, locks them and archives old ones.

    Args:
        fresh: Start over: an existing folder is renamed, never deleted.
        trial: The flag of a trial run, such as '--debug'. The folder of a previous trial with that flag is emptied.

    Raises:
        RuntimeError: Another process is training in this folder.
        OSError: The folder is not writable.
    """

    def __init__(self, options: Options, *, fresh: bool, trial: str = "") -> None:
        self.root = run_root(options)
        self.trial = trial
        self.models = self.root / names.MODELS
        self.states = self.root / names.STATES
        self.visualization = self.root / names.PICTURES
        self.data: dict[str, Any] = {}  # content of the data sets (vsr.data.inventory), by key; stored in the states
        self.files: Files = {}  # the source files, as they were when the run started
        self.accepted: list[str] = []  # the differences between the machines that --keep has accepted
        self.resumed_from: list[dict[str, Any]] = []  # states from path.resume_state that this run continued from
        self.budget: Budget | None = None  # the length of the run; stored in the states
        self.fitted: dict[str, Any] | None = None  # the choice of train.fit_batch; stored in the states
        self.record: Record | None = None  # describes the steps that this process trains; stored in the states
        self.resumed: tuple[int, Record] | None = None  # the step that the run resumes from, and its record until then
        self.after_new_steps: Callable[[], None] | None = None  # called once, at the first save after the resumed step
        self.unwritten_options: str | None = None  # YAML that is written only once weights were trained with it
        self._options = options
        self._lock: contextlib.ExitStack | None = None
        if dist.is_main():
            fresh = fresh or flag_of(self.root) not in ("", trial)  # a real run never continues a trial
            if trial:
                _check_outside(self.root, options, trial, "deletes")
            elif fresh:
                _check_outside(self.root, options, "--fresh")
            try:
                with _place("path.experiments_root", "the run's folder", self.root):
                    self._open(fresh=fresh)
            except BaseException:
                self.close()
                raise
        dist.barrier()

    def _open(self, *, fresh: bool) -> None:
        """Create and lock the folders, and check that they are writable now instead of after thousands of steps."""
        if fresh and self.root.exists():
            # the lock fails if a run is active there
            _archive_locked(self.root, lock_folder(self.root, "training", "run"))
        if self.trial:
            self._replace_trial()
        _check_new_folder(self.root)
        for folder in (self.models, self.states):
            folder.mkdir(parents=True, exist_ok=True)
        self._lock = self._lock or lock_folder(self.root, "training", "run")
        if not has_started(self.root):
            write_id(self.root)
        for folder in (self.root, self.models, self.states):
            put_back(folder)
            for leftover in folder.glob(".*.tmp"):  # unfinished writes of a killed process
                remove(leftover)
            with tempfile.TemporaryFile(dir=folder) as file:
                file.write(b"x")

    def _replace_trial(self) -> None:
        """Mark a new folder as that of the trial, or delete what the last trial has left in it."""
        if flag_of(self.root) != self.trial:
            self.root.mkdir(parents=True)  # it fails for the folder of another run
            (self.root / names.TRIAL).write_text(self.trial, encoding="utf-8")
        self._lock = lock_folder(self.root, "training", "run")
        logs.close_files_in(self.root)
        for path in list(self.root.iterdir()):
            if path.is_dir() and not path.is_symlink():
                remove_tree(path)
            elif path.name not in (names.TRIAL, names.LOCK):
                remove(path)

    def has_begun(self) -> bool:
        """Return whether the run has taken steps, by the files of rank 0. All processes call it."""
        return bool(on_rank_0(lambda: status_of(self.root).step))

    def is_of_basicsr(self, step: int) -> bool:
        """Return whether BasicSR wrote the state and the weights of a step. vsr never replaces or deletes those."""
        return any(step <= (origin.get(LAST_STEP_OF_BASICSR) or -1) for origin in self.resumed_from)

    def record_at(self, step: int) -> Record | None:
        """Return the record of the run after ``step``. A change counts only when a step was trained with it."""
        if self.resumed is not None:
            start, before = self.resumed
            if start > 0 and step <= start:
                return before
        return self.record

    def write_record(self, step: int = 0) -> None:
        """Write the record as of ``step``, by default as of before this start's training. Call on rank 0 alone."""
        record = self.record_at(step)
        if record is None:
            return
        # The folder may have been moved or renamed since the state was saved, so use the current name and location.
        options = dict(record.options)
        if options:
            options["name"] = self._options.name
            options["path"] = {**(options.get("path") or {}), "experiments_root": self._options.path.experiments_root}
        write_record(self.root, record if options == record.options else replace(record, options=options))
        if self.after_new_steps and record is self.record:
            self.after_new_steps()
            self.after_new_steps = None

    def write_options(self) -> None:
        """Write ``unwritten_options``, if there are any; call on rank 0 alone."""
        if self.unwritten_options is not None:
            write_options(self.root, self.unwritten_options)
            self.unwritten_options = None

    def close(self) -> None:
        if self._lock:
            self._lock.close()


def flag_of(root: Path) -> str:
    """Return the flag of the trial that has made a folder, such as '--debug'; '' for any other folder."""
    try:
        return (root / names.TRIAL).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


class ResultsFolder:
    """The folder ``results/NAME``, in which one test runs at a time.

    Construct it on every process before the test is prepared, and call ``start`` when the test can run: until then the
    results of the previous test stay in place.

    Raises:
        RuntimeError: Another process is testing in this folder.
        ValueError: The folder belongs to a training run.
        OSError: The folder is not writable.
    """

    def __init__(self, options: Options) -> None:
        self.root = Path(options.path.results_root) / options.name
        self._lock: contextlib.ExitStack | None = None
        if self.root.resolve() == run_root(options).resolve() and (self.root / names.MODELS).is_dir():
            raise ValueError(
                f"path.results_root: expected another folder than experiments_root, which has the weights of the run "
                f"'{options.name}', got the same. Choose another one."
            )
        _check_outside(self.root, options, "a new test")
        if dist.is_main():
            with _place("path.results_root", "the results", self.root):
                if self.root.is_dir():
                    self._lock = lock_folder(self.root, "testing", "test")
                there = next(folder for folder in (self.root, *self.root.absolute().parents) if folder.exists())
                with tempfile.TemporaryFile(dir=there) as file:
                    file.write(b"x")
        dist.barrier()

    def start(self, options: Options) -> None:
        """Archive the results of the previous test, and write the options into a new folder.

        Raises:
            RuntimeError: Another process has started to test in this folder.
            OSError: The folder is not writable.
        """
        if dist.is_main():
            with _place("path.results_root", "the results", self.root):
                if self.root.exists():
                    # another test may have created it
                    self._lock = self._lock or lock_folder(self.root, "testing", "test")
                    _archive_locked(self.root, self._lock)
                self.root.mkdir(parents=True, exist_ok=True)
                self._lock = lock_folder(self.root, "testing", "test")
                write_id(self.root)
                write_options(self.root, dump_options(options))
        dist.barrier()

    def close(self) -> None:
        if self._lock:
            self._lock.close()


@contextlib.contextmanager
def _place(option: str, what: str, folder: Path) -> Iterator[None]:
    """Add the option that sets the location of ``folder`` to an OSError."""
    try:
        yield
    except OSError as error:
        raise OSError(
            error.errno,
            f"{option}: expected a writable place for {what} '{folder}', got: {error}. Nothing was "
            "deleted. Choose another one, or repair it",
        ) from error


def lock_folder(folder: Path, doing: str, what: str) -> contextlib.ExitStack | None:
    """Lock an existing folder; return what holds the lock until it is closed, or None if locks are unsupported.

    Args:
        doing: What this process does, such as 'training', for the error message.
        what: The noun for it, such as 'run'.

    Raises:
        RuntimeError: Another process has locked the folder.
        OSError: The folder is not writable.
    """
    try:
        return lock_file(folder / names.LOCK)
    except NoLocksError as error:
        log.warning(UNPROTECTED, folder, what, error)
        return None
    except LockedError as error:
        if not error.holder:
            raise RuntimeError(
                f"{folder}: expected no other {what} in this folder, but another one is just archiving it. "
                f"Start only one of them, or give this {what} another name."
            ) from error
        raise RuntimeError(
            f"{folder}: expected no other {what} in this folder, but process {error.holder} is {doing} in it. "
            f"Wait for it, stop it, or give this {what} another name."
        ) from error


def _check_new_folder(root: Path) -> None:
    """Raise ValueError if the user has put something into the folder of a new run that the run would replace."""
    if has_started(root) or (root / names.STATES).exists():
        return
    for path in (root / names.SOURCE, root / names.STARTING_WEIGHTS):
        if path.exists():
            raise ValueError(
                f"{path}: expected nothing of this name in the folder of a new run, which writes it. Rename it, or "
                "give the run another name."
            )


def _check_outside(root: Path, options: Options, who: str, does: str = "archives") -> None:
    """Raise ValueError if input weights or data lie inside ``root``, which ``who`` would archive or delete."""
    data = to_data(options)
    for key, file in flatten({name: data[name] for name in ("path", "datasets", "train")}):
        trait = trait_at(key, data)
        is_input = (trait.locates and trait.affects != "speed") or key == "path.resume_state"  # a cache is not an input
        if is_input and os.path.exists(file) and Path(file).resolve().is_relative_to(root.resolve()):
            raise ValueError(
                f"{key}: expected a file outside {root}, whose content {who} {does}, got {file}. Copy it "
                f"elsewhere first{' (with its .json)' if key == 'path.resume_state' else ''}, or choose another name."
            )


def write_options(folder: Path, options: str) -> None:
    """Write the complete options from ``dump_options``, which reproduce the run or test; call on rank 0 alone."""
    path = folder / names.OPTIONS
    if path.is_file() and _by_hand(path.read_text(encoding="utf-8", errors="replace")):
        log.info("%s: was written by hand, and is kept as %s", path, path.rename(archived_name(path, suffix=".yml")))
    with atomic_write(path, "w") as file:
        file.write(options)


def _by_hand(text: str) -> bool:
    """Return whether an option file looks hand-written: it has comments, or lacks the section ``dist``."""
    return "\ndist:\n" not in text or re.search(r"(?m)^([^'\"\n]*\s)?#", text) is not None


def _archive_locked(folder: Path, lock: contextlib.ExitStack | None) -> None:
    """Archive a folder that this process has locked, and release the lock."""
    with lock or contextlib.nullcontext():
        if sys.platform == "win32":  # Windows cannot rename a folder that contains an open file
            logs.close_files_in(folder)
            if lock:
                lock.close()
        archive(folder)


def archive(folder: Path) -> None:
    """Rename an existing folder to ``<name>_archived_<time>``."""
    if not folder.exists():
        return
    target = folder.rename(archived_name(folder))
    log.info("archived the folder of an earlier run: %s", target)
