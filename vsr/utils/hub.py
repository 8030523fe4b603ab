"""Download files from the Hugging Face Hub, with the package huggingface_hub.

Its settings apply: `hf auth login` or HF_TOKEN, HF_HOME, HF_ENDPOINT for a mirror, HF_HUB_OFFLINE.
"""

import contextlib
import re
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from vsr.utils.optional import require

WEIGHTS, OPTIONS = "model.safetensors", "options.yml"  # in a folder of `vsr publish`
REPOSITORY = r"[\w.-]+/[\w.-]+"
_ADDRESS = re.compile(
    r"hf://(?:(?P<kind>model|dataset|space)s/|(?!(?:models|datasets|spaces|buckets)/))"
    rf"(?P<repository>{REPOSITORY})"
    r"(?:@(?P<revision>refs/(?:convert/[\w.-]+|pr/\d+)|[^/]+))?"  # other slashes in a revision are written %2F
    r"(?:/(?P<file>.*))?"
)


@dataclass(frozen=True)
class HubFile:
    """The parts of an hf:// address, by the names of ``hf_hub_download``."""

    repo_type: str
    repo_id: str
    revision: str | None
    filename: str


def parse_address(address: str) -> HubFile:
    """Read hf://[datasets/]owner/repo[@revision][/file] as ``parse_hf_uri`` does, which older packages lack."""
    found = _ADDRESS.fullmatch(address)
    if not found:
        raise ValueError(f"{address}: expected hf://owner/repo/file, or hf://owner/repo for a folder of `vsr publish`.")
    return HubFile(
        repo_type=found["kind"] or "model",
        repo_id=found["repository"],
        revision=found["revision"] and unquote(found["revision"]),
        filename=found["file"] or WEIGHTS,
    )


def fetch_from_hub(address: str) -> Path:
    """Return the cached file of an hf:// address; without a file, the weights of `vsr publish`."""
    wanted = parse_address(address)
    hub = hub_library(address)
    try:
        path = Path(hub.hf_hub_download(**asdict(wanted)))
        if wanted.filename == WEIGHTS:
            options = replace(wanted, filename=OPTIONS, revision=path.parent.name)  # the folder is named by the commit
            with contextlib.suppress(hub.errors.EntryNotFoundError):
                hub.hf_hub_download(**asdict(options))
    except Exception as error:  # its kinds depend on the versions of the package and of its HTTP client
        raise RuntimeError(
            f"{address}: could not download {wanted.filename}: {short_reason(error)}. Check the address and the "
            "connection; a private or gated repository needs `hf auth login`."
        ) from error
    return path


def hub_library(wanted_by: str) -> Any:
    """Import huggingface_hub, or raise an ImportError that says how to install it."""
    require("huggingface_hub.errors", wanted_by, "huggingface_hub>=0.34")
    return require("huggingface_hub", wanted_by, "huggingface_hub")


def short_reason(error: Exception) -> str:
    """Return the first lines of an error: the status, and what is missing."""
    return " ".join([line for line in str(error).splitlines() if line][:2]).rstrip(".") or type(error).__name__
