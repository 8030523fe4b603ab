"""Follow the folder of a run or a test when a later one takes its name, and it is archived."""

import contextlib
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from vsr.runs import names
from vsr.runs.folder import has_started


def write_id(root: Path) -> None:
    """Give a new folder an ID, which stays with it under any name; call on rank 0 alone."""
    (root / names.FOLDER_ID).write_text(uuid.uuid4().hex, encoding="utf-8")


@dataclass(frozen=True)
class Place:
    """A path in the folder of a run or a test, or that folder itself.

    Args:
        root: That folder, as an absolute path; None: the path lies in no such folder.
        inside: The path from that folder on.
        id: The ID of that folder; '' in folders of earlier versions.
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
        """Return the path, or where it lies since its folder was archived."""
        if self.root is None or (self.root.is_dir() and _read_id(self.root) == self.id):
            return self.path
        newest_first = sorted(self.root.parent.glob(f"*{names.ARCHIVED}*"), reverse=True)
        for folder in newest_first:
            has_its_name = self.root.name.startswith(folder.name.rpartition(names.ARCHIVED)[0])  # a long one is cut
            if has_its_name and _read_id(folder) == self.id:
                return folder / self.inside
        if self.root.exists():  # the files there are another run's
            return self.root.with_name(f"{self.root.name}_was_deleted") / self.inside
        return self.path


def _read_id(root: Path) -> str:
    with contextlib.suppress(OSError):
        return (root / names.FOLDER_ID).read_text(encoding="utf-8", errors="replace")
    return ""
