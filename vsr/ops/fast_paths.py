"""Add fast paths to a network without editing its code: the fast convolution, and the methods in ``vsr.archs.fast``.

A fast path is a faster implementation of a method. The method in the network's file is called the "written" method.
``accelerate`` changes a module's class to a subclass whose methods try the fast paths first. The original class is not
modified. A fast path runs only if it computes the same as the written method. Each call checks the layers and their
hooks (``when``), and the first call compares both results (``vsr.ops.comparison``). Otherwise the written method runs.
"""

import functools
import importlib
import importlib.util
import inspect
import logging
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar
from weakref import WeakKeyDictionary

import torch
from torch import Tensor, nn
from torch.nn.utils.parametrize import is_parametrized

from vsr.interfaces import Network
from vsr.ops import comparison, replaceable, winograd
from vsr.ops.replaceable import is_hooked as is_hooked
from vsr.ops.replaceable import is_plain as is_plain
from vsr.ops.replaceable import written_class

log = logging.getLogger(__name__)

T = TypeVar("T")
Method = Callable[..., Any]
Fast = TypeVar("Fast", bound=Method)


def accelerate(network: T) -> T:
    """Speed up any network in place, and return it. Its state_dict keys and, up to rounding, its outputs do not change.

    Every ``nn.Conv2d`` becomes a ``vsr.ops.Conv2d``, and vsr's own modules get their fast paths. In a network with
    ``channels_last = True`` the features on a CPU are in that memory format. Calling it again does no harm.

    Tools that look layers up by their exact class, such as thop, no longer find them. To keep the network unchanged,
    use ``accelerated`` instead.
    """
    if isinstance(network, nn.Module):
        accelerate_modules(list(network.modules()))
    return network


def accelerate_modules(modules: Sequence[nn.Module]) -> None:
    """Add the fast paths to these modules in place, but not to children that are missing from the list."""
    for module in modules:
        kind: type = type(module)
        fast_class = _fast_class(kind)
        if fast_class is not kind and not is_parametrized(module):  # a parametrization lives in its own class
            object.__setattr__(module, "__class__", fast_class)
    given = set(modules)
    for module in modules:
        if module._modules and getattr(module, "channels_last", False) is True:
            for layer in given.intersection(module.modules()):
                if isinstance(layer, winograd.Conv2d):
                    vars(layer)["channels_last"] = True
                elif type(layer) is nn.Conv3d:
                    layer.__class__ = winograd.Conv3d


@dataclass(frozen=True)
class Example:
    """How a fast path is compared with the written method.

    Attributes:
        arguments: Takes the module and the arguments of a real call, and returns small ones (see ``comparison.noise``).
        dtype: The dtype of the comparison. Compiled kernels need float32.
        parts: Names of the child layers that the method uses. Only these are copied for the comparison. None: all.
        extremes: Also compare with tiny and huge values. Use False if the fast path only runs the layers in chunks.
        kept: Takes the module, and returns the parameters that must keep their real values instead of random ones.
    """

    arguments: Callable[..., tuple[Any, ...]]
    dtype: torch.dtype = torch.float64
    parts: Collection[str] | None = None
    extremes: bool = True
    kept: Callable[[Any], Sequence[Tensor]] = lambda _: ()


def small_images(_: nn.Module, *images: Tensor) -> tuple[Tensor, ...]:
    """Return examples with the channels of images (b, c, h, w), and enough pixels for four tiles."""
    return tuple(comparison.noise(2, image.shape[1], 7, 8, seed=i) for i, image in enumerate(images))


def replaces(
    kind: type, name: str, *, when: Callable[..., object], example: Example | None = None
) -> Callable[[Fast], Fast]:
    """Register the decorated ``fast(written, module, *args)`` as a fast path for the method ``name`` of ``kind``.

    Under torch.compile or tracing, the written method always runs. If a method has several fast paths, the first one
    that applies runs.

    Args:
        kind, name: The class and its method, which ``fast`` gets as ``written``.
        when: ``when(module, *args)`` returns whether the fast path supports these layers and is faster for this input.
        example: The example for the comparison; None only if ``fast`` runs the written method on the whole input, so
            that every edit takes effect.
    """

    def register(fast: Fast) -> Fast:
        argument_count = len(inspect.signature(fast).parameters) - 2
        _FAST_PATHS[kind][name].append(FastPath(f"{kind.__name__}.{name}", fast, argument_count, when, example))
        return fast

    return register


