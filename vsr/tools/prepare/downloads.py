"""Download the archives of data sets from their official addresses, and unpack them."""

import logging
import os
import re
import shutil
import time
import zipfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from vsr.data.files.roots import existing
from vsr.utils.archives import safe_unpack
from vsr.utils.disk_space import announce_need
from vsr.utils.download import InterruptedTransferError, download
from vsr.utils.progress import SECONDS_BETWEEN_LINES, size_text
from vsr.utils.text import amount

log = logging.getLogger(__name__)

PATIENCE = 5  # consecutive attempts without progress before giving up
PAUSE = 5.0  # seconds before the next attempt
NOT_UNPACKED = "the archives are complete; their content is only listed after unpacking"


@dataclass(frozen=True)
class Archive:
    """An official zip archive."""

    file: str
    addresses: Mapping[str, str]  # direct download addresses by the server's name
    size: int = 0  # in bytes; 0: unknown
    files: int = 0  # number of files in the archive; 0: unknown


def fetch_archives(archives: Sequence[Archive], folder: Path, *, server: str, page: str, dry_run: bool = False) -> bool:
    """Download missing archives into ``folder``, or in a dry run log their addresses. Return whether all exist.

    ``server`` is a key of ``Archive.addresses``. A failed download does not stop the others. At the end,
    InterruptedTransferError lists all failures and names ``page``, the official download page.
    """
    missing = [archive for archive in archives if not (folder / archive.file).is_file()]
    for archive in missing if dry_run else ():
        log.info("%s: to be downloaded from %s", folder / archive.file, archive.addresses[server])
    if sized := [archive for archive in missing if archive.size]:
        size = 2 * sum(archive.size for archive in sized)  # their images take as much again when unpacked
        files = sum(archive.files for archive in sized)
        announce_need(folder, size, f"{amount(len(sized), 'archive')} and their content", files=files)
    if dry_run:
        return not missing
    failures = []
    for archive in archives:
        target = folder / archive.file
        if target.is_file():
            log.info("%s: already exists", target)
            continue
        try:
            _fetch(archive, target, server)
        except (OSError, ValueError) as error:
            log.error("%s", error)
            failures.append(f"{archive.file} ({archive.addresses.get(server, page)})")
    if failures:
        raise InterruptedTransferError(
            f"{folder}: {len(failures)} of {len(archives)} archives could not be downloaded: {', '.join(failures)}. "
            "The same command continues. For a machine without a connection download them elsewhere "
            f"(see {page}) and copy them to {folder}"
        )
    return True


def opened(sources: Sequence[str], root: Path, *, dry_run: bool) -> list[Path]:
    """Return the folders to search: given folders, and archives unpacked into folders with their names in ``root``.

    A dry run only checks the archives that are not unpacked yet.
    """
    folders = []
    for source in sources:
        path = existing(source, "source")
        folders.append(root / unpacked_name(path) if path.is_file() else path)
        if path.is_file():
            safe_unpack(path, folders[-1], dry_run=dry_run)
    return [folder for folder in folders if folder.is_dir()]


def unpacked_name(path: Path) -> str:
    """Return the name of an archive without its suffixes, or that of a folder."""
    return re.sub(r"(\.tar)?\.\w+$", "", path.name) if path.is_file() else path.name


def refuse_file_as_root(root: Path) -> None:
    """Raise ValueError if an archive is named instead of the folder that holds the archives."""
    if os.path.isfile(root):
        raise ValueError(
            f"root: expected a folder, got the file '{root}'. Name the folder with the archives, which are then "
            f"unpacked: {root.parent}"
        )


def _fetch(archive: Archive, target: Path, server: str) -> None:
    if server not in archive.addresses:
        raise ValueError(
            f"{archive.file}: expected a server among {', '.join(archive.addresses)}, got '{server}'. Choose one."
        )
    address = archive.addresses[server]
    part = target.with_name(f"{target.name}.part")
    target.parent.mkdir(parents=True, exist_ok=True)
    come = part.stat().st_size if part.is_file() else 0
    free = shutil.disk_usage(target.parent).free
    if archive.size - come > free:
        raise OSError(
            f"{target}: no space left: {size_text(archive.size - come)} are missing, {size_text(free)} are free. "
            "Free some space"
        )
    report = _ProgressLog(archive.file)
    idle = 0
    while True:
        before = part.stat().st_size if part.is_file() else 0
        try:
            download(address, target, report=report)
            break
        except InterruptedTransferError as error:
            gone_on = part.is_file() and part.stat().st_size > before
            idle = 0 if gone_on else idle + 1
            if not part.is_file() or idle >= PATIENCE:
                raise
            log.info("%s Retrying.", error)
            time.sleep(PAUSE)
    if not zipfile.is_zipfile(target):
        with target.open("rb") as file:
            start = file.read(40)
        target.unlink()
        raise ValueError(
            f"{address}: expected a zip archive, got something that starts with {start!r}. It was deleted."
        )
    log.info("%s: complete, %s", target, size_text(target.stat().st_size))


class _ProgressLog:
    """Logs the progress of a download every few seconds."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._logged_at = time.monotonic()

    def __call__(self, come: int, total: int) -> None:
        now = time.monotonic()
        if now - self._logged_at > SECONDS_BETWEEN_LINES:
            self._logged_at = now
            log.info("%s: %s of %s", self._name, size_text(come), size_text(total) if total else "an unknown size")
