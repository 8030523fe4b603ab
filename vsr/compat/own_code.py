"""Find out which methods a BasicSR model class defines itself, and call them with the arguments that they expect."""

import inspect
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from types import CodeType
from typing import Any

_BUILT_BY_VSR = ("pixel_opt", "perceptual_opt")  # the losses that vsr's ``SRModel`` sets as attributes


@dataclass(frozen=True)
class OwnCode:
    """The part of a model class that its author has written.

    Attributes:
        classes: The class and its bases, without those of vsr.
        independent: The class has no vsr base class. It comes with its own copy of BasicSR, and builds everything
            itself.
    """

    classes: tuple[type, ...]
    independent: bool

    @classmethod
    def of(cls, model_class: type) -> "OwnCode":
        bases = model_class.__mro__[:-1]
        own = tuple(base for base in bases if not base.__module__.startswith("vsr."))
        return cls(own, independent=own == bases)

    @property
    def steps(self) -> bool:
        """Whether it has its own training step."""
        return self.defines("optimize_parameters")

    @property
    def validates(self) -> bool:
        """Whether it has its own loop over a validation set."""
        return self.defines("validation", "nondist_validation", "dist_validation")

    @property
    def tests_without_average(self) -> bool:
        """Whether its ``test`` runs net_g even if there is a net_g_ema."""
        test = next((vars(kind)["test"] for kind in self.classes if "test" in vars(kind)), None)
        if not inspect.isfunction(test):
            return False
        names = inspect.unwrap(test).__code__.co_names
        return "net_g" in names and "net_g_ema" not in names and "super" not in names

    def defines(self, *methods: str) -> bool:
        """Return whether it has one of these methods."""
        return any(name in vars(kind) for kind in self.classes for name in methods)

    def mentions(self, key: str) -> bool:
        """Return whether one of its methods contains ``key`` as a string literal."""
        methods = [value for kind in self.classes for value in vars(kind).values() if inspect.isfunction(value)]
        return any(key in _texts(inspect.unwrap(method).__code__) for method in methods)

    def claims(self, key: str) -> bool:
        """Return whether it handles a key of option files, so that vsr must not translate the key as well."""
        if key == "scheduler":
            return self.defines("setup_schedulers")
        if self.independent:
            return True
        if key in _BUILT_BY_VSR or (key.endswith("_opt") and not self.steps):
            return False
        return self.mentions(key)


def _texts(constant: Any) -> Iterator[str]:
    """Yield the strings among the constants of compiled code."""
    if isinstance(constant, CodeType):
        constant = constant.co_consts
    if isinstance(constant, str):
        yield constant
    elif isinstance(constant, tuple | frozenset):
        for part in constant:
            yield from _texts(part)


def call(method: Callable[..., Any], *first: Any, step: int | str, known: Mapping[str, Any]) -> Any:
    """Call a method as the fork's own ``train.py`` would: forks differ in the number and order of arguments.

    Args:
        method: A method of a model.
        first: The leading positional arguments.
        step: The value for ``current_iter``, or for the only required parameter with an unknown name.
        known: Values to pass if the method has parameters of these names.

    Raises:
        ValueError: The method has further required parameters.
    """
    parameters = list(inspect.signature(method).parameters.values())[len(first) :]
    named = [each for each in parameters if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)]
    if any(each.kind is each.VAR_POSITIONAL for each in parameters) and not named and "save_img" in known:
        return method(*first, step, known["tb_logger"], known["save_img"])  # it hands them on to a base class
    values = {"current_iter": step, **known}
    arguments = {each.name: values[each.name] for each in named if each.name in values}
    unknown = [each.name for each in named if each.name not in values and each.default is each.empty]
    if not first and not arguments and not unknown and named:  # the step has another name, and a default
        unknown = [named[0].name]
    if len(unknown) > 1 or (unknown and "current_iter" in arguments):
        raise ValueError(
            f"{method.__qualname__}: expected arguments among {', '.join(values)}, got {', '.join(unknown)}. "
            "Give the others a default."
        )
    return method(*first, **arguments, **dict.fromkeys(unknown, step))
