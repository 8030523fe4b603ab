"""Tell networks apart by their classes and arguments, a user's code, and their weights.

The code of vsr's own networks does not count, so anyone may tidy it. ``vsr.jobs.job_probe`` detects an edit of that
code that changes the output.
"""

import dataclasses
import functools
from collections.abc import Mapping
from typing import Any

from torch import nn

from vsr.inference.contents import (
    Contents,
    built_in_class,
    hash_parts,
    hooks_of,
    is_users,
    methods_of,
    nested,
    weights_of,
)
from vsr.interfaces import ARGUMENTS
from vsr.registry import parameters_of

# These attributes of ``Network`` count in place of the arguments of their names, where None stands for a usual value.
_STATED = ("scale", "center_frame_idx", "fades")
# The endings of arguments that only lead to weights, or to their shapes
_SHOWN_BY_WEIGHTS = ("_path", "_pretrained", "num_out_ch")


@dataclasses.dataclass(frozen=True)
class NetworkIdentity:
    """Hashes that tell networks apart. They do not depend on the process, the device or the mode.

    Attributes:
        architecture: The name and the arguments of a network of vsr. Of a user's network: the class of each layer,
            and its attributes that are numbers, text or containers of them. Attributes that the layer changes while it
            runs, such as counters and caches, do not count.
        code: A user's methods and hooks, and the functions and constants that these name, without comments and
            docstrings. The code of vsr and of PyTorch does not count. It depends on Python's version.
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
    """Return the identity of a module, or of a function and the modules that it names."""
    contents = _UsersContents()
    contents.visit(network)
    return NetworkIdentity(
        architecture=hash_parts(contents.architecture),
        code=hash_parts(contents.code),
        weights=hash_parts(weights_of(contents.roots)),
    )


def changed_arguments(network: nn.Module) -> dict[str, Any]:
    """Return the arguments of a network of vsr that are not at their default, so that new arguments may be added."""
    kind = built_in_class(type(network))
    if kind is None or ARGUMENTS not in vars(network):
        return {}
    describe = Contents().describe  # which makes no difference between a list and a tuple
    defaults = {name: describe(parameter.default) for name, parameter in parameters_of(kind).items()}
    return {name: value for name, value in vars(network)[ARGUMENTS].items() if describe(value) != defaults.get(name)}


class _UsersContents(Contents):
    """Describes what a user has chosen or written, and leaves out how vsr builds its own layers."""

    def counts(self, module: str) -> bool:
        return is_users(module)

    def visit_layers(self, layers: Mapping[str, nn.Module]) -> None:
        built_by_vsr: set[str] = set()
        for path, layer in layers.items():
            if path and _is_built_by_vsr(path, layers, built_by_vsr):
                built_by_vsr.add(path)
            name, attributes = self._chosen(layer, is_built_by_vsr=path in built_by_vsr)
            hooks = hooks_of(layer)
            if name or attributes or hooks:
                self.add_layer(path, name, attributes, hooks)
            self.visit(type(layer))

    def _chosen(self, layer: nn.Module, *, is_built_by_vsr: bool) -> tuple[str, dict[str, Any]]:
        """Return the name of a layer's class, or '' if that does not count, and the attributes that count."""
        kind = type(layer)
        attributes = self.attributes_of(layer)
        is_users_class = is_users(kind.__module__)
        if built_in_class(kind) is None and (is_users_class or not is_built_by_vsr):
            return kind.__qualname__, attributes

        named = _named_by_user(kind)
        chosen = {name: value for name, value in attributes.items() if name in named or _is_users_function(value)}
        is_whole_network = ARGUMENTS in vars(layer) and not is_built_by_vsr
        if is_whole_network:
            chosen[ARGUMENTS] = _settings(layer)
        return (kind.__qualname__ if is_users_class or is_whole_network else ""), chosen


def _is_built_by_vsr(path: str, layers: Mapping[str, nn.Module], built_by_vsr: set[str]) -> bool:
    """Return whether vsr's code has put a layer in its place; ``built_by_vsr`` has the answers for its ancestors."""
    parent_path, _, name = path.rpartition(".")
    parent = type(layers[parent_path])
    if built_in_class(parent) is not None:
        return name not in _named_by_user(parent)
    return parent_path in built_by_vsr and not is_users(parent.__module__)  # a container, such as nn.Sequential


def _settings(network: nn.Module) -> dict[str, Any]:
    """Return what decides about the output of a network of vsr, besides its code and its weights."""
    arguments = changed_arguments(network)
    settings = {name: value for name, value in arguments.items() if not name.endswith(_SHOWN_BY_WEIGHTS)}
    return settings | {name: getattr(network, name, None) for name in _STATED}


def _named_by_user(kind: type) -> set[str]:
    """Return the attributes and layers that the user's part of a class defines, sets or reads."""
    names: set[str] = set()
    for base in kind.__mro__:
        if not is_users(base.__module__):
            continue
        names.update(vars(base))
        for method in methods_of(base):
            for code in nested(method.__code__):
                names.update(code.co_names)
    return names


def _is_users_function(value: Any) -> bool:
    function = value.func if isinstance(value, functools.partial) else value
    return callable(function) and is_users(getattr(function, "__module__", None) or "builtins")
