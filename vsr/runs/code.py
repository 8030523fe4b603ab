"""The user's source files: find those that a run imports, keep a copy, and show what was edited since.

The text only says when to look again, and explains. ``vsr.runs.probe`` judges whether an edit matters.
"""

import ast
import contextlib
import difflib
import functools
import hashlib
import importlib.machinery
import importlib.util
import inspect
import logging
import re
import shutil
import stat
import sys
import textwrap
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import FunctionType
from typing import Any

import torch

from vsr import registry
from vsr.config import Options
from vsr.config.dump import to_data
from vsr.runs.loaded_text import text_of
from vsr.runs.origin import DIGITS, digest_of
from vsr.torch_private import tree_leaves
from vsr.utils.logins import without_logins

log = logging.getLogger(__name__)

Sources = Mapping[str, str]  # the text of each file, by its path from where it is imported: 'my_lab/nets.py'
Code = Mapping[str, str]  # the digest of each top-level definition, by 'MODULE.NAME': 'my_lab.nets.Gate'

LARGEST_FILE = 2**20  # characters; larger files are compared, but not copied
LARGEST_COPY = 10 * 2**20  # of all files of a run
SHOWN_LINES = 24  # of the edits in one message
NO_FILE = "# vsr found no file for this module. These are the methods of its classes.\n"

_PACKAGE = Path(__file__).parents[1]
_NOT_THE_USERS = frozenset({"vsr", "torch", *sys.stdlib_module_names}) - {"__main__"}
_READ_BY_OTHERS = stat.S_IRGRP | stat.S_IROTH
_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)


def user_sources(options: Options) -> dict[str, str]:
    """Return the user's files that the options lead to: ``imports``, those of the named classes, and their imports."""
    entries = named_entries(options)
    waiting = [*options.imports, *(kind.__module__ for kind in entries), *_modules_of_fork(options.basicsr)]
    packages = {name.partition(".")[0] for name in waiting}  # these count even if they are installed
    sources = {}
    seen = set()
    while waiting:
        name = waiting.pop()
        package = name.partition(".")[0]
        if not name or name in seen or package in _NOT_THE_USERS:
            continue
        seen.add(name)
        path = _file_of(name)
        if path is None:
            if own := [kind for kind in entries if kind.__module__ == name]:
                sources[f"{name}.py"] = NO_FILE + "".join(map(_methods_of, _with_helpers(own)))
        elif package in packages or not any(part.endswith("-packages") for part in path.parts):
            module = f"{name}.__init__" if path.name == "__init__.py" else name
            text = sources[f"{module.replace('.', '/')}.py"] = text_of(name, path)
            waiting += [name.rpartition(".")[0], *_imports_in(text, module.rpartition(".")[0])]
    return dict(sorted(sources.items()))


def network_sources(options: Options) -> dict[str, str]:
    """Return vsr's own files that define the network, if it is built on them. Users edit those, too."""
    waiting = [kind.__module__ for kind in named_entries(options)]
    sources: dict[str, str] = {}
    while waiting:
        name = waiting.pop()
        file = f"{name.replace('.', '/')}.py"
        if name.startswith("vsr.archs.") and file not in sources and (path := _file_of(name)):
            sources[file] = text_of(name, path)
            waiting += _imports_in(sources[file], name.rpartition(".")[0])
    return dict(sorted(sources.items()))


def all_sources(options: Options) -> dict[str, str]:
    """Return the files of which a run keeps a copy, without the logins in their addresses."""
    sources = {**user_sources(options), **network_sources(options)}
    return {name: _without_logins(text) for name, text in sources.items()}


def _without_logins(source: str) -> str:
    """Remove logins from the addresses alone: other code, such as ``mask&key==1``, may look like a query."""
    return re.sub(r"""://[^\s'"]+""", lambda address: without_logins(address[0]), source)


def present_code(options: Options) -> dict[str, str]:
    """Return the digests of the user's definitions. Comments, docstrings and layout do not count."""
    code: dict[str, str] = {}
    for file, text in user_sources(options).items():
        module = _module_of(file)
        code |= {f"{module}.{name}": digest for name, digest in _definitions(text, module == "__main__").items()}
    return code


