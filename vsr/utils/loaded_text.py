"""The source text of a module as Python has loaded it. Its file may have been edited since, or reloaded in parts."""

import contextlib
import importlib.machinery
import importlib.util
import inspect
import logging
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class _Loaded:
    """A text, and what its module was when the text was read.

    Args:
        spec: The ``__spec__`` of the module, which a reload replaces.
        codes: The code of its functions, which IPython's %autoreload replaces without a reload.
    """

    spec: object
    codes: Sequence[CodeType]
    text: str


_loaded: dict[str, _Loaded] = {}  # by the name of the module


def text_of(name: str, path: Path) -> str:
    """Return the text of a module. It stays until Python loads other code: the user may edit it for the next run."""
    if name not in sys.modules:
        return _read(path)
    members = getattr(sys.modules[name], "__dict__", {})
    spec = members.get("__spec__")
    codes = [] if name == "__main__" else _codes_in(members, name)  # a script defines its functions while it runs
    known = _loaded.get(name)
    if known and known.spec is spec and known.codes == codes:
        return known.text

    text = _read(path)
    is_plain = type(getattr(spec, "loader", None)) is importlib.machinery.SourceFileLoader  # others may rewrite code
    if is_plain and not _defines(text, [code for code in codes if code.co_filename == str(path)]):
        log.warning(
            "%s: was edited after Python imported it. The older code runs, but vsr compares and stores the newer text. "
            "Reload the module, or restart Python", path,
        )  # fmt: skip
    _loaded[name] = _Loaded(spec, codes, text)
    return text


def _read(path: Path) -> str:
    with contextlib.suppress(OSError, SyntaxError, ValueError):
        return importlib.util.decode_source(path.read_bytes())
    return ""


def _codes_in(namespace: dict[str, Any], module: str) -> list[CodeType]:
    """Return the code of the functions of a module, with the methods of its classes, and those that decorators wrap."""
    members = list(namespace.values())
    codes = []
    seen = set()
    for member in members:  # which grow
        if id(member) in seen:
            continue
        seen.add(id(member))
        kind = type(member)  # isinstance would wake up a lazy object
        if kind is FunctionType:
            codes.append(member.__code__)
            members.append(vars(member).get("__wrapped__"))
        elif kind in (staticmethod, classmethod):
            members.append(member.__func__)
        elif kind is property:
            members.append(member.fget)
        elif issubclass(kind, type) and member.__module__ == module:
            members += vars(member).values()
    return codes


def _defines(text: str, loaded: Sequence[CodeType]) -> bool:
    """Return whether a text has all these functions."""
    try:
        codes = [compile(text, "<text>", "exec", dont_inherit=True)]
    except (SyntaxError, ValueError, RecursionError):  # in the middle of an edit
        return not loaded
    for code in codes:  # which grow
        codes += filter(inspect.iscode, code.co_consts)
    return set(map(_outline, loaded)) <= set(map(_outline, codes))


def _outline(code: CodeType) -> tuple[object, ...]:
    """Return the names and numbers in a function. Its bytecode differs if %autoreload has compiled it alone."""
    numbers = frozenset(value for value in code.co_consts if type(value) in (int, float))
    return code.co_name, frozenset(code.co_names), numbers
