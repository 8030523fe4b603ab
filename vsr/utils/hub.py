"""Download files from the Hugging Face Hub, with the package huggingface_hub.

Its settings apply: `hf auth login` or HF_TOKEN, HF_HOME, HF_ENDPOINT for a mirror, HF_HUB_OFFLINE.
"""

from pathlib import Path, PurePosixPath
from typing import Any

WEIGHTS, OPTIONS = "model.safetensors", "options.yml"  # in a folder of `vsr publish`
CARD, EXAMPLE = "README.md", "example.py"  # likewise
REPOSITORY = r"[\w.-]+/[\w.-]+"


def fetch_from_hub(address: str) -> Path:
    """Download an hf:// address into the cache and return the path. The default file is model.safetensors."""
    hub = hub_library(address)
    try:
        uri = hub.parse_hf_uri(address)
    except ValueError as error:
        raise ValueError(
            f"{address}: expected hf://owner/repo/file, or hf://owner/repo for a folder of `vsr publish`."
        ) from error
    file = PurePosixPath(uri.path_in_repo or WEIGHTS)
    try:
        path = Path(hub.hf_hub_download(uri.id, str(file), repo_type=uri.type, revision=uri.revision))
        if file.name == WEIGHTS:
            commit = path.parents[len(file.parts) - 1].name
            file = file.with_name(OPTIONS)
            _fetch_if_it_exists(hub, uri.id, str(file), repo_type=uri.type, revision=commit)
    except Exception as error:  # the exception types vary with the versions of huggingface_hub and its HTTP client
        raise RuntimeError(
            f"{address}: could not download {file}: {short_reason(error)}. Check the address and the "
            "connection; a private or gated repository needs `hf auth login`."
        ) from error
    return path


def _fetch_if_it_exists(hub: Any, repository: str, file: str, **where: str) -> None:
    """Download a file, unless the Hub answers that it does not exist. Any other failure is raised."""
    try:
        hub.hf_hub_download(repository, file, **where)
    except hub.errors.RemoteEntryNotFoundError:
        return
    # the Hub did not answer; the cache may record that the file does not exist
    except hub.errors.LocalEntryNotFoundError:
        if hub.try_to_load_from_cache(repository, file, **where) is None:
            raise


def hub_library(wanted_by: str) -> Any:
    """Import huggingface_hub, or raise an ImportError that says how to install it."""
    from vsr.utils.optional import require  # it imports torch, which reading options does not need

    require("huggingface_hub.errors", wanted_by, "huggingface_hub>=1.13")
    return require("huggingface_hub", wanted_by, "huggingface_hub")


def short_reason(error: Exception) -> str:
    """Return the first lines of an error: the status, and what is missing."""
    return " ".join([line for line in str(error).splitlines() if line][:2]).rstrip(".") or type(error).__name__
