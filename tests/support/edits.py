"""Edit the code of a network within a test's process."""

import tiny_networks

from vsr.utils import source_files


def edit_window_net(monkeypatch):
    """Let WindowNet and its text change as after an edit of its file."""
    forward = tiny_networks.WindowNet.forward
    monkeypatch.setattr(tiny_networks.WindowNet, "forward", lambda self, x: 0.9 * forward(self, x))
    statements = source_files._statements
    monkeypatch.setattr(source_files, "_statements", lambda *file: edited(statements(*file)))


def edited(statements):
    return {name: [*texts, "edited"] if name == "WindowNet" else texts for name, texts in statements.items()}
