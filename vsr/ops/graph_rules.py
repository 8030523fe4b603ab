"""Decide which code a CUDA graph may replay, in training and in inference.

A replay runs no Python, so it would skip a line such as ``if step > 50000``, and a short trial would not detect that.
So only vsr's own, unedited code is replayed, and classes that set ``replayable = True``. That attribute also covers all
submodules.
"""

import functools
import inspect
import json
from pathlib import Path

from torch import nn

from vsr.ops.replaceable import is_hooked, written_class
from vsr.utils.provenance import short_digest
from vsr.utils.source_files import files_of, is_users

ATTRIBUTE = "replayable"
RELEASED = Path(__file__).with_name("replayable.json")  # written by scripts/mark_replayable.py


def obstacle_in(module: nn.Module, *, hooks_are_known: bool = False) -> str | None:
    """Return why a module cannot be replayed from a CUDA graph, or None if it can."""
    unknown = unknown_module(module, hooks_are_known=hooks_are_known)
    return None if unknown is None else advice(written_class(unknown), hooked=_is_patched(unknown))


def unknown_module(module: nn.Module, *, hooks_are_known: bool = False) -> nn.Module | None:
    """Return the first module that is not unedited code of PyTorch or vsr, and is not marked ``replayable``."""
    kind = written_class(module)
    if says_so(kind):
        return None
    if not is_released(kind) or (_is_patched(module) and not hooks_are_known):
        return module
    found = (unknown_module(child, hooks_are_known=hooks_are_known) for child in module.children())
    return next((unknown for unknown in found if unknown is not None), None)


def says_so(kind: type) -> bool:
    """Return whether a class sets ``replayable = True`` in its own body."""
    return vars(kind).get(ATTRIBUTE) is True  # not inherited: a subclass has code of its own


def _is_patched(module: nn.Module) -> bool:
    return is_hooked(module) or "forward" in vars(module)


def advice(kind: type, *, hooked: bool = False) -> str:
    """Return why a class stays eager, and how its author allows a replay."""
    if hooked:
        code, owner = f"a hook of a {kind.__name__}", "the class of the network"
    else:
        code, owner = f"the code of {kind.__name__}", "that class"
    return (
        f"a replay would skip {code}. If it does the same in every step (no counter, no use of step, no random "
        f"numbers of the host), add {ATTRIBUTE} = True to {owner}"
    )


def is_released(kind: type, *further_modules: str) -> bool:
    """Return whether a class and its bases are those of PyTorch and vsr, without edits or patches."""
    methods = [getattr(kind, name, None) for name in ("forward", "losses")]
    homes = [method.__globals__["__name__"] for method in methods if inspect.isfunction(method)]
    modules = tuple(base.__module__ for base in kind.__mro__)
    if any(map(is_users, [*modules, *homes])):
        return False
    return _are_unedited((*modules, *further_modules))


@functools.cache
def _are_unedited(modules: tuple[str, ...]) -> bool:
    released = json.loads(RELEASED.read_text(encoding="utf-8"))
    files = files_of([], modules)
    return all(digest_of(text) == released.get(name) for name, text in files.items())


def digest_of(text: str) -> str:
    """Return the hash of a source file's text, independent of its line endings."""
    return short_digest("\n".join(text.splitlines()).encode())
