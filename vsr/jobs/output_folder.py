"""The output folder of a job, with its record of which job has made each result from which source.

A job replaces only what the same job has written from the same source. ``Origin`` recognises a source by its path and
its content, and ``ResultFolder`` keeps the record.
"""

import contextlib
import functools
import hashlib
import logging
import os
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypedDict

from vsr.jobs.job_hash import EXCERPT, JobHash
from vsr.jobs.names import frame_names, is_pipe
from vsr.utils.command import with_flag
from vsr.utils.files import FileId, atomic_write, file_id, file_version, same_file, sha256, temporary_beside, way_to
from vsr.utils.own_files import RECORD, UNKNOWN_JOB, append_line, parse_line
from vsr.utils.provenance import current_sha256, short_digest
from vsr.utils.trash import remove

log = logging.getLogger(__name__)

LARGE = 2 * 10**9  # bytes; hashing a larger source takes seconds, so it is logged
PIPE = ""  # the path of a pipe in a record

_TEMPORARY = f".*.{'[0-9a-f]' * 8}.tmp"  # the names that ``atomic_write`` gives
OF_OTHER_JOB = "a result of other weights or options"  # describes a result that was made from the same source
OF_BARE_JOB = f"{OF_OTHER_JOB}: an earlier version has run no model class. --bare continues that job"
OF_EDITED_JOB = "a result of the network before an edit"
OF_UNKNOWN_JOB = "a result whose record does not show its network and options"


class StoredOrigin(TypedDict):
    """A source in a record."""

    path: str  # relative to the folder of the record
    version: str  # a hash of its files' dates and sizes; the content is read again only if this differs
    sha256: str


class Origin:
    """A photo, a video or a folder of frames, as it was when the job first looked at it.

    The content of a pipe cannot be compared, so each pipe counts as a new source.

    Args:
        folder: The folder of the results.
    """

    def __init__(self, path: Path, folder: Path) -> None:
        self.path = path
        self.is_pipe = is_pipe(path)
        self._way = PIPE if self.is_pipe else way_to(path, folder)
        self._files = _files_of(path)
        self._version = uuid.uuid4().hex if self.is_pipe else self._read_version()
        self.ids = file_ids(self._files)

    def stored(self) -> StoredOrigin:
        """Return what identifies the source; the first call reads all of it."""
        return {"path": self._way, "version": self._version, "sha256": self._sha256}

    def is_source(self, stored: StoredOrigin) -> bool:
        """Return whether a record refers to this source. It may have been edited or moved since, but not both."""
        same_place = stored["path"] == self._way and not self.is_pipe
        return same_place or self.has_content(stored)

    def has_content(self, stored: StoredOrigin) -> bool:
        return (stored["path"], stored["version"]) == (self._way, self._version) or stored["sha256"] == self._sha256

    def changed(self) -> bool:
        """Return whether the content has changed since the first call of ``stored``."""
        return self._read_version() != self._version and self._read_sha256() != self._sha256

    def check_unchanged(self) -> None:
        """Raise ValueError if the source was edited during the job: the result would mix two versions."""
        if self.changed():
            raise ValueError(
                f"{self.path}: expected the same content until the end of the job, got another. Start again."
            )

    @functools.cached_property
    def _sha256(self) -> str:
        if sum(file.stat().st_size for file in self._files) > LARGE:
            log.info("%s: computing its SHA-256", self.path)
        return self._read_sha256()

    def _read_sha256(self) -> str:
        if self.is_pipe:
            return self._version
        if not self.path.is_dir():
            return sha256(self.path)
        return hashlib.sha256(repr([(file.name, sha256(file)) for file in self._files]).encode()).hexdigest()

    def _read_version(self) -> str:
        return short_hash([(file.name, file_version(file)) for file in self._files])


class InputFiles:
    """The set of ``file_id`` values of all files that a job reads. A folder in ``paths`` stands for its frames.

    The ids are read only when the name of a result is already taken. That happens before any file is replaced.
    """

    def __init__(self, paths: Iterable[Path]) -> None:
        self._paths = list(paths)

    def __contains__(self, identity: object) -> bool:
        return identity in self._ids

    @functools.cached_property
    def _ids(self) -> frozenset[FileId]:
        files = []
        for path in self._paths:
            with contextlib.suppress(ValueError, OSError):  # reported when that source is read
                files += _files_of(path)
        return file_ids(files)


def file_ids(paths: Iterable[Path]) -> frozenset[FileId]:
    return frozenset(map(file_id, paths))


def short_hash(facts: object) -> str:
    return short_digest(repr(facts).encode())


