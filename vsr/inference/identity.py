"""Tell networks apart by their classes and arguments, their source, and their weights."""

import contextlib
import dataclasses
import functools
import hashlib
import inspect
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from types import FunctionType, MethodType
from typing import Any

from torch import Tensor, nn

from vsr.interfaces import ARGUMENTS
from vsr.ops.replaceable import written_class
from vsr.registry import parameters_of
from vsr.utils.source_files import Source, files_of, is_users, source_of, text_of_function
from vsr.utils.tensor_bytes import tensor_bytes

SMALL_TENSOR = 64  # elements; a plain tensor up to this size is hashed as a constant, a larger one counts as a cache

# These attributes of ``Network`` are hashed instead of the arguments of the same name, which may be None for a default.
_STATED = ("scale", "center_frame_idx", "fades")
# Arguments with these endings only locate weights or set their shapes. The hash of the weights covers them.
_SHOWN_BY_WEIGHTS = ("_path", "_pretrained", "num_out_ch")
# Attributes that do not change the result: PyTorch's bookkeeping, the mode, and the marks of ``accelerate``
_IGNORED = frozenset({*vars(nn.Module()), "_compiled_call_impl", "_accelerated", "channels_last", ARGUMENTS})
_CHANGED = re.compile(r"self\.(\w+)\s*(?:[-+*/|]?=(?!=)|\[.*\]\s*=(?!=)|\.(?:append|extend|add|pop|clear|update)\()")


@dataclasses.dataclass(frozen=True)
class NetworkIdentity:
    """Hashes that tell networks apart. They do not depend on the process, the device or the mode.

    Attributes:
        architecture: The network's class, and the constructor arguments of vsr's own networks.
        code: A user's definitions without comments and docstrings, and the plain attributes of their layers.
        weights: Parameters and buffers, as in ``state_dict``.
    """

    architecture: str
    code: str
    weights: str

    @property
    def digest(self) -> str:
        """A hash of the architecture, the code and the weights."""
        return hash_parts([self.architecture, self.code, self.weights])


def identity_of(network: Any) -> NetworkIdentity:
    """Return the identity of a module, or of a function and the modules that it refers to."""
    modules = [part for part in _parts_of(network) if isinstance(part, nn.Module)]
    tensors = (each for module in modules for each in tensor_bytes(module.state_dict()))
    return NetworkIdentity(
        architecture=hash_parts(line for module in modules for line in _architecture(module)),
        code=hash_parts(digest for label, digest in network_source(network).items() if not label.startswith("vsr.")),
        weights=hash_parts(part for heading, _, content in tensors for part in (heading, content)),
    )


def network_source(network: Any) -> Source:
    """Return hashes of the source code that a network runs and of its layers' plain attributes, by their labels."""
    entries: list[Any] = []
    values: dict[str, list[str]] = defaultdict(list)
    for part in _parts_of(network):
        if isinstance(part, FunctionType):
            entries.append(part)
        elif isinstance(part, functools.partial):
            values["the arguments of the function"].append(_described([part.args, part.keywords]))
        else:
            for path, layer in part.named_modules() if isinstance(part, nn.Module) else [("", part)]:
                entries += written_class(layer).__mro__
                for label, value in _attributes(layer, path, of_vsr=not is_users(type(part).__module__)):
                    values[label].append(value)
    entries = list(dict.fromkeys(entries))
    return source_of(entries, files_of(entries)) | {label: hash_parts(each) for label, each in values.items()}


def _parts_of(network: Any) -> list[Any]:
    """Return a network, its hooks, and the modules and user callables that these hold or refer to."""
    parts: dict[int, Any] = {}  # by id; None marks a submodule of another part
    waiting = [network]
    for value in waiting:  # the list grows during the loop
        if id(value) in parts or not callable(value) or isinstance(value, type):
            continue
        if isinstance(value, nn.Module):
            parts |= dict.fromkeys(map(id, value.modules())) | {id(value): value}
            for layer in value.modules():
                waiting += [*layer._forward_pre_hooks.values(), *layer._forward_hooks.values(), *vars(layer).values()]
        elif isinstance(value, MethodType):
            waiting += [value.__self__, value.__func__]
        elif isinstance(value, functools.partial):
            parts[id(value)] = value
            waiting += [value.func, *value.args, *value.keywords.values()]
        elif is_users(getattr(value, "__module__", None) or "builtins"):
            parts[id(value)] = value
            waiting += _named_by(value)
    return [part for part in parts.values() if part is not None]


