"""Glob patterns such as 'Holiday [2019]/*.png', where brackets are usually part of a name, not a character class."""

import glob
import os
import re
from pathlib import Path

_ESCAPED = r"\[([\[*?])\]"  # as by glob.escape
_TOKEN = re.compile(rf"{_ESCAPED}|((?:\*|\?|(?!{_ESCAPED})\[[^/]+?\])+)")


def with_names_escaped(pattern: str) -> str:
    """Escape the brackets in each part of a glob pattern, if a file or folder matches them literally."""
    escaped = ""
    for name in Path(pattern).parts:
        literal = os.path.join(escaped, name.replace("[", "[[]"))
        is_literal = "[" in name and next(glob.iglob(literal, recursive=True), None) is not None
        escaped = literal if is_literal else os.path.join(escaped, name)
    return os.path.join(escaped, "") if pattern.endswith(("/", os.sep)) else escaped


def expand(pattern: str) -> list[Path]:
    """Return the sorted matches of a pattern; ** matches folders at any depth."""
    return [Path(name) for name in sorted(glob.glob(with_names_escaped(pattern), recursive=True))]


def texts_of(pattern: str) -> list[str]:
    """Return the texts before, between and after the wildcards of a pattern: ['a [1]/', '.png'] for a [1]/*.png."""
    marked = _TOKEN.sub(lambda token: token[1] or "\0", Path(with_names_escaped(pattern)).as_posix())
    return marked.split("\0")


def fixed_folder(pattern: str) -> Path:
    """Return the folder with which a pattern begins: the names before its first wildcard."""
    return Path(os.path.dirname(texts_of(pattern)[0]))
