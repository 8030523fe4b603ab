"""Download weights from the Hugging Face Hub, and upload published folders, with the package huggingface_hub.

Its settings apply: `hf auth login` or HF_TOKEN, HF_HOME, HF_ENDPOINT for a mirror, HF_HUB_OFFLINE.
"""

import contextlib
import os
import re
import shlex
import sys
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from vsr.config.base import read_chain
from vsr.config.reader import read_file, show
from vsr.utils.optional import require

WEIGHTS, OPTIONS = "model.safetensors", "options.yml"  # in a folder of `vsr publish`
_REPOSITORY = r"[\w.-]+/[\w.-]+"
_ADDRESS = re.compile(
    r"hf://(?:(?P<kind>model|dataset|space)s/|(?!(?:models|datasets|spaces|buckets)/))"
    rf"(?P<repository>{_REPOSITORY})"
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
    hub = _library(address)
    try:
        path = Path(hub.hf_hub_download(**asdict(wanted)))
        if wanted.filename == WEIGHTS:
            options = replace(wanted, filename=OPTIONS, revision=path.parent.name)  # the folder is named by the commit
            with contextlib.suppress(hub.errors.EntryNotFoundError):
                hub.hf_hub_download(**asdict(options))
    except Exception as error:  # its kinds depend on the versions of the package and of its HTTP client
        raise RuntimeError(
            f"{address}: could not download {wanted.filename}: {_reason(error)}. Check the address and the "
            "connection; a private or gated repository needs `hf auth login`."
        ) from error
    return path


def refuse_imports(options: Path) -> None:
    """Raise ValueError if the option file beside a checkpoint would run code that may have come with it.

    A run names its fork by a resolved, absolute path outside its own folder, which a download cannot know.
    """
    root = read_file(options)
    named = [layer["basicsr"] for layer in read_chain(options) if "basicsr" in layer] if "base" in root else []
    fork = root.get("basicsr", named[-1] if named else None)
    here = options.parent.resolve()
    if isinstance(fork, str) and (fork != os.path.realpath(fork) or Path(fork).is_relative_to(here)):
        raise ValueError(
            f"{options}: expected basicsr to be the full path of a fork in another folder, got {show(fork)}. Its code "
            "would be run: if you trust it, write that path there."
        )
    snapshots = [f"{kind}--*/snapshots" for kind in ("models", "datasets", "spaces")]  # in the Hub's cache
    if not any(folder.match(pattern) for folder in options.absolute().parents for pattern in snapshots):
        return
    modules = root["imports"] if isinstance(root.get("imports"), list) else []
    new = [name for name in map(str, modules) if name not in sys.modules and not name.startswith("vsr.archs.")]
    if new or "base" in root:  # a base may have imports
        raise ValueError(
            f"{options}: expected no imports and no base in a file from the Hub, got {show(new or root['base'])}. "
            "If you trust it, run `hf download OWNER/REPO --local-dir FOLDER`, and name that folder."
        )


def check_push(repository: str) -> None:
    """Raise an error if ``push`` would lack the package, a login or a valid name; ask no server."""
    if not re.fullmatch(_REPOSITORY, repository.removeprefix("hf://")):
        raise ValueError(f"--push: expected OWNER/REPO, got {repository!a}.")
    if not _library("--push").get_token():
        raise ValueError("--push: expected a login to the Hub, found none. Run `hf auth login`, or set HF_TOKEN.")


def push(folder: Path, repository: str, *, private: bool = False) -> str:
    """Upload a folder as one commit to OWNER/REPO, which is created if necessary; return its hf:// address."""
    check_push(repository)
    repository = repository.removeprefix("hf://")
    api = _library("--push").HfApi()
    try:
        api.create_repo(repository, private=private or None, exist_ok=True)  # None: as its organisation prescribes
        exposed = private and not api.model_info(repository).private
        if not exposed:
            api.upload_folder(repo_id=repository, folder_path=folder, commit_message="Publish weights with vsr")
    except Exception as error:  # as in fetch_from_hub
        again = shlex.join(["hf", "upload", repository, str(folder), ".", *(["--private"] if private else [])])
        raise RuntimeError(
            f"--push: could not upload to {repository}: {_reason(error)}. The folder is complete; run: {again}"
        ) from error
    if exposed:
        raise ValueError(f"--private: expected a private repository, but {repository} is public. Nothing was uploaded.")
    return f"hf://{repository}"


def _library(wanted_by: str) -> Any:
    require("huggingface_hub.errors", wanted_by, "huggingface_hub>=0.34")
    return require("huggingface_hub", wanted_by, "huggingface_hub")


def _reason(error: Exception) -> str:
    """Return the first lines of an error: the status, and what is missing."""
    return " ".join([line for line in str(error).splitlines() if line][:2]).rstrip(".") or type(error).__name__
