"""Identify the source of a result by its path and its content."""

import contextlib
import functools
import hashlib
import logging
import uuid
from collections.abc import Iterable
from pathlib import Path
from typing import TypedDict

from vsr.jobs.names import frame_names, is_pipe
from vsr.utils.files import FileId, file_id, file_version, sha256, way_to
from vsr.utils.provenance import short_digest

log = logging.getLogger(__name__)

LARGE = 2 * 10**9  # bytes, which take some seconds to read
PIPE = ""  # the path of a pipe in a record


class StoredOrigin(TypedDict):
    """A source in a record."""

    path: str  # from the folder of the record
    version: str  # while it is the same, the content need not be read
    sha256: str


class Origin:
    """A photo, a video or a folder of frames, as it was when the job first looked at it.

    The content of a pipe cannot be compared, so each pipe counts as a source that no other job has had.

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
        """Return whether a record means this source, which may have been edited or moved since, but not both."""
        same_place = stored["path"] == self._way and not self.is_pipe
        return same_place or self.has_content(stored)

    def has_content(self, stored: StoredOrigin) -> bool:
        return (stored["path"], stored["version"]) == (self._way, self._version) or stored["sha256"] == self._sha256

    def changed(self) -> bool:
        """Return whether the content has changed since the first call of ``stored``."""
        return self._read_version() != self._version and self._read_sha256() != self._sha256

    def check_unchanged(self) -> None:
        """Raise ValueError if a result would consist of two contents of this source."""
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
    """Contains the ``file_id`` of each file that a job reads: of these files, and of the frames in these folders.

    They are looked up when the name of a result is first found taken, which is before anything is replaced.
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
