"""Copy a folder of training pictures as tiles, if the disk has room; ``vsr.data.files.tile_copies`` reads them."""

import errno
import logging
from collections.abc import Sequence
from pathlib import Path

from vsr.data.files.folders import walk
from vsr.data.files.roots import absolute
from vsr.data.files.tile_copies import SUFFIX, folder_of_copies, is_current, write_copy
from vsr.tools.prepare.jobs import run_jobs, target_folder
from vsr.utils.disk_space import USUAL_QUOTA, free_bytes, in_blocks, lack_of_files
from vsr.utils.files import DISK_FULL
from vsr.utils.progress import size_text
from vsr.utils.text import amount
from vsr.utils.trash import remove_tree

log = logging.getLogger(__name__)

SHARE_OF_FREE = 0.5  # the rest of the disk is left for the training
PER_JOB = 100  # pictures
PER_WORKER = 50_000_000  # bytes of PNG per worker, about a second of work; less would not repay starting a process

_SKIPPED = "%s: skipped, as %s. Training decodes the PNG files, which is slower"

Job = Sequence[tuple[Path, Path]]  # pictures, each with its copy


def make_copy(root: Path, *, workers: int, dry_run: bool = False) -> None:
    """Write the missing and outdated copies of the PNG files in a folder."""
    root = absolute(root)
    folder = folder_of_copies(root)
    if dry_run:
        log.info("%s: takes about as much space as %s, and is made if the disk has room", folder, root.name)
        return
    found = walk(root) if root.is_dir() else ()
    pictures = [below / name for below, names, _ in found for name in names if name.lower().endswith(".png")]
    if not pictures:
        return
    copies = {picture: folder / f"{picture.relative_to(root)}{SUFFIX}" for picture in pictures}
    missing = [(picture, copy) for picture, copy in copies.items() if not is_current(picture, copy)]
    if lack := _lack_of_room(folder, [picture for picture, copy in missing if not copy.exists()]):
        log.info(_SKIPPED, folder, lack)
        return

    jobs = [missing[start : start + PER_JOB] for start in range(0, len(missing), PER_JOB)]
    repaid = sum(picture.stat().st_size for picture, _ in missing) // PER_WORKER
    workers = min(workers, repaid if repaid > 1 else 0)
    is_new = not folder.exists()
    try:
        with target_folder(folder, {"tiles": True}):
            results = run_jobs(_write, jobs, workers=workers, what=str(folder), unit=f"batches of {PER_JOB}")
    except OSError as error:
        if error.errno not in (*DISK_FULL, errno.EACCES, errno.EROFS):
            raise
        if is_new and folder.exists():  # remove it: a quota may be full, and the training needs room
            remove_tree(folder)
        reason = "the disk or your quota is full" if error.errno in DISK_FULL else "it cannot be written"
        log.info(_SKIPPED, folder, reason)
        return
    errors = [error for result in results for error in result]
    log.info("%s: has %s for fast loading", folder, amount(len(pictures) - len(errors), "picture"))
    if errors:
        log.warning("%s: %s cannot be read. The first: %s", root, amount(len(errors), "picture"), errors[0])


def _lack_of_room(folder: Path, pictures: Sequence[Path]) -> str:
    """Return why new copies of these pictures do not fit; '' if they do. A copy has about the size of its PNG."""
    needed = sum(in_blocks(picture.stat().st_size) for picture in pictures)
    free = free_bytes(folder)
    if needed > SHARE_OF_FREE * free:
        wanted = size_text(round(needed / SHARE_OF_FREE))
        return f"its {size_text(needed)} are written only if {wanted} are free, and the disk has {size_text(free)}"
    if len(pictures) > USUAL_QUOTA:
        return f"its {len(pictures):,} files are more than the quota of a cluster often allows"
    return lack_of_files(folder, len(pictures) / SHARE_OF_FREE)


def _write(job: Job) -> list[str]:
    """Write copies; return the errors of damaged pictures, which a training may exclude or skip."""
    errors = []
    for picture, copy in job:
        try:
            write_copy(picture, copy)
        except (ValueError, FileNotFoundError) as error:
            errors.append(str(error))
    return errors
