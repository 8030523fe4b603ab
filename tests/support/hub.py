"""A stand-in for the Hugging Face Hub on this machine, with the requests that downloads and small uploads make."""

import base64
import hashlib
import http.server
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from servers import serving, without_proxy

from vsr.weights import zoo

COMMIT = "c" * 40


class Hub(http.server.ThreadingHTTPServer):
    """``files``: the contents by 'owner/repo/name'. ``private``: by repository. ``sent``: the downloaded names.

    ``commits``: the title and the files of each commit, by repository. ``refused``: names that get no usable answer.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.files: dict[str, bytes] = {}
        self.private: dict[str, bool] = {}
        self.sent: list[str] = []
        self.commits: dict[str, list[tuple[str, dict[str, bytes]]]] = {}
        self.refused: set[str] = set()


class _Handler(http.server.BaseHTTPRequestHandler):
    server: Hub

    def log_message(self, *_: Any) -> None: ...

    def answer(self, content: Any, status: int = 200, **headers: str) -> None:
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_response(status)
        for name, value in {"Content-Length": str(len(data)), "X-Repo-Commit": COMMIT, **headers}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data)

    def do_GET(self) -> None:
        name = re.sub(r"/(resolve|revision)/[^/]+", "", self.path.partition("?")[0])[1:]
        repository = "/".join(name.split("/")[2:4])
        if name in self.server.refused:
            self.answer({}, 403)
        elif name.startswith("api/models/") and repository in self.server.private:
            self.answer(self.about(repository, *self.path.partition("?")[0].split("/")[5:7]))
        elif (data := self.server.files.get(name)) is not None:
            self.server.sent += [name] * (self.command == "GET")
            self.answer(data, ETag=f'"{hashlib.sha256(data).hexdigest()}"')
        else:
            self.answer({}, 404, X_Error_Code="EntryNotFound")

    def about(self, repository: str, what: str = "", revision: str = "main") -> Any:
        """Return the answer of the API. The ID of a commit is its index."""
        commits = self.server.commits.get(repository, [])
        files = commits[-1 if revision == "main" else int(revision)][1] if commits else {}
        blobs = {name: hashlib.sha1(b"blob %d\0" % len(data) + data).hexdigest() for name, data in files.items()}
        if what == "refs":
            main = {"name": "main", "ref": "refs/heads/main", "targetCommit": str(len(commits) - 1)}
            return {"branches": [main], "converts": [], "tags": [], "pullRequests": []}
        if what == "commits":
            same = {"authors": [], "date": "2026-01-01T00:00:00.000Z", "message": ""}
            return [{"id": str(index), "title": title, **same} for index, (title, _) in enumerate(commits)]
        if what == "tree":
            return [{"type": "file", "path": name, "size": len(files[name]), "oid": blobs[name]} for name in files]
        siblings = [{"rfilename": name, "blobId": blob} for name, blob in blobs.items()]
        return {"id": repository, "private": self.server.private[repository], "siblings": siblings}

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_PUT(self) -> None:  # the settings of a repository
        given = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.private["/".join(self.path.split("/")[3:5])] = _is_private(given)
        self.answer({})

    def do_POST(self) -> None:
        entries = [json.loads(line) for line in self.rfile.read(int(self.headers["Content-Length"])).splitlines()]
        repository = "/".join(self.path.split("/")[3:5])
        if self.headers["Authorization"] != "Bearer right":
            self.answer({"error": "Invalid token"}, 401)
        elif self.path == "/api/repos/create":
            given = entries[0]
            repository = f"{given['organization']}/{given['name']}"
            self.server.private.setdefault(repository, _is_private(given))
            self.answer({"url": f"{self.server.url}/{repository}"})
        elif "/preupload/" in self.path:
            self.answer(
                {"files": [file | {"uploadMode": "regular", "shouldIgnore": False} for file in entries[0]["files"]]}
            )
        elif "/commit/" in self.path:
            for file in (entry["value"] for entry in entries if entry["key"] == "file"):
                self.server.files[f"{repository}/{file['path']}"] = base64.b64decode(file["content"])
            for file in (entry["value"] for entry in entries if entry["key"] == "deletedFile"):
                del self.server.files[f"{repository}/{file['path']}"]
            start = f"{repository}/"
            held = {name.removeprefix(start): data for name, data in self.server.files.items() if start in name}
            self.server.commits.setdefault(repository, []).append((entries[0]["value"]["summary"], held))
            self.answer({"commitUrl": f"{self.server.url}/{repository}/commit/{COMMIT}", "commitOid": COMMIT})
        else:  # the check of the model card
            self.answer({})


def _is_private(given: dict[str, Any]) -> bool:
    return bool(given.get("private")) or given.get("visibility") == "private"


@pytest.fixture
def hub(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hub]:
    """A running stand-in, which huggingface_hub uses with the token 'right' and an empty cache."""
    without_proxy(monkeypatch)
    server = Hub()
    constants = pytest.importorskip("huggingface_hub.constants")
    settings = {
        "ENDPOINT": server.url,
        "HUGGINGFACE_CO_URL_TEMPLATE": server.url + "/{repo_id}/resolve/{revision}/{filename}",
        "HF_HUB_CACHE": str(tmp_path / "hub"),
        "HF_TOKEN_PATH": str(tmp_path / "token"),
        "HF_HUB_OFFLINE": False,
        "HF_HUB_ETAG_TIMEOUT": 10,  # the package's default, whatever the environment says
        "HF_HUB_DISABLE_TELEMETRY": True,
        "HF_HUB_DISABLE_XET": True,
    }
    for name, value in settings.items():
        monkeypatch.setattr(constants, name, value)
    template = settings["HUGGINGFACE_CO_URL_TEMPLATE"]  # old versions of the package use a copy
    monkeypatch.setattr("huggingface_hub.file_download.HUGGINGFACE_CO_URL_TEMPLATE", template, raising=False)
    monkeypatch.setenv("HF_TOKEN", "right")
    monkeypatch.setattr(zoo, "cache_root", lambda: tmp_path / "cache")  # with VSR_CACHE the kernels would be rebuilt
    with serving(server):
        yield server
