"""Record that vsr wrote a file, with which settings and from which sources.

A command overwrites or resumes only files that it wrote itself and that nobody has edited. The record is stored in one
of three places:

- inside the file, as a ``Seal``: exported networks, their VapourSynth scripts, the page of ``vsr compare``;
- beside it, as a list of digests (``write_unless_edited``): the lists of prepared data sets;
- in its folder: ``vsr.json`` of prepared sets and LMDBs (``FolderRecord``), the journal of ``vsr restore``.

Users have these records on their disks, so do not change how any digest here is computed.
"""

import functools
import hashlib
import json
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vsr.utils.files import atomic_write, file_version, read_json, sha256

FOLDER_RECORD = "vsr.json"

_MARK_BLOCK = 1 << 14  # bytes that content_mark reads at each of its three places
_HASH_BLOCK = 1 << 20  # bytes that content_hash reads at each place
_MOST_HASH_BLOCKS = 1024


# --- digests of content --------------------------------------------------------------------------


def short_digest(content: bytes) -> str:
    """Return the first 16 hexadecimal digits of the SHA-256."""
    return hashlib.sha256(content).hexdigest()[:16]


def current_sha256(path: Path) -> str:
    """Return the SHA-256 of a whole file; a file that was hashed a moment ago is read again only if it has changed."""
    return _sha256_of_version(path, file_version(path))


@functools.lru_cache(16)
def _sha256_of_version(path: Path, version: tuple[int, ...]) -> str:
    return sha256(path)


def content_hash(path: Path) -> str:
    """Hash a file's size and content. Above 1 GB, only 1024 evenly spaced blocks of 1 MB are read."""
    size = path.stat().st_size
    count = -(-size // _HASH_BLOCK)
    if count < _MOST_HASH_BLOCKS:
        starts = [block * _HASH_BLOCK for block in range(count)]
    else:
        starts = [block * (size - _HASH_BLOCK) // (_MOST_HASH_BLOCKS - 1) for block in range(_MOST_HASH_BLOCKS)]
    return _with_blocks(hashlib.sha256(str(size).encode()), path, starts, _HASH_BLOCK)


def content_mark(file: Path) -> str:
    """Return a digest of a file's size, start, middle and end: quick enough for every file of a data set."""
    size = os.path.getsize(file)
    starts = (0, size // 2, max(0, size - _MARK_BLOCK))
    return _with_blocks(hashlib.blake2b(str(size).encode(), digest_size=8), file, starts, _MARK_BLOCK)


def _with_blocks(digest: Any, path: Path, starts: Iterable[int], length: int) -> str:
    with path.open("rb") as file:
        for start in starts:
            file.seek(start)
            digest.update(file.read(length))
    return str(digest.hexdigest())


# --- inside the file -----------------------------------------------------------------------------


@dataclass(frozen=True)
class Seal:
    """A hash of a file's content that is embedded in the file, so that it survives copying.

    Args:
        template: The text of the seal, with {} for the digest.
        at_start: The seal precedes the content; otherwise it follows.
        digest: Must return the same number of characters for any content.
    """

    template: str = "{}"
    at_start: bool = False
    digest: Callable[[bytes], str] = short_digest

    def add(self, content: bytes) -> bytes:
        """Return the content with its seal."""
        seal = self.template.format(self.digest(content)).encode()
        return seal + content if self.at_start else content + seal

    def is_intact(self, sealed: bytes) -> bool:
        """Return whether these bytes are as ``add`` returned them."""
        length = len(self.add(b""))
        content = sealed[length:] if self.at_start else sealed[:-length]
        return self.add(content) == sealed


# --- beside the file -----------------------------------------------------------------------------


def write_unless_edited(path: Path, content: bytes) -> bool:
    """Write a file, and record its hash in a hidden file beside it. If the user edited it, keep it and return False.

    An existing file with other content and no such record is kept, too, because vsr may not have written it.
    """
    record = path.with_name(f".{path.name}.sha256")
    recorded = record.read_text(encoding="ascii").split() if record.is_file() else []
    present = sha256(path) if path.is_file() else None
    new = hashlib.sha256(content).hexdigest()
    if present is not None and present != new and present not in recorded:
        return False
    if new not in recorded:
        with atomic_write(record, "w") as file:  # first, so that a killed run leaves no unknown version
            file.write("\n".join([*recorded, new]))
    if present != new:
        with atomic_write(path) as file:
            file.write(content)
    return True


# --- in the folder -------------------------------------------------------------------------------


@dataclass(frozen=True)
class FolderRecord:
    """The file ``vsr.json`` of a folder. Only the process that holds the folder's lock may write it."""

    folder: Path

    def read(self) -> dict[str, Any]:
        """Return the entries; none if the file is missing or damaged."""
        return read_json(self.folder / FOLDER_RECORD, dict)

    def write(self, entries: Mapping[str, Any]) -> None:
        for leftover in self.folder.glob(f".{FOLDER_RECORD}.*.tmp"):  # of a run that was killed here
            leftover.unlink()
        with atomic_write(self.folder / FOLDER_RECORD, "w") as file:
            json.dump(entries, file, indent=1)


def changed_settings(stored: Mapping[str, Any], wanted: Mapping[str, Any]) -> str:
    """Describe how the settings of an earlier run differ from today's: 'scale: 2 (now 4)'; '' if they are equal."""
    changed = sorted(key for key in {*stored, *wanted} if stored.get(key) != wanted.get(key))
    return ", ".join(f"{key}: {stored.get(key)} (now {wanted.get(key)})" for key in changed)
