"""``python -m vsr`` puts the working folder on ``sys.path``, where an untrusted file could shadow any package.

vsr takes the folder off that path, and puts it back only for a module in it that the user asks for.
"""

import importlib
import importlib.util
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder

_set_aside: list[str] = []  # the working folder, while it is not on the path


def set_aside() -> None:
    """Take the working folder off the path, if Python has put it first; call before vsr imports any package."""
    # child processes need this path to import vsr
    has_vsr = os.path.join(sys.path[0], "vsr") == os.path.dirname(os.path.dirname(__file__))
    if not sys.flags.safe_path and not has_vsr and os.path.realpath(sys.path[0]) == os.path.realpath(os.curdir):
        folder = sys.path.pop(0)
        _set_aside[:] = [] if folder in sys.path else [folder]


def is_set_aside(module: str) -> bool:
    """Return whether a module comes from the working folder, which is not on the path."""
    return _in_working_folder(module.partition(".")[0]) is not None


def import_module(module: str) -> None:
    """Import a module that the user asks for, also from the working folder."""
    if module not in sys.modules and is_set_aside(module):
        sys.path.insert(0, _set_aside.pop())
    importlib.import_module(module)


def find_module(module: str) -> str | None:
    """Return the file or the folder from which ``import_module`` would import a module, without running any code."""
    from vsr.utils import snapshot

    top = module.partition(".")[0]
    spec = _in_working_folder(top) or _on_path(top)
    spec = spec and snapshot.locate(module, spec)
    if spec is None:
        return None
    return spec.origin or next(iter(spec.submodule_search_locations or ()), None)


def _in_working_folder(top: str) -> ModuleSpec | None:
    from vsr.utils import snapshot  # not before ``set_aside``: it imports packages

    active = snapshot.current()
    held = active.tops.get(top) if active and active.is_stored else None
    if held and os.path.dirname(held) not in map(os.path.abspath, _set_aside):  # another file has the same name
        return None
    spec = PathFinder.find_spec(top, _set_aside)
    is_plain_folder = spec is not None and spec.origin is None  # Python prefers any real package to it
    return None if is_plain_folder and (other := _on_path(top)) and other.origin else spec


def _on_path(top: str) -> ModuleSpec | None:
    try:
        return importlib.util.find_spec(top)
    except ValueError:  # an empty name, or a module that a program has made
        return None
