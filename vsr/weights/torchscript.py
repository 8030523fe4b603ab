"""Read the tensors of a TorchScript program without its code."""

import io
import zipfile
from collections.abc import Collection
from pathlib import Path

_CODE = ("code/", "constants", "traced_inputs")  # prefixes of members to remove, relative to the archive's folder


def is_program(path: Path) -> bool:
    """Return whether a file was written by ``torch.jit.save``."""
    if not zipfile.is_zipfile(path):
        return False
    with zipfile.ZipFile(path) as archive:
        return _has_part(archive.namelist(), "constants.pkl")


def is_frozen(names: Collection[str]) -> bool:
    """Return whether an archive with these members is a frozen program, whose weights are unnamed constants."""
    return _has_part(names, "constants.pkl") and not _has_part(names, "data/")


def without_code(path: Path) -> bytes:
    """Return the archive without its code: ``torch.load`` reads the rest like a network saved as an object."""
    kept = io.BytesIO()
    with zipfile.ZipFile(path) as program, zipfile.ZipFile(kept, "w") as archive:
        for member in program.infolist():
            if not _part(member.filename).startswith(_CODE):
                archive.writestr(member.filename, program.read(member))
    return kept.getvalue()


def _has_part(names: Collection[str], start: str) -> bool:
    return any(_part(name).startswith(start) for name in names)


def _part(name: str) -> str:
    return name.partition("/")[2]
