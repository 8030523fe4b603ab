"""Find the imported Python files of this process, the user's and vsr's, that differ from those of rank 0."""

import ast
import contextlib
import difflib
import importlib.util
import sys
from collections.abc import Sequence
from pathlib import Path

from vsr.config import Options
from vsr.engine.machines.same_options import SHOWN, place_mark
from vsr.processes import dist, machines
from vsr.runs.code import Sources, user_sources, without_docstrings
from vsr.runs.origin import digest_of
from vsr.utils.text import some

Line = tuple[str, str]  # as it is written, and with a ``place_mark`` for each path

_PACKAGE = Path(__file__).parents[2]


def code_differences(options: Options) -> list[str]:
    """Describe each file with other code than on rank 0. All processes call it.

    Comments, docstrings, layout, and the paths of folders and of equal files do not count.
    """
    sources = user_sources(options)
    if machines.are_several():
        return _lacking(sources) + _edited(sources | _sources_of_vsr())
    return _edited(sources)


def _edited(sources: Sources) -> list[str]:
    """Describe the edits in the files that both processes have."""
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


def _lacking(sources: Sources) -> list[str]:
    """Describe the modules that another machine has and this one has not: an optional import would hide that."""
    packages = {name.partition("/")[0].removesuffix(".py") for name in sources}
    of_others = {package for each in dist.gather_json(sorted(packages)) for package in each} - packages
    absent = [name for name in sorted(of_others) if name not in sys.modules and importlib.util.find_spec(name) is None]
    return [f"the module {name} is missing, which another machine imports" for name in absent]


def _sources_of_vsr() -> dict[str, str]:
    """Return the loaded files of vsr: its version number does not tell two commits apart."""
    sources = {}
    for name, module in list(sys.modules.items()):
        file = Path(str(getattr(module, "__dict__", {}).get("__file__")))
        if name.startswith("vsr.") and file.suffix == ".py" and file.is_relative_to(_PACKAGE):
            with contextlib.suppress(OSError):
                sources[file.relative_to(_PACKAGE.parent).as_posix()] = file.read_text("utf-8", errors="replace")
    return sources


def _code_lines(text: str) -> list[Line]:
    """Return the lines of a file in one layout, without comments and docstrings."""
    try:
        tree = without_docstrings(text)
        as_written = ast.unparse(tree)
    except (SyntaxError, ValueError, RecursionError):  # it was edited after the import
        return [(line, line) for line in text.splitlines()]
    endings = {ending for node in ast.walk(tree) for ending in _endings(node)}
    for node in ast.walk(tree):
        if not isinstance(node, ast.Constant) or not isinstance(node.value, str):
            continue
        if mark := place_mark(node.value, may_be_missing=node not in endings):
            node.value = f"<{mark}>"
    lines = zip(as_written.splitlines(), ast.unparse(tree).splitlines(), strict=False)
    return [(line, marked) for line, marked in lines if line.strip()]


def _endings(node: ast.AST) -> Sequence[ast.AST]:
    """Return the parts of an expression that continue a text: "/x4" in ``root + "/x4"`` is no path of its own."""
    if isinstance(node, ast.BinOp):
        return [node.right]
    return node.values[1:] if isinstance(node, ast.JoinedStr) else []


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
