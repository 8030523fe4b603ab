"""``RunSnapshot``: import a run's stored modules beside the user's current modules, which may have the same names."""

import builtins
import contextlib
import importlib
import os
import sys
import threading
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any, Self

from vsr import registry
from vsr.utils.snapshot import FolderFinder, Loader, Snapshot, current, on_disk, own_classes

_of_runs: list["RunSnapshot"] = []  # all run snapshots so far; their modules may still be in use
_late_import = threading.RLock()


@dataclass
class _Imported:
    """What importing some packages has added to the process."""

    modules: dict[str, ModuleType] = field(default_factory=dict)
    entries: list[tuple[registry.Registry, str, Any]] = field(default_factory=list)
    finders: list[FolderFinder] = field(default_factory=list)
    folders: list[str] = field(default_factory=list)  # of sys.path


@dataclass(eq=False, kw_only=True)
class RunSnapshot(Snapshot):
    """A snapshot whose modules and classes replace those of the same names only while it is active.

    Objects built from these modules keep working afterwards. An import inside their functions reactivates the snapshot.

    Args:
        has_fork: It will load a fork of BasicSR, of which only one can be loaded at a time.
    """

    has_fork: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        self._packages = {*self.tops, *["basicsr"] * self.has_fork}
        self._inside = _Imported()
        self._outside = _Imported()
        self._path: list[str] = []
        self._importlib = ModuleType("importlib")
        vars(self._importlib).update(__getattr__=importlib.__getattribute__, import_module=self._import_module)
        self._builtins = {**vars(builtins), "__import__": self._import}
        self._alias = f"vsr_run_{len(_of_runs)}"
        _of_runs.append(self)

    def __enter__(self) -> Self:
        self._outside = self._take()
        self._path = list(sys.path)
        self._put(self._inside)
        for name, module in self._own_modules():
            module.__name__ = name
        return super().__enter__()

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self._inside = self._take()
        self._inside.folders = [each for each in sys.path if each not in (*self._path, "", os.getcwd())]
        sys.path[:] = [each for each in sys.path if each not in self._inside.folders]
        self._put(self._outside)
        for name, module in self._own_modules():  # torch.compile finds the globals of a function by this name
            module.__name__ = f"{self._alias}_{name.replace('.', '_')}"
            sys.modules[module.__name__] = module

    def _own_modules(self) -> list[tuple[str, ModuleType]]:
        modules = self._inside.modules.items()
        return [(name, each) for name, each in modules if vars(each).get("__builtins__") is self._builtins]

    def _take(self) -> _Imported:
        """Remove the snapshot's packages from ``sys.modules`` and the registries, and return what was removed."""
        finders = [each for each in sys.meta_path if isinstance(each, FolderFinder)]
        taken = _Imported(finders=[each for each in finders if self.has_fork or each.packages & self._packages])
        packages = self._packages.union(*(finder.packages for finder in taken.finders))
        for finder in taken.finders:
            sys.meta_path.remove(finder)
        for name, loaded in list(sys.modules.items()):
            if name.partition(".")[0] in packages and loaded:
                taken.modules[name] = sys.modules.pop(name)
        stored = {(key, name) for key, name, module in self.classes if module.partition(".")[0] in packages}
        for key, name, module in own_classes():
            is_of_fork = bool(taken.finders) and module.startswith("vsr.compat.")
            if module.partition(".")[0] in packages or (key, name) in stored or is_of_fork:
                table = vars(registry)[key]
                taken.entries.append((table, name, table.get(name)))
                table.remove(name)
        return taken

    def _put(self, imported: _Imported) -> None:
        sys.meta_path[:0] = imported.finders
        sys.path += imported.folders
        sys.modules.update(imported.modules)
        for table, name, entry in imported.entries:
            table.override(name, entry)

    @contextlib.contextmanager
    def loading(self, loader: Loader, module: ModuleType) -> Iterator[None]:
        # a current top-level module may import the run's modules, so it is swapped with them
        if "." not in loader.name:
            self._packages.add(loader.name)
        if loader.name.partition(".")[0] in self._packages:
            vars(module)["__builtins__"] = self._builtins
        with super().loading(loader, module):
            yield

    def defines(self, entry: Any) -> bool:
        """Return whether a class or function comes from this snapshot. Call this while the snapshot is inactive."""
        module = self._inside.modules.get(getattr(entry, "__module__", ""))
        members = vars(entry).values() if isinstance(entry, type) else [entry]
        is_named = module is not None and vars(module).get(getattr(entry, "__name__", "")) is entry
        return is_named or any(getattr(each, "__builtins__", None) is self._builtins for each in members)

    def _import(
        self, name: str, globals: Any = None, locals: Any = None, fromlist: Sequence[str] = (), level: int = 0
    ) -> Any:
        with self._again() if level or name.partition(".")[0] in self._packages else contextlib.nullcontext():
            module = builtins.__import__(name, globals, locals, fromlist, level)
        return self._importlib if module is importlib else module

    def _import_module(self, name: str, package: str | None = None) -> ModuleType:
        is_own = name.partition(".")[0] in ("", *self._packages) or name.startswith(self._alias)
        with self._again() if is_own else contextlib.nullcontext():
            original = {f"{self._alias}_{each.replace('.', '_')}": each for each in self._inside.modules}
            top, dot, rest = name.partition(".")  # a module may have taken these names from its __name__
            return importlib.import_module(original.get(top, top) + dot + rest, original.get(package or "", package))

    @contextlib.contextmanager
    def _again(self) -> Iterator[None]:
        if self.is_active:
            yield
            return
        with _late_import, self:
            yield


def of_entries(entries: Iterable[Any]) -> contextlib.AbstractContextManager[object]:
    """Return a context that activates the run snapshot that defined one of these classes or functions, if any."""
    waiting = [snapshot for snapshot in _of_runs if not snapshot.is_active]
    defining = (snapshot for entry in entries for snapshot in waiting if snapshot.defines(entry))
    return next(defining, contextlib.nullcontext())


class ForWorker:
    """Activates the snapshot of this process in the spawned worker that unpickles it."""

    def __reduce__(self) -> tuple[Any, ...]:
        parts: dict[str, Any] = {"texts": {}, "tops": {}, "copies": {}, "left_out": []}
        snapshot = current()
        while snapshot is not None:
            parts |= {key: {**getattr(snapshot, key), **parts[key]} for key in ("texts", "tops", "copies")}
            parts["left_out"] += snapshot.left_out
            snapshot = snapshot.outer
        return _in_worker, (parts,)


def _in_worker(parts: dict[str, Any]) -> None:
    if current() is not None or not parts["tops"]:
        return
    # Python has run the user's script in this worker, and that may have imported edited files.
    modules = [module for name, module in list(sys.modules.items()) if name.partition(".")[0] in parts["tops"]]
    files = [getattr(module, "__dict__", {}).get("__file__") for module in modules]
    has_edits = any(file in parts["texts"] and on_disk(str(file)) != parts["texts"][file] for file in files)
    kind = RunSnapshot if has_edits else Snapshot
    kind(is_stored=True, **parts).__enter__()  # until the worker ends
