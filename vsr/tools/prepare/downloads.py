"""Download the archives of data sets from their official addresses; a failed one does not affect the others."""

import logging
import os
import shutil
import time
import zipfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from vsr.utils.disk_space import announce_need
from vsr.utils.download import InterruptedTransferError, download
from vsr.utils.progress import SECONDS_BETWEEN_LINES, size_text
from vsr.utils.text import amount

log = logging.getLogger(__name__)

PATIENCE = 5  # consecutive attempts without progress before giving up
PAUSE = 5.0  # seconds before the next attempt


@dataclass(frozen=True)
class Archive:
    """An official zip archive."""

    file: str
    addresses: Mapping[str, str]  # direct download addresses by the server's name
    size: int = 0  # in bytes; 0: unknown
    digest: str = ""  # SHA-256; '': unknown
    files: int = 0  # in it; 0: unknown


def fetch_archives(archives: Sequence[Archive], folder: Path, *, server: str, page: str) -> list[Path]:
    """Download missing archives into ``folder``, each as far as possible, and return their files.

    ``server`` is a key of their addresses. If some downloads fail, InterruptedTransferError lists them at the end, with
    ``page``, the official page.
    """
    announce_downloads(archives, folder)
    files = []
    failures = []
    for archive in archives:
        target = folder / archive.file
        files.append(target)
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
    return files


def announce_downloads(archives: Sequence[Archive], folder: Path) -> None:
    """Log the space for the missing archives whose size is known. Their images take as much again when unpacked."""
    missing = [archive for archive in archives if archive.size and not (folder / archive.file).is_file()]
    if missing:
        size = 2 * sum(archive.size for archive in missing)
        files = sum(archive.files for archive in missing)
        announce_need(folder, size, f"{amount(len(missing), 'archive')} and their content", files=files)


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
            download(address, target, digest=archive.digest, report=report)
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
