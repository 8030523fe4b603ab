"""The import hook that serves old names. A moved module warns once when it is imported by its old path."""

import importlib
import importlib.abc
import importlib.util
import pkgutil
import sys
import warnings
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any

from vsr._legacy.modules import MOVED
from vsr._legacy.names import BECAME_PACKAGES, RENAMED


def _place_of(module: str, name: str) -> str | None:
    """Return 'module:name' for an old name in a module; None if it had no such name."""
    if module in RENAMED:
        place = RENAMED[module].get(name)
        return module + place if place and place.startswith(":") else place
    if name.startswith("__") or importlib.util.find_spec(f"{module}.{name}"):  # a submodule that is being imported
        return None
    home = BECAME_PACKAGES[module]
    return f"{home}:{name}" if hasattr(importlib.import_module(home), name) else None


class WithOldNames(SourceFileLoader):
    """Loads a module, and lets it answer to its old names."""

    def exec_module(self, module: ModuleType) -> None:
        def find(name: str) -> Any:
            place = _place_of(self.name, name)
            if place is not None:
                return pkgutil.resolve_name(place)
            if find_own is not find:
                return find_own(name)
            raise AttributeError(f"module '{self.name}' has no attribute '{name}'", name=name, obj=module)

        find_own = vars(module)["__getattr__"] = find
        super().exec_module(module)
        find_own = vars(module)["__getattr__"]  # a package such as vsr.models has set its own
        vars(module)["__getattr__"] = find


class MovedModules(importlib.abc.MetaPathFinder, importlib.abc.InspectLoader):
    """Finds a moved module by its old name, and a module that has old names in it.

    The loaded module is the one at the new place, so its classes and its ``__spec__`` exist only once.
    """

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in MOVED:
            return importlib.util.spec_from_loader(fullname, self)
        if fullname not in RENAMED and fullname not in BECAME_PACKAGES:
            return None
        spec = PathFinder.find_spec(fullname, path)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = WithOldNames(fullname, spec.loader.path)
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Leave this to ``exec_module``: Python would write the old spec into a module returned here."""

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__
        new = MOVED[old]
        warnings.warn(f"{old} is now {new}; the old name still works", DeprecationWarning, stacklevel=2)
        sys.modules[old] = importlib.import_module(new)  # Python returns this entry after loading

    def is_package(self, fullname: str) -> bool:
        return False

    def get_code(self, fullname: str) -> CodeType | None:
        """For ``python -m OLD_NAME``."""
        spec = importlib.util.find_spec(MOVED[fullname])
        assert spec is not None
        assert isinstance(spec.loader, importlib.abc.InspectLoader)
        return spec.loader.get_code(MOVED[fullname])

    def get_source(self, fullname: str) -> str | None:
        spec = importlib.util.find_spec(MOVED[fullname])
        assert spec is not None
        assert isinstance(spec.loader, importlib.abc.InspectLoader)
        return spec.loader.get_source(MOVED[fullname])


def install() -> None:
    """Make ``import`` find moved modules by their old names."""
    if not any(isinstance(finder, MovedModules) for finder in sys.meta_path):
        sys.meta_path.insert(0, MovedModules())
