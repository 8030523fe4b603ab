"""``Snapshot``: keep the user's Python and option files as they were first read, so that later edits have no effect.

While a snapshot is active, Python imports the user's modules from it. Other processes get it by ``Snapshot.save``.
"""

import ast
import contextlib
import functools
import hashlib
import importlib
import importlib.util
import io
import json
import linecache
import os
import re
import sys
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any, Self

from vsr import registry
from vsr.utils import names
from vsr.utils.files import format_of, read_text, replacing
from vsr.utils.logins import without_logins

FORMAT = 1
COMPUTED_IMPORT = re.compile(r"""\b(import_module|__import__)\((?!\s*['"][\w.]+['"]\s*[,)])""")

Classes = list[list[str]]  # the registry ('NETWORKS'), the name and the module of each registered class or function

_VSR = Path(__file__).parents[1]
_STANDARD_LIBRARY = Path(os.__file__).parent
_INIT = "__init__.py"

_active: list["Snapshot"] = []  # a stack; the last snapshot is the current one


def current() -> "Snapshot | None":
    """Return the active snapshot; None in a thread that was started before it, which keeps reading the disk."""
    thread = threading.current_thread() if _active else None
    return next((each for each in reversed(_active) if thread not in each.other_threads), None)


def is_users_file(module: str, path: str | Path) -> bool:
    """Return whether a module is of the user's project, or of a package that is installed as editable."""
    if module.partition(".")[0] in ("vsr", "torch", "__main__", "__mp_main__"):
        return False
    is_installed = any(part.endswith("-packages") for part in Path(path).parts)
    return not is_installed and not Path(path).is_relative_to(_STANDARD_LIBRARY)


def read_python(path: Path) -> str:
    """Return the text of a Python file as it is on the disk."""
    return importlib.util.decode_source(path.read_bytes())


def read(path: Path, from_disk: Callable[[Path], str] = read_python) -> str:
    """Return the text of a file from the active snapshot. A file that it lacks is read, and added to it."""
    snapshot = current()
    if snapshot is None or _is_written_by_vsr(path):
        return from_disk(path)
    return snapshot.text(_key(path), from_disk)


def _is_written_by_vsr(path: Path) -> bool:
    """Return whether a file is the options.yml of a run or a test, which a running command may rewrite."""
    beside = (names.RECORD, names.LOG, names.STATES, names.MEASURED)
    return path.name == names.OPTIONS and any(os.path.exists(path.with_name(name)) for name in beside)


def has(path: str | Path) -> bool:
    """Return whether the active snapshot has this file, or files in this folder."""
    snapshot = current()
    return snapshot is not None and snapshot.has(_key(path))


def exists(path: str | Path) -> bool:
    """Return whether an option file existed when the active snapshot first looked for it."""
    snapshot = current()
    if snapshot is None:
        return os.path.exists(path)
    key = _key(path)
    # a later stage may still write it
    if not has(path) and not os.path.exists(path) and Path(path).name != names.OPTIONS:
        snapshot.missing.add(key)
    return has(path) or (key not in snapshot.missing and os.path.exists(path))


def is_file(path: str | Path) -> bool:
    """Like ``exists``, but not for a folder."""
    return exists(path) and not os.path.isdir(path)


def glob(folder: Path, pattern: str) -> list[Path]:
    """Return the Python files that match a pattern, and add them to the active snapshot."""
    snapshot = current()
    if snapshot is None:
        return sorted(filter(Path.is_file, folder.glob(pattern)))
    folder = folder.absolute()
    is_complete = any(path.startswith(f"{folder}{os.sep}") for path in snapshot.stored)
    found = set() if is_complete else set(filter(Path.is_file, folder.glob(pattern)))
    for path in found:
        with contextlib.suppress(OSError, SyntaxError, ValueError):
            read(path)
    depth = len(Path(pattern).parts)
    held = [path for path in map(Path, [*snapshot.texts, *snapshot.left_out]) if path.parts[:-depth] == folder.parts]
    return sorted({*found, *(path for path in held if path.match(pattern))})


def listing_packages(scandir: Callable[..., Iterator[str]]) -> Callable[..., Iterator[str]]:
    """Wrap BasicSR's ``scandir``, which finds its modules, so that it lists a stored package as it was when stored."""

    @functools.wraps(scandir)
    def listed(dir_path: str | Path, *args: Any, **kwargs: Any) -> Iterator[str]:
        snapshot = current()
        if snapshot and snapshot.is_stored and not args and not kwargs and has(Path(dir_path, _INIT)):
            return (path.name for path in glob(Path(dir_path), "*.py"))
        return scandir(dir_path, *args, **kwargs)

    return listed


