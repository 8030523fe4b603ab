"""Read the options.yml of a run whose classes have been edited, renamed or deleted since."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any

from vsr.config.check import Checker
from vsr.config.fields import Component
from vsr.config.own_folder import in_own_folder
from vsr.config.reader import Node, plain, read_file
from vsr.config.received import is_received_fork, received_modules
from vsr.config.schema import Options


class _AsStored(Checker):
    """Keeps the arguments of each component as they are written, and needs none of their classes."""

    def _component(self, table_name: str, node: Node, ignore: Iterable[str] = ()) -> Any:
        arguments = {key: plain(value) for key, value in node.items() if key not in ("type", *ignore)}
        return Component(type=str(node.get("type")), args=arguments)


def unchecked_options(file: Path) -> Options:
    """Return the complete options that a run has written. Nothing is imported, and nothing is checked.

    They lack the code that came with the run: a later call would take it for the caller's own.
    """
    root = read_file(file)
    if received := received_modules(root.get("imports"), file.parent):
        root["imports"] = [module for module in root["imports"] if module not in received]
    if is_received_fork(root.get("basicsr"), file.parent):
        root["basicsr"] = None
    return in_own_folder(_AsStored().options(root), root)
