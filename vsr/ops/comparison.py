"""Check that a shortcut computes the same as the written code. A shortcut may run only if it does.

The "written" code is a method as it stands in the network's file, with the user's edits. A shortcut is a fast path, or
other code that bypasses ``forward``. Both run on a small input, on a CPU copy of the module with random weights. Real
weights could hide an edit, because many layers are initialised to zero.
"""

import copy
import functools
import logging
import math
import random
import threading
from collections import OrderedDict
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from types import CodeType, FunctionType
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from vsr.ops import library, replaceable
from vsr.utils.breakpoints import skipping_breakpoints

log = logging.getLogger(__name__)

TOLERANCES = {torch.float32: 1e-4, torch.float64: 1e-9}  # largest relative error, in the L2 norm
_PLAIN_VALUES = (bool, int, float, str, type(None))
_HOOKS = ("_forward_hooks", "_forward_pre_hooks", "_backward_hooks", "_backward_pre_hooks")
_this_thread = threading.local()


@dataclass(frozen=True)
class _Range:
    """Factors that scale the example inputs and the weights."""

    inputs: float = 1.0
    weights: float = 1.0


_EXTREMES = (
    _Range(inputs=1e-3),  # detects a changed epsilon
    _Range(inputs=300.0, weights=8.0),  # detects a clamp; must come last, because the weights stay multiplied
)


def agree(
    module: nn.Module,
    written: Callable[..., Any],
    shortcut: Callable[..., Any],
    examples: Iterable[Sequence[Any]],
    *,
    training: bool = False,
    gradients: bool = False,
    dtype: torch.dtype = torch.float32,
    extremes: bool = False,
    kept: Sequence[Tensor] = (),
) -> bool | None:
    """Return whether ``shortcut(module, *example)`` does what ``written(module, *example)`` does, for each example.

    Both must return the same tensors up to rounding, set the same attributes and draw the same random numbers. The
    module and the random number generators stay as they are, and no hook fires. Autocast, inference mode and the like
    have no effect.

    Args:
        module: The module, on any device.
        examples: Tuples of arguments, with small CPU tensors such as those from ``noise``.
        training: Compare in train mode instead of eval mode.
        gradients: Also compare the gradients of the weights and the examples.
        dtype: The type of the weights and the examples. In float64 rounding cannot flip the gradient of a ReLU.
        extremes: Also compare with tiny and huge values. Avoid it for deep networks, whose rounding errors explode.
        kept: Parameters that keep their values, and get no gradient.

    Returns:
        None if the result is unknown: the module cannot be copied, or the written code raises on an example.
    """
    try:
        trial, arguments = _copy_to_cpu(module, [tuple(example) for example in examples], dtype, kept)
    except (TypeError, RuntimeError) as error:  # it holds a lock, an open file, or buffers without data
        log.debug("%s cannot be copied: %s", type(module).__name__, error)
        return None

    ranges = [_Range()]
    if extremes:
        ranges += _EXTREMES

    def compare() -> bool | None:
        _this_thread.compares = True
        for layer in trial.modules():
            layer.training = training  # not ``train()``: an override may need layers that ``reduced`` removed
        for factors in ranges:
            with torch.no_grad():
                for weight in trial.parameters():
                    weight.mul_(factors.weights)
            for example in arguments:
                scaled = _with_tensors(example, functools.partial(_times, factors.inputs))
                with library.without_building(), torch.set_grad_enabled(gradients):
                    verdict = _agree_on(trial, written, shortcut, scaled, TOLERANCES[dtype])
                if not verdict:
                    return verdict
        return True

    # A new thread escapes thread-local state: autocast, inference mode, profilers and activation checkpointing.
    with skipping_breakpoints(), ThreadPoolExecutor(1) as thread:
        return thread.submit(compare).result()


def is_running() -> bool:
    """Return whether this thread runs a comparison of ``agree``. Shortcuts that work in tiles then use tiny tiles."""
    return getattr(_this_thread, "compares", False)


def noise(*shape: int, seed: int = 0) -> Tensor:
    """Return uniform numbers in [-1, 1] on the CPU, without using PyTorch's global generator."""
    values = np.random.default_rng((seed, *shape)).random(shape, dtype=np.float32)
    return torch.from_numpy(np.asarray(2 * values - 1))


def reduced(module: nn.Module, parts: Collection[str] | None) -> nn.Module:
    """Return a shallow copy with only the child layers in ``parts``, which is faster to deep-copy. None keeps all."""
    if parts is None:
        return module
    smaller = copy.copy(module)
    vars(smaller).pop("forward", None)  # it is bound to the whole module
    vars(smaller)["_modules"] = {name: layer for name, layer in module._modules.items() if name in parts}
    return smaller


def _with_tensors(example: Sequence[Any], convert: Callable[[Tensor], Tensor]) -> Sequence[Any]:
    """Copy the arguments, with ``convert`` applied to each tensor. Layers among them are shared, not copied."""
    replaced: dict[int, Any] = {}
    for leaf in _leaves(example):
        replaced[id(leaf)] = convert(leaf) if isinstance(leaf, Tensor) else leaf
    return copy.deepcopy(example, replaced)


