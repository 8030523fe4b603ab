"""Find the source of classes and functions: the user's files, vsr's own, and the definitions that they use."""

import ast
import contextlib
import dis
import functools
import hashlib
import importlib.machinery
import importlib.util
import inspect
import json
import os
import re
import sys
import textwrap
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

from vsr.utils import snapshot
from vsr.utils.provenance import short_digest
from vsr.utils.run_snapshot import RunSnapshot, of_entries

Files = dict[str, str]  # the text of each file, by its path relative to the import root: 'my_lab/nets.py'
Source = dict[str, str]  # the digest of each top-level definition, by 'MODULE.NAME': 'my_lab.nets.Gate'

NO_FILE = "# vsr found no file for this module. These are the methods of its classes.\n"
NOT_LOADED = "# This file was edited after its import. The code that has run has the digest:\n"

_PACKAGE = Path(__file__).parents[1]
_NOT_THE_USERS = frozenset({"vsr", "torch", *sys.stdlib_module_names}) - {"__main__"}
_FOLLOWED = ("vsr.archs.", "vsr.losses.")  # these packages keep helpers in other files, so their imports are followed
# declarations, and fast paths that a guard checks against the plain code
_NOT_COMPUTING = ("vsr.interfaces", "vsr.archs.fast.")
MOST_LEVELS = 4  # folder depth to which a package with computed imports is added to the snapshot
OTHER_STATEMENTS = "other statements"  # the key for top-level statements that define no name

_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)


def is_users(module: str) -> bool:
    """Return whether a Python module may be the user's."""
    return module.partition(".")[0] not in _NOT_THE_USERS


def files_of(entries: Sequence[Any], modules: Sequence[str] = ()) -> Files:
    """Return the files of these classes, functions and modules, and the user's files that they import."""
    waiting = [*modules, *(entry.__module__ for entry in entries)]
    with of_entries(entries):
        files = _users_files(list(waiting)) | _files_of_vsr(waiting)
        return dict(sorted((files | _without_files(entries, files)).items()))


def hold_imports(modules: Sequence[str]) -> None:
    """Add to the active snapshot all files that these modules may import later, such as inside a function."""
    if snapshot.current() is None:
        return
    files = _users_files(list(modules))
    computing = {name_of_file(file) for file, text in files.items() if snapshot.COMPUTED_IMPORT.search(text)}
    paths = {name: path for name in computing if (path := file_of(name)) and snapshot.is_users_file(name, path)}
    for place in {Path(snapshot.top_of(name, path)) for name, path in paths.items()}:
        if place.suffix == ".py":  # it may import any module beside it
            _users_files([each.stem for each in place.parent.glob("*.py") if each.stem.isidentifier()])
        else:
            for depth in range(MOST_LEVELS):
                snapshot.glob(place, "*/" * depth + "*.py")


def loaded_with(files: Files) -> Files:
    """Return the other loaded modules in the packages of these files, or beside a file with computed imports.

    No option refers to them, but a package that imports all files in its folder may need them.
    """
    own = {name_of_file(file): text for file, text in files.items() if is_users(name_of_file(file))}
    packages = {name.partition(".")[0] for name in own}
    computing = [file_of(name) for name, text in own.items() if snapshot.COMPUTED_IMPORT.search(text)]
    folders = {path.parent for path in computing if path}
    found = {}
    for name, module in list(sys.modules.items()):
        file = getattr(module, "__dict__", {}).get("__file__")
        is_near = name.partition(".")[0] in packages or (folders and Path(str(file)).parent in folders)
        is_own_name = is_near and getattr(vars(module).get("__spec__"), "name", None) == name
        if is_own_name and name not in own and (path := file_of(name)) and snapshot.is_users_file(name, path):
            found[_file_name(f"{name}.__init__" if path.name == "__init__.py" else name)] = text_of(name, path)
    return found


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
    """Return the source files of the vsr modules in ``waiting``. Many users edit these in their clone."""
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
    """Return the hashes of the definitions in ``files`` that these classes, functions and words use, even indirectly.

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
    """Return a hash of all of vsr's own code. Unlike the version number, it differs between commits."""
    digest = hashlib.sha256()
    for path in sorted(_PACKAGE.rglob("*.py")):
        with contextlib.suppress(OSError):
            digest.update(path.read_bytes().replace(b"\r\n", b"\n"))
    return short_digest(digest.digest())


def module_of(file: str) -> str:
    """Convert a key of ``Files`` to a dotted name: 'my_lab.nets' for 'my_lab/nets.py'."""
    return file.removesuffix(".py").replace("/", ".")


