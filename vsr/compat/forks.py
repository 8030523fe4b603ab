"""Load a fork of BasicSR: import its files, and register its networks, data sets, losses, metrics and model classes.

A fork is a package that imports BasicSR, or carries an edited copy of it. A copy keeps its own helpers, base classes
and registries; BasicSR 1.2 has no registries, and finds classes by the names of their files.
"""

import importlib
import inspect
import logging
import os
import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import torch
from torch import nn

from vsr.compat import importing
from vsr.compat.datasets import adapt_dataset
from vsr.compat.image_sets import RealESRGANDataset
from vsr.compat.models import SwinIRModel
from vsr.compat.registries import ARCH_REGISTRY, DATASET_REGISTRY, LOSS_REGISTRY, METRIC_REGISTRY, MODEL_REGISTRY
from vsr.compat.train_script import sets_of_whole_options, train_scripts
from vsr.config.reader import Node, OptionError, show
from vsr.registry import DATASETS, FORK_LOADERS, OPTIMIZERS, is_own
from vsr.utils import snapshot
from vsr.utils.source_files import hold_imports

log = logging.getLogger(__name__)

Modules = Mapping[str, dict[str, Any]]  # the globals of each module of a fork

_REGISTRIES = {
    "ARCH_REGISTRY": ARCH_REGISTRY,
    "DATASET_REGISTRY": DATASET_REGISTRY,
    "LOSS_REGISTRY": LOSS_REGISTRY,
    "METRIC_REGISTRY": METRIC_REGISTRY,
    "MODEL_REGISTRY": MODEL_REGISTRY,
}
_FOLDERS = ("archs", "data", "losses", "metrics", "models", "models/archs", "models/losses")
_COMPONENT = re.compile(r".*(_(arch|dataset|model|loss)|\.(losses|metrics)\.\w+)")  # modules that BasicSR imports
_TORCH_OPTIMIZERS = ("Adamax", "ASGD", "NAdam", "RAdam", "RMSprop", "Rprop")  # BasicSR passes these on to PyTorch


@FORK_LOADERS.register
def load_named_fork(top: Node) -> dict[str, str]:
    """Call ``load_fork`` for the key ``basicsr`` of an option file or an override, and make that path absolute."""
    given = top.get("basicsr")
    mark = top.where("basicsr")
    if not isinstance(given, str):  # the check of the section reports other types
        return {}
    if not mark.is_override and any(p.match("models--*/snapshots") for p in Path(mark.source).absolute().parents):
        raise OptionError([f"{mark}: expected no fork in a file from the Hub: it runs code. Use --basicsr FOLDER."])
    folder = os.path.realpath(os.path.expanduser(given))
    if not given or not (os.path.isdir(folder) or snapshot.has(folder)):
        raise OptionError([f"{mark}: expected the folder of a fork of BasicSR, found none at {show(given)}."])
    top["basicsr"] = folder
    try:
        return load_fork(Path(folder))
    except ValueError as error:
        raise OptionError([f"{mark}: {error}"]) from error


def load_fork(folder: Path) -> dict[str, str]:
    """Load the fork in ``folder``, an absolute path. It replaces any fork that was loaded before.

    Returns:
        The classes that are missing because their files could not be imported, each with the reason.

    Raises:
        ValueError: The folder has no code for BasicSR.
    """
    has_package = (folder / "basicsr").is_dir() or snapshot.has(folder / "basicsr")
    folder = folder.parent if folder.name == "basicsr" and not has_package else folder
    finder = importing.installed()
    if finder is None or finder.folder != folder:
        modules = sorted(set(_modules(folder)))
        if not modules:
            raise ValueError(
                f"expected a fork of BasicSR, with files such as PACKAGE/archs/NAME_arch.py, found none in {folder}. "
                "Name the top folder of its repository."
            )
        unload_fork()
        finder = importing.install(folder, {module.partition(".")[0] for module in modules})
        for module in modules:
            importlib.import_module(module)
        _register(finder)
        hold_imports(modules)
        for file, error in finder.failures.items():
            log.warning("%s: could not be imported, so its classes are missing. %s", file, _reason(error))
    train_scripts(folder)  # adds them to the active snapshot; ``check_own_loop`` reads them in each run
    return {
        name: f"{file} could not be imported. {_reason(error)}"
        for file, error in finder.failures.items()
        for name in re.findall(r"^(?:class|def) (\w+)", _text(Path(file)), re.MULTILINE)
    }