def reached_code(options: Options, part: Any) -> dict[str, str]:
    """Return those entries of ``present_code`` that the classes which a part of the options names may read.

    It follows names alone, through all files, so it finds too many definitions rather than too few.
    """
    modules = {_module_of(file): text for file, text in user_sources(options).items()}
    statements = {module: _statements(text, module == "__main__") for module, text in modules.items()}
    own = [kind for kind in named_entries(part) if kind.__module__ in modules]
    words = {getattr(kind, "__qualname__", type(kind).__qualname__).partition(".")[0] for kind in own}
    labels: set[str] = set()
    while True:
        found = {
            f"{module}.{name}": texts
            for module, defined in statements.items()
            if not words.isdisjoint(defined)
            for name, texts in defined.items()
            if name in words or name == "other statements"
        }
        if labels == set(found):
            return {label: digest_of(texts) for label, texts in found.items()}
        labels = set(found)
        words.update(word for texts in found.values() for word in re.findall(r"\w+", " ".join(texts)))


@functools.cache
def vsr_digest() -> str:
    """Return a digest of vsr's own code and of the version of PyTorch."""
    digest = hashlib.sha256(torch.__version__.encode())
    for path in sorted(_PACKAGE.rglob("*.py")):
        with contextlib.suppress(OSError):
            digest.update(path.read_bytes())
    return digest.hexdigest()[:DIGITS]


def edited_definitions(before: Code, now: Code, *, same_options: bool) -> list[str]:
    """Return the labels of the definitions that differ. One that is only added is no edit.

    Args:
        same_options: Both runs have the same options. Other options may select other files, so then only the
            definitions that both have can be compared.
    """
    edited = [label for label in now if label in before and before[label] != now[label]]
    if same_options:  # by their digests, so that a file may be renamed
        gone = [label for label in before if label not in now and before[label] not in now.values()]
        new = [label for label in now if label not in before and now[label] not in before.values()]
        if gone and new:
            edited += new
    return edited


def edited_files(before: Sources, now: Sources) -> list[str]:
    """Return the files that both have, and that differ in more than comments, docstrings and layout."""
    edited = []
    for name, text in now.items():
        is_script = _module_of(name) == "__main__"
        if before.get(name, text) != text and _definitions(before[name], is_script) != _definitions(text, is_script):
            edited.append(name)
    return edited


# ---------------------------------------------------------------- copies


def write_sources(folder: Path, sources: Sources) -> None:
    """Replace the copy in a folder; warn of files that are too large for it.

    Raises:
        OSError: The folder cannot be written.
    """
    shutil.rmtree(folder, ignore_errors=True)
    room = LARGEST_COPY
    for name, text in sorted(sources.items(), key=lambda file: len(file[1])):
        if len(text) > min(room, LARGEST_FILE):
            log.warning("%s: is too large for the run's copy of its source; edits are noticed, but not shown", name)
            continue
        room -= len(text)
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch(_mode_of_copy(name))
        (folder / name).write_text(text, encoding="utf-8")


def _mode_of_copy(name: str) -> int:
    """Return the permissions of a copy: others can read it only if everybody can read the original."""
    path = _file_of(_module_of(name).removesuffix(".__init__"))
    if path is None:  # the cells of a notebook
        return 0o600
    can_enter = all(folder.stat().st_mode & stat.S_IXOTH for folder in path.resolve().parents)
    return 0o644 if can_enter and path.stat().st_mode & stat.S_IROTH else 0o600


def _is_private(name: str) -> bool:
    """Return whether only its owner may read a file, as one with passwords."""
    path = _file_of(_module_of(name).removesuffix(".__init__"))
    return path is not None and not path.stat().st_mode & _READ_BY_OTHERS


def read_sources(folder: Path) -> dict[str, str]:
    """Return what ``write_sources`` has written; empty if the folder is missing."""
    sources = {}
    for path in sorted(folder.rglob("*.py")):
        with contextlib.suppress(OSError):
            text = path.read_text(encoding="utf-8", errors="replace")
            sources[path.relative_to(folder).as_posix()] = _without_logins(text)
    return sources


def _edits_between(before: Sources, now: Sources) -> Iterator[tuple[str, list[str], list[str]]]:
    """Yield each edit: its place ('lab.py, line 12'), and the lines before and now."""
    gone = [name for name in before if name not in now]
    for name, text in now.items():
        renamed = (before[other] for other in gone if _is_similar(before[other], text))
        old = before[name] if name in before else next(renamed, None)
        if old is None or old == text:
            continue
        old_lines = old.splitlines()
        new_lines = text.splitlines()
        for kind, start, end, first, last in difflib.SequenceMatcher(a=old_lines, b=new_lines).get_opcodes():
            removed = [line for line in old_lines[start:end] if _is_code(line)]
            added = [line for line in new_lines[first:last] if _is_code(line)]
            if kind != "equal" and (removed or added):
                yield f"{name}, line {first + 1}", removed, added