def name_of_file(file: str) -> str:
    """Return the name by which one of ``Files`` is imported: 'my_lab' for 'my_lab/__init__.py'."""
    return module_of(file).removesuffix(".__init__")


def _file_name(module: str) -> str:
    return f"{module.replace('.', '/')}.py"


def file_of(name: str) -> Path | None:
    """Return the source file of a module without importing it: a function may import it when it is called."""
    file = getattr(sys.modules.get(name), "__dict__", {}).get("__file__")
    if name not in sys.modules:
        spec = snapshot.locate(name)
        file = spec and spec.origin
    if not isinstance(file, str) or not file.endswith(".py"):
        return None
    return Path(file) if os.path.isfile(file) or snapshot.has(file) else None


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
    """Return the name of an entry, or for a nested entry the name of the top-level definition around it."""
    return str(getattr(entry, "__qualname__", type(entry).__qualname__)).partition(".")[0]


def _name_of(entry: Any) -> str:
    return re.sub(r"\W", "_", getattr(entry, "__name__", type(entry).__name__))  # '<lambda>' is not an identifier


def _functions_of(entry: Any) -> list[FunctionType]:
    members = vars(entry).values() if inspect.isclass(entry) else [entry]
    return [member for member in members if isinstance(member, FunctionType)]


def _with_helpers(entries: list[Any]) -> list[Any]:
    """Return the entries plus the classes and functions of the same notebook that they use, even indirectly."""
    found = list(dict.fromkeys(entries))
    for entry in found:  # the list grows during the loop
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
    """Rebuild the source of a class or function that has no file. A notebook keeps only the source of functions."""
    methods = "".join(map(text_of_function, _functions_of(entry)))
    return f"class {_name_of(entry)}:\n{textwrap.indent(methods, '    ')}    pass\n"


def text_of_function(function: FunctionType) -> str:
    """Return a function's source. If Python has none, as for piped code, return its bytecode's hash and its names."""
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


# --- the text as Python has loaded it: its file may have been edited since -------------------------


@dataclass(frozen=True)
class _Loaded:
    """The source text of a module, with the state of the module at the time when the text was read.

    Args:
        spec: The ``__spec__`` of the module, which a reload replaces.
        codes: The code of its functions, which IPython's %autoreload replaces without a reload.
    """

    spec: object
    codes: Sequence[CodeType]
    text: str


_loaded: dict[str, _Loaded] = {}  # by the name of the module


def text_of(name: str, path: Path) -> str:
    """Return a module's source as Python loaded it. Edits to the file are ignored until Python loads the new code."""
    text = _loaded_text(name, path) if name in sys.modules else _read(path)
    if (active := snapshot.current()) and text is not None and NOT_LOADED not in text:
        active.add_module(name, path, text)
    return text or ""


def _loaded_text(name: str, path: Path) -> str:
    members = getattr(sys.modules[name], "__dict__", {})
    spec = members.get("__spec__")
    loader = getattr(spec, "loader", None)
    imported = loader.text if isinstance(loader, snapshot.Loader) else None
    if imported is not None and isinstance(getattr(loader, "snapshot", None), RunSnapshot):
        return imported
    codes = [] if name == "__main__" else _codes_in(members, name)  # a script defines its functions while it runs
    known = _loaded.get(name)
    if known and known.spec is spec and known.codes == codes and NOT_LOADED not in known.text:
        return known.text

    is_plain = type(loader) in (importlib.machinery.SourceFileLoader, snapshot.Loader)  # others may rewrite code
    own_codes = [code for code in codes if code.co_filename == str(path)]
    is_first = not (known and known.spec is spec)
    text = _read(path) or ""
    if imported is not None and is_first and (text == imported or not is_plain or _defines(imported, own_codes)):
        text = imported
    elif is_plain and not _defines(text, own_codes):  # append a statement, so that the two versions differ
        digest = short_digest(json.dumps(list(map(_compiled, own_codes))).encode())
        text += f"\n{NOT_LOADED}{digest!r}\n"
    _loaded[name] = _Loaded(spec, codes, text)
    return text


def _read(path: Path) -> str | None:
    with contextlib.suppress(OSError, SyntaxError, ValueError):
        return snapshot.read(path)
    return None