def find(module: str, places: Sequence[str] | None) -> ModuleSpec | None:
    """Return the spec of a module. ``places`` are the folders of its package; None searches Python's path."""
    snapshot = current()
    if snapshot is not None and (spec := snapshot.held(module, places)):
        return spec
    if places is None:
        return _from_other_finders(module, None)
    return PathFinder.find_spec(module, places)


def locate(module: str, top: ModuleSpec | None = None) -> ModuleSpec | None:
    """Find a module without importing its parent packages. ``top`` is the spec of its top-level package, if known."""
    name, *parts = module.split(".")
    snapshot = current()
    spec = top or (find(name, None) if name else None)
    for part in parts:
        if spec is None:
            return None
        name = f"{name}.{part}"
        places = list(spec.submodule_search_locations or ())
        # With the whole name, PathFinder would look for the parent of a namespace package in sys.modules.
        spec = (snapshot and snapshot.held(name, places)) or PathFinder.find_spec(part, places)
    return spec


def _from_other_finders(module: str, places: Sequence[str] | None, target: Any = None) -> ModuleSpec | None:
    finders = [each for each in sys.meta_path if hasattr(each, "find_spec") and not isinstance(each, Snapshot)]
    return next(filter(None, (finder.find_spec(module, places, target) for finder in finders)), None)


def _key(path: str | Path) -> str:
    return str(Path(path).absolute())


def without_passwords(text: str) -> str:
    """Remove logins from the addresses in a file. Other code, such as ``mask&key==1``, may look like a query."""
    text = re.sub(r"""://[^\s'"]+""", lambda address: without_logins(address[0]), text)
    return re.sub(r"""(\bserver['"]?\s*:\s*['"]?)[^\s'"/]+@""", r"\1", text)


def own_classes() -> Classes:
    """Return the registered classes and functions that are not built into vsr."""
    tables = {key: table for key, table in vars(registry).items() if isinstance(table, registry.Registry)}
    own = [(key, name) for key, table in tables.items() for name in table if name not in table.table]
    return [[key, name, tables[key].get(name).__module__] for key, name in own]


class FolderFinder(MetaPathFinder):
    """Base class for custom import finders that load ``packages`` from a ``folder``, such as a fork of BasicSR."""

    folder: Path
    packages: set[str]


class Loader(SourceFileLoader):
    """Loads a module from the active snapshot, or from its file. It ignores cached bytecode, which may be stale."""

    def __init__(self, module: str, path: str) -> None:
        super().__init__(module, path)
        self.snapshot = current()
        self.text: str | None = None

    def get_source(self, fullname: str) -> str:
        if self.text is None:
            path = Path(self.path)
            self.text = self.snapshot.text(_key(path), read_python) if self.snapshot else read_python(path)
        return self.text

    @property
    def file_name(self) -> str:
        """The file name for tracebacks: the stored copy of the module if there is one, else the original path."""
        return self.snapshot.copies.get(_key(self.path), self.path) if self.snapshot else self.path

    def get_code(self, fullname: str) -> CodeType:
        return compile(self.get_source(fullname), self.file_name, "exec", dont_inherit=True)

    def exec_module(self, module: ModuleType) -> None:
        with self.snapshot.loading(self, module) if self.snapshot else contextlib.nullcontext():
            super().exec_module(module)


