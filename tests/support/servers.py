"""Web servers of a test's own."""

import contextlib
import os
import socketserver
import threading
from collections.abc import Iterator

import pytest


@contextlib.contextmanager
def serving(server: socketserver.TCPServer) -> Iterator[str]:
    """Let a server answer in a thread; yield its address."""
    with server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)  # it ends as quickly
        thread.start()
        yield f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        thread.join()


def without_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove the machine's proxy, which does not reach the test's server."""
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
