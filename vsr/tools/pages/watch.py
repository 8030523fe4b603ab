"""Serve the page of ``vsr compare`` for running experiments on localhost, and update it as they log."""

import functools
import http.server
import threading
from collections.abc import Sequence
from http import HTTPStatus
from pathlib import Path

from vsr.tools.comparing.runs import read_runs
from vsr.tools.pages.page import write_page
from vsr.tools.pages.pictures import SetOfPictures, collect
from vsr.utils.names import LOG, MEASURED, VALIDATION

PAGE = "index.html"
HOSTS = ("localhost", "127.0.0.1")  # accepted Host headers: protects against DNS rebinding


class WatchedPage:
    """Rewrites the page when a run has logged something new, and updates the pictures after each validation.

    Args:
        every: Seconds between reloads by the browser.
        pictures: Frames per set.
    """

    def __init__(self, runs: Sequence[str], folder: Path, *, every: int, pictures: int) -> None:
        self._roots = [run.root for run in read_runs(runs)]
        self.folder, self._every, self._most = folder, every, pictures
        self._lock = threading.Lock()  # a browser may send two requests at once
        self._logged: list[float] = []
        self._validated: list[object] = []
        self._pictures: list[SetOfPictures] = []

    def update(self) -> None:
        with self._lock:
            logs = [root / name for root in self._roots for name in (LOG, Path(VALIDATION, MEASURED))]
            logged = [path.stat().st_mtime if path.exists() else 0.0 for path in logs]
            if self._logged and logged == self._logged:
                return
            runs, page = read_runs(self._roots), self.folder / PAGE
            validated: list[object] = [(part.step, part.origin) for run in runs for part in run.measured.values()]
            validated += [curve.steps[-1] for run in runs for curve in run.validation.values()]
            if self._most and (not self._logged or validated != self._validated):
                self._pictures, self._validated = collect(runs, page, self._most), validated
            write_page(page, runs, self._pictures, refresh=self._every)
            self._logged = logged


class Handler(http.server.SimpleHTTPRequestHandler):
    """Serves the folder of a page."""

    def __init__(self, *given: object, page: WatchedPage) -> None:
        self.page = page
        super().__init__(*given, directory=str(page.folder))  # type: ignore[arg-type]

    def do_GET(self) -> None:
        """Answer a request from this machine."""
        if self.headers.get("Host", "").rpartition(":")[0] not in HOSTS:
            self.send_error(HTTPStatus.FORBIDDEN, "expected localhost in the address")
            return
        if self.path in ("/", f"/{PAGE}"):
            self.page.update()
        super().do_GET()

    def log_message(self, *_: object) -> None:
        """Do not print a line for each request."""


def make_server(page: WatchedPage, port: int) -> http.server.ThreadingHTTPServer:
    """Return a server that only this machine can reach.

    Raises:
        OSError: The port is in use.
    """
    try:
        return http.server.ThreadingHTTPServer(("127.0.0.1", port), functools.partial(Handler, page=page))
    except OSError as error:
        raise OSError(f"--port: expected a free port, got {port} ({error.strerror}). Choose another one.") from error
