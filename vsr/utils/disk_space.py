"""Log how much of a disk a job will need, before it writes."""

import logging
import math
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import TypeVar

from vsr.utils.progress import size_text

log = logging.getLogger(__name__)

Item = TypeVar("Item")

BLOCK = 4096  # bytes; most file systems give each file whole blocks


def free_bytes(folder: Path) -> int:
    """Return the free space on the disk of a folder, which need not exist yet."""
    folder = folder.absolute()
    return shutil.disk_usage(next(each for each in (folder, *folder.parents) if each.is_dir())).free


def announce_need(folder: Path, needed: float, what: str, advice: str = "") -> None:
    """Log the bytes that ``what`` will take in a folder; warn if the disk has less, since this may be an estimate."""
    free = free_bytes(folder)
    text = f"{folder}: needs about {size_text(round(needed))} for {what}; {size_text(free)} are free"
    if needed > free:
        log.warning("%s, so the disk will probably be full before the end. %s", text, advice or "Free some space")
    else:
        log.info("%s%s", text, f". {advice}" if advice else "")


def in_blocks(size: float) -> int:
    """Return the space that a file of this many bytes takes on a disk."""
    return BLOCK * math.ceil(size / BLOCK)


def spread(items: Sequence[Item], count: int) -> Sequence[Item]:
    """Return at most ``count`` items from all parts of a sequence, as a sample for an estimate."""
    return items[:: max(1, math.ceil(len(items) / count))]
