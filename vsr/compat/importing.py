"""Import the modules of a fork of BasicSR. Any ``basicsr`` module that it lacks comes from ``vsr.compat.basicsr``.

That module is called the layer here. Forks import much that a run never uses: torchvision, plotting, compiled
extensions. So a failed import at the top of a fork's file raises only when the imported name is used. A file that fails
does not stop the package that imports it.

On a machine without a GPU, the last two functions make code with hard-coded CUDA calls run on the CPU.
"""

import ast
import functools
import importlib
import os
import re
import sys
import warnings
from collections.abc import Callable, Collection, Sequence
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

import numpy as np
import torch
from torch.nn.parallel import DistributedDataParallel
from torch.utils import checkpoint

from vsr.utils import snapshot

LAYER = "vsr.compat.basicsr"
# The module names of BasicSR 1.0 to 1.4. If the fork lacks one, its substitute exports all names of the layer.
_MODULES = re.compile(
    r"basicsr(\.(archs|data|losses|metrics|models|ops|utils|train|test|version|registry|logger|misc|options|dcn|niqe"
    r"|degradations|transforms|diffjpeg|file_client|matlab_functions|psnr_ssim|lr_scheduler|deform_conv"
    r"|[a-z]\w*_(arch|dataset|model|loss|util)))*"
)
# Taken from the layer even if the fork has them: train.py, test.py, and the DCN extension, which vsr replaces.
_REPLACED = re.compile(r"basicsr\.(train|test|(models\.)?ops\.dcn)")
# Names that the layer supplies if torchvision or timm do not. torchvision has removed the module of rgb_to_grayscale.
_STAND_INS = ("normalize", "rgb_to_grayscale", "deform_conv2d", "DropPath", "to_2tuple", "trunc_normal_")


_CUDA = re.compile(r"cuda(:\d+)?")


class ForkFinder(snapshot.FolderFinder):
    """Finds ``basicsr`` and the ``packages`` in the folder of a fork, before those that are installed."""

    def __init__(self, folder: Path, packages: Collection[str]) -> None:
        self.folder, self.packages = folder, {"basicsr", *packages}
        self.failures: dict[str, BaseException] = {}  # by the file that could not be imported
        self.unpatched: dict[tuple[Any, str], Any] = {}  # the originals that ``install`` patched, by (owner, name)

    def __reduce__(self) -> tuple[Any, ...]:  # a spawned worker needs the finder before it unpickles a data set
        return install, (self.folder, self.packages)

    def owns(self, module: str) -> bool:
        return module.partition(".")[0] in self.packages

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        if not self.owns(name):
            return None
        places = [str(self.folder)] if path is None else path
        spec = None if _REPLACED.fullmatch(name) else snapshot.find(name, places)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Tolerant(name, spec.loader.path)
        elif _MODULES.fullmatch(name) and (spec is None or spec.origin is None):  # or a folder without __init__.py
            folders = list(spec.submodule_search_locations or ()) if spec else []
            spec = ModuleSpec(name, _Layer())
            spec.submodule_search_locations = folders
        return spec


def installed() -> ForkFinder | None:
    """Return the finder of the fork that this process has loaded."""
    return next((finder for finder in sys.meta_path if isinstance(finder, ForkFinder)), None)


def install(folder: Path, packages: Collection[str]) -> ForkFinder:
    """Make a fork importable, unless one is already."""
    if finder := installed():
        return finder
    finder = ForkFinder(folder, packages)
    _forget(finder)  # unload an installed BasicSR
    sys.meta_path.insert(0, finder)
    sys.path.append(str(folder))
    for (owner, name), function in _replacements().items():
        finder.unpatched[owner, name] = vars(owner).get(name)
        setattr(owner, name, function)
    return finder


def _replacements() -> dict[tuple[Any, str], Any]:
    """Return the patches of PyTorch and NumPy that a fork needs here, as {(owner, name): replacement}."""
    found: dict[tuple[Any, str], Any] = {(np, "int"): int, (np, "float"): float}  # NumPy 1.24 has removed them
    if not torch.cuda.is_available():
        found |= _replacements_without_gpu()
    if int(os.environ.get("WORLD_SIZE", "1")) > 1:
        found[checkpoint, "checkpoint"] = functools.partial(_checkpoint_in_ddp, checkpoint.checkpoint)
    return found


def _checkpoint_in_ddp(original: Any, *args: Any, **kwargs: Any) -> Any:
    """Use non-reentrant activation checkpointing. Under DDP, the default fails with frozen or unused parameters."""
    with checkpoint.set_checkpoint_early_stop(False):  # like the default, recompute a block to its end
        return original(*args, **{"use_reentrant": False, **kwargs})


def uninstall(finder: ForkFinder) -> None:
    """Undo ``install``, and forget the fork's modules."""
    sys.meta_path.remove(finder)
    sys.path[:] = [place for place in sys.path if place != str(finder.folder)]
    for (owner, name), function in finder.unpatched.items():
        if function is None:
            delattr(owner, name)
        else:
            setattr(owner, name, function)
    _forget(finder)


def _forget(finder: ForkFinder) -> None:
    for name in list(filter(finder.owns, sys.modules)):
        del sys.modules[name]


class _Layer(Loader):
    """Creates a substitute ``basicsr`` module that exports the names of ``vsr.compat.basicsr``."""

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__getattr__"] = functools.partial(_of_layer, module.__name__)


