"""A headless Chromium, driven through the pipe of its DevTools protocol: nothing but the browser is needed."""

import contextlib
import itertools
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
needs_chromium = pytest.mark.skipif(CHROMIUM is None or os.name != "posix", reason="chromium is not on PATH")

_QUIET = (  # no look-ups by the browser itself
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--remote-debugging-pipe",
)  # fmt: skip


class Page:
    """A page in the browser.

    Args:
        send, receive: File descriptors of the protocol's pipe.
    """

    def __init__(self, send: int, receive: int) -> None:
        self._send, self._receive, self._session = os.fdopen(send, "wb", 0), os.fdopen(receive, "rb", 0), None
        self._numbers, self._rest = itertools.count(1), b""
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        self.call("Page.enable")

    def call(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Call a method of the protocol and return its result."""
        number = next(self._numbers)
        message = {"id": number, "method": method, "params": parameters}
        message |= {"sessionId": self._session} if self._session else {}
        self._send.write(json.dumps(message).encode() + b"\0")
        while (answer := self._next()).get("id") != number:
            pass
        assert "error" not in answer, answer
        return answer["result"]

    def open(self, file: Path, *, width: int, height: int) -> None:
        """Show a file in a window of this size, and wait until all of it is loaded."""
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=True)
        self.call("Page.navigate", url=file.as_uri())
        while self._next().get("method") != "Page.loadEventFired":
            pass
        self.value("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(() => done(0))))")  # drawn

    def value(self, expression: str) -> Any:
        """Return the value of an expression of JavaScript in the page."""
        answer = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"].get("value")

    def drag(self, start: tuple[float, float], end: tuple[float, float]) -> None:
        """Press the mouse at a place, move it to another one, and let it go."""
        for kind, (x, y) in (("mousePressed", start), ("mouseMoved", end), ("mouseReleased", end)):
            self.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", buttons=1, clickCount=1)

    def _next(self) -> dict[str, Any]:
        while b"\0" not in self._rest:
            data = self._receive.read(1 << 16)
            assert data, "the browser has ended"
            self._rest += data
        message, _, self._rest = self._rest.partition(b"\0")
        return json.loads(message)


@contextlib.contextmanager
def chromium_page(profile: Path) -> Iterator[Page]:
    """Start Chromium with an empty profile folder; it ends with the block."""
    (their_in, our_out), (our_in, their_out) = os.pipe(), os.pipe()
    root = ["--no-sandbox"] if os.geteuid() == 0 else []  # Chromium does not start as root with it

    def as_expected() -> None:  # the protocol reads 3 and writes 4
        spare = os.dup(their_out)
        os.dup2(their_in, 3)
        os.dup2(spare, 4)

    command = [str(CHROMIUM), *_QUIET, *root, f"--user-data-dir={profile}"]
    process = subprocess.Popen(command, pass_fds=(3, 4), preexec_fn=as_expected)
    os.close(their_in)
    os.close(their_out)
    try:
        yield Page(our_out, our_in)
    finally:
        process.kill()
        process.wait()
