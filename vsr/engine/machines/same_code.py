"""Find the imported Python files of this process, the user's and vsr's, that differ from those of rank 0."""

import ast
import contextlib
import difflib
import sys
from collections.abc import Sequence
from pathlib import Path

from vsr.config import Options
from vsr.engine.machines.same_options import SHOWN, place_mark
from vsr.processes import dist
from vsr.runs.origin import digest_of
from vsr.utils.text import some

Line = tuple[str, str]  # as it is written, and with a ``place_mark`` for each path that exists on its machine

_NOT_THE_USERS = frozenset({"torch", "sitecustomize", "usercustomize", *sys.stdlib_module_names})


def code_differences(options: Options) -> list[str]:
    """Describe each file that both processes have imported, with other code in it. All processes call it.

    Comments, docstrings, layout, and the paths of folders and of equal files do not count.
    """
    sources = _sources(options)
    digests = {name: digest_of(text) for name, text in sources.items()}
    first_digests = dist.broadcast_json(digests)
    unequal = [name for name, digest in digests.items() if first_digests.get(name, digest) != digest]
    asked = {name for names in dist.gather_json(unequal) for name in names}
    if not asked:
        return []

    code = {name: _code_lines(text) for name, text in sources.items() if name in asked}
    first_code = dist.broadcast_json(code)
    changes = {name: change for name in unequal if (change := _first_change(first_code[name], code[name]))}
    of_vsr = [name for name in changes if name.startswith("vsr/")]
    found = [f"{name} {change}" for name, change in changes.items() if name not in of_vsr]
    if of_vsr:
        found.insert(0, f"vsr itself is of another commit, or was edited: {some(of_vsr)}")
    return found


def _sources(options: Options) -> dict[str, str]:
    """Return the text of the imported files of the user and of vsr, by names that are equal on all machines."""
    packages = {"vsr", *(name.partition(".")[0] for name in options.imports)}  # these count even if they are installed
    sources = {}
    for name, module in list(sys.modules.items()):
        file = str(getattr(module, "__dict__", {}).get("__file__"))
        package = name.partition(".")[0]
        is_users = "-packages" not in file and package not in _NOT_THE_USERS
        if file.endswith(".py") and (is_users or package in packages):
            with contextlib.suppress(OSError):
                sources[_file_name(name, Path(file))] = Path(file).read_text(encoding="utf-8", errors="replace")
    return sources


def _file_name(module: str, file: Path) -> str:
    """Return the path of a module's file from its top package: 'lab/nets.py'."""
    depth = module.count(".") + 1 + (file.stem == "__init__")
    return "/".join(file.parts[-depth:])


def _code_lines(text: str) -> list[Line]:
    """Return the lines of a file in one layout, without comments and docstrings."""
    try:
        tree = ast.parse(text)
    except (SyntaxError, ValueError):  # it was edited after the import
        return [(line, line) for line in text.splitlines()]
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef) and ast.get_docstring(node) is not None:
            del node.body[0]
    as_written = ast.unparse(tree)
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and (mark := place_mark(node.value)):
            node.value = f"<{mark}>"
    lines = zip(as_written.splitlines(), ast.unparse(tree).splitlines(), strict=False)
    return [(line, marked) for line, marked in lines if line.strip()]


def _first_change(first_lines: Sequence[Line], own_lines: Sequence[Line]) -> str:
    """Describe the first line that differs in more than its paths; '' if there is none."""
    first = [line for line, _ in first_lines]
    written = set(first)
    by_marks = {marked: line for line, marked in first_lines}
    own = [line if line in written else by_marks.get(marked, line) for line, marked in own_lines]
    if own == first:
        return ""
    changes = difflib.SequenceMatcher(None, first, own).get_opcodes()
    kind, first_index, _, own_index, _ = next(change for change in changes if change[0] != "equal")
    if kind == "delete":
        return f"lacks `{_shown(first[first_index])}`, which rank 0 has"
    if kind == "insert":
        return f"has `{_shown(own[own_index])}`, which rank 0 lacks"
    before, now = first[first_index], own[own_index]
    if before.strip() == now.strip():
        return f"indents `{_shown(now)}` in another way than rank 0"
    common = next((index for index, (a, b) in enumerate(zip(before, now, strict=False)) if a != b), 0)
    start = common - SHOWN // 2 if common > SHOWN * 3 // 4 else 0
    return f"has `{_shown(now, start)}`, but `{_shown(before, start)}` on rank 0"


def _shown(line: str, start: int = 0) -> str:
    part = line[start:].strip()
    return f"{'... ' * (start > 0)}{part[:SHOWN]}{' ...' * (len(part) > SHOWN)}"