def _named_by(value: Any) -> Iterable[Any]:
    # ``value`` is not a function, or one of its closure variables is unassigned.
    with contextlib.suppress(TypeError, ValueError):
        named = inspect.getclosurevars(value)
        return [*named.nonlocals.values(), *named.globals.values(), *(value.__defaults__ or ())]
    return getattr(value, "__dict__", {}).values()


def _attributes(layer: Any, path: str, *, of_vsr: bool) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for the class of a layer, and for each attribute that is not its running state."""
    kind: Any = written_class(layer)
    # Replace indices by #, so that repeated blocks share one label.
    place = re.sub(r"\b\d+\b", "#", f"{'vsr.' * of_vsr}network_g.{path}").rstrip(".")
    yield f"{place}.type", kind.__name__
    for name, value in getattr(layer, "__dict__", {}).items():
        if name not in _IGNORED and name not in _state_of(kind):
            yield f"{place}.{name}", _described(value)
    for name in sorted(getattr(layer, "_non_persistent_buffers_set", ())):  # ``state_dict`` lacks them
        if name not in _state_of(kind):
            yield f"{place}.{name}", _described(layer._buffers.get(name))


@functools.lru_cache(maxsize=256)
def _state_of(kind: type) -> set[str]:
    """Return the attributes that a class changes outside its constructor, such as counters and caches."""
    own = [base for base in kind.__mro__ if not base.__module__.startswith(("torch.", "builtins"))]
    # From Python 3.14 on, a class has a function for its annotations, whose source text is that of the whole class.
    skipped = ("__init__", "__annotate_func__")
    methods = [each for base in own for name, each in vars(base).items() if name not in skipped]
    texts = [text_of_function(each) for each in methods if isinstance(each, FunctionType)]
    return set(_CHANGED.findall("".join(texts)))


def _architecture(network: nn.Module) -> Iterator[str]:
    """Yield a line for the network, and for each vsr network inside a user's. Stored hashes depend on these lines."""
    for path, layer in network.named_modules():
        kind = written_class(layer)
        if ARGUMENTS in vars(layer):
            arguments = changed_arguments(layer)
            settings = {name: value for name, value in arguments.items() if not name.endswith(_SHOWN_BY_WEIGHTS)}
            settings |= {name: getattr(layer, name, None) for name in _STATED}
            yield f"{path} {kind.__qualname__} {_described([{ARGUMENTS: settings}, []])}"
            if not path:
                return
        elif not path:
            yield kind.__qualname__


def changed_arguments(network: nn.Module) -> dict[str, Any]:
    """Return a vsr network's arguments that differ from the defaults. Adding an argument thus changes no hash."""
    kind = next((base for base in written_class(network).__mro__ if base.__module__.startswith("vsr.archs.")), None)
    if kind is None or ARGUMENTS not in vars(network):
        return {}
    defaults = {name: _described(parameter.default) for name, parameter in parameters_of(kind).items()}
    return {name: value for name, value in vars(network)[ARGUMENTS].items() if _described(value) != defaults.get(name)}


def _described(value: Any, depth: int = 0) -> str:
    """Return plain values as text, with tuples written as lists. Other objects are represented by their names."""
    if value is None or isinstance(value, int | float | str):
        return repr(value)
    if isinstance(value, Tensor):
        return repr(value.flatten().tolist()) if value.numel() <= SMALL_TENSOR and not value.is_meta else "Tensor"
    if depth > 8:  # a container may contain itself
        return "..."
    if isinstance(value, Mapping):
        return str(sorted((_described(key, depth + 1), _described(each, depth + 1)) for key, each in value.items()))
    if isinstance(value, list | tuple):
        return f"[{', '.join(_described(entry, depth + 1) for entry in value)}]"
    if dataclasses.is_dataclass(value) and not isinstance(value, type):  # such as a network's options
        return _described(getattr(value, "__dict__", {}), depth + 1)
    return str(getattr(value, "__name__", type(value).__name__))


def hash_parts(parts: Iterable[Any]) -> str:
    digest = hashlib.blake2b(digest_size=16)
    for part in parts:
        digest.update(f"{part}\n".encode(errors="backslashreplace") if isinstance(part, str) else part)
    return digest.hexdigest()
