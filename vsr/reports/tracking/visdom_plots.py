"""Live plots on a Visdom server."""

import importlib
import socket
from collections.abc import Mapping
from typing import Any

import numpy as np

from vsr.config import VisdomOptions
from vsr.media.images import Frame

# its setup.py needs pkg_resources, which newer setuptools lack
INSTALL = 'pip install "setuptools<81" wheel && pip install --no-build-isolation visdom'
SEPARATOR = " of "  # 'val/loss of copy-last' is the curve copy-last in the window val/loss


class Visdom:
    """An environment on a Visdom server.

    Args:
        env: Visdom environment of this run, unless the options name one.
        resumed: The run continues from a state: existing curves are extended instead of restarted.
    """

    def __init__(self, options: VisdomOptions, env: str, *, resumed: bool) -> None:
        try:
            visdom = importlib.import_module("visdom")
        except ImportError as error:
            raise RuntimeError(f"the package visdom cannot be imported ({error}): {INSTALL}") from error
        host = options.server.rpartition("://")[2].rpartition("@")[2].rstrip("/")  # without a login
        try:  # the package itself would retry without end
            socket.create_connection((host, options.port), timeout=options.timeout).close()
        except OSError as error:
            raise RuntimeError(
                f"no server at {host}:{options.port} ({error}): python -m visdom.server -port {options.port}"
            ) from error
        env = options.env or env
        address = options.server if "://" in options.server else f"http://{options.server}"
        self._server: Any = visdom.Visdom(
            server=address, port=options.port, env=env, raise_exceptions=True, use_incoming_socket=False
        )
        self._env, self._resumed = env, resumed
        self._windows: set[str] = set()  # drawn by this process

    def log(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve: in the window of its tag, or the curve 'b' in the window 'a' for 'a of b'."""
        for tag, value in values.items():
            window, _, curve = tag.rpartition(SEPARATOR)
            if not window or "/" in curve:  # ' of ' is part of a set's name: val/some of them/loss
                window, curve = tag, ""
            arguments: dict[str, Any] = {
                "X": np.array([step]), "Y": np.array([value]), "win": window, "name": curve or "network",
                "opts": {"title": window, "xlabel": "step", "showlegend": True},
            }  # fmt: skip
            if self._is_there(window):
                arguments["update"] = "append"  # otherwise the point would replace the window
            self._server.line(env=self._env, **arguments)

    def image(self, tag: str, image: Frame, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB, replacing the previous one of the tag."""
        options = {"title": tag, "caption": f"step {step}"}
        planes = np.ascontiguousarray(image.transpose(2, 0, 1))
        self._server.image(img=planes, win=tag, opts=options, env=self._env)

    def finish(self) -> None:
        """Do nothing: each call sends its values at once."""

    def _is_there(self, window: str) -> bool:
        """Return whether to append to a window: this run has drawn it, or the run that it continues has."""
        if window in self._windows:
            return True
        self._windows.add(window)
        return bool(self._resumed and self._server.win_exists(window, env=self._env))