@dataclass(frozen=True)
class _Verdict:
    """The cached result of the comparison for one module, with the code and settings for which it is valid."""

    agrees: bool
    code: tuple[Hashable, ...]
    settings: dict[str, Any]  # the module's attributes that this code names
    layer_code: dict[type[nn.Module], object]  # ``forward`` of the classes of its layers

    def holds_for(self, module: nn.Module, code: Hashable) -> bool:
        if code != self.code:
            return False
        if any(comparison.code_object(kind.forward) is not seen for kind, seen in self.layer_code.items()):
            return False
        if not self.agrees:  # ignore settings: edited code may read a counter, which changes at each step
            return True
        attributes = vars(module)
        return all(attributes.get(name) is value for name, value in self.settings.items())


@dataclass(frozen=True)
class FastPath:
    """A faster way to compute a method; see ``replaces``."""

    title: str
    fast: Method
    argument_count: int
    when: Callable[..., object]
    example: Example | None
    _by_fingerprint: dict[Hashable, bool] = field(default_factory=dict)
    _by_module: WeakKeyDictionary[nn.Module, dict[Hashable, _Verdict]] = field(default_factory=WeakKeyDictionary)

    def applies(self, written: Method, module: nn.Module, args: tuple[Any, ...]) -> bool:
        """Return whether this call may take the fast path."""
        if len(args) != self.argument_count:
            return False
        try:
            if not self.when(module, *args):
                return False
            return self.example is None or self._agrees(self.example, written, module, args)
        except (AttributeError, IndexError, TypeError, ValueError) as error:  # an edit has changed layers or arguments
            log.debug("%s runs as written: %r", self.title, error)
            return False

    def _agrees(self, example: Example, written: Method, module: nn.Module, args: tuple[Any, ...]) -> bool:
        if comparison.is_running():  # an outer module is being compared; its layers get their own comparison later
            return False
        given_layers = tuple(arg for arg in args if isinstance(arg, nn.Module))
        situation = (module.training, torch.is_grad_enabled(), given_layers)
        verdicts = self._by_module.setdefault(module, {})
        code = comparison.code_of(written, written_class(module))
        if situation not in verdicts or not verdicts[situation].holds_for(module, code):
            verdicts[situation] = self._judge(example, written, module, args)
        return verdicts[situation].agrees

    def _judge(self, example: Example, written: Method, module: nn.Module, args: tuple[Any, ...]) -> _Verdict:
        """Compare the fast path with the written method. Modules that differ only in their weights share the result."""
        code = comparison.code_of(written, written_class(module))
        layers = [comparison.fingerprint(arg) for arg in args if isinstance(arg, nn.Module)]
        fingerprint = comparison.fingerprint(module, example.parts)
        key = (module.training, torch.is_grad_enabled(), code, fingerprint, *layers)
        if key not in self._by_fingerprint:
            agrees = self._compare(example, written, module, args)
            if not agrees and all(self._by_fingerprint.values()):
                log.info("%s runs as written, because its fast path does something else", self.title)
            self._by_fingerprint[key] = agrees
        settings = {name: vars(module).get(name) for name in comparison.attributes_in(code, module)}
        kinds = {written_class(layer) for layer in comparison.reduced(module, example.parts).modules()}
        layer_code = {kind: comparison.code_object(kind.forward) for kind in kinds}
        return _Verdict(self._by_fingerprint[key], code, settings, layer_code)

    def _compare(self, example: Example, written: Method, module: nn.Module, args: tuple[Any, ...]) -> bool:
        agrees = comparison.agree(
            comparison.reduced(module, example.parts),
            written,
            functools.partial(self.fast, written),
            [example.arguments(module, *args)],
            training=module.training,
            gradients=torch.is_grad_enabled(),
            dtype=example.dtype,
            extremes=example.extremes,
            kept=example.kept(module),
        )
        return agrees is True


