"""The folder with the segments and locks of an unfinished result."""

import contextlib
import json
import logging
import re
import uuid
from collections.abc import Collection, Iterator
from pathlib import Path

from filelock import FileLock, Timeout

from vsr.jobs.job_probe import JobProbe
from vsr.jobs.names import lengthened
from vsr.jobs.origins import Origin, short_hash
from vsr.utils.files import atomic_write
from vsr.utils.trash import remove_tree

log = logging.getLogger(__name__)

SOURCE = "source.json"  # in the folder of a job: its StoredOrigin
NETWORKS = "networks.json"  # in the folder of a job: its StoredProbe
PROBE = 0.5  # seconds for which a lock must be held by a running job; others only hold it to test it
_OF_A_JOB = re.compile(r"[0-9a-f]{16}")


def folder_beside(target: Path) -> Path:
    """Return the folder for the segments of an unfinished video."""
    return lengthened(target, ".parts", keep_suffix=True)


def is_work_folder(folder: Path) -> bool:
    """Return whether a folder holds the segments of a job, which are no inputs."""
    return folder.parent.suffix == ".parts" and _OF_A_JOB.fullmatch(folder.name) is not None


class WorkFolder:
    """The place of one job in a root that all jobs for the same result share.

    The processes of one job work together; a job with other weights, options or sources is refused while they run.

    Args:
        root: Has a folder for each job. Other files in it are the user's.
        identity: 16 hexadecimal digits that identify the source, the weights and the options.
        origin: The source, if it is known.
        probe: That of the job's hash. After an edit that changes the output, the job gets another folder.
    """

    def __init__(self, root: Path, identity: str, origin: Origin | None, probe: JobProbe | None = None) -> None:
        self.root = root
        self._origin = origin
        self._probe = probe
        self.path = root / identity
        while self._is_of_other_code():
            self.path = root / short_hash(self.path.name)

    def take_over(self, names: Collection[str]) -> None:
        """Continue a stopped job whose folder has one of these names, as an earlier version gave them."""
        for other in self.others():
            if other.name in names:
                with contextlib.suppress(OSError):  # this job has begun, or another process has taken it
                    other.rename(self.path)

    @contextlib.contextmanager
    def running(self, result: Path) -> Iterator[None]:
        """Mark the job as running within this block; raise ValueError if another job is writing this result."""
        if self.root.is_file():
            raise ValueError(f"{self.root}: expected a folder for unfinished work, got a file. Move it away.")
        with self._locked():
            if any(map(_is_running, self.others())) or self._is_of_other_code():
                raise ValueError(
                    f"{result}: expected no other job for it, got a running one with other weights, options or input. "
                    "Wait for it, or choose another output."
                )
            if self._origin and not (self.path / SOURCE).exists():
                with contextlib.suppress(FileNotFoundError), atomic_write(self.path / SOURCE, "w") as file:
                    json.dump(self._origin.stored(), file)
            if self._probe and not (self.path / NETWORKS).exists():
                with contextlib.suppress(FileNotFoundError), atomic_write(self.path / NETWORKS, "w") as file:
                    json.dump(self._probe.stored(), file)
            yield

    def others(self) -> list[Path]:
        """Return the folders of other jobs."""
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            return [path for path in self.root.iterdir() if _OF_A_JOB.fullmatch(path.name) and path != self.path]
        return []

    def is_of_this_source(self, folder: Path) -> bool:
        """Return whether the folder of a job was made for the same source, or does not name one."""
        try:
            stored = json.loads((folder / SOURCE).read_bytes())
        except (OSError, ValueError):
            return True
        return self._origin is None or self._origin.is_source(stored)

    def remove(self, finished: Path | None = None, *, others: bool = True) -> None:
        """Remove the folder of this job, whose result is complete, and those of stopped jobs with the same source.

        Args:
            finished: The result; the work of jobs that are newer than it stays.
            others: Whether to remove the work of other jobs, too.
        """
        remove_tree(self.path, ignore_errors=True)
        for folder in self.others() if others else ():
            with contextlib.suppress(OSError):  # another process is removing it
                dates = [path.stat().st_mtime_ns for path in folder.rglob("*") if path.suffix != ".lock"]
                later = finished is not None and max(dates, default=0) > finished.stat().st_mtime_ns
                if not later and self.is_of_this_source(folder) and not _is_running(folder):
                    remove_tree(folder)
        with contextlib.suppress(OSError):  # not empty
            for lock in self.root.glob(f"{'[0-9]' * 8}.lock"):  # earlier versions kept those of frames there
                lock.unlink()
            self.root.rmdir()

    def _is_of_other_code(self) -> bool:
        """Return whether the work in the folder was done by networks that computed something else."""
        if self._probe is None:
            return False
        try:
            stored = json.loads((self.path / NETWORKS).read_bytes())
        except OSError:  # no job has begun there
            return False
        except ValueError:
            return True
        return not self._probe.agrees_with(stored)

    def _locked(self) -> contextlib.AbstractContextManager[object]:
        lock = FileLock(self.path / f"running-{uuid.uuid4().hex}.lock")
        for _ in range(3):  # a process that has finished the result may be removing the folders
            with contextlib.suppress(FileNotFoundError, FileExistsError):
                return lock.acquire()
        return lock.acquire()


def _is_running(folder: Path) -> bool:
    for path in folder.glob("*.lock"):
        try:
            with contextlib.suppress(FileNotFoundError), FileLock(path, timeout=PROBE):
                pass
        except Timeout:
            return True
    return False
