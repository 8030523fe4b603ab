"""Names of saved frames, and of files and folders that are kept when a new one takes their place."""

import datetime
import itertools
import os
import re
from pathlib import Path

from vsr.config.rules import MAX_NAME
from vsr.runs.origin import digest_of
from vsr.utils.names import ARCHIVED

FRAME_SUFFIXES = (".png", ".npy", ".tif")  # of saved frames


def frame_file(root: Path, suffix: str | None, key: str) -> Path:
    """Return where the frame of this key is saved below ``root``; a name that is too long for a file is shortened."""
    path = root / f"{key}{f'_{suffix}' if suffix else ''}.png"
    name = os.fsencode(path.name)
    return path if len(name) <= 255 else path.with_name(f"{name[:230].decode(errors='ignore')}_{digest_of(key)}.png")


def is_archived(folder: Path) -> bool:
    """Return whether a folder's name has the form of ``archived_name``. BasicSR uses the same form."""
    return re.search(ARCHIVED + r"\d{8}_\d{6}(_\d+)?$", folder.absolute().name) is not None


def archived_name(path: Path, *, suffix: str = "") -> Path:
    """Return an unused path ``<name>_archived_<time>``, which ends in ``suffix`` as ``path`` does."""
    stem = os.fsencode(path.name.removesuffix(suffix))[:MAX_NAME].decode(errors="ignore")
    stem += f"{ARCHIVED}{datetime.datetime.now():%Y%m%d_%H%M%S}"
    names = (f"{stem}{f'_{count}' if count > 1 else ''}{suffix}" for count in itertools.count(1))
    return next(path.with_name(name) for name in names if not path.with_name(name).exists())
