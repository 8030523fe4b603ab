"""Write a clip in segments, so that a stopped job continues and several processes share the work.

``Sink`` is the interface of all outputs. ``WorkFolder`` holds the segments and locks of an unfinished result, and
``JoinedSink`` joins the segments to one file.
"""

import abc
import contextlib
import json
import logging
import re
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol, cast

from filelock import FileLock, Timeout

from vsr.jobs.forecast import Space
from vsr.jobs.job_hash import JobHash
from vsr.jobs.names import lengthened
from vsr.jobs.output_folder import Origin, ResultFolder, StoredOrigin, short_hash
from vsr.media.encoding.pipes import PipeSource
from vsr.media.pictures import Picture
from vsr.processes.work_queue import claim_segments
from vsr.utils.command import with_flag
from vsr.utils.files import atomic_write, read_json
from vsr.utils.trash import remove_tree

log = logging.getLogger(__name__)

SEGMENT = 120  # frames; the most that an interrupted job loses

SOURCE = "source.json"  # in the folder of a job: its StoredOrigin, and its hash as 'job'
NETWORKS = "networks.json"  # in the folder of a job: the record of its networks
PROBE = 0.5  # seconds; a lock held this long belongs to a running job, since a test holds it only briefly
_OF_A_JOB = re.compile(r"[0-9a-f]{16}")


class Sink(Protocol):
    """Receives restored frames, one segment at a time: a video file, numbered pictures, or a pipe."""

    name: str  # for the log
    bits: int  # bits per channel of the frames that it takes: 8, 16 or FLOAT_BITS
    features: Path | None  # a folder for the features of ``exact``, while it is running

    def running(self) -> contextlib.AbstractContextManager[None]:
        """Reserve the result for this job within the block; afterwards remove the work files if it is complete."""

    def has(self, segment: range) -> bool:
        """Return whether a segment is complete, written by this job or an earlier one."""

    def free(self, segments: Sequence[range]) -> Iterator[range]:
        """Yield the segments that this process has to write."""

    def write(self, segment: range, frames: Iterator[Picture]) -> object:
        """Write the frames of a segment."""

    def space(self, sample: Sequence[Picture], left: int) -> Space | None:
        """Estimate the disk space for ``left`` more frames from the consecutive ``sample``; None: nothing is stored."""

    def finish(self, segments: Sequence[range]) -> bool:
        """Complete the result, and return whether it is there; other processes may still work on it."""


def segments_of(frames: int) -> list[range]:
    """Return the segments in which a clip is restored; they only depend on its length."""
    return [range(first, min(first + SEGMENT, frames)) for first in range(0, frames, SEGMENT)]


class PipeBuffer:
    """Holds the frames of a pipe around the current segment, so that networks read them like those of a file.

    Args:
        context: Frames that are held before and after the segment.

    Attributes:
        frames: The number of frames that the pipe has delivered so far.
    """

    def __init__(self, pipe: PipeSource, context: int) -> None:
        self.frames = 0
        self._pipe = pipe
        self._context = context
        self._held: list[Picture] = []

    def segments(self) -> Iterator[range]:
        """Yield each segment when its frames and their context have arrived."""
        first = 0
        while True:
            arrived = list(self._pipe.read(0, first + SEGMENT + self._context - self.frames))
            self.frames += len(arrived)
            if first >= self.frames:
                return
            needed = self.frames - max(0, first - self._context)
            self._held = [*self._held, *arrived][-needed:]
            yield range(first, min(first + SEGMENT, self.frames))
            first += SEGMENT

    def read(self, first: int, stop: int) -> Iterator[Picture]:
        dropped = self.frames - len(self._held)
        assert first >= dropped, "the context is too short"
        return iter(self._held[first - dropped : stop - dropped])


def folder_beside(target: Path) -> Path:
    """Return the folder for the segments of an unfinished video."""
    return lengthened(target, ".parts", keep_suffix=True)


def has_segments(folder: Path) -> bool:
    """Return whether the folder of a job holds restored frames."""
    return any(path.suffix != ".lock" for path in folder.glob("[0-9]*"))


