"""Describe the layers, attributes and bytecode of a network as text, from which its hashes are made.

Results on users' disks are named by these hashes, so the text of a network must not change.
"""

import dis
import functools
import hashlib
import inspect
import itertools
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from types import CodeType, FunctionType, MethodType
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils.weak import WeakIdKeyDictionary

from vsr.interfaces import ARGUMENTS, RECURRENT_STEPS, WINDOW_STEPS
from vsr.ops.library import WRITTEN_CLASS
from vsr.utils.tensor_bytes import tensor_bytes

SMALL_TENSOR = 64  # elements: a plain tensor up to this size is a constant such as a mean colour, a larger one a cache
# Attributes that do not change the result: PyTorch's bookkeeping, the mode, and the marks of ``accelerate``
_IGNORED = frozenset({*vars(nn.Module()), "_compiled_call_impl", "_accelerated", "channels_last", ARGUMENTS})
_RUNNING_METHODS = ("forward", "propagate", *WINDOW_STEPS, *RECURRENT_STEPS)
_CHANGING_METHODS = frozenset({"append", "extend", "add", "pop", "clear", "setdefault", "set"})
_PLAIN = (bool, int, float, complex, str, bytes, type(None), torch.dtype, range)
_LIBRARIES = frozenset({"torch", "torchvision", "numpy", "einops", *sys.stdlib_module_names})


class Contents:
    """Collects descriptions of everything that can be reached from a network."""

    def __init__(self) -> None:
        self.architecture: list[str] = []
        self.code: list[str] = []
        self.roots: list[nn.Module] = []  # modules that are no layers of another one
        self._seen: dict[int, object] = {}  # holds each object, so that its id is not used again
        self._ignored: dict[type, frozenset[str]] = {}  # attributes, by class

    def visit(self, value: Any) -> None:
        """Describe a module, a function or a class, once."""
        if id(value) in self._seen:
            return
        if isinstance(value, nn.Module):
            self._visit_network(value)
            return
        self._seen[id(value)] = value
        if isinstance(value, FunctionType):
            self.visit_function(value)
        elif isinstance(value, MethodType):
            self.visit(value.__self__)
            self.visit(value.__func__)
        elif isinstance(value, functools.partial):
            self.architecture.append(self.describe([value.func, value.args, value.keywords]))
        elif isinstance(value, staticmethod | classmethod):
            self.visit(value.__func__)
        elif isinstance(value, property):
            self.visit(value.fget)
        elif isinstance(value, type):
            self.visit_class(value)
        elif callable(value) and self.counts(type(value).__module__):
            self.architecture.append(self.describe(getattr(value, "__dict__", {})))
            self.visit(type(value))

    def counts(self, module: str) -> bool:
        """Return whether the code of a Python module is described."""
        return is_users(module) or is_built_in(module)

    def attributes_of(self, layer: nn.Module) -> dict[str, Any]:
        """Return the attributes of a layer, without those that it changes while it runs."""
        kind = type(layer)
        if kind not in self._ignored:
            self._ignored[kind] = _IGNORED | state_of(kind)
        return {name: value for name, value in vars(layer).items() if name not in self._ignored[kind]}

    def _visit_network(self, network: nn.Module) -> None:
        self.roots.append(network)
        layers = dict(network.named_modules())
        self._seen.update({id(layer): layer for layer in layers.values()})
        self.visit_layers(layers)

    def visit_layers(self, layers: Mapping[str, nn.Module]) -> None:
        """Describe all layers of a network, given by their paths."""
        for path, layer in layers.items():
            self.add_layer(path, type(layer).__qualname__, self.attributes_of(layer), hooks_of(layer))
            self.visit(type(layer))

    def add_layer(self, path: str, name: str, attributes: Mapping[str, Any], hooks: list[Any]) -> None:
        self.architecture.append(f"{path} {name} {self.describe([attributes, hooks])}")

    def visit_class(self, kind: type) -> None:
        for base in kind.__mro__:
            self.add_members(base)

    def add_members(self, kind: type) -> None:
        """Describe what a class defines itself. Its constructor counts by the attributes that it has set."""
        if self.counts(kind.__module__):
            members = {name: member for name, member in vars(kind).items() if name[:2] != "__" or name == "__call__"}
            self.code.append(self.describe(members))

    def visit_function(self, function: FunctionType) -> None:
        self.visit(getattr(function, "__wrapped__", None))
        if not self.counts(function.__globals__.get("__name__", "")):
            return
        codes = list(nested(function.__code__))
        for code in codes:
            constants = [value for value in code.co_consts if not isinstance(value, CodeType)]
            if function.__doc__ is not None and constants[:1] == [function.__doc__]:
                constants[0] = None
            self.code.append(f"{code.co_code.hex()} {code.co_names} {self.describe(constants)}")
        named = {name: function.__globals__.get(name) for code in codes for name in code.co_names}
        named |= zip(function.__code__.co_freevars, map(_content, function.__closure__ or ()), strict=True)
        changed = changed_by(function)
        constants_named = {name: value for name, value in named.items() if name not in changed}
        self.code.append(self.describe([function.__defaults__, function.__kwdefaults__, constants_named]))

    def describe(self, value: Any, depth: int = 0) -> str:
        """Return plain values as text; visit what is code or a network. Other objects count by their class."""
        if isinstance(value, _PLAIN):
            return repr(value)
        if isinstance(value, Tensor):
            is_constant = value.numel() <= SMALL_TENSOR and not value.is_meta
            return repr(value.flatten().tolist()) if is_constant else "Tensor"
        if depth > 8:  # a container may contain itself
            return "..."
        if isinstance(value, WeakIdKeyDictionary):  # its entries depend on what else is alive in the process
            return type(value).__name__
        if isinstance(value, Mapping):
            entries = {self.describe(key, depth + 1): entry for key, entry in value.items()}
            return str([(key, self.describe(entries[key], depth + 1)) for key in sorted(entries)])
        if isinstance(value, list | tuple):
            return f"[{', '.join(self.describe(entry, depth + 1) for entry in value)}]"
        if isinstance(value, set | frozenset):
            return str(sorted(self.describe(entry, depth + 1) for entry in value))
        if isinstance(value, nn.Module):
            self.visit(value)
            return "Module"
        if callable(value) or isinstance(value, classmethod | property):
            self.visit(value)
            return str(getattr(value, "__name__", type(value).__name__))
        if self.counts(type(value).__module__) and hasattr(value, "__dict__"):  # such as a network's options
            return self.describe(vars(value), depth + 1)
        return type(value).__name__


