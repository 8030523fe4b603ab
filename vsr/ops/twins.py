"""Run a network with fast paths without changing it. A twin is a copy that has fast paths and shares the weights."""

import contextlib
import copy
import operator
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

import torch
from torch import Tensor, nn

from vsr.ops.fast_paths import accelerate_modules
from vsr.ops.recompute import recomputed_forward
from vsr.ops.replaceable import is_hooked
from vsr.utils import torch_private

T = TypeVar("T")

# Entries of a module's __dict__ that differ between a network and its twin
_NOT_SHARED = ("_modules", "forward", "_compiled_call_impl")


def accelerated(network: T) -> T:
    """Return a twin of a network that has the fast paths of ``accelerate``. The network stays as it is.

    The twin shares parameters and buffers, also after ``to`` and ``load_state_dict``, so training it trains the
    network. Other attributes, such as ``training``, are copied only once. Use ``synchronized`` to update them.
    A module with hooks or a patched ``forward`` is not copied, because those refer to the original. That module and its
    layers run without fast paths. If it is the whole network, or ``network`` is no nn.Module, ``network`` is returned.
    """
    if not isinstance(network, nn.Module):
        return network
    copies: dict[nn.Module, nn.Module] = {}
    twin: Any = _copy_modules(network, copies)
    accelerate_modules(list(copies.values()))
    return twin  # type: ignore[no-any-return]


def _copy_modules(module: nn.Module, copies: dict[nn.Module, nn.Module]) -> nn.Module:
    """Copy the tree of modules; each copy has the same dicts of parameters, buffers and hooks as its original."""
    if module in copies:  # a layer that is used in two places
        return copies[module]
    if _must_stay(module):
        return module
    twin = object.__new__(type(module))
    copies[module] = twin
    vars(twin).update(vars(module))
    if _is_recomputed(module):
        vars(twin)["forward"] = partial(recomputed_forward, twin)
    vars(twin)["_modules"] = type(module._modules)()
    for name, child in module._modules.items():
        twin._modules[name] = None if child is None else _copy_modules(child, copies)
    return twin


def _must_stay(module: nn.Module) -> bool:
    has_own_forward = "forward" in vars(module) and not _is_recomputed(module)
    is_compiled = torch_private.is_compiled_in_place(module) or isinstance(module, torch.jit.ScriptModule)
    return has_own_forward or is_compiled or is_hooked(module)


def _is_recomputed(module: nn.Module) -> bool:
    forward = vars(module).get("forward")
    return isinstance(forward, partial) and forward.func is recomputed_forward


def with_weights(network: nn.Module, convert: Callable[[Tensor], Tensor]) -> nn.Module:
    """Return a copy of a network with ``convert`` applied to each parameter and buffer. The network may have hooks.

    ``lambda weight: weight`` shares them, and ``lambda weight: weight.to(device)`` gives a copy on that device.

    Raises:
        TypeError, RuntimeError: The network holds something that cannot be copied, such as a lock.
    """
    replaced = {id(weight): convert(weight) for weight in (*network.parameters(), *network.buffers())}
    for parameter in network.parameters():
        if not isinstance(replaced[id(parameter)], nn.Parameter):
            replaced[id(parameter)] = nn.Parameter(replaced[id(parameter)], parameter.requires_grad)
    for module in network.modules():
        for value in vars(module).values():
            if isinstance(value, Tensor):  # such as features that ``forward`` kept, which deepcopy refuses
                replaced.setdefault(id(value), value)
    return copy.deepcopy(network, replaced)


@contextlib.contextmanager
def synchronized(twin: object, network: object) -> Iterator[None]:
    """Keep ``twin``, from ``accelerated(network)``, and the network in sync around this block.

    On entry, the twin gets the network's current mode (train or eval), attributes and layers. On exit, the network gets
    the attributes and layers that were set on the twin, such as a feature map that ``forward`` stores.
    """
    pairs: list[_Pair] = []
    if isinstance(twin, nn.Module) and isinstance(network, nn.Module):
        _update_twin(twin, network, pairs)
    try:
        yield
    finally:
        for pair in pairs:
            pair.hand_back()


@dataclass(frozen=True, slots=True)
class _Pair:
    """A module and its twin, with what the twin had at the start of a block."""

    twin: nn.Module
    original: nn.Module
    attributes: dict[str, Any]
    layers: dict[str, nn.Module | None]

    def hand_back(self) -> None:
        for name in _changed(vars(self.twin), self.attributes):
            if name not in _NOT_SHARED:
                vars(self.original)[name] = vars(self.twin)[name]
        for name in _changed(self.twin._modules, self.layers):
            self.original._modules[name] = self.twin._modules[name]


def _changed(now: dict[str, Any], before: dict[str, Any]) -> list[str]:
    if len(now) == len(before) and all(map(operator.is_, now.values(), before.values())):  # quick, and the usual case
        return []
    return [name for name, value in now.items() if name not in before or before[name] is not value]


def _update_twin(twin: nn.Module, module: nn.Module, pairs: list[_Pair]) -> None:
    """Give a twin the attributes and layers of its module, and add it and its layers to ``pairs``."""
    if twin is module:
        return
    vars(twin).update(_shared_attributes(module))
    for name in twin._modules.keys() - module._modules.keys():
        del twin._modules[name]
    for name, child in module._modules.items():
        part = twin._modules.get(name)
        if child is None or part is None or part._parameters is not child._parameters:  # a new layer
            part = accelerated(child)
            twin._modules[name] = part
        if child is not None and part is not None:
            _update_twin(part, child, pairs)
    pairs.append(_Pair(twin, module, vars(twin).copy(), twin._modules.copy()))


def _shared_attributes(module: nn.Module) -> dict[str, Any]:
    attributes = vars(module).copy()
    for name in _NOT_SHARED:
        attributes.pop(name, None)
    return attributes