def _times(factor: float, x: Tensor) -> Tensor:
    return factor * x if x.is_floating_point() else x


def _copy_to_cpu(
    module: nn.Module, examples: list[tuple[Any, ...]], dtype: torch.dtype, kept: Sequence[Tensor]
) -> tuple[nn.Module, list[tuple[Any, ...]]]:
    """Copy a module and the examples to the CPU. All layers, also those in the examples, get random weights."""

    def moved(tensor: Tensor) -> Tensor:
        return tensor.detach().to("cpu", dtype if tensor.is_floating_point() else tensor.dtype, copy=True)

    given = _leaves(examples)
    layers = [layer for root in (module, *given) if isinstance(root, nn.Module) for layer in root.modules()]
    replaced: dict[int, Any] = {}
    with torch.inference_mode(False):
        for value in given:
            if isinstance(value, Tensor):
                replaced[id(value)] = moved(value)
        for value in (leaf for layer in layers for leaf in _leaves(vars(layer))):
            if isinstance(value, Tensor):
                replaced[id(value)] = _like(value, dtype, seed=len(replaced))
        for layer in layers:  # a hook must not see the examples
            for name in _HOOKS:
                replaced[id(vars(layer)[name])] = OrderedDict()
        for weight in kept:
            replaced[id(weight)] = nn.Parameter(moved(weight), requires_grad=False)
        return copy.deepcopy((module, examples), replaced)


def _like(tensor: Tensor, dtype: torch.dtype, seed: int) -> Tensor:
    """Return random values as large as PyTorch's initial weights, so that features neither vanish nor explode."""
    if not tensor.is_floating_point():  # indices and counters
        return tensor.detach().to("cpu", copy=True)
    is_matrix = tensor.dim() > 1 and len(tensor) > 1
    fan_in = math.prod(tensor.shape[1:]) if is_matrix else 1
    size = 1 / math.sqrt(max(fan_in, 1))
    values = noise(*tensor.shape, seed=seed).to(dtype)
    if isinstance(tensor, nn.Parameter):
        return nn.Parameter(size * values)
    return size * (1 + values / 2)  # keep buffers positive, as one may be a running variance


@dataclass(frozen=True)
class _Outcome:
    """The results and side effects of one call."""

    values: list[Any]  # the results, and the gradients
    changed: set[tuple[str, str]]  # (layer, name) of the attributes and buffers
    random_state: tuple[Any, ...]


def _agree_on(
    module: nn.Module, written: Callable[..., Any], shortcut: Callable[..., Any], example: Sequence[Any], limit: float
) -> bool | None:
    try:
        wanted = _call(written, module, example)
    except Exception as error:  # edited code can raise anything
        log.debug("%s refuses the example: %r", type(module).__name__, error)
        return None
    try:
        found = _call(shortcut, module, example)
    except Exception as error:
        log.debug("a shortcut of %s fails: %r", type(module).__name__, error)
        return False
    if found.changed != wanted.changed or found.random_state != wanted.random_state:
        return False
    if len(found.values) != len(wanted.values):
        return False
    return all(_is_close(one, other, limit) for one, other in zip(found.values, wanted.values, strict=True))


def _call(function: Callable[..., Any], module: nn.Module, example: Sequence[Any]) -> _Outcome:
    inputs = _with_tensors(example, lambda x: x.detach().requires_grad_(x.is_floating_point()))
    arguments = _with_tensors(inputs, torch.clone)  # the code may write into them
    before = _attributes(module)
    generators = _Generators()
    try:
        values = _leaves(function(module, *arguments))
        random_state = _Generators().comparable()
    finally:
        generators.restore()
    after = _attributes(module)
    changed = {key for key, seen in after.items() if key not in before or not seen.is_same(before[key])}
    if torch.is_grad_enabled():
        values.append(_gradient(values, _trained([module, *_leaves(inputs)])))
    return _Outcome(values, changed, random_state)


def _trained(things: list[Any]) -> list[Tensor]:
    """Return the tensors that require a gradient, among these tensors and the parameters of these modules."""
    tensors: list[Tensor] = []
    for thing in things:
        if isinstance(thing, nn.Module):
            tensors += thing.parameters()
        elif isinstance(thing, Tensor):
            tensors.append(thing)
    return [tensor for tensor in tensors if tensor.requires_grad]


def _gradient(results: list[Any], sources: list[Tensor]) -> Tensor:
    """Return the gradients of a random weighted sum of the results, concatenated into one vector.

    They are compared as one vector, because a gradient near zero would fail the relative tolerance on its own.
    """
    outputs = [result for result in results if isinstance(result, Tensor) and result.requires_grad]
    mix = [noise(*output.shape, seed=99).to(output.dtype) for output in outputs]
    gradients = torch.autograd.grad(outputs, sources, mix, materialize_grads=True)
    return torch.cat([gradient.flatten() for gradient in gradients])