def unload_fork() -> None:
    """Unload the fork, if there is one, and restore the vsr classes that it had replaced."""
    if finder := importing.installed():
        for table in (registry.table for registry in _REGISTRIES.values()):
            for name in [name for name in table.names() if name not in table.table]:
                if finder.owns(table.get(name).__module__) or table.get(name).__module__.startswith("vsr.compat."):
                    table.remove(name)
        for name in set(_TORCH_OPTIMIZERS) & set(OPTIMIZERS.names()):
            OPTIMIZERS.remove(name)
        importing.uninstall(finder)


def _modules(folder: Path) -> Iterator[str]:
    """Yield the modules with components, in the folder itself and in each package in it."""
    copies = [base.parents[1] for base in snapshot.glob(folder, "*/models/base_model.py")]
    for pattern in ("*.py", *(f"{package}{part}/*.py" for part in _FOLDERS for package in ("", "*/"))):
        for file in snapshot.glob(folder, pattern):
            parts = file.relative_to(folder).with_suffix("").parts
            module = ".".join(parts).removesuffix(".__init__")
            is_component = (len(parts) == 1 or parts[0].isidentifier()) and _COMPONENT.fullmatch(f".{module}")
            is_of_copy = pattern.startswith("*/") and folder / parts[0] in copies
            if is_component and (is_of_copy or "_REGISTRY.register" in _text(file)):
                yield module


def _register(finder: importing.ForkFinder) -> None:
    """Register the classes of a copy of BasicSR. A fork that only imports BasicSR has used vsr's registries already."""
    modules = {name: vars(module) for name, module in sorted(sys.modules.items()) if finder.owns(name)}
    for kind, registry in _REGISTRIES.items():
        registered: dict[str, Any] = {}
        for names in modules.values():
            registered |= getattr(names.get(kind), "_obj_map", {})
        found = {name.removesuffix("_basicsr"): entry for name, entry in registered.items()} | registered
        # A copy may find classes by the names of their files, as BasicSR 1.2 does, even if it has a registry.
        of_copy = {name: names for name, names in modules.items() if name.startswith("basicsr.")}
        uses_vsrs = any(names.get(kind) is registry for names in modules.values())
        for name, entry in _unregistered(kind, of_copy if uses_vsrs else modules):
            if not is_own(registry.table, name):
                found.setdefault(name, entry)  # of two classes with one name, a fork takes the first
        for name, entry in found.items():
            registry.override(name, entry)
    for entry in sets_of_whole_options(finder.folder):
        DATASETS.override(entry.__name__, adapt_dataset(entry, takes_all_options=True))
    for registry, entry in ((DATASET_REGISTRY, RealESRGANDataset), (MODEL_REGISTRY, SwinIRModel)):
        if entry.__name__ not in registry:  # vsr's equivalents do not work with the fork's classes
            registry.register(entry)
    for name in set(_TORCH_OPTIMIZERS) - set(OPTIMIZERS.names()):
        OPTIMIZERS.register(vars(torch.optim)[name])


def _unregistered(kind: str, modules: Modules) -> Iterator[tuple[str, Any]]:
    """Yield the names and classes that BasicSR 1.2, which has no registries, would find for the registry ``kind``.

    Names that a package exports come first, because a fork looks up its losses and metrics there.
    """
    exported = [names for names in modules.values() if "__path__" in names]
    for names in (*exported, *modules.values()):
        for name, entry in list(names.items()):
            is_code = inspect.isclass(entry) or inspect.isfunction(entry)
            if is_code and entry.__module__ in modules and _is_component(kind, names["__name__"], name, entry):
                yield name, entry


def _is_component(kind: str, module: str, name: str, entry: Any) -> bool:
    """Return whether ``entry``, found as ``name`` in ``module`` of a fork, belongs in the registry ``kind``."""
    is_module = inspect.isclass(entry) and issubclass(entry, nn.Module)
    if kind == "ARCH_REGISTRY":
        return module.endswith("_arch") and (is_module or entry.__module__ == module)
    if kind == "DATASET_REGISTRY":
        return module.endswith("_dataset") and hasattr(entry, "__getitem__")
    if kind == "LOSS_REGISTRY":
        return ".losses" in module and is_module
    if kind == "METRIC_REGISTRY":
        return ".metrics" in module and name.startswith("calculate_") and name != "calculate_metric"
    return module.endswith("_model") and hasattr(entry, "feed_data")


def _text(file: Path) -> str:
    try:
        return snapshot.read(file)
    except (SyntaxError, ValueError):  # its import reports the encoding
        return file.read_text(encoding="utf-8", errors="replace")


def _reason(error: BaseException) -> str:
    return f"{type(error).__name__}: {' '.join(str(error).split())}"
