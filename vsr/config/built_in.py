"""The cached signatures and docstrings of vsr's own components, which can be read without importing PyTorch.

``python -m vsr.config`` writes ``built_in.json`` from the classes. Commands that run no network read that file.
"""

import functools
import json
from pathlib import Path
from typing import Any, TypedDict

FILE = Path(__file__).with_name("built_in.json")


class Listed(TypedDict):
    """A component.

    Args:
        summary: The first paragraph of its docstring.
        rows: Its arguments as docs/options.md has them.
        arguments: Each argument's ``Declared`` as plain data; see ``traits.py``.
    """

    summary: str
    rows: list[list[str]]
    arguments: dict[str, dict[str, Any]]


@functools.cache
def built_in() -> dict[str, dict[str, Listed]]:
    """Return the components as {registry name: {component name: Listed}}."""
    tables: dict[str, dict[str, Listed]] = json.loads(FILE.read_text(encoding="utf-8"))
    return tables
