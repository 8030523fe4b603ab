"""Tell networks apart by their classes and arguments, their code and their weights."""

import dataclasses
import dis
import functools
import hashlib
import itertools
import sys
from collections.abc import Iterable, Iterator, Mapping
from types import CodeType, FunctionType, MethodType
from typing import Any

import torch
from torch import Tensor, nn

from vsr.interfaces import RECURRENT_STEPS, WINDOW_STEPS
from vsr.utils.tensor_bytes import tensor_bytes

SMALL_TENSOR = 64  # elements: a plain tensor up to this size is a constant such as a mean colour, a larger one a cache
# Attributes that do not change the result: PyTorch's bookkeeping, the mode, and the marks of ``accelerate``
_IGNORED = frozenset({*vars(nn.Module()), "_compiled_call_impl", "_accelerated", "channels_last"})
_RUNNING_METHODS = ("forward", "propagate", *WINDOW_STEPS, *RECURRENT_STEPS)
_CHANGING_METHODS = frozenset({"append", "extend", "add", "pop", "clear", "setdefault", "set"})
_PLAIN = (bool, int, float, complex, str, bytes, type(None), torch.dtype, range)
_LIBRARIES = frozenset({"torch", "torchvision", "numpy", "einops", *sys.stdlib_module_names})


@dataclasses.dataclass(frozen=True)
class NetworkIdentity:
    """Hashes of all that decides what a network computes. They do not depend on the process, the device or the mode.

    Attributes:
        architecture: The class of each layer, and its attributes that are numbers, text or containers of them.
            Attributes that the layer changes while it runs, such as counters and caches, do not count.
        code: The methods and hooks of the layers, and the functions and constants that these name, without comments
            and docstrings. Of vsr only the networks count, and of PyTorch nothing. It depends on Python's version.
        weights: Parameters and buffers, as in ``state_dict``.
    """

    architecture: str
    code: str
    weights: str

    @property
    def digest(self) -> str:
        """A hash of the architecture, the code and the weights."""
        return _hash([self.architecture, self.code, self.weights])


def identity_of(network: Any) -> NetworkIdentity:
    """Return the identity of a module, or of a function and the modules that it names."""
    contents = _Contents()
    contents.visit(network)
    return NetworkIdentity(
        architecture=_hash(contents.architecture),
        code=_hash(contents.code),
        weights=_hash(part for module in contents.roots for part in _weights(module)),
    )