_FAST_PATHS: dict[type, dict[str, list[FastPath]]] = defaultdict(lambda: defaultdict(list))  # by class and method


@functools.cache
def _fast_class(kind: type) -> type:
    """Return the subclass of ``kind`` that has the fast paths, or ``kind`` itself if there are none."""
    if kind is nn.Conv2d:
        return winograd.Conv2d
    if hasattr(kind, replaceable.WRITTEN_CLASS):
        return kind
    for ancestor in kind.__mro__:
        _load_fast_paths(ancestor)
    # In the MRO, each fast class precedes its written class, so that ``super().forward`` finds the fast path too.
    fast_ancestors = [_fast_class(ancestor) for ancestor in kind.__mro__[1:] if ancestor in _FAST_PATHS]
    if not fast_ancestors and kind not in _FAST_PATHS:
        return kind
    members: dict[str, Any] = {
        replaceable.WRITTEN_CLASS: kind,
        "__module__": kind.__module__,
        "__qualname__": kind.__qualname__,
        "__doc__": kind.__doc__,
        "__reduce_ex__": _reduce,
    }
    for name, paths in _FAST_PATHS.get(kind, {}).items():
        members[name] = _choosing_method(kind, name, paths)
    return type(kind)(kind.__name__, (kind, *fast_ancestors), members)


def _choosing_method(kind: type, name: str, paths: list[FastPath]) -> Method:
    """Return a method that runs the first fast path that applies, or else the method of ``kind``."""

    @functools.wraps(getattr(kind, name))
    def method(module: nn.Module, *args: Any, **kwargs: Any) -> Any:
        written = getattr(kind, name)  # at each call: it may have been replaced
        if torch.compiler.is_compiling() or torch.jit.is_tracing():  # type: ignore[attr-defined]
            return written(module, *args, **kwargs)
        if kwargs:
            bound = inspect.signature(written).bind(module, *args, **kwargs)
            args = bound.args[1:]
            kwargs = bound.kwargs
        for path in paths:
            if not kwargs and path.applies(written, module, args):
                return path.fast(written, module, *args)
        return written(module, *args, **kwargs)

    return method


def _reduce(module: nn.Module, _: int) -> tuple[Any, ...]:
    """Let ``copy`` and ``torch.save`` handle a module whose class was created at run time and cannot be imported."""
    return _new_module, (written_class(module),), module.__getstate__()


def _new_module(kind: type) -> object:
    return object.__new__(_fast_class(kind))


@functools.cache
def _load_fast_paths(kind: type) -> None:
    """For a class from a file ``vsr/archs/NAME.py``, import ``vsr/archs/fast/NAME.py`` if it exists."""
    package, _, name = kind.__module__.rpartition(".")
    if package != "vsr.archs":
        return
    try:
        if importlib.util.find_spec(f"{package}.fast.{name}"):
            importlib.import_module(f"{package}.fast.{name}")
    except (ImportError, AttributeError) as error:  # an edit has renamed or removed something
        log.info("%s runs as written, without its fast paths: %s", kind.__name__, error)
    if issubclass(kind, Network) and kind.channels_last and kind.temporal == "image" and "forward" in vars(kind):
        replaces(kind, "forward", when=_are_images_on_cpu)(_in_channels_last)


def _are_images_on_cpu(_: nn.Module, x: Any) -> bool:
    return isinstance(x, Tensor) and x.dim() == 4 and replaceable.runs_eagerly_on_cpu(x)


def _in_channels_last(written: Method, network: nn.Module, x: Tensor) -> Any:
    out = written(network, winograd.last_in_eval(x, network))
    return winograd.in_layout_of(x, out) if isinstance(out, Tensor) else out


def is_conv(layer: Any, side: int, groups: int = 1, padded: bool = True) -> bool:
    """Whether a layer is a plain convolution with side x side weights; see ``winograd.has_settings``."""
    return is_plain(layer, winograd.Conv2d, nn.Conv2d) and winograd.has_settings(layer, side, groups, padded)