def changed_lines(before: Sources, now: Sources, indent: str = "  ") -> str:
    """Return the edits for a message, each line after a line break; '' if there are none."""
    lines = []
    edits = sorted(_edits_between(before, now), key=lambda edit: not edit[1])  # mere additions are rarely the cause
    for place, removed, added in edits:
        marked = [*(f"- {line}" for line in removed), *(f"+ {line}" for line in added)]
        if _is_private(place.rpartition(",")[0]):  # others can read the logs
            marked = ["(not shown, as the file is private)"]
        lines += [f"{place}:", *(line[:160] for line in marked)]
    if len(lines) > SHOWN_LINES:
        files = ", ".join(dict.fromkeys(place.rpartition(",")[0] for place, _, _ in edits))
        lines[SHOWN_LINES:] = [f"and {len(lines) - SHOWN_LINES} more lines; the edited files are {files}"]
    return "".join(f"\n{indent}{line}" for line in lines)


def _is_similar(one: str, other: str) -> bool:
    return difflib.SequenceMatcher(a=one.splitlines(), b=other.splitlines()).ratio() > 0.6


def _is_code(line: str) -> bool:
    return line.strip()[:1] not in ("", "#")


# ---------------------------------------------------------------- finding files


def named_entries(options: Any) -> list[Any]:
    """Return the registered classes and functions whose names stand in options or a part of them, and their bases."""
    words = {value for value in tree_leaves(to_data(options)) if isinstance(value, str)}
    entries: list[Any] = []
    for table in vars(registry).values():
        if isinstance(table, registry.Registry):
            for name in sorted(words.intersection(table.names())):
                with contextlib.suppress(ImportError):  # a word may name a class by chance
                    entry = table.get(name)
                    entries += inspect.getmro(entry) if inspect.isclass(entry) else [entry]
    return entries


def _modules_of_fork(folder: str | None) -> list[str]:
    if folder is None:
        return []
    root = Path(folder).expanduser().resolve()
    files = {name: getattr(module, "__dict__", {}).get("__file__") for name, module in list(sys.modules.items())}
    own = {name: file for name, file in files.items() if isinstance(file, str) and "-packages" not in file}
    return [name for name, file in own.items() if name != "__main__" and Path(file).is_relative_to(root)]


def _module_of(file: str) -> str:
    return file.removesuffix(".py").replace("/", ".")


def _file_of(name: str) -> Path | None:
    """Return the source file of a module without importing it: a function may import it when it is called."""
    file = getattr(sys.modules.get(name), "__dict__", {}).get("__file__")
    if name not in sys.modules:
        places = None
        for part in name.split("."):
            spec = importlib.machinery.PathFinder.find_spec(part, places)
            if spec is None:
                return None
            file = spec.origin
            places = list(spec.submodule_search_locations or ())
    return Path(file) if isinstance(file, str) and file.endswith(".py") and Path(file).is_file() else None


def _functions_of(entry: Any) -> list[FunctionType]:
    members = vars(entry).values() if inspect.isclass(entry) else [entry]
    return [member for member in members if isinstance(member, FunctionType)]


def _with_helpers(entries: list[Any]) -> list[Any]:
    """Add the classes and functions of the same notebook that these name, also through others."""
    found = list(entries)
    for entry in found:  # which grow
        named = list(getattr(entry, "__bases__", ()))
        for function in _functions_of(entry):
            codes = [function.__code__]
            for code in codes:  # with those of lambdas and comprehensions
                codes += filter(inspect.iscode, code.co_consts)
                named += [function.__globals__.get(name) for name in code.co_names]
        for helper in named:
            is_own = isinstance(helper, type | FunctionType) and helper.__module__ == entry.__module__
            if is_own and helper not in found and helper.__name__.isidentifier():
                found.append(helper)
    return found


def _methods_of(entry: Any) -> str:
    """Return the text of a class or function without a file: a notebook keeps the source of functions alone."""
    texts = []
    for function in _functions_of(entry):
        try:
            text = textwrap.dedent(inspect.getsource(function))
        except (OSError, SyntaxError):  # typed at Python's prompt, or read from a pipe
            text = f"bytecode = {digest_of(_compiled(function.__code__))!r}, {function.__code__.co_names}\n"
        texts.append(textwrap.indent(text, "    "))
    return f"class {entry.__name__}:\n{''.join(texts)}    pass\n"


