"""Turn a published name or an address into a local file."""

import logging
import os
import re
from pathlib import Path

from vsr.utils.files import cache_root, sha256
from vsr.utils.hub import fetch_from_hub
from vsr.weights.published import TABLE, BuiltIn
from vsr.weights.zoo import FOLDER, Report, fetch, fetch_url, invisible

log = logging.getLogger(__name__)


_ADDRESS = re.compile(r"(https?|hf):[/\\]+.*", re.DOTALL)  # a Path has made one slash of the two


def download(name: str, *, report: Report | None = None) -> Path:
    """Return the file of a published name, a URL or hf://owner/repo/file, which is downloaded once."""
    if name in TABLE:
        return _published(name, report)
    if hidden := invisible(name):
        raise ValueError(f"{name}: expected the address of a file.{hidden}")
    scheme, _, place = name.partition(":")
    place = place.replace("\\", "/").lstrip("/")
    address = f"{scheme}://{place}"
    return fetch_from_hub(address) if scheme == "hf" else fetch_url(address, report=report)


def is_download(name: str) -> bool:
    """Return whether a text is a published name or an address, and no file."""
    return not os.path.exists(name) and (name in TABLE or _ADDRESS.fullmatch(name) is not None)


def _published(name: str, report: Report | None) -> Path:
    entry = TABLE[name]
    log.info("weights: %s (%s, %s; licence: %s)", name, entry.network, entry.what, entry.licence)
    if isinstance(entry.source, BuiltIn):
        return entry.source.path
    here = Path(FOLDER) / entry.file
    if not here.is_file():
        return fetch(name, cache_root() / "weights", report=report)
    if not entry.digest or sha256(here).startswith(entry.digest):
        return here
    ignored = f"{here}: ignored, as its SHA-256 is not that of the published {name}. Name its path to use it"
    log.info("%s", ignored)
    try:
        return fetch(name, cache_root() / "weights", report=report)
    except RuntimeError as error:  # the user believes that the file is there
        raise RuntimeError(f"{ignored}.\n{error}") from error
