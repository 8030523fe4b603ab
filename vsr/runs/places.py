"""Keep the paths in a result valid when its run folder is archived, or when a resumed run replaces its weights."""

import contextlib
import os
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from vsr.runs.checkpoints import checkpoint_digests, validated_step
from vsr.runs.folder import has_started, is_of_run, root_of
from vsr.utils import names

# If a result's files are lost, other files now have their path. The result gets a nonexistent path with such a suffix.
REPLACED = "_was_replaced"  # for weights that the resumed run has overwritten
DELETED = "_was_deleted"  # for a folder whose name another run has taken


def refuse_lost(path: Path) -> None:
    """Raise an error that names the real folder if a path has the suffix REPLACED or DELETED."""
    if os.path.lexists(path):
        return
    for folder in (path, *path.parents):
        if folder.name.endswith(DELETED) and not os.path.lexists(folder):
            raise moved_away(folder.with_name(folder.name.removesuffix(DELETED)), "another run or test")
    if path.stem.endswith(REPLACED) and is_of_run(path):
        raise replaced(root_of(path), "the weights of an earlier result")


def moved_away(root: Path, found: str) -> FileNotFoundError:
    """Return the error for a result whose folder is no longer at ``root``."""
    return FileNotFoundError(
        f"{root}: expected the folder of this result, found {found} there. It was moved or deleted. "
        "vsr.load_run(NEW_FOLDER) opens a run that was moved."
    )


def replaced(root: Path, expected: str) -> ValueError:
    """Return the error for weights that the run in ``root`` no longer has."""
    return ValueError(
        f"{root}: expected {expected}, but the run has continued, and has replaced them. "
        f"vsr.load_run({str(root)!r}) returns its present result. To keep weights, copy them before a run continues."
    )


def write_id(root: Path) -> None:
    """Give a new folder an ID, which stays with it under any name; call on rank 0 alone."""
    (root / names.FOLDER_ID).write_text(uuid.uuid4().hex, encoding="utf-8")


@dataclass(frozen=True)
class Place:
    """A path in the folder of a run or a test, or that folder itself.

    Args:
        root: That folder, as an absolute path; None: the path lies in no such folder.
        inside: The path relative to that folder.
        id: The ID of that folder; '' if it has none.
    """

    path: Path
    root: Path | None = None
    inside: Path = Path()
    id: str = ""

    @classmethod
    def of(cls, path: Path) -> Self:
        """Return the place of a folder, of a file in it, or of a checkpoint in its folder of models."""
        absolute = path.absolute()
        for root in [absolute, *absolute.parents][:3]:
            if has_started(root):
                return cls(path, root, absolute.relative_to(root), _read_id(root))
        return cls(path)

    def now(self) -> Path:
        """Return the current path, which is inside the archive if the folder was archived."""
        if self.root is None or (self.root.is_dir() and _read_id(self.root) == self.id):
            return self.path
        newest_first = sorted(self.root.parent.glob(f"*{names.ARCHIVED}*"), reverse=True)
        for folder in newest_first:
            has_its_name = self.root.name.startswith(folder.name.rpartition(names.ARCHIVED)[0])  # a long one is cut
            if has_its_name and _read_id(folder) == self.id:
                return folder / self.inside
        if self.root.exists():  # another run has taken the name
            return self.root.with_name(f"{self.root.name}{DELETED}") / self.inside
        return self.path


@dataclass(frozen=True)
class Content:
    """Identifies the weights in a run's checkpoint file, which a resumed run may overwrite with better weights.

    Args:
        stamp: The size and the modification time of the file. While they are unchanged, the file is not read again.
        digests: The hashes of its weights.
    """

    stamp: tuple[int, int]
    digests: frozenset[str]

    @classmethod
    def of(cls, path: Path) -> Self | None:
        """Return the content of a checkpoint; None if it lies in no run folder that this process sees."""
        if not is_of_run(path) or not path.is_file():
            return None
        return cls(_stamp(path), frozenset(checkpoint_digests(path)))

    def find(self, path: Path) -> Path:
        """Return ``path`` if it still has these weights, else the checkpoint of their step, else a nonexistent path."""
        if not path.is_file() or self._is_in(path):
            return path
        step = validated_step(root_of(path), self.digests)
        of_step = path.with_name(names.weights_name(step or 0))
        if of_step.is_file() and self._is_in(of_step):
            return of_step
        return path.with_stem(path.stem + REPLACED)

    def _is_in(self, path: Path) -> bool:
        return _stamp(path) == self.stamp or checkpoint_digests(path) == self.digests


def _stamp(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_size, status.st_mtime_ns


def _read_id(root: Path) -> str:
    with contextlib.suppress(OSError):
        return (root / names.FOLDER_ID).read_text(encoding="utf-8", errors="replace")
    return ""