def is_users(module: str) -> bool:
    """Return whether a Python module may be a user's. An update of a library does not make another network."""
    package = module.partition(".")[0]
    return package != "vsr" and package not in _LIBRARIES


def is_built_in(module: str) -> bool:
    """Return whether a Python module has networks of vsr, or their layers."""
    return module.startswith("vsr.archs.") and not module.startswith("vsr.archs.fast.")


def built_in_class(kind: type) -> type | None:
    """Return the class of ``vsr.archs`` that a class is or inherits from; None if there is none."""
    for base in kind.__mro__:
        if is_built_in(base.__module__) and WRITTEN_CLASS not in vars(base):
            return base
    return None


def without_numbers(path: str) -> str:
    """Return 'body.#.conv1' for 'body.3.conv1': the place that the layers of all repeated blocks share."""
    return re.sub(r"\b\d+\b", "#", path)


def hooks_of(layer: nn.Module) -> list[Any]:
    return [*layer._forward_pre_hooks.values(), *layer._forward_hooks.values()]


def methods_of(kind: type) -> Iterator[FunctionType]:
    """Yield the functions that a class defines itself, without their decorators."""
    for member in vars(kind).values():
        function = member.fget if isinstance(member, property) else member
        if isinstance(function, FunctionType | staticmethod | classmethod):
            function = inspect.unwrap(function)  # type: ignore[arg-type]
        if isinstance(function, FunctionType):
            yield function


def state_of(kind: type) -> set[str]:
    """Return the attributes that a layer of this class changes in ``forward``, or in the methods that this calls."""
    state: set[str] = set()
    waiting = list(_RUNNING_METHODS)
    seen = set(waiting)
    while waiting:
        name = waiting.pop()
        for base in kind.__mro__:
            method = vars(base).get(name)
            has_network_code = is_users(base.__module__) or is_built_in(base.__module__)
            if not isinstance(method, FunctionType) or not has_network_code:
                continue
            state |= changed_by(method)
            called = set(method.__code__.co_names) - seen
            seen |= called
            waiting += called
    return state


def changed_by(function: FunctionType) -> set[str]:
    """Return the attributes and outer variables that a function assigns, or changes by a method such as ``append``."""
    changed = set()
    for code in nested(function.__code__):
        for first, second in itertools.pairwise(dis.get_instructions(code)):
            is_assigned = first.opname in ("STORE_ATTR", "STORE_GLOBAL", "STORE_DEREF")
            is_changed = second.opname in ("LOAD_ATTR", "LOAD_METHOD") and second.argval in _CHANGING_METHODS
            if (is_assigned or is_changed) and isinstance(first.argval, str):
                changed.add(first.argval)
    return changed


def nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from nested(constant)


def _content(cell: Any) -> Any:
    try:
        return cell.cell_contents
    except ValueError:  # a variable that is not assigned yet
        return None


def weights_of(networks: Iterable[nn.Module]) -> Iterator[Any]:
    for network in networks:
        for heading, _, content in tensor_bytes(network.state_dict()):
            yield heading
            yield content


def hash_parts(parts: Iterable[Any]) -> str:
    digest = hashlib.blake2b(digest_size=16)
    for part in parts:
        digest.update(f"{part}\n".encode(errors="backslashreplace") if isinstance(part, str) else part)
    return digest.hexdigest()