def _of_layer(module: str, name: str) -> Any:
    layer = importlib.import_module(LAYER)
    if name == "__all__":
        return dir(layer)
    if name == "_reduction_modes" or (not name.startswith("_") and name in dir(layer)):
        return getattr(layer, name)
    if _MODULES.fullmatch(f"{module}.{name}"):
        return importlib.import_module(f"{module}.{name}")
    raise AttributeError(f"module '{module}' has no attribute '{name}' in vsr (docs/coming-from-basicsr.md)")


class _Tolerant(snapshot.Loader):
    """Loads a file of the fork; records its failure instead of raising it."""

    def get_code(self, fullname: str) -> CodeType:
        with warnings.catch_warnings(action="ignore"):  # no bytecode is cached, so they would repeat in every process
            tree = ast.parse(self.get_source(fullname), self.file_name)
            tree.body = [part for statement in tree.body for part in _guarded(statement)]
            if not torch.cuda.is_available():
                _name_the_cpu(tree)
            return compile(tree, self.file_name, "exec", dont_inherit=True)

    def exec_module(self, module: ModuleType) -> None:
        names = vars(module)
        names["_import_failed"] = functools.partial(_import_failed, names)
        try:
            super().exec_module(module)
        except (Exception, SystemExit) as error:  # the fork may raise anything, or parse the command line
            finder = installed()
            assert finder is not None
            finder.failures[self.path] = error
        layer = importlib.import_module(LAYER)
        if "get_root_logger" in names:  # the fork's logger would not write to the run's log
            names["get_root_logger"] = layer.get_root_logger
        if getattr(names.get("scandir"), "__module__", None) == self.name:
            names["scandir"] = snapshot.listing_packages(names["scandir"])
        # The fork's LMDB backend can neither be sent to a worker nor open a file twice.
        if "LmdbBackend" in names and "FileClient" in names:
            names["FileClient"]._backends["lmdb"] = functools.partial(layer.FileClient, "lmdb")


def _guarded(statement: ast.stmt) -> list[ast.stmt]:
    """Split an import into one ``try`` statement per name. Return any other statement unchanged."""
    if not isinstance(statement, ast.Import | ast.ImportFrom) or vars(statement).get("module") == "__future__":
        return [statement]
    start = ast.unparse(statement).rpartition("import ")[0]  # 'from x ', or ''
    parts = []
    for alias in statement.names:
        bound = alias.asname or alias.name.partition(".")[0]
        source = f"{start[5:-1]}.{alias.name}" if start else alias.name
        handler = f"except Exception as _error: _import_failed({bound!r}, {source!r}, _error)"
        parts += ast.parse(f"try: {start}import {ast.unparse(alias)}\n{handler}").body
    for node in (node for part in parts for node in ast.walk(part)):
        ast.copy_location(node, statement)
    return parts


def _import_failed(names: dict[str, Any], bound: str, source: str, error: Exception) -> None:
    """Bind a name whose import failed to a substitute or a placeholder. ``names`` are the module's globals."""
    finder, failed = installed(), error.path if isinstance(error, ImportError) else None
    cause = finder.failures.get(failed, error) if finder and failed else error
    names.setdefault(bound, _missing(source, f"{type(cause).__name__}: {cause}"))


def _missing(source: str, reason: str) -> Any:
    package, name = source.partition(".")[0], source.rpartition(".")[2]
    if package in ("torchvision", "timm") and name in _STAND_INS:
        return getattr(importlib.import_module(LAYER), name)
    if source == "torchvision.__version__":  # BasicSR compares it before it calls deform_conv2d
        return "0.9.0"
    return _Missing(source, reason)


class _Missing:
    """Placeholder for something that could not be imported. Calling or subclassing it raises the import's error."""

    def __init__(self, source: str, reason: str) -> None:
        self._source, self._reason = source, reason

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") and name != "__version__":
            raise AttributeError(name)
        return _missing(f"{self._source}.{name}", self._reason)

    def __call__(self, *_: Any, **__: Any) -> Any:
        raise RuntimeError(f"the fork uses {self._source}, which could not be imported. {self._reason}")

    __mro_entries__ = __getitem__ = __call__


def _replacements_without_gpu() -> dict[tuple[Any, str], Callable[..., Any]]:
    """Return functions to use in place of PyTorch's, by their owner and name."""
    wrap = DistributedDataParallel.__init__

    def wrap_on_cpu(
        self: Any, module: Any, device_ids: Any = None, output_device: Any = None, *args: Any, **kwargs: Any
    ) -> None:
        wrap(self, module, None, None, *args, **kwargs)

    return {
        (torch.Tensor, "cuda"): lambda self, *_, **__: self,
        (torch.cuda, "synchronize"): lambda *_, **__: None,
        (torch.cuda, "current_device"): lambda: 0,
        (DistributedDataParallel, "__init__"): wrap_on_cpu,
    }


def _name_the_cpu(tree: ast.AST) -> None:
    """Change ``device='cuda'``, ``.to('cuda')`` and ``torch.device('cuda')`` in a module to the CPU."""
    for node in ast.walk(tree):
        if not isinstance(node, ast.Call):
            continue
        devices = [keyword.value for keyword in node.keywords if keyword.arg == "device"]
        if isinstance(node.func, ast.Attribute) and node.func.attr in ("to", "device"):
            devices += node.args[:1]
        for device in devices:
            if isinstance(device, ast.Constant) and _CUDA.fullmatch(str(device.value)):
                device.value = "cpu"
