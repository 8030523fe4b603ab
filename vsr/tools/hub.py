"""Upload published folders to the Hugging Face Hub."""

import hashlib
import re
import shlex
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

from vsr.utils.hub import CARD, EXAMPLE, OPTIONS, REPOSITORY, hub_library, short_reason
from vsr.utils.names import REPORT, SOURCE
from vsr.utils.text import and_more

_IS_PUBLIC = "--push: expected a private repository, but {} is public. Name another one, or add --public."
_WOULD_SHOW = (
    "--public: expected a repository that holds nothing but this folder, but earlier commits of the private {} have "
    "{}, which would become public, too. Nothing was uploaded. Push to a new repository. If all may be seen, make "
    "this one public in its settings on the Hub."
)
_TITLE = "Publish weights with vsr"
_OWN_TITLES = (_TITLE, "initial commit")  # of commits: vsr's, and the Hub's


def check_push(repository: str, *, private: bool = True) -> None:
    """Raise an error if the Hub's package, the login or a valid name is missing, or ``private`` cannot be met."""
    name = repository.removeprefix("hf://")
    if not re.fullmatch(REPOSITORY, name):
        raise ValueError(f"--push: expected OWNER/REPO, got {repository!a}.")
    hub = hub_library("--push")
    if not hub.get_token():
        raise ValueError("--push: expected a login to the Hub, found none. Run `hf auth login`, or set HF_TOKEN.")
    try:
        is_exposed = private and not hub.HfApi().model_info(name).private
    except Exception:  # the repository is new, or the Hub is down, which ``push`` reports; see fetch_from_hub
        return
    if is_exposed:
        raise ValueError(_IS_PUBLIC.format(name))


def push(folder: Path, repository: str, *, private: bool = True, pictures: bool = False) -> str:
    """Upload a folder as one commit to OWNER/REPO, which is created if necessary; return its hf:// address.

    Args:
        private: True: refuse a public repository. False: make the repository public, unless its history would expose
            more than this folder.
        pictures: The user shares the report and the file names, so their earlier versions may become public, too.
    """
    check_push(repository, private=private)
    repository = repository.removeprefix("hf://")
    api = hub_library("--push").HfApi()
    rewritten = {CARD, EXAMPLE, *((OPTIONS, REPORT) if pictures else ())}
    refusal = ""
    try:
        api.create_repo(repository, private=private, exist_ok=True)
        is_private = api.model_info(repository).private
        if private and not is_private:  # check_push may have got no answer
            refusal = _IS_PUBLIC.format(repository)
        elif is_private and not private and (earlier := set(_earlier_files(api, repository, folder, rewritten))):
            refusal = _WOULD_SHOW.format(repository, and_more(sorted(earlier)))
        else:
            outdated = [REPORT, f"{SOURCE}/*"]  # those of an earlier push would belong to other weights
            api.upload_folder(repo_id=repository, folder_path=folder, commit_message=_TITLE, delete_patterns=outdated)
            if is_private and not private:
                api.update_repo_settings(repository, private=False)
    except Exception as error:  # as in fetch_from_hub
        again = shlex.join(["hf", "upload", repository, str(folder), ".", *(["--private"] if private else [])])
        raise RuntimeError(
            f"--push: could not upload to {repository}: {short_reason(error)}. The folder is complete; run: {again}"
        ) from error
    if refusal:
        raise ValueError(refusal)
    return f"hf://{repository}"


def _earlier_files(api: Any, repository: str, folder: Path, rewritten: Collection[str]) -> Iterator[str]:
    """Yield the files in the repository's history that the folder lacks, or has with different content.

    Making a repository public exposes all its commits.

    Args:
        rewritten: Files whose earlier versions are harmless, provided that vsr or the Hub made the commit.
    """
    files = filter(Path.is_file, folder.rglob("*"))
    digests = {file.relative_to(folder).as_posix(): _digests(file.read_bytes()) for file in files}
    for commit in _commits(api, repository):
        for file in api.model_info(repository, revision=commit.commit_id, files_metadata=True).siblings or ():
            name = file.rfilename
            if name == ".gitattributes":  # the Hub adds it
                continue
            if name not in digests:
                yield name
            elif _has_other_content(file, digests[name]) and not (name in rewritten and commit.title in _OWN_TITLES):
                yield f"another {name}"


def _commits(api: Any, repository: str) -> list[Any]:
    """Return the commits of all branches, tags and pull requests."""
    revisions = [None]  # the main branch
    if hasattr(api, "list_repo_refs"):
        refs = api.list_repo_refs(repository, include_pull_requests=True)
        revisions = [ref.target_commit for ref in (*refs.branches, *refs.tags, *refs.pull_requests)]
    commits = (commit for revision in revisions for commit in api.list_repo_commits(repository, revision=revision))
    return list({commit.commit_id: commit for commit in commits}.values())


def _digests(content: bytes) -> set[str]:
    """Return the two hashes that the Hub may store for a file: SHA-256 for LFS, and git's blob hash."""
    blob = b"blob %d\0" % len(content) + content
    return {hashlib.sha256(content).hexdigest(), hashlib.sha1(blob, usedforsecurity=False).hexdigest()}


def _has_other_content(file: Any, digests: Collection[str]) -> bool:
    digest = file.lfs.sha256 if getattr(file, "lfs", None) else getattr(file, "blob_id", None)
    return digest is not None and digest not in digests