@dataclass(eq=False, kw_only=True)
class Snapshot(MetaPathFinder):
    """Reads each of the user's files once. Activate it by ``with``.

    Args:
        texts: The text of each file, by its absolute path.
        tops: The file of each top-level module, and the folder of each top-level package.
        missing: Option files that did not exist, and so must not replace a recipe later.
        is_stored: The snapshot was made by another process.
        trusted: The modules that the user imported in that process.
        classes: The classes and functions registered in that process.
        left_out: Files that were read but could not be stored. They are read from the disk.
        copies: For a path of ``texts``, the file in a run folder that has this text.
        outer: The snapshot that supplies the files that this one lacks.
    """

    texts: dict[str, str] = field(default_factory=dict, repr=False)
    tops: dict[str, str] = field(default_factory=dict)
    missing: set[str] = field(default_factory=set)
    is_stored: bool = False
    trusted: Collection[str] = ()
    classes: Classes = field(default_factory=list)
    left_out: Collection[str] = ()
    copies: Mapping[str, str] = field(default_factory=dict)
    outer: "Snapshot | None" = None

    def __post_init__(self) -> None:
        self._searching: list[str | None] = []  # the modules being loaded; None for those without computed imports
        self._earlier_lines: dict[str, Any] = {}
        self.other_threads: set[threading.Thread] = set()
        self.stored = [path for path in self.texts if path.endswith(".py")]  # the modules that it had from the start

    def __enter__(self) -> Self:
        before = [number for number, finder in enumerate(sys.meta_path, start=1) if isinstance(finder, FolderFinder)]
        sys.meta_path.insert(max(before, default=0), self)
        self.other_threads = set(threading.enumerate()) - {threading.current_thread()}
        _active.append(self)
        for path in self.texts:
            self._show(path)
        return self

    @property
    def is_active(self) -> bool:
        return self in _active

    def __exit__(self, *_: object) -> None:
        _active.remove(self)
        sys.meta_path.remove(self)
        for file, entry in self._earlier_lines.items():
            linecache.cache.pop(file, None)
            if entry is not None:
                linecache.cache[file] = entry
        self._earlier_lines = {}

    def _show(self, path: str) -> None:
        """Put the snapshot's text into ``linecache`` for tracebacks, debuggers and ``inspect``. mtime None pins it."""
        if path.endswith(".py"):
            text = self.texts[path]
            lines = io.StringIO(text.removesuffix("\n") + "\n").readlines()
            for file in {path, self.copies.get(path, path)}:
                self._earlier_lines.setdefault(file, linecache.cache.get(file))
                linecache.cache[file] = (len(text), None, lines, file)

    # ---------------------------------------------------------------- files

    def text(self, path: str, from_disk: Callable[[Path], str]) -> str:
        """Return the text of a file. The first call reads it, and later calls return the same text."""
        if path not in self.texts:
            self._keep(path, self.outer.text(path, from_disk) if self.outer else from_disk(Path(path)))
        return self.texts[path]

    def _keep(self, path: str, text: str) -> None:
        self.texts[path] = text
        if self.is_active:
            self._show(path)

    def has(self, path: str) -> bool:
        """Return whether the snapshot has this file, or files in this folder."""
        folder = path + os.sep
        is_here = path in self.texts or any(each.startswith(folder) for each in list(self.texts))
        return is_here or (self.outer is not None and self.outer.has(path))

    def trusts(self, module: str) -> bool:
        """Return whether the user imported or requested this module in the process that made the snapshot."""
        return module in self.trusted or (self.outer is not None and self.outer.trusts(module))

    def add_module(self, module: str, path: Path, text: str) -> None:
        """Add a module with this text to the snapshot, unless it belongs to an installed package."""
        if is_users_file(module, path):
            if self.texts.get(_key(path)) != text:
                self._keep(_key(path), text)
            self.tops[module.partition(".")[0]] = top_of(module, path)

    # ---------------------------------------------------------------- imports

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: Any = None) -> ModuleSpec | None:
        if self is not current() or name.partition(".")[0] in ("vsr", "torch"):
            return None
        if spec := self.held(name, path):
            return spec
        spec = _from_other_finders(name, path, target)
        if spec and type(spec.loader) is SourceFileLoader and is_users_file(name, spec.loader.path):
            spec.loader = Loader(name, spec.loader.path)
        return spec

    def held(self, module: str, places: Sequence[str] | None) -> ModuleSpec | None:
        """Return the spec of a module in the snapshot, even if its file no longer exists; None for other modules."""
        if module.partition(".")[0] not in self.tops:
            stems = []
        elif places is None:
            stems = [self.tops[module].removesuffix(".py")] if module in self.tops else []
        else:
            stems = [_key(Path(place, module.rpartition(".")[2])) for place in places]
        for stem in stems:
            init = os.path.join(stem, _INIT)
            for file in (init, f"{stem}.py"):
                if file in self.texts:
                    return importlib.util.spec_from_file_location(module, file, loader=Loader(module, file))
            has_code = any(each.startswith(stem + os.sep) and each.endswith(".py") for each in list(self.texts))
            had_init = init in self.left_out if self.is_stored else os.path.exists(init)
            if has_code and not had_init:
                return _namespace(module, stem, places)
        return self.outer.held(module, places) if self.outer else None

    @contextlib.contextmanager
    def loading(self, loader: Loader, module: ModuleType) -> Iterator[None]:
        """Add a module to the snapshot. The loader runs the module's code inside this block."""
        path = _key(loader.path)
        is_new = self.is_stored and path not in self.texts and path not in self.left_out
        if is_new and loader.name.rpartition(".")[0] in self._searching:
            loader.text = ""  # skip a file that was added after the snapshot; its package imports every file it finds
        text = loader.get_source(loader.name)
        self.add_module(loader.name, Path(path), text)
        self._searching.append(loader.name if not is_new and COMPUTED_IMPORT.search(text) else None)
        try:
            yield
        finally:
            self._searching.pop()

    def register(self, words: Collection[str]) -> None:
        """Register the stored classes named in ``words`` that are missing, as when a script had registered them."""
        for key, name, module in self.classes:
            table = vars(registry).get(key)
            if name in words and table is not None and name not in table and module.partition(".")[0] in self.tops:
                entry = getattr(importlib.import_module(module), name, None)
                if name not in table and entry is not None:
                    table.register(entry)

    # ---------------------------------------------------------------- other processes

    def save(self, file: Path) -> str:
        """Write the snapshot to a file that only its owner can read, for ``load``. Return the file's SHA-256.

        For vsr's own source files, and for files that contain a password, only a hash is written.
        """
        compared = {path: _digest(path, text) for path, text in self.texts.items() if not _can_be_stored(path, text)}
        content = {
            "format": FORMAT,
            "version": _version(),
            "texts": {path: text for path, text in self.texts.items() if path not in compared},
            "compared": compared,
            "left_out": [*self.left_out, *compared],
            "tops": self.tops,
            "missing": sorted(self.missing),
            "trusted": [*self.trusted, *(name for name in list(sys.modules) if name.partition(".")[0] in self.tops)],
            "classes": [*self.classes, *own_classes()],
            "copies": dict(self.copies),
        }
        data = json.dumps(content).encode()
        write_private(file, data)
        return hashlib.sha256(data).hexdigest()

    @classmethod
    def load(cls, file: Path, digest: str | None = None) -> Self:
        """Read what ``save`` has written.

        Args:
            digest: The SHA-256 that ``save`` returned. If given, the files that were only hashed are checked, too.

        Raises:
            ValueError: The snapshot file or one of the hashed files has changed.
        """
        data = file.read_bytes()
        if digest is not None and hashlib.sha256(data).hexdigest() != digest:
            raise ValueError(f"{file}: expected your files as the sweep has stored them, got others. Start it again.")
        content = json.loads(data)
        format_of(content, FORMAT, file)
        is_update = content["version"] != _version()
        for path, stored in content["compared"].items() if digest is not None else ():
            is_of_vsr = Path(path).is_relative_to(_VSR)
            text = on_disk(path)
            if not (is_of_vsr and is_update) and _digest(path, text) != stored:
                raise ValueError(
                    f"{path}: expected the file as it was when the sweep began, got an edit. vsr keeps no copy of "
                    f"{'its own files' if is_of_vsr else 'a file with a password'}. Start the sweep again."
                )
            content["texts"][path] = text
        plain = {key: content[key] for key in ("texts", "tops", "trusted", "classes", "left_out", "copies")}
        return cls(is_stored=True, missing=set(content["missing"]), **plain)