def _codes_in(namespace: dict[str, Any], module: str) -> list[CodeType]:
    """Return the code objects of a module's functions and methods, including those wrapped by decorators."""
    members = list(namespace.values())
    codes = []
    seen = set()
    for member in members:  # the list grows during the loop
        if id(member) in seen:
            continue
        seen.add(id(member))
        kind = type(member)  # isinstance could trigger the loading of a lazy object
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
    for code in codes:  # the list grows during the loop
        codes += filter(inspect.iscode, code.co_consts)
    names = {code.co_qualname for code in codes}
    # After a reload, the module still has the functions that were deleted or renamed in the text. Ignore them.
    differing = [code for code in loaded if code.co_qualname in names and code not in codes]
    return not differing or set(map(_outline, differing)) <= set(map(_outline, codes))


def _outline(code: CodeType) -> tuple[object, ...]:
    """Return the names, constants and operators of a function. Its bytecode differs if %autoreload has compiled it."""
    parts: Counter[object] = Counter()
    for instruction in dis.get_instructions(code):
        value = instruction.argval
        if instruction.opname in ("BINARY_OP", "COMPARE_OP"):
            parts[instruction.argrepr] += 1
        elif instruction.opname.endswith(("_CONST", "_SMALL_INT")) and value is not None:
            parts[_outline(value) if inspect.iscode(value) else json.dumps(_compiled(value))] += 1
    return code.co_qualname, frozenset(code.co_names), frozenset(parts.items())


# --- what a text defines and imports: comments and layout do not count -----------------------------


@functools.lru_cache(maxsize=1024)
def statements_of(text: str, is_script: bool) -> Mapping[str, list[str]]:
    """Return the top-level statements that define each name, with normalised formatting."""
    statements: dict[str, list[str]] = defaultdict(list)
    try:
        tree = _without_docstrings(text)
        for statement in tree.body:
            if isinstance(statement, ast.Import | ast.ImportFrom):
                for alias in statement.names:
                    source = getattr(statement, "module", "")
                    statements[alias.asname or alias.name].append(f"{source} {alias.name}")
            elif not (isinstance(statement, ast.If) and "__main__" in ast.unparse(statement.test)):
                statements[_defined_by(statement)].append(_unparsed(statement, text))
    except (SyntaxError, ValueError, RecursionError):  # in the middle of an edit
        return {OTHER_STATEMENTS: [text]}
    if is_script:  # its other lines start trainings, and differ from run to run
        return {name: statements[name] for name in _read_by_classes(tree) if name in statements}
    return dict(statements)


def _without_docstrings(text: str) -> ast.Module:
    """Return the syntax tree of a file, which has neither comments nor docstrings.

    Raises:
        SyntaxError, ValueError, RecursionError: Python cannot parse the text.
    """
    tree = ast.parse(text)
    for node in _blocks_in(tree):
        if isinstance(node, (ast.Module, *_DEFINITIONS)) and ast.get_docstring(node) is not None:
            del node.body[0]
    return tree


def _unparsed(statement: ast.stmt, text: str) -> str:
    try:
        return ast.unparse(statement)
    except RecursionError:  # a sum of hundreds of terms
        return ast.get_source_segment(text, statement) or text


def _defined_by(statement: ast.stmt) -> str:
    if isinstance(statement, _DEFINITIONS):
        return statement.name
    target = statement.targets[0] if isinstance(statement, ast.Assign) else getattr(statement, "target", None)
    return target.id if isinstance(target, ast.Name) else OTHER_STATEMENTS


def _read_by_classes(tree: ast.Module) -> list[str]:
    """Return the names of a file's classes and decorated functions, and all names that they use, even indirectly."""
    definitions = [each for each in tree.body if isinstance(each, _DEFINITIONS)]
    names = [each.name for each in definitions if isinstance(each, ast.ClassDef) or each.decorator_list]
    for name in names:  # the list grows during the loop
        nodes = (node for each in tree.body if _defined_by(each) == name for node in ast.walk(each))
        read = {node.id for node in nodes if isinstance(node, ast.Name)}
        names += sorted(read.difference(names))
    return names


@functools.lru_cache(maxsize=1024)
def imports_in(text: str, package: str) -> tuple[str, ...]:
    """Return the candidate module names that a file imports, also inside functions. Some may be attributes."""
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


def _blocks_in(tree: ast.AST) -> list[ast.AST]:
    """Return the nodes of a tree without its expressions, which are most of them."""
    nodes = [tree]
    for node in nodes:  # the list grows during the loop
        nodes += [child for child in ast.iter_child_nodes(node) if not isinstance(child, ast.expr)]
    return nodes
