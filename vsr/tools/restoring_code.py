"""Select the files that inference needs from a run's stored code. The code is only read, never imported.

A file is taken whole, with all that it imports. But an ``__init__.py`` usually imports its whole package, including
losses and data sets. So the imports that inference does not use are removed from it. The same applies to a module that
only imports other modules.
"""

import ast
import importlib.util
import re
import sys
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from vsr.config.dump import is_within
from vsr.runs.source import read_copy
from vsr.utils import names
from vsr.utils.snapshot import is_users_file
from vsr.utils.source_files import (
    NO_FILE,
    NOT_LOADED,
    OTHER_STATEMENTS,
    Files,
    file_of,
    imports_in,
    module_of,
    name_of_file,
    source_of,
    statements_of,
)
from vsr.weights.trained_with import Restorer

_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
_OF_EVERY_USER = frozenset({"vsr", "torch", *sys.stdlib_module_names})


@dataclass(frozen=True, kw_only=True)
class Code:
    """The code for a published folder.

    Attributes:
        modules: The modules to import so that the classes are registered.
        shortened: The files from which unused imports were removed.
        packages: The other packages that the files import.
    """

    files: Files
    modules: Sequence[str]
    shortened: Collection[str]
    packages: Collection[str]


def restoring_code(root: Path, step: int | None, restorer: Restorer) -> Code:
    """Return the inference code that the run in ``root`` had at a step; None: at its last step.

    Raises:
        ValueError: The run has stored no importable file for one of the classes.
    """
    if restorer.is_of_fork:
        raise ValueError(
            "--code: expected modules in imports, got a fork of BasicSR, which runs only as a whole. Share the fork, "
            "and publish without --code."
        )
    stored = {file: text for file, text in read_copy(_copy_at(root, step)).items() if _is_of_project(module_of(file))}
    _check_classes(root, stored, restorer)
    gatherers = set(restorer.imports) - set(restorer.own.values())
    registering = [each for name, module in restorer.own.items() for each in _registering(name, module, stored)]
    starts = (*restorer.imports, *restorer.own.values(), *registering)
    needed = {file for module in starts for file in _files_for(module, stored)}
    while True:
        files = {file: stored[file] for file in sorted(needed)}
        gathering = [file for file in files if file.endswith("/__init__.py") or module_of(file) in gatherers]
        words = _used_words(files, gathering, restorer.own)
        files |= {file: _without_unused_imports(file, stored, needed, words) for file in gathering}
        imported = {module for file, text in files.items() for module in _imported(file, text, words)}
        found = {file for module in imported for file in _files_for(module, stored)}
        if found <= needed:
            break
        needed |= found

    tops = {module.partition(".")[0] for module in (*imported, *restorer.imports)}
    packages = tops - _OF_EVERY_USER - {module_of(file).partition(".")[0] for file in files}
    return Code(
        files=files,
        modules=list(dict.fromkeys([*restorer.imports, *(each for each in registering if each not in imported)])),
        shortened=[file for file in files if files[file] != stored[file]],
        packages=packages,
    )


def _copy_at(root: Path, step: int | None) -> Path:
    """Return the folder with the code of a step. A run that was resumed with edited code has several such folders."""
    labels = {
        folder.name.removeprefix(names.EARLIER_SOURCE): folder for folder in root.glob(f"{names.EARLIER_SOURCE}*")
    }
    until = {int(label): folder for label, folder in labels.items() if label.isdecimal()}
    later = [last for last in until if step is not None and step <= last]
    return until[min(later)] if later else root / names.SOURCE


def _is_of_project(module: str) -> bool:
    """Return whether a module belongs to the user's project, and not to vsr or another installed package."""
    top = module.partition(".")[0]
    path = file_of(top)
    return top != "vsr" and (path is None or is_users_file(top, path))


def _check_classes(root: Path, stored: Files, restorer: Restorer) -> None:
    for name, module in restorer.own.items():
        if not _is_of_project(module) and module != "__main__":
            continue
        text = stored.get(_file_for(module, stored) or "")
        is_registered = bool(restorer.imports) or "register" in (text or "")  # a program may have passed the class
        if module == "__main__" or (text and (NO_FILE in text or not is_registered)):
            raise ValueError(
                f"--code: expected a module that registers {name}, but a script or a notebook has done that. Move the "
                "class into a module, name that in imports, and train again. Or publish without --code."
            )
        if text is None or NOT_LOADED in text:
            raise ValueError(
                f"--code: expected the code of {name} in {root / names.SOURCE}, but the run has stored no copy of "
                f"{module} as it has run. Publish without --code, and add your files by hand."
            )