def _compiled(value: Any) -> Any:
    """Return code, or one of its constants, as plain data without the numbers of its lines."""
    if inspect.iscode(value):
        return [value.co_code.hex(), value.co_names, list(map(_compiled, value.co_consts))]
    return sorted(map(repr, value)) if isinstance(value, frozenset) else repr(value)


@functools.lru_cache(maxsize=1024)
def _imports_in(text: str, package: str) -> tuple[str, ...]:
    """Return the names that may be modules which a file imports, inside functions too."""
    names: list[str] = []
    with contextlib.suppress(SyntaxError, ValueError, ImportError, RecursionError):
        tree = ast.parse(text)
        for node in ast.walk(tree) if "import_module" in text else _blocks_in(tree):
            if isinstance(node, ast.Import):
                names += [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom) and (package or not node.level):
                base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                names += [base, *(f"{base}.{alias.name}" for alias in node.names)]
            elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "import_module":
                names += [str(each.value) for each in node.args[:1] if isinstance(each, ast.Constant)]
    return tuple(names)


# ---------------------------------------------------------------- digests


def without_docstrings(text: str) -> ast.Module:
    """Return the syntax tree of a file, which has neither comments nor docstrings.

    Raises:
        SyntaxError, ValueError, RecursionError: Python cannot parse the text.
    """
    tree = ast.parse(text)
    for node in _blocks_in(tree):
        if isinstance(node, (ast.Module, *_DEFINITIONS)) and ast.get_docstring(node) is not None:
            del node.body[0]
    return tree


def _blocks_in(tree: ast.AST) -> list[ast.AST]:
    """Return the nodes of a tree without its expressions, which are most of them."""
    nodes = [tree]
    for node in nodes:  # which grow
        nodes += [child for child in ast.iter_child_nodes(node) if not isinstance(child, ast.expr)]
    return nodes


@functools.lru_cache(maxsize=1024)
def _definitions(text: str, is_script: bool) -> Code:
    """Return a digest for each name that a file defines."""
    return {name: digest_of(texts) for name, texts in _statements(text, is_script).items()}


@functools.lru_cache(maxsize=1024)
def _statements(text: str, is_script: bool) -> Mapping[str, list[str]]:
    """Return the statements that define each name, in one layout; 'other statements' are those that define none."""
    statements: dict[str, list[str]] = defaultdict(list, {"other statements": []})
    try:
        tree = without_docstrings(text)
        for statement in tree.body:
            if isinstance(statement, ast.Import | ast.ImportFrom):
                for alias in statement.names:
                    source = getattr(statement, "module", "")
                    statements[alias.asname or alias.name].append(f"{source} {alias.name}")
            elif not (isinstance(statement, ast.If) and "__main__" in ast.unparse(statement.test)):
                statements[_defined_by(statement)].append(_unparsed(statement, text))
    except (SyntaxError, ValueError, RecursionError):  # in the middle of an edit
        return {"other statements": [text]}
    if is_script:  # its other lines start trainings, and differ from run to run
        return {name: statements[name] for name in _read_by_classes(tree) if name in statements}
    return dict(statements)


def _unparsed(statement: ast.stmt, text: str) -> str:
    try:
        return ast.unparse(statement)
    except RecursionError:  # a sum of hundreds of terms
        return ast.get_source_segment(text, statement) or text


def _defined_by(statement: ast.stmt) -> str:
    if isinstance(statement, _DEFINITIONS):
        return statement.name
    target = statement.targets[0] if isinstance(statement, ast.Assign) else getattr(statement, "target", None)
    return target.id if isinstance(target, ast.Name) else "other statements"


def _read_by_classes(tree: ast.Module) -> list[str]:
    """Return the classes and decorated functions of a file, and the names that they read, also through others."""
    names = [_defined_by(each) for each in tree.body if isinstance(each, ast.ClassDef) or _is_decorated(each)]
    for name in names:  # which grow
        nodes = (node for each in tree.body if _defined_by(each) == name for node in ast.walk(each))
        read = {node.id for node in nodes if isinstance(node, ast.Name)}
        names += sorted(read.difference(names))
    return names


def _is_decorated(statement: ast.stmt) -> bool:
    return bool(getattr(statement, "decorator_list", None))