def top_of(module: str, path: Path) -> str:
    """Return the file of a top-level module, or else the folder of the top-level package of a module."""
    depth = module.count(".") + (path.name == _INIT)
    return _key([path, *path.absolute().parents][depth])


def _namespace(module: str, folder: str, places: Sequence[str] | None) -> ModuleSpec:
    """Return the spec of a package without __init__.py, with its other folders."""
    found = PathFinder.find_spec(module.rpartition(".")[2], places)
    others = found.submodule_search_locations if found and found.origin is None else None
    spec = ModuleSpec(module, None, is_package=True)
    spec.submodule_search_locations = list(dict.fromkeys([folder, *(others or ())]))
    return spec


def _can_be_stored(path: str, text: str) -> bool:
    is_code_of_vsr = path.endswith(".py") and Path(path).is_relative_to(_VSR)
    return not is_code_of_vsr and without_passwords(text) == text


def _digest(path: str, text: str) -> str:
    """Return the digest of a text without its passwords, and for Python without its comments."""
    text = without_passwords(text)
    with contextlib.suppress(SyntaxError, ValueError, RecursionError):
        text = ast.unparse(ast.parse(text)) if path.endswith(".py") else text
    return hashlib.sha256(text.encode()).hexdigest()


def _version() -> str:
    """Return the digest of ``vsr/__init__.py``, which holds the version. This low layer may not import that file."""
    return _digest(_INIT, on_disk(str(_VSR / _INIT)))


def on_disk(path: str) -> str:
    """Return the text that a file has now; '' if it cannot be read."""
    with contextlib.suppress(OSError, SyntaxError, ValueError):
        return read_python(Path(path)) if path.endswith(".py") else read_text(path)
    return ""


def write_private(file: Path, data: bytes) -> None:
    """Write a file that only its owner can read. Several processes may do so at once."""
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with replacing(file, temporary=file.with_name(f".{os.urandom(8).hex()}.tmp")) as temporary:
        temporary.touch(0o600)
        temporary.write_bytes(data)


def is_private(file: Path) -> bool:
    """Return whether a file exists and belongs to this user. Several users may share one cache."""
    with contextlib.suppress(OSError):
        owner = file.lstat().st_uid
        return sys.platform == "win32" or owner == os.getuid()
    return False