class _Contents:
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
            self._visit_function(value)
        elif isinstance(value, MethodType):
            self.visit(value.__self__)
            self.visit(value.__func__)
        elif isinstance(value, functools.partial):
            self.architecture.append(self._describe([value.func, value.args, value.keywords]))
        elif isinstance(value, staticmethod | classmethod):
            self.visit(value.__func__)
        elif isinstance(value, property):
            self.visit(value.fget)
        elif isinstance(value, type):
            self._visit_class(value)
        elif callable(value) and _is_network_code(type(value).__module__):
            self.architecture.append(self._describe(getattr(value, "__dict__", {})))
            self.visit(type(value))

    def _visit_network(self, network: nn.Module) -> None:
        self.roots.append(network)
        layers = dict(network.named_modules())
        self._seen.update({id(layer): layer for layer in layers.values()})
        for path, layer in layers.items():
            kind = type(layer)
            if kind not in self._ignored:
                self._ignored[kind] = _IGNORED | _state_of(kind)
            attributes = {name: value for name, value in vars(layer).items() if name not in self._ignored[kind]}
            hooks = [*layer._forward_pre_hooks.values(), *layer._forward_hooks.values()]
            self.architecture.append(f"{path} {kind.__qualname__} {self._describe([attributes, hooks])}")
            self.visit(kind)

    def _visit_class(self, kind: type) -> None:
        for base in kind.__mro__:
            if not _is_network_code(base.__module__):
                continue
            # A constructor counts by the attributes that it has set.
            members = {name: member for name, member in vars(base).items() if name[:2] != "__" or name == "__call__"}
            self.code.append(self._describe(members))

    def _visit_function(self, function: FunctionType) -> None:
        self.visit(getattr(function, "__wrapped__", None))
        if not _is_network_code(function.__globals__.get("__name__", "")):
            return
        codes = list(_nested(function.__code__))
        for code in codes:
            constants = [value for value in code.co_consts if not isinstance(value, CodeType)]
            if function.__doc__ is not None and constants[:1] == [function.__doc__]:
                constants[0] = None
            self.code.append(f"{code.co_code.hex()} {code.co_names} {self._describe(constants)}")
        named = {name: function.__globals__.get(name) for code in codes for name in code.co_names}
        named |= zip(function.__code__.co_freevars, map(_content, function.__closure__ or ()), strict=True)
        changed = _changed_by(function)
        constants_named = {name: value for name, value in named.items() if name not in changed}
        self.code.append(self._describe([function.__defaults__, function.__kwdefaults__, constants_named]))

    def _describe(self, value: Any, depth: int = 0) -> str:
        """Return plain values as text; visit what is code or a network. Other objects count by their class."""
        if isinstance(value, _PLAIN):
            return repr(value)
        if isinstance(value, Tensor):
            is_constant = value.numel() <= SMALL_TENSOR and not value.is_meta
            return repr(value.flatten().tolist()) if is_constant else "Tensor"
        if depth > 8:  # a container may contain itself
            return "..."
        if isinstance(value, Mapping):
            entries = {self._describe(key, depth + 1): entry for key, entry in value.items()}
            return str([(key, self._describe(entries[key], depth + 1)) for key in sorted(entries)])
        if isinstance(value, list | tuple):
            return f"[{', '.join(self._describe(entry, depth + 1) for entry in value)}]"
        if isinstance(value, set | frozenset):
            return str(sorted(self._describe(entry, depth + 1) for entry in value))
        if isinstance(value, nn.Module):
            self.visit(value)
            return "Module"
        if callable(value) or isinstance(value, classmethod | property):
            self.visit(value)
            return str(getattr(value, "__name__", type(value).__name__))
        if _is_network_code(type(value).__module__) and hasattr(value, "__dict__"):  # such as a network's options
            return self._describe(vars(value), depth + 1)
        return type(value).__name__


def _is_network_code(module: str) -> bool:
    """Return whether code may be a user's or a network's. An update of a library does not make another network."""
    package = module.partition(".")[0]
    if package == "vsr":
        return module.startswith("vsr.archs.") and not module.startswith("vsr.archs.fast")
    return package not in _LIBRARIES


def _state_of(kind: type) -> set[str]:
    """Return the attributes that a layer of this class changes in ``forward``, or in the methods that this calls."""
    state: set[str] = set()
    waiting = list(_RUNNING_METHODS)
    seen = set(waiting)
    while waiting:
        name = waiting.pop()
        for base in kind.__mro__:
            method = vars(base).get(name)
            if not isinstance(method, FunctionType) or not _is_network_code(base.__module__):
                continue
            state |= _changed_by(method)
            called = set(method.__code__.co_names) - seen
            seen |= called
            waiting += called
    return state


def _changed_by(function: FunctionType) -> set[str]:
    """Return the attributes and outer variables that a function assigns, or changes by a method such as ``append``."""
    changed = set()
    for code in _nested(function.__code__):
        for first, second in itertools.pairwise(dis.get_instructions(code)):
            is_assigned = first.opname in ("STORE_ATTR", "STORE_GLOBAL", "STORE_DEREF")
            is_changed = second.opname in ("LOAD_ATTR", "LOAD_METHOD") and second.argval in _CHANGING_METHODS
            if (is_assigned or is_changed) and isinstance(first.argval, str):
                changed.add(first.argval)
    return changed


def _nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _nested(constant)


def _content(cell: Any) -> Any:
    try:
        return cell.cell_contents
    except ValueError:  # a variable that is not assigned yet
        return None


def _weights(network: nn.Module) -> Iterator[Any]:
    for heading, _, content in tensor_bytes(network.state_dict()):
        yield heading
        yield content


def _hash(parts: Iterable[Any]) -> str:
    digest = hashlib.blake2b(digest_size=16)
    for part in parts:
        digest.update(f"{part}\n".encode(errors="backslashreplace") if isinstance(part, str) else part)
    return digest.hexdigest()
