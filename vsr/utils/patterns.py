"""Patterns such as 'Holiday [2019]/*.png', in which brackets are more often part of a name than a set of characters."""

import glob
import os
import re
from pathlib import Path

_WILDCARD = re.compile(r"[*?\[]")


def with_names_escaped(pattern: str) -> str:
    """Return a pattern for ``glob``: in each name, brackets are ordinary characters if something matches that way."""
    escaped = ""
    for name in Path(pattern).parts:
        literal = os.path.join(escaped, name.replace("[", "[[]"))
        is_literal = "[" in name and next(glob.iglob(literal, recursive=True), None) is not None
        escaped = literal if is_literal else os.path.join(escaped, name)
    return os.path.join(escaped, "") if pattern.endswith(("/", os.sep)) else escaped


def expand(pattern: str) -> list[Path]:
    """Return the sorted matches of a pattern; ** matches folders at any depth."""
    return [Path(name) for name in sorted(glob.glob(with_names_escaped(pattern), recursive=True))]


def fixed_folder(pattern: str) -> Path:
    """Return the folder with which a pattern begins: the names before its first wildcard."""
    folder = Path()
    for name in Path(pattern).parts[:-1]:
        if _WILDCARD.search(name) and not os.path.lexists(folder / name):
            break
        folder /= name
    return folder
