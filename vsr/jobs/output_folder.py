"""The output folder of a job: writes files atomically, skips finished ones, and protects the user's files."""

import contextlib
import json
import logging
import tempfile
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from vsr.utils.files import atomic_write

log = logging.getLogger(__name__)

RECORD = ".vsr-results.jsonl"  # in the folder: one line per written file


class ResultFolder:
    """Writes files and records how they were made, so that the same job continues and a different one starts over.

    Several processes may write into one folder: each sees the records of the others.

    Args:
        folder: Created with the first file.
        made_by: Identifies everything besides the sources that affects the results: weights and options.
        overwrite: Also replace files that no job has written.
    """

    def __init__(self, folder: str | Path, made_by: str, *, overwrite: bool = False) -> None:
        self.folder, self.made_by, self.overwrite = Path(folder), made_by, overwrite
        self._known: dict[str, list[dict[str, object]]] = {}  # by file, newest last
        self._read = 0  # bytes of the record that are in _known
        self._began = time.time()
        self._temporary: dict[Path, list[Path]] = {}  # by folder, as found before the first write there

    def has(self, name: str, sources: Iterable[Path]) -> bool:
        """Return whether this job has already written a file, from sources that have not changed since."""
        entry = self._entry(name)
        if entry is None or entry["made_by"] != self.made_by:
            return False
        path, sources = (self.folder / name).resolve(), list(sources)
        return entry["sources"] == _identities(sources) or path in [source.resolve() for source in sources]

    def check(self, names: Iterable[str], sources: Iterable[Path]) -> None:
        """Raise ValueError if an output file is one of the sources, or was not written by a job.

        Args:
            names: Output files, relative to the folder.
            sources: All files that the job reads.
        """
        if self.overwrite:
            return
        read = {source.resolve() for source in sources}
        for name in names:
            path = self.folder / name
            if path.resolve() in read:
                raise ValueError(f"{path}: expected another file for the result, got an input file. {_WAY_OUT}")
            if path.exists() and self._entry(name) is None:
                raise ValueError(f"{path}: expected no such file, got one that vsr restore did not write. {_WAY_OUT}")

    def create(self) -> None:
        """Create the folder, and raise OSError if files cannot be written there: before the work, not after it."""
        try:
            self.folder.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryFile(dir=self.folder):
                pass
        except OSError as error:
            raise OSError(
                error.errno, f"{self.folder}: expected a folder for the results: {error.strerror}. Name another one"
            ) from error

    def write(self, name: str, data: bytes, sources: Sequence[Path] = ()) -> None:
        """Write a file.

        Raises:
            OSError: The disk is full, or the folder is not writable.
        """
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        self._remove_leftovers(path)
        with atomic_write(path) as file:
            file.write(data)
            # before renaming the file: without a record it would count as a file of the user
            self.record(name, sources, size=len(data))

    def record(self, name: str, sources: Sequence[Path], *, size: int | None = None) -> None:
        """Record a file; its size is required if it does not have its final name yet."""
        size = (self.folder / name).stat().st_size if size is None else size
        entry = {"file": name, "bytes": size, "made_by": self.made_by, "sources": _identities(sources)}
        with (self.folder / RECORD).open("a", encoding="utf-8") as file:
            file.write(json.dumps(entry) + "\n")

    def _remove_leftovers(self, path: Path) -> None:
        """Remove what killed processes wrote of a file; a newer temporary file belongs to a running process."""
        if path.parent not in self._temporary:
            self._temporary[path.parent] = list(path.parent.glob(".*.tmp"))
        for found in self._temporary[path.parent]:
            with contextlib.suppress(FileNotFoundError):
                if found.name.startswith(f".{path.name[:40]}.") and found.stat().st_mtime < self._began:
                    found.unlink()

    def _entry(self, name: str) -> dict[str, object] | None:
        """Return the record of a file in its current state; None if it is missing, changed, or not recorded."""
        try:
            size = (self.folder / name).stat().st_size
        except (FileNotFoundError, NotADirectoryError):
            return None
        self._read_records()  # after stat(): a file is recorded before it gets its name
        return next((entry for entry in reversed(self._known.get(name, [])) if entry["bytes"] == size), None)

    def _read_records(self) -> None:
        """Read the lines that any process has completed since the last call."""
        with contextlib.suppress(FileNotFoundError), (self.folder / RECORD).open("rb") as file:
            file.seek(self._read)
            for line in file:
                if not line.endswith(b"\n"):
                    return
                self._read += len(line)
                try:
                    # a line that a power failure has cut is followed by the next record
                    entry = json.loads(line[max(0, line.rfind(b'{"file": ')) :])
                    self._known.setdefault(entry["file"], []).append(entry)
                except (ValueError, KeyError, TypeError):
                    log.debug("%s: skipped a damaged line", self.folder / RECORD)


_WAY_OUT = "Name another folder, or allow it with --overwrite"


def _identities(sources: Iterable[Path]) -> list[list[int]]:
    """Return values that change with the files' content."""
    return [[status.st_size, status.st_mtime_ns] for status in (source.stat() for source in sources)]
