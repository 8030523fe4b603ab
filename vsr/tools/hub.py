"""Upload published folders to the Hugging Face Hub."""

import re
import shlex
from pathlib import Path

from vsr.utils.hub import REPOSITORY, hub_library, short_reason

_IS_PUBLIC = "--push: expected a private repository, but {} is public. Name another one, or add --public."


def check_push(repository: str, *, private: bool = True) -> None:
    """Raise an error if ``push`` would lack the package, a login or a valid name, or a private repository."""
    name = repository.removeprefix("hf://")
    if not re.fullmatch(REPOSITORY, name):
        raise ValueError(f"--push: expected OWNER/REPO, got {repository!a}.")
    hub = hub_library("--push")
    if not hub.get_token():
        raise ValueError("--push: expected a login to the Hub, found none. Run `hf auth login`, or set HF_TOKEN.")
    try:
        is_exposed = private and not hub.HfApi().model_info(name).private
    except Exception:  # it does not exist yet, or the Hub is down, which ``push`` reports; as in fetch_from_hub
        return
    if is_exposed:
        raise ValueError(_IS_PUBLIC.format(name))


def push(folder: Path, repository: str, *, private: bool = True) -> str:
    """Upload a folder as one commit to OWNER/REPO, which is created if necessary; return its hf:// address.

    Args:
        private: Refuse a repository that is public. False: make the repository public.
    """
    check_push(repository, private=private)
    repository = repository.removeprefix("hf://")
    api = hub_library("--push").HfApi()
    try:
        api.create_repo(repository, private=private, exist_ok=True)
        is_private = api.model_info(repository).private
        is_exposed = private and not is_private  # check_push may have got no answer
        if not is_exposed:
            api.upload_folder(repo_id=repository, folder_path=folder, commit_message="Publish weights with vsr")
        if is_private and not private:
            api.update_repo_settings(repository, private=False)
    except Exception as error:  # as in fetch_from_hub
        again = shlex.join(["hf", "upload", repository, str(folder), ".", *(["--private"] if private else [])])
        raise RuntimeError(
            f"--push: could not upload to {repository}: {short_reason(error)}. The folder is complete; run: {again}"
        ) from error
    if is_exposed:
        raise ValueError(_IS_PUBLIC.format(repository))
    return f"hf://{repository}"
