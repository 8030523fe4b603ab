"""Fast paths, put on a network from outside: the fast convolution, and the methods in ``vsr.archs.fast``.

A fast path runs only if it computes what is written. At each call it checks its layers (``is_plain``) and the code
that it replaces (``Source``); otherwise it calls the written method.
"""

import ast
import functools
import hashlib
import importlib
import importlib.util
import inspect
import logging
import operator
import textwrap
from collections.abc import Callable
from types import CodeType, FunctionType, ModuleType
from typing import Any, TypeVar

import torch
from torch import Tensor, nn

from vsr.interfaces import Network, with_defaults
from vsr.ops import library, winograd
from vsr.ops.library import is_hooked as is_hooked
from vsr.ops.library import is_plain as is_plain

log = logging.getLogger(__name__)

T = TypeVar("T")
Fast = TypeVar("Fast", bound=Callable[..., Any])
_written: dict[object, Callable[..., Any]] = {}  # the methods as they are written, by what replaced them


def accelerate(network: T) -> T:
    """Make any network faster, in place, and return it. Its keys stay, and within rounding its results.

    Every ``nn.Conv2d`` becomes a ``vsr.ops.Conv2d``, and vsr's own modules get their fast paths. In a network with
    ``channels_last = True`` the features on a CPU are in that memory format. Calling it again does no harm.
    """
    if isinstance(network, nn.Module):
        accelerate_modules(list(network.modules()))
    return network


def accelerate_modules(modules: list[nn.Module]) -> None:
    """Give their fast paths to exactly these modules, in place."""
    for module in modules:
        if type(module) is nn.Conv2d:
            module.__class__ = winograd.Conv2d
        if any([_load_fast_paths(kind) for kind in type(module).__mro__]):  # noqa: C419 - all are to be loaded
            vars(module)["_accelerated"] = True
    own = set(modules)
    for module in modules:
        if not isinstance(module, winograd.Conv2d) and with_defaults(module, Network).channels_last is True:
            for layer in module.modules():
                if isinstance(layer, winograd.Conv2d) and layer in own:
                    layer.channels_last = True


@functools.cache
def _load_fast_paths(kind: type) -> bool:
    """Return whether a class is from a file ``vsr/archs/NAME.py``; import ``vsr/archs/fast/NAME.py`` if it exists."""
    package, _, name = kind.__module__.rpartition(".")
    if package != "vsr.archs":
        return False
    if issubclass(kind, Network) and kind.channels_last and kind.temporal == "image" and "forward" in vars(kind):
        replaces(kind, "forward")(_in_channels_last)
    try:
        if importlib.util.find_spec(f"{package}.fast.{name}"):
            importlib.import_module(f"{package}.fast.{name}")
    except (ImportError, AttributeError) as error:  # an edit has renamed or removed something
        log.info("%s runs as written, without its fast paths: %s", kind.__name__, error)
    return True


def _in_channels_last(written: Callable[..., Any], network: nn.Module, x: Any) -> Any:
    if not isinstance(x, Tensor) or x.dim() != 4 or not library.runs_eagerly_on_cpu(x):
        return written(network, x)
    out = written(network, winograd.last_in_eval(x, network))
    return winograd.in_layout_of(x, out) if isinstance(out, Tensor) else out


def replaces(kind: type, name: str, *sources: "Source") -> Callable[[Fast], Fast]:
    """Decorate ``fast(written, module, *args)``, which accelerated modules of a class then run for a method.

    ``written`` is the method as the class has it. Other modules run that, and so does all that is compiled or traced,
    or if one of ``sources`` has changed.
    """

    def install(fast: Fast) -> Fast:
        written = operator.attrgetter(name)(kind)

        @functools.wraps(written)
        def method(module: nn.Module, *args: Any, **kwargs: Any) -> Any:
            if torch.compiler.is_compiling() or torch.jit.is_tracing() or "_accelerated" not in vars(module):  # type: ignore[attr-defined]
                return written(module, *args, **kwargs)
            given = signature.bind(module, *args, **kwargs).args[1:] if kwargs else args
            known = len(given) == len(args) + len(kwargs) == count  # the arguments that the fast path takes
            if not (known and all(source.unchanged() for source in sources)):
                return written(module, *args, **kwargs)
            return fast(written, module, *given)

        signature, count = inspect.signature(written), len(inspect.signature(fast).parameters) - 2
        _written[method] = _written.get(written, written)
        setattr(kind, name, method)
        return fast

    return install


class Source:
    """The functions that a fast path replaces, known by a digest of their code without comments and docstrings.

    Args:
        module: Their file.
        names: 'function' or 'Class.method', of all that the fast path does not call.
        digest: What ``digest()`` returned when the fast path was last made to agree with them.
    """

    def __init__(self, module: ModuleType, *names: str, digest: str) -> None:
        self.module, self.names, self.expected = module, names, digest
        self._verdicts: dict[tuple[CodeType | None, ...], bool] = {}

    def unchanged(self) -> bool:
        """Whether none of them was edited in the file or replaced at run time; logs once if one was."""
        codes = self._codes()
        if codes not in self._verdicts:
            self._verdicts[codes] = self.digest() == self.expected
            if not self._verdicts[codes]:
                names = ", ".join(self.names)
                log.info("%s: one of %s was changed; they run as written, not fused", self.module.__name__, names)
        return self._verdicts[codes]

    def digest(self) -> str:
        return hashlib.sha256("\n".join(map(_text, self._codes())).encode()).hexdigest()[:8]

    def _codes(self) -> tuple[CodeType | None, ...]:
        try:
            found = [operator.attrgetter(name)(self.module) for name in self.names]
        except AttributeError:  # an edit has removed one
            return ()
        found = [_written.get(function, function) for function in found]
        return tuple(function.__code__ if isinstance(function, FunctionType) else None for function in found)


def _text(code: CodeType | None) -> str:
    try:
        function = ast.parse(textwrap.dedent(inspect.getsource(code))).body[0] if code else None
    except (OSError, SyntaxError):  # typed in at a prompt, or a lambda within a longer line
        return ""
    if not isinstance(function, ast.FunctionDef):
        return ""
    function.body = function.body[ast.get_docstring(function) is not None :]
    return ast.unparse(function)


def is_conv(layer: Any, side: int, groups: int = 1, padded: bool = True) -> bool:
    """Whether a layer is a plain convolution with side x side weights; see ``winograd.has_settings``."""
    return is_plain(layer, winograd.Conv2d, nn.Conv2d) and winograd.has_settings(layer, side, groups, padded)