def _files_of(path: Path) -> list[Path]:
    if is_pipe(path):
        return []
    if path.is_dir():
        return [path / name for name in frame_names(path)]
    return [path]


@dataclass(frozen=True)
class Entry:
    """The line of the record for one written file.

    Args:
        size: The size of the file, in bytes.
        job_hash: The hash of the job that wrote the file, or ``UNKNOWN_JOB``.
        modified: The time of the last change, in nanoseconds.
        origins: The sources; None: unknown.
        networks: The digest of the job's ``JobRecord``, which is stored in a separate line.
    """

    size: int
    job_hash: str
    modified: int | None
    sha256: str | None
    origins: list[StoredOrigin] | None
    networks: str | None

    @classmethod
    def of_line(cls, line: dict[str, Any]) -> "Entry":
        return cls(
            size=line["bytes"],
            job_hash=line["made_by"],
            modified=line["modified"],
            sha256=line["sha256"],
            origins=line["from"],
            networks=line.get("networks"),
        )

    def line(self, name: str) -> dict[str, Any]:
        return {
            "file": name,
            "bytes": self.size,
            "modified": self.modified,
            "sha256": self.sha256,
            "made_by": self.job_hash,
            "from": self.origins,
            "networks": self.networks,
        }

    def has_content_of(self, origins: Sequence[Origin]) -> bool:
        """Return whether the file was made from what these sources contain now."""
        return self._all_match(Origin.has_content, origins)

    def has_sources(self, origins: Sequence[Origin]) -> bool:
        """Return whether the file was made from these sources, which may have been edited since."""
        return self._all_match(Origin.is_source, origins)

    def _all_match(self, test: Callable[[Origin, StoredOrigin], bool], origins: Sequence[Origin]) -> bool:
        if self.origins is None:
            return False
        return len(origins) == len(self.origins) and all(map(test, origins, self.origins))


class OccupiedError(ValueError):
    """A result's name is taken by a file that the job may only replace with ``overwrite``.

    Args:
        found: What that file is.
    """

    def __init__(self, path: Path, found: str) -> None:
        self.path = path
        self.found = found
        may_count = found.startswith((OF_EDITED_JOB, OF_UNKNOWN_JOB))
        going_on = f"\nTo count it as done, and go on: {with_flag('--keep')}" if may_count else ""
        super().__init__(
            f"{path}: expected no such file, got {found}. Choose another output, or move the file away; "
            f"--overwrite replaces it for good.{going_on}"
        )


