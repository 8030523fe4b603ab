"""Find the source of classes and functions: the user's files, vsr's own, and the definitions that they use."""

import contextlib
import functools
import hashlib
import importlib.machinery
import inspect
import json
import re
import sys
import textwrap
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from types import FunctionType
from typing import Any

from vsr.utils.definitions import OTHER_STATEMENTS, imports_in, statements_of
from vsr.utils.loaded_text import text_of
from vsr.utils.provenance import short_digest

Files = dict[str, str]  # the text of each file, by its path from where it is imported: 'my_lab/nets.py'
Source = dict[str, str]  # the digest of each top-level definition, by 'MODULE.NAME': 'my_lab.nets.Gate'

NO_FILE = "# vsr found no file for this module. These are the methods of its classes.\n"

_PACKAGE = Path(__file__).parents[1]
_NOT_THE_USERS = frozenset({"vsr", "torch", *sys.stdlib_module_names}) - {"__main__"}
_FOLLOWED = ("vsr.archs.", "vsr.losses.")  # their helpers lie in other files, which count, too
_NOT_COMPUTING = ("vsr.interfaces", "vsr.archs.fast.")  # declarations, and paths that a guard compares with the code


def is_users(module: str) -> bool:
    """Return whether a Python module may be the user's."""
    return module.partition(".")[0] not in _NOT_THE_USERS


def files_of(entries: Sequence[Any], modules: Sequence[str] = ()) -> Files:
    """Return the files of these classes, functions and modules, and the user's files that they import."""
    waiting = [*modules, *(entry.__module__ for entry in entries)]
    files = _users_files(list(waiting)) | _files_of_vsr(waiting)
    return dict(sorted((files | _without_files(entries, files)).items()))


def _users_files(waiting: list[str]) -> Files:
    packages = {name.partition(".")[0] for name in waiting}  # these count even if they are installed
    files = {}
    seen = set()
    while waiting:
        name = waiting.pop()
        if not name or name in seen or not is_users(name):
            continue
        seen.add(name)
        path = file_of(name)
        if path and (name.partition(".")[0] in packages or not any(part.endswith("-packages") for part in path.parts)):
            module = f"{name}.__init__" if path.name == "__init__.py" else name
            text = files[_file_name(module)] = text_of(name, path)
            waiting += [name.rpartition(".")[0], *imports_in(text, module.rpartition(".")[0])]
    return files


def _files_of_vsr(waiting: list[str]) -> Files:
    """Return the files of those modules that are vsr's. Many users edit them in their clone."""
    files: Files = {}
    while waiting:
        name = waiting.pop()
        is_new = name.startswith("vsr.") and not name.startswith(_NOT_COMPUTING) and _file_name(name) not in files
        if is_new and (path := file_of(name)):
            text = files[_file_name(name)] = text_of(name, path)
            if name.startswith(_FOLLOWED):
                waiting += [each for each in imports_in(text, name.rpartition(".")[0]) if each.startswith(_FOLLOWED)]
    return files


def source_of(entries: Sequence[Any], files: Files, words: Iterable[str] = ()) -> Source:
    """Return the definitions in ``files`` that these classes, functions and words lead to.

    It follows names alone, so it finds too many definitions rather than too few.
    """
    names = {name for entry in entries for name in (_top_name(entry), _name_of(entry))}
    of_vsr = {file: text for file, text in files.items() if file.startswith("vsr/")}
    of_user = {file: text for file, text in files.items() if file not in of_vsr}
    return _reached(of_user, {*names, *words, OTHER_STATEMENTS}) | _reached(of_vsr, names)


def _reached(files: Files, names: Collection[str]) -> Source:
    found: Source = {}
    seen: set[str] = set()
    waiting = set(names)
    while waiting:
        seen |= waiting
        words = set()
        for file, text in files.items():
            statements = _statements(file, text)
            for name in waiting.intersection(statements):
                found[f"{module_of(file)}.{name}"] = short_digest(json.dumps(statements[name]).encode())
                words.update(re.findall(r"\w+", " ".join(statements[name])))
        waiting = words - seen
    return dict(sorted(found.items()))


