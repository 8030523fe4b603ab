"""Notice that the sources of prepared data have changed, without reading all of them. Dates change in a copy."""

import hashlib
import os
from collections.abc import Mapping
from pathlib import Path

BLOCK = 1 << 14  # bytes
SAMPLED = 1000  # files of an LMDB whose content is looked at


def content_mark(file: Path) -> str:
    """Return a digest of a file's size, and of its start, middle and end."""
    with file.open("rb") as stream:
        size = os.fstat(stream.fileno()).st_size
        digest = hashlib.blake2b(str(size).encode(), digest_size=8)
        for start in (0, size // 2, max(0, size - BLOCK)):
            stream.seek(start)
            digest.update(stream.read(BLOCK))
    return digest.hexdigest()


def mark_of_all(files: Mapping[str, Path]) -> str:
    """Return one digest of the names and sizes of all files, and of the content of a sample."""
    distinct = list(dict.fromkeys(files.values()))
    sizes = [file.stat().st_size for file in distinct]
    sample = [content_mark(file) for file in distinct[:: len(distinct) // SAMPLED + 1]]
    return hashlib.blake2b(ascii((list(files), sizes, sample)).encode(), digest_size=8).hexdigest()