class WorkFolder:
    """The folder for one job's unfinished work. All jobs for the same result have their folders in one root.

    The processes of one job work together. While they run, a job with other weights, options or sources is refused.

    Args:
        root: Has a folder for each job. Other files in it are the user's.
        identity: 16 hexadecimal digits that identify the source, the weights and the options.
        origin: The source, if it is known.
        job_hash: The job's hash and record. If its networks' code was edited, the job gets a new folder.
        overwrite: The finished result also replaces the segments of other weights and options.
    """

    def __init__(
        self, root: Path, identity: str, origin: Origin | None, job_hash: JobHash, *, overwrite: bool = False
    ) -> None:
        self.root = root
        self._origin = origin
        self._job_hash = job_hash
        self._record = job_hash.record
        self._overwrite = overwrite
        self.path = root / identity
        while self._is_of_other_code(self.path):
            log.info("%s: its segments do not count. To continue with them: %s", self.path, with_flag("--keep"))
            self.path = root / short_hash(self.path.name)

    @contextlib.contextmanager
    def running(self, result: Path) -> Iterator[None]:
        """Mark the job as running within this block; raise ValueError if another job is writing this result."""
        if self.root.is_file():
            raise ValueError(f"{self.root}: expected a folder for unfinished work, got a file. Move it away.")
        with self._locked():
            if any(map(_is_running, self.others())) or self._is_of_other_code(self.path):
                raise ValueError(
                    f"{result}: expected no other job for it, got a running one with other weights, options or input. "
                    "Wait for it, or choose another output."
                )
            if self._origin and not (self.path / SOURCE).exists():
                with contextlib.suppress(FileNotFoundError), atomic_write(self.path / SOURCE, "w") as file:
                    json.dump({**self._origin.stored(), "job": self._job_hash.value}, file)
            if self._record and not (self.path / NETWORKS).exists():
                with contextlib.suppress(FileNotFoundError), atomic_write(self.path / NETWORKS, "w") as file:
                    json.dump(self._record.stored, file)
            yield

    def others(self) -> list[Path]:
        """Return the folders of other jobs."""
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            return [path for path in self.root.iterdir() if _OF_A_JOB.fullmatch(path.name) and path != self.path]
        return []

    def replaces(self, folder: Path) -> bool:
        """Return whether this job's finished result makes the work in another job's folder obsolete."""
        stored = read_json(folder / SOURCE, dict)
        if self._origin and stored and not self._origin.is_source(cast(StoredOrigin, stored)):
            return False
        if not has_segments(folder):
            return True
        if stored.get("job") == self._job_hash.value and not self._is_of_other_code(folder):
            return True
        return self._overwrite and not self._job_hash.is_excerpt

    def remove(self, finished: Path | None = None, *, others: bool = True) -> None:
        """Remove the folder of this job, whose result is complete, and those of the stopped jobs that it ``replaces``.

        Args:
            finished: The finished result. Work that is newer than this file is kept.
            others: Whether to remove the work of other jobs, too.
        """
        remove_tree(self.path, ignore_errors=True)
        for folder in self.others() if others else ():
            with contextlib.suppress(OSError):  # another process is removing it
                dates = [path.stat().st_mtime_ns for path in folder.rglob("*") if path.suffix != ".lock"]
                later = finished is not None and max(dates, default=0) > finished.stat().st_mtime_ns
                if not later and self.replaces(folder) and not _is_running(folder):
                    remove_tree(folder)
        with contextlib.suppress(OSError):  # not empty
            self.root.rmdir()

    def _is_of_other_code(self, folder: Path) -> bool:
        """Return whether the work in a folder was done by networks that were edited since."""
        if self._record is None or (self._record.keep and not self._overwrite):
            return False
        return bool(self._record.edits(read_json(folder / NETWORKS, dict)))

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


class JoinedSink(abc.ABC):
    """The base of each ``Sink`` for one file. Finished segments wait in ``TARGET.parts`` until they are joined.

    An interrupted job continues from them. Several processes may share one clip, on one machine or on several with a
    shared folder: each takes the next free segment, and one joins them.

    Args:
        results: The target's folder, in which the joined file is recorded. Segments of other jobs are not used.
        form: Further strings for the hash, for anything besides the job and the source that affects the segments.
        wait: See ``claim_segments``.
    """

    def __init__(self, source: Path, target: Path, results: ResultFolder, *form: str, wait: bool) -> None:
        self.name = str(target)
        self._target = target
        self._results = results
        self._wait = wait
        self._origin = results.origin(source)
        name = short_hash((*form, results.job_hash.value, self._origin.stored()["sha256"]))
        self.work = WorkFolder(folder_beside(target), name, self._origin, results.job_hash, overwrite=results.overwrite)
        self.features: Path | None = self.work.path / "features"

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with self.work.running(self._target):
            yield
        if self._is_joined():
            self.work.remove(others=not self._results.job_hash.is_excerpt)

    def has(self, segment: range) -> bool:
        return self._is_written(segment) or self._is_joined()

    def free(self, segments: Sequence[range]) -> Iterator[range]:
        return claim_segments(segments, self.has, self.work.path, wait=self._wait)

    def finish(self, segments: Sequence[range]) -> bool:
        """Join the segments, and return whether the target exists. Without ``wait``, other processes may still work.

        Raises:
            ValueError: Joining has failed. The segments are kept.
            OSError: The disk is full.
        """
        if self._wait or all(map(self.has, segments)):
            joining = range(segments[-1].stop, segments[-1].stop)  # claimed like one more segment
            for _ in claim_segments([joining], lambda _: self._is_joined(), self.work.path, wait=self._wait):
                self._origin.check_unchanged()
                self._join(segments)
        return self._is_joined()

    def _is_joined(self) -> bool:
        """Return whether the result is there, whichever process has joined it."""
        return self._results.has(self._target.name, [self._origin.path])

    @abc.abstractmethod
    def _is_written(self, segment: range) -> bool: ...

    @abc.abstractmethod
    def _join(self, segments: Sequence[range]) -> None: ...
