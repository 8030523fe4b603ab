"""Upload published folders to the Hugging Face Hub, and refuse code in those that come from it."""

import os
import re
import shlex
import sys
from pathlib import Path

from vsr.config.base import read_chain
from vsr.config.reader import read_file, show
from vsr.utils.hub import REPOSITORY, hub_library, short_reason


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
    if not re.fullmatch(REPOSITORY, repository.removeprefix("hf://")):
        raise ValueError(f"--push: expected OWNER/REPO, got {repository!a}.")
    if not hub_library("--push").get_token():
        raise ValueError("--push: expected a login to the Hub, found none. Run `hf auth login`, or set HF_TOKEN.")


def push(folder: Path, repository: str, *, private: bool = False) -> str:
    """Upload a folder as one commit to OWNER/REPO, which is created if necessary; return its hf:// address."""
    check_push(repository)
    repository = repository.removeprefix("hf://")
    api = hub_library("--push").HfApi()
    try:
        api.create_repo(repository, private=private or None, exist_ok=True)  # None: as its organisation prescribes
        exposed = private and not api.model_info(repository).private
        if not exposed:
            api.upload_folder(repo_id=repository, folder_path=folder, commit_message="Publish weights with vsr")
    except Exception as error:  # as in fetch_from_hub
        again = shlex.join(["hf", "upload", repository, str(folder), ".", *(["--private"] if private else [])])
        raise RuntimeError(
            f"--push: could not upload to {repository}: {short_reason(error)}. The folder is complete; run: {again}"
        ) from error
    if exposed:
        raise ValueError(f"--private: expected a private repository, but {repository} is public. Nothing was uploaded.")
    return f"hf://{repository}"
