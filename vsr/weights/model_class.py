"""Distinguish the methods that a model class inherits from vsr from those that the user has written."""

import inspect
from typing import Any

from vsr.config import Options
from vsr.registry import MODELS

OF_SAMPLES = ("restored", "arranged", "prepare")  # methods of a model class that work on the samples of a data set
_RESTORING = ("restore", "extra_inputs_of", *OF_SAMPLES)
_RESTORING_IN_BASICSR = ("feed_data", "test", "get_current_visuals")


def is_of_vsr(kind: type) -> bool:
    return kind.__module__.partition(".")[0] == "vsr"


def class_named(model_type: str) -> type:
    """Return the model class of this name, or ``object`` if there is none, as after its BasicSR fork was unloaded."""
    entry = MODELS.get(model_type) if model_type in MODELS else None
    return entry if inspect.isclass(entry) else object


def class_of_vsr(kind: type) -> Any:
    """Return the nearest class of vsr that a model class is, or inherits from; None if there is none."""
    return next(filter(is_of_vsr, kind.__mro__), None)


def base_of_vsr(model_type: str) -> str | None:
    """Return the name of ``class_of_vsr`` for the model class of this name."""
    return getattr(class_of_vsr(class_named(model_type)), "__name__", None)


def replaces(model: object, *methods: str) -> bool:
    """Return whether a model or model class defines or inherits one of these methods outside vsr's own classes."""
    kind = model if inspect.isclass(model) else type(model)
    own_classes = [base for base in kind.__mro__ if base is not object and not is_of_vsr(base)]
    return any(method in vars(base) for base in own_classes for method in methods)


def steps_itself(options: Options) -> bool:
    """Return whether a BasicSR model class steps its optimisers itself, which rules out gradient accumulation."""
    return getattr(class_named(options.model_type), "steps_itself", False)


def is_ported(kind: Any) -> bool:
    """Return whether a model class is the adapter of ``vsr.compat`` for a class that was written for BasicSR."""
    return hasattr(kind, "original")


def restores_in_own_way(model_type: str) -> bool:
    """Return whether the user's model class overrides any method that turns a sample into restored frames."""
    kind: Any = class_named(model_type)
    if is_ported(kind):
        return bool(kind.validates_itself or kind.defines(*_RESTORING_IN_BASICSR))
    return replaces(kind, *_RESTORING)


def measures_average(options: Options) -> bool:
    """Return whether a run validates and tests with its EMA weights, if it keeps an EMA."""
    kind: Any = class_named(options.model_type)
    return options.val.weights == "ema" and not (is_ported(kind) and kind.tests_without_average())
