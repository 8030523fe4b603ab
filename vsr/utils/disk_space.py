"""Log how much of a disk a job will need, before it writes."""

import logging
import math
import os
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TypeVar

from vsr.utils.progress import size_text

log = logging.getLogger(__name__)

Item = TypeVar("Item")

BLOCK = 4096  # bytes; most file systems give each file whole blocks
USUAL_QUOTA = 1_000_000  # typical limit of files per user on a cluster; the file system does not report it


def free_bytes(folder: Path) -> int:
    """Return the free space on the disk of a folder, which need not exist yet."""
    return shutil.disk_usage(_existing(folder)).free


def lack_of_files(folder: Path, files: float) -> str:
    """Return a message if a folder's disk has too few inodes for this many files; '' if enough or unknown."""
    if sys.platform == "win32":
        return ""
    disk = os.statvfs(_existing(folder))
    # btrfs and many network drives report no inodes at all. CephFS reports -1 free inodes, signed or unsigned.
    has_limit = disk.f_files > 0 and 0 <= disk.f_favail <= disk.f_files
    if not has_limit or files <= disk.f_favail:
        return ""
    return f"the disk has room for only {disk.f_favail:,} more files (inodes)"


def _existing(folder: Path) -> Path:
    folder = folder.absolute()
    return next(each for each in (folder, *folder.parents) if each.is_dir())


def announce_need(folder: Path, needed: float, what: str, advice: str = "", *, files: float = 0) -> None:
    """Log the bytes that ``what`` will take in a folder; warn if the disk has less, since this may be an estimate.

    Args:
        files: The number of files that it takes; 0: a few.
    """
    free = free_bytes(folder)
    count = f", in {round(files):,} files" if files > 1 else ""
    text = f"{folder}: needs about {size_text(round(needed))} for {what}{count}; {size_text(free)} are free"
    if needed > free:
        log.warning("%s, so the disk will probably be full before the end. %s", text, advice or "Free some space")
    elif lack := lack_of_files(folder, files):
        log.warning("%s, but %s. Remove files, or choose another disk", text, lack)
    elif files > USUAL_QUOTA:
        log.warning("%s. The quota of a cluster often allows fewer files%s", text, f". {advice}" if advice else "")
    else:
        log.info("%s%s", text, f". {advice}" if advice else "")


def in_blocks(size: float) -> int:
    """Return the space that a file of this many bytes takes on a disk."""
    return BLOCK * math.ceil(size / BLOCK)


def spread(items: Sequence[Item], count: int) -> Sequence[Item]:
    """Return at most ``count`` items from all parts of a sequence, as a sample for an estimate."""
    return items[:: max(1, math.ceil(len(items) / count))]