class ResultFolder:
    """Writes files and records how they were made, so that the same job resumes and a different job is refused.

    Several processes may write into one folder: each sees the records of the others. In all methods a ``name`` is
    relative to the folder, and ``sources`` are the files or folders of frames from which that result is made.

    Args:
        folder: Created with the first file.
        job_hash: None: no result is written.
        overwrite: Also replace the user's files, and the results of other sources, weights or options.
        inputs: The ``file_id`` of all files that the job reads. No input is replaced by another input's result.
        in_place: With ``overwrite``, a result may replace its own source; see ``PhotosInPlace``.
    """

    def __init__(
        self,
        folder: str | Path,
        job_hash: JobHash | None = None,
        *,
        overwrite: bool = False,
        inputs: Container[object] = (),
        in_place: bool = False,
    ) -> None:
        self.folder = Path(folder)
        self.job_hash = job_hash or JobHash("")
        self.overwrite = overwrite
        self.inputs = inputs
        self._replaces_sources = overwrite and in_place
        self._known: dict[str, list[Entry]] = {}  # by file, newest last
        self._default_weights: dict[str, str | None] = {}  # by command
        self._networks: dict[str | None, Any] = {}  # stored records, by their digests
        self._read = 0  # bytes of the record that have been read into these three dicts
        self._reading = threading.Lock()
        self._began = time.time()
        self._temporary: dict[Path, list[Path]] = {}  # by folder, as found before the first write there
        self._origins: dict[Path, Origin] = {}

    def origin(self, source: Path) -> Origin:
        """Return the ``Origin`` of a source. It is cached, so it describes the source at the first call."""
        return self._origins.get(source) or self._origins.setdefault(source, Origin(source, self.folder))

    def has(self, name: str, sources: Iterable[Path]) -> bool:
        """Return whether a file exists that was made with this job's weights, options and source content."""
        entry = self._entry(name, trust_date=True)
        if entry is None:
            return False
        origins = list(map(self.origin, sources))
        # The result has replaced its source, and must not be restored a second time.
        is_in_place = _is_among(self.folder / name, origins)
        if not (is_in_place or entry.has_content_of(origins)):
            return False
        if self._is_of_this_job(entry) or (is_in_place and entry.job_hash == UNKNOWN_JOB):
            return True
        record = self.job_hash.record
        may_count = entry.job_hash in (UNKNOWN_JOB, self.job_hash.value) and (is_in_place or not self.overwrite)
        if is_kept := bool(may_count and record and record.keep and not self._is_bare(entry)):
            accepted = replace(entry, job_hash=self.job_hash.value, networks=self._record_networks())
            append_line(self.folder, accepted.line(name) | {"kept": True})
        return is_kept

    def has_replaced_its_source(self, name: str) -> bool:
        """Return whether a file is the untouched result of any job that worked in place."""
        entry = self._entry(name, trust_date=True)
        if entry is None:
            return False
        if entry.origins is None:  # its sources are unknown, so it may have replaced one
            return True
        path = self.folder / name
        sources = [self.folder / stored["path"] for stored in entry.origins if stored["path"] != PIPE]
        return any(same_file(source, path) or same_file(source, path.parent) for source in sources)

    def check(self, names: Iterable[str], sources: Iterable[Path]) -> None:
        """Raise ValueError if the job may not write one of these files; see ``overwrite``."""
        sources = list(sources)
        for name in names:
            path = self.folder / name
            if not os.path.lexists(path):
                continue
            if path.is_dir():
                raise ValueError(f"{path}: expected no such file, got a folder. Choose another output.")
            origins = list(map(self.origin, sources))
            is_source = _is_among(path, origins)
            if (file_id(path) in self.inputs or is_source) and not (is_source and self._replaces_sources):
                raise ValueError(f"{path}: expected no such file, got an input file. Choose another output.")
            found = "" if self.overwrite else self._foreign(name, origins)
            if found:
                raise OccupiedError(path, found)

    def is_replaceable(self, name: str, sources: Iterable[Path]) -> bool:
        """Return whether a file is an unmodified result of these sources, by this job or (``overwrite``) by any job."""
        origins = list(map(self.origin, sources))
        if _is_among(self.folder / name, origins) or file_id(self.folder / name) in self.inputs:
            return False
        return not self._foreign(name, origins, of_any_job=self.overwrite)

    def knows(self, name: str) -> bool:
        """Return whether any job has written a file of this name."""
        self._read_records()
        return name in self._known

    def is_outdated(self, name: str, sources: Iterable[Path]) -> bool:
        """Return whether a file is the result of an earlier content of its sources."""
        entry = self._entry(name, trust_date=True)
        origins = list(map(self.origin, sources))
        if entry is None or entry.origins is None or any(origin.is_pipe for origin in origins):
            return False
        return not entry.has_content_of(origins)

    def create(self) -> None:
        """Create the folder, and raise OSError now, before any work, if it is not writable."""
        try:
            self.folder.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryFile(dir=self.folder):
                pass
            if (self.folder / RECORD).exists():
                (self.folder / RECORD).open("ab").close()
        except OSError as error:
            raise OSError(
                error.errno, f"{self.folder}: expected a folder for the results: {error.strerror}. Name another one"
            ) from error

    def write(self, name: str, data: bytes, sources: Sequence[Path] = ()) -> None:
        """Write a file.

        Raises:
            ValueError: See ``check``.
            OSError: The disk is full, or the folder is not writable.
        """
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        self._remove_leftovers(path)
        with atomic_write(path) as file:
            file.write(data)
            file.flush()
            self.check([name], sources)  # again, since days may have passed
            self._admit(name, sources, os.fstat(file.fileno()), hashlib.sha256(data).hexdigest())

    def record(self, name: str, sources: Sequence[Path]) -> None:
        """Record a complete file.

        If the file still has its temporary name, ``check`` runs again first, since days may have passed.
        """
        written = self.folder / name
        if temporary_beside(written).exists():
            self.check([name], sources)
            written = temporary_beside(written)
        self._admit(name, sources, written.stat(), sha256(written))

    def default_weights(self, command: str) -> str | None:
        """Return the name that vsr 0.4.0 or earlier has recorded for a command without ``--weights``."""
        self._read_records()
        return self._default_weights.get(command)

    def forget_default_weights(self, command: str) -> None:
        append_line(self.folder, {"file": "", "job": command, "weights": None})

    def _admit(self, name: str, sources: Sequence[Path], status: os.stat_result, digest: str) -> None:
        """Add a file to the record. vsr treats any file without an entry as the user's own."""
        origins = [self.origin(source).stored() for source in sources]
        networks = self._record_networks()
        entry = Entry(status.st_size, self.job_hash.value, status.st_mtime_ns, digest, origins, networks)
        append_line(self.folder, entry.line(name))

    def _record_networks(self) -> str | None:
        """Store the record of the job's networks, once for all its files; return its digest."""
        record = self.job_hash.record
        if record is None:
            return None
        self._read_records()
        if record.digest not in self._networks:
            append_line(self.folder, {"file": "", "networks": record.digest, "record": record.stored})
        return record.digest

    def _foreign(self, name: str, origins: Sequence[Origin], *, of_any_job: bool = False) -> str:
        """Describe an existing file that this job may not replace; return '' if it may."""
        if (self.folder / name).is_symlink():
            return "a link"
        entry = self._entry(name, trust_date=False)
        if entry is None and name in self._known:
            return "one that vsr restore did not write like this: it was changed"
        if entry is None:
            return "one that vsr restore did not write"
        if entry.job_hash == UNKNOWN_JOB and not of_any_job:
            return OF_BARE_JOB if self._is_bare(entry) else OF_UNKNOWN_JOB
        if not entry.has_sources(origins):
            return f"the result of {self._sources_text(entry)}"
        if self.job_hash.is_excerpt and EXCERPT not in entry.job_hash:
            return "the result of a whole input, not of an excerpt"
        if of_any_job or self._is_of_this_job(entry):
            return ""
        return f"{OF_EDITED_JOB}: {self._edits(entry)}" if entry.job_hash == self.job_hash.value else OF_OTHER_JOB

    def _is_bare(self, entry: Entry) -> bool:
        """Return whether an earlier vsr made the result without the model class that this job runs."""
        record = self.job_hash.record
        return entry.job_hash == UNKNOWN_JOB and record is not None and record.has_model_class

    def _is_of_this_job(self, entry: Entry) -> bool:
        return entry.job_hash == self.job_hash.value and not self._edits(entry)

    def _edits(self, entry: Entry) -> str:
        record = self.job_hash.record
        return record.edits(self._networks.get(entry.networks)) if record else ""

    def _sources_text(self, entry: Entry) -> str:
        ways = [stored["path"] for stored in entry.origins or ()]
        if PIPE in ways:
            return "an earlier pipe"
        return " and ".join(os.path.normpath(self.folder.resolve() / way) for way in ways) or "another input"

    def _remove_leftovers(self, path: Path) -> None:
        """Remove a path's temporary files from killed processes. Files newer than this job may be in use, and stay."""
        if path.parent not in self._temporary:
            self._temporary[path.parent] = list(path.parent.glob(_TEMPORARY))
        for found in self._temporary[path.parent]:
            with contextlib.suppress(FileNotFoundError):
                if found.name.startswith(f".{path.name[:40]}.") and found.stat().st_mtime < self._began:
                    remove(found)

    def _entry(self, name: str, *, trust_date: bool) -> Entry | None:
        """Return the record of a file in its current state; None if it is missing, changed, or not recorded.

        Args:
            trust_date: Skip hashing a file that has the recorded size and date. Never use this before replacing it.
        """
        path = self.folder / name
        try:
            status = path.stat()
            self._read_records()  # after stat(), since a file is recorded before it gets its final name
            entries = [entry for entry in reversed(self._known.get(name, [])) if entry.size == status.st_size]
            if not entries:
                return None
            newest = entries[0]
            if newest.sha256 is None or (trust_date and newest.modified == status.st_mtime_ns):
                return newest
            digest = current_sha256(path)
            return next((entry for entry in entries if entry.sha256 == digest), None)
        except (FileNotFoundError, NotADirectoryError):
            return None

    def _read_records(self) -> None:
        """Read the lines that any process has completed since the last call."""
        missing = contextlib.suppress(FileNotFoundError, NotADirectoryError)
        with self._reading, missing, (self.folder / RECORD).open("rb") as file:
            file.seek(self._read)
            for text in file:
                if not text.endswith(b"\n"):
                    return
                self._read += len(text)
                try:
                    self._add_line(text)
                except (ValueError, KeyError, TypeError):
                    log.debug("%s: skipped a damaged line", self.folder / RECORD)

    def _add_line(self, text: bytes) -> None:
        line = parse_line(text)  # lines with default weights or a record of networks have the file name ''
        if line["file"]:
            # vsr 0.4.0 hashed a user's network differently.
            if "probe" in line and line["made_by"] != self.job_hash.value:
                line["made_by"] = UNKNOWN_JOB
            self._known.setdefault(line["file"], []).append(Entry.of_line(line))
        elif "record" in line:
            self._networks[line["networks"]] = line["record"]
        elif "job" in line:
            self._default_weights[line["job"]] = line["weights"]


def _is_among(path: Path, origins: Iterable[Origin]) -> bool:
    return any(file_id(path) in origin.ids for origin in origins)
