"""Keep downloaded options from running code. An options.yml beside weights may import only the user's own code."""

import contextlib
import os
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from vsr.config.base import read_chain
from vsr.config.own_folder import root_option
from vsr.config.packaged import option_file, start_of
from vsr.config.reader import Node, OptionError, read_file, show
from vsr.config.schema import PathOptions
from vsr.utils import snapshot, working_folder
from vsr.utils.files import cache_root
from vsr.utils.hub import WEIGHTS
from vsr.utils.names import OPTIONS
from vsr.utils.provenance import short_digest


def refuse_imports(file: Path) -> None:
    """Raise ValueError if an option file found beside weights, or its base, names untrusted code."""
    for layer in read_chain(file):
        refuse_code(layer, file.parent)


def refuse_code(options: Mapping[str, Any], folder: Path) -> None:
    """Raise ValueError if options from this folder name code in ``imports`` or ``basicsr`` that is not the user's."""
    if is_received_fork(fork := options.get("basicsr"), folder):
        raise ValueError(
            f"{folder / OPTIONS}: expected basicsr to be the full path of a fork in another folder, got {show(fork)}. "
            "Its code would be run: if you trust it, write that path there."
        )
    if modules := received_modules(options.get("imports"), folder):
        flags = shlex.join(word for module in modules for word in ("--import", module))
        raise ValueError(
            f"{folder / OPTIONS}: expected imports of your own runs, got {', '.join(modules)}. Weights run no code "
            f"unasked. If you trust that code, put it on PYTHONPATH and add {flags}; in Python, import it first."
        )


def check_layers(layers: Sequence[Node], fork: Node, imports: Node) -> None:
    """Raise ValueError if a file in the folder of a run, a test or published weights would run untrusted code.

    Args:
        layers: The files and overrides, with the lowest base first. The bases of such a file are checked, too.
        fork, imports: The layers whose ``basicsr`` and ``imports`` take effect.
    """
    folder = None
    for layer in reversed(layers):
        folder = folder or _folder_of_weights(layer)
        if folder is not None:
            applied = {key: layer.get(key) for key, top in (("basicsr", fork), ("imports", imports)) if top is layer}
            refuse_code(applied, folder)


def check_stages(root: Node) -> None:
    """Like ``check_layers``, for the earlier stages that a file names: vsr loads their options to find weights."""
    seen = set()
    layers = [root]
    folder = None
    while (start := next(filter(None, map(start_of, reversed(layers))), None)) and start["stage"] not in seen:
        folder = folder or _folder_of_weights(start)
        if folder is None:
            return
        seen.add(start["stage"])
        try:
            layers = read_chain(option_file(start["stage"]), kind="train")
        except (OptionError, OSError):  # a command that needs the stage reports it
            return
        for layer in layers:
            refuse_code(layer, folder)


def is_received_fork(fork: Any, folder: Path) -> bool:
    """Return whether the fork may have come with the folder. Only a resolved path outside the folder is trusted.

    The user's own runs store such a path, and a sender cannot know it.
    """
    return isinstance(fork, str) and (fork != os.path.realpath(fork) or Path(fork).is_relative_to(folder.resolve()))


def received_modules(imports: Any, folder: Path) -> list[str]:
    """Return the modules in ``imports`` that are neither loaded, nor vsr's networks, nor the user's own."""
    modules = [module for module in imports if isinstance(module, str)] if isinstance(imports, list) else []
    new = [module for module in modules if module not in sys.modules and not module.startswith("vsr.archs.")]
    active = snapshot.current()
    return [module for module in new if not (active and active.trusts(module)) and not _is_own(module, folder)]


def remember_modules(modules: Iterable[str], imports: Node) -> None:
    """Record the files of the imported modules as trusted, if the user's own file or override has named them."""
    active = snapshot.current()
    if _folder_of_weights(imports) is not None or (active and active.is_stored):  # its files may have changed since
        return
    for file in filter(None, map(working_folder.find_module, modules)):
        with contextlib.suppress(OSError):  # the cache may be read-only; the other rules of _is_own still hold
            _record_of(file).parent.mkdir(parents=True, exist_ok=True)
            _record_of(file).touch()


def _is_own(module: str, folder: Path) -> bool:
    """Return whether the user has trained or tested with a module, or has put a module of a run on Python's path."""
    is_run = root_option(folder) is not None
    file = working_folder.find_module(module)
    if file is None:
        return is_run  # nothing can run, and the import reports it
    if _record_of(file).exists():
        return True

    # A run may have no such record, for example if it was trained on another machine.
    parts = module.split(".")
    came_along = Path(file).parent.resolve().is_relative_to(folder.resolve()) or working_folder.is_set_aside(module)
    is_program = parts[0] in sys.stdlib_module_names or "__main__" in parts  # some of them run on import
    return not came_along and not is_program and (is_run or module in _modules_of_local_runs())


def _modules_of_local_runs() -> list[Any]:
    """Return the ``imports`` of the runs in the default place."""
    modules: list[Any] = []
    for file in Path(PathOptions().experiments_root).glob(f"*/{OPTIONS}"):
        with contextlib.suppress(OptionError, OSError):
            imports = read_file(file).get("imports")
            modules += imports if isinstance(imports, list) and root_option(file.parent) else []
    return modules


def _record_of(file: str) -> Path:
    return cache_root() / "own_modules" / short_digest(os.fsencode(os.path.realpath(file)))


def _folder_of_weights(node: Node) -> Path | None:
    """Return the folder of a node's file, if it is that of a run, a test or published weights."""
    file = node.mark.file
    if file is None:
        return None
    for folder in (file.parent, file.resolve().parent):  # the file may be a link, into such a folder or out of it
        if (folder / OPTIONS).is_file() and (root_option(folder) or (folder / WEIGHTS).is_file()):
            return folder
    return None