def _is_close(found: Any, wanted: Any, limit: float) -> bool:
    if not (isinstance(found, Tensor) and isinstance(wanted, Tensor)):
        return isinstance(found, _PLAIN_VALUES) and isinstance(wanted, _PLAIN_VALUES) and found == wanted
    if found.shape != wanted.shape or found.dtype != wanted.dtype:
        return False
    difference = found.detach().double() - wanted.detach().double()
    return bool(difference.norm() <= limit * wanted.detach().double().norm())  # False for NaN


def _leaves(value: Any) -> list[Any]:
    """Flatten nested lists, tuples and dicts into a list of their values, in order."""
    if isinstance(value, Mapping):
        value = list(value.values())
    if isinstance(value, list | tuple):
        return [leaf for entry in value for leaf in _leaves(entry)]
    return [value]


@dataclass(frozen=True)
class _Seen:
    """A snapshot of an attribute, to detect whether a call changes it."""

    value: Any
    stage: int  # grows when a tensor is written to, or a list gets another entry

    def is_same(self, other: "_Seen") -> bool:
        return self.value is other.value and self.stage == other.stage


def _attributes(module: nn.Module) -> dict[tuple[str, str], _Seen]:
    found = {}
    for path, layer in module.named_modules():
        for name, value in (vars(layer) | layer._buffers).items():
            stage = 0
            if isinstance(value, Tensor):
                stage = value._version
            elif isinstance(value, list | dict | set):
                stage = len(value)
            found[path, name] = _Seen(value, stage)
    return found


class _Generators:
    """The present states of the global random number generators."""

    def __init__(self) -> None:
        self.of_torch = torch.get_rng_state()
        self.of_python = random.getstate()
        self.of_numpy: Any = np.random.get_state()  # noqa: NPY002

    def comparable(self) -> tuple[Any, ...]:
        _, key, *position = self.of_numpy
        return self.of_torch.numpy().tobytes(), self.of_python, key.tobytes(), position

    def restore(self) -> None:
        if _Generators().comparable() != self.comparable():
            torch.set_rng_state(self.of_torch)
            random.setstate(self.of_python)
            np.random.set_state(self.of_numpy)  # noqa: NPY002


def fingerprint(module: nn.Module, parts: Collection[str] | None = None) -> Hashable:
    """Return what a verdict of ``agree`` depends on: the classes, settings, shapes and code of all layers.

    Modules with the same fingerprint differ only in their weights and their mode, so one comparison serves them all.
    """
    layers = []
    code: dict[type, Hashable] = {}
    for layer in reduced(module, parts).modules():
        kind = replaceable.written_class(layer)
        if kind not in code:
            code[kind] = code_of(kind.forward, kind)
        shapes = [None if weight is None else weight.shape for weight in layer._parameters.values()]
        layers.append((kind, settings_of(layer), *shapes))
    return tuple(layers), tuple(code.values())


def settings_of(layer: nn.Module) -> Hashable:
    """Return the public attributes of a layer that are numbers, text or functions, without its mode."""
    settings: list[Hashable] = []
    for name, value in vars(layer).items():
        if name[0] == "_" or name == "training":
            continue
        is_size = type(value) is tuple and {*map(type, value)} <= {int}  # fast path for tuples like kernel_size
        if is_size or isinstance(value, _PLAIN_VALUES):
            settings.append((name, value))
        elif isinstance(value, list | tuple | dict):
            settings.append((name, *(leaf for leaf in _leaves(value) if isinstance(leaf, _PLAIN_VALUES))))
        elif isinstance(value, FunctionType):
            settings.append((name, value.__code__))
    return tuple(settings)


def code_of(function: Any, kind: type) -> tuple[Hashable, ...]:
    """Return the code of a method of ``kind`` and, recursively, the functions, methods and constants that it uses."""
    found: list[Hashable] = []
    waiting = [function]
    seen = set()
    while waiting:
        current = waiting.pop()
        if current is None:
            continue
        if isinstance(current, _PLAIN_VALUES):
            found.append(current)
        if not isinstance(current, FunctionType) or current in seen:
            continue
        seen.add(current)
        found.append(current.__code__)
        if current.__globals__.get("__name__", "").startswith(("torch.", "vsr.ops.")):
            continue
        waiting.append(getattr(current, "__wrapped__", None))
        for name in _names_in(current.__code__):
            waiting.append(current.__globals__.get(name))
            waiting.append(getattr(kind, name, None))
    return tuple(found)


def code_object(function: Any) -> object:
    """Return a function's code object, which changes if the function is replaced or its file is reloaded."""
    return getattr(function, "__code__", function)


def attributes_in(code: tuple[Hashable, ...], module: nn.Module) -> set[str]:
    """Return the names of the attributes that ``code`` (from ``code_of``) may read, even if they are not set yet."""
    names = {name for entry in code if isinstance(entry, CodeType) for name in _names_in(entry)}
    return names - module._modules.keys() - module._parameters.keys()


@functools.cache
def _names_in(code: CodeType) -> tuple[str, ...]:
    """Return the names that code uses, including those in comprehensions and in strings, as for ``getattr``."""
    names = list(code.co_names)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            names += _names_in(constant)
        elif isinstance(constant, str) and constant.isidentifier():
            names.append(constant)
    return tuple(names)