def _registering(name: str, module: str, stored: Files) -> list[str]:
    """Return the modules that may register a class. That is usually its own module, unless it comes from a library."""
    if "register" in stored.get(_file_for(module, stored) or "", ""):
        return [module]
    files = [file for file, text in stored.items() if "register" in text and name in _words_in(text)]
    return list(map(name_of_file, files))


def _file_for(module: str, stored: Files) -> str | None:
    stem = module.replace(".", "/")
    return next((file for file in (f"{stem}/__init__.py", f"{stem}.py") if file in stored), None)


def _files_for(module: str, stored: Files) -> list[str]:
    """Return the files that an import runs: those of the packages above a module, and its own."""
    parts = module.split(".")
    files = (_file_for(".".join(parts[:count]), stored) for count in range(1, len(parts) + 1))
    return [file for file in files if file]


def _words_in(text: str) -> set[str]:
    return set(re.findall(r"\w+", text))


def _used_words(files: Files, gathering: Collection[str], classes: Collection[str]) -> set[str]:
    """Return the names used by the definitions that these classes depend on, and by other top-level statements."""
    reached = source_of([], files, classes)
    words = set(classes)
    for file, text in files.items():
        for name, statements in statements_of(text, is_script=False).items():
            if f"{module_of(file)}.{name}" in reached:
                words |= _words_in(" ".join(statements))
        if file not in gathering:  # its imports must keep working, even the unused ones
            words |= _words_in(" ".join(ast.unparse(node) for node in ast.parse(text).body if _is_import(node)))
    return words


def _is_import(node: ast.AST) -> bool:
    return isinstance(node, ast.Import | ast.ImportFrom)


def _imported(file: str, text: str, words: Collection[str]) -> Iterator[str]:
    """Yield the modules that a file imports. Skip imports in unused definitions and under ``__main__`` guards."""
    for statement in ast.parse(text).body:
        is_unused = isinstance(statement, _DEFINITIONS) and statement.name not in words
        is_script = isinstance(statement, ast.If) and "__main__" in ast.unparse(statement.test)
        if not is_unused and not is_script:
            yield from imports_in(ast.unparse(statement), module_of(file).rpartition(".")[0])


def _without_unused_imports(file: str, stored: Files, needed: Collection[str], words: set[str]) -> str:
    """Return a file's text without the imports of stored files that inference does not use."""
    text = stored[file]
    package = module_of(file).rpartition(".")[0]
    body = ast.parse(text).body
    others = [ast.unparse(statement) for statement in body if not _is_import(statement)]
    is_starred = any(f"{package}.*" in imports_in(stored[each], module_of(each).rpartition(".")[0]) for each in needed)
    used = words | _words_in(" ".join(each for each in others if is_starred or not each.startswith("__all__")))
    needed_modules = [module_of(each) for each in needed if each != file]

    def is_used(statement: ast.Import | ast.ImportFrom, alias: ast.alias) -> bool:
        module = alias.name
        if isinstance(statement, ast.ImportFrom):
            base = importlib.util.resolve_name("." * statement.level + (statement.module or ""), package)
            module = f"{base}.{alias.name}" if _file_for(f"{base}.{alias.name}", stored) else base
        source = _file_for(module, stored)
        if source is None or any(is_within(each, [module]) for each in needed_modules):
            return True
        defined = statements_of(stored[source], is_script=False)
        bound = set(defined) if alias.name == "*" else {alias.asname or alias.name}
        if "*" in bound or not used.isdisjoint({*bound, module.rpartition(".")[2]}):
            return True
        registers = any("register" in stored[each] for each in stored if is_within(module_of(each), [module]))
        return OTHER_STATEMENTS in defined and not registers  # it may patch the network

    lines = text.split("\n")
    for statement in reversed(body):
        if not isinstance(statement, ast.Import | ast.ImportFrom):
            continue
        first, last = statement.lineno - 1, statement.end_lineno
        kept = [alias for alias in statement.names if is_used(statement, alias)]
        if kept != statement.names and ";" not in "".join(lines[first:last]):
            statement.names = kept
            lines[first:last] = [ast.unparse(statement)] if kept else []
    return "\n".join(lines)