def _statements(file: str, text: str) -> Any:
    return statements_of(text, is_script=file == "__main__.py")


@functools.cache
def vsr_digest() -> str:
    """Return a digest of all of vsr's own code. Its version number does not tell two commits apart."""
    digest = hashlib.sha256()
    for path in sorted(_PACKAGE.rglob("*.py")):
        with contextlib.suppress(OSError):
            digest.update(path.read_bytes().replace(b"\r\n", b"\n"))
    return short_digest(digest.digest())


def module_of(file: str) -> str:
    """Return the name of the module in one of ``Files``."""
    return file.removesuffix(".py").replace("/", ".")


def _file_name(module: str) -> str:
    return f"{module.replace('.', '/')}.py"


def file_of(name: str) -> Path | None:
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


# ---------------------------------------------------------------- notebooks


def _without_files(entries: Sequence[Any], files: Files) -> Files:
    """Return a text for the user's entries that no file defines at its top level, such as those of a notebook."""
    by_file: dict[str, list[Any]] = {}
    for entry in entries:
        module = entry.__module__
        if not is_users(module):
            continue
        file = next((each for each in map(_file_name, (module, f"{module}.__init__")) if each in files), None)
        if file is None:
            by_file.setdefault(_file_name(module), []).append(entry)
        elif _top_name(entry) not in _statements(file, files[file]):
            by_file.setdefault(_file_name(f"{module}.locals"), []).append(entry)
    return {file: NO_FILE + "".join(map(_methods_of, _with_helpers(own))) for file, own in by_file.items()}


def _top_name(entry: Any) -> str:
    """Return the name of an entry, or that of the function in which it was defined."""
    return str(getattr(entry, "__qualname__", type(entry).__qualname__)).partition(".")[0]


def _name_of(entry: Any) -> str:
    return re.sub(r"\W", "_", getattr(entry, "__name__", type(entry).__name__))  # of '<lambda>'


def _functions_of(entry: Any) -> list[FunctionType]:
    members = vars(entry).values() if inspect.isclass(entry) else [entry]
    return [member for member in members if isinstance(member, FunctionType)]


def _with_helpers(entries: list[Any]) -> list[Any]:
    """Add the classes and functions of the same notebook that these name, also through others."""
    found = list(dict.fromkeys(entries))
    for entry in found:  # which grow
        named = list(getattr(entry, "__bases__", ()))
        for function in _functions_of(entry):
            named += map(function.__globals__.get, re.findall(r"\w+", text_of_function(function)))
        for helper in named:
            if (
                isinstance(helper, type | FunctionType)
                and helper.__module__ == entry.__module__
                and helper not in found
            ):
                found.append(helper)
    return found


def _methods_of(entry: Any) -> str:
    """Return the text of a class or function without a file: a notebook keeps the source of functions alone."""
    methods = "".join(map(text_of_function, _functions_of(entry)))
    return f"class {_name_of(entry)}:\n{textwrap.indent(methods, '    ')}    pass\n"


def text_of_function(function: FunctionType) -> str:
    """Return the source of a function; a digest and its names if Python has kept none, as for code from a pipe."""
    try:
        return textwrap.dedent(inspect.getsource(function))
    except (OSError, SyntaxError):
        digest = short_digest(json.dumps(_compiled(function.__code__)).encode())
        return f"bytecode = {digest!r}, {function.__code__.co_names}\n"


def _compiled(value: Any) -> Any:
    """Return code, or one of its constants, as plain data without the numbers of its lines."""
    if inspect.iscode(value):
        return [value.co_code.hex(), value.co_names, list(map(_compiled, value.co_consts))]
    return sorted(map(repr, value)) if isinstance(value, frozenset) else repr(value)
