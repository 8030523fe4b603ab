"""Edit the code of a network within a test's process."""

import tiny_networks

from vsr.runs import code


def edit_window_net(monkeypatch, before):
    """Let WindowNet and its text change as after an edit of its file; return the digests of the edited code."""
    forward = tiny_networks.WindowNet.forward
    monkeypatch.setattr(tiny_networks.WindowNet, "forward", lambda self, x: 0.9 * forward(self, x))
    definitions = code._definitions
    monkeypatch.setattr(code, "_definitions", lambda *file: {**definitions(*file), "WindowNet": "edited"})
    return {**before, "tiny_networks.WindowNet": "edited"}
