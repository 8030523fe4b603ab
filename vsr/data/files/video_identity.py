"""Identify a video file by its content, independent of name, date and location."""

import contextlib
import hashlib
import os
from pathlib import Path

from filelock import FileLock

from vsr.utils.files import atomic_write, file_version
from vsr.utils.provenance import content_hash


def identity(path: Path, memory: Path) -> str:
    """Return ``content_hash`` of a file, cached in a folder until the file changes.

    Args:
        memory: Has a small file for each video that was read.
    """
    facts = (os.path.realpath(path), *file_version(path))
    known = memory / hashlib.sha256("\0".join(map(str, facts)).encode(errors="surrogateescape")).hexdigest()[:32]
    try:
        found = known.read_text(encoding="ascii")
    except (OSError, ValueError):
        found = ""
    if len(found) != 64:
        found = content_hash(path)
        with contextlib.suppress(OSError):  # the cache may be read-only
            memory.mkdir(parents=True, exist_ok=True)
            with atomic_write(known, "w", durable=False) as file:
                file.write(found)
    return found


def first_name(file: Path, proposal: str) -> str:
    """Return the name that the first process proposed for a file."""
    if name := _stored_name(file):
        return name
    with contextlib.suppress(OSError):  # the cache may be read-only
        file.parent.mkdir(parents=True, exist_ok=True)
        with FileLock(file.parent / ".lock"):
            if name := _stored_name(file):
                return name
            with atomic_write(file, "w", durable=False) as out:
                out.write(proposal)
    return proposal


def _stored_name(file: Path) -> str:
    """Return the name in a file; '' if it is missing, or a power failure has emptied it."""
    try:
        return file.read_text(encoding="utf-8").strip("\0")
    except OSError:
        return ""
