"""Find the base class of the model class of a run, and whether a user has replaced its way of restoring."""

import inspect

from vsr.registry import MODELS

OF_SAMPLES = ("restored", "arranged", "prepare")  # methods of a model class that work on the samples of a data set
_RESTORING = ("restore", "extra_inputs_of", *OF_SAMPLES)


def base_of_vsr(model_type: str) -> str | None:
    """Return the name of the nearest class of vsr that a model class is, or inherits from."""
    return next((kind.__name__ for kind in _classes_of(model_type) if kind.__module__.startswith("vsr.")), None)


def restores_in_own_way(model_type: str) -> bool:
    """Return whether the user's model class replaces a method on the way from a sample to its restored frames."""
    return defines(model_type, *_RESTORING)


def defines(model_type: str, *methods: str) -> bool:
    """Return whether a model class has one of these methods from the user."""
    of_user = [kind for kind in _classes_of(model_type) if not kind.__module__.startswith("vsr.")]
    return any(method in vars(kind) for kind in of_user for method in methods)


def _classes_of(model_type: str) -> tuple[type, ...]:
    entry = MODELS.get(model_type) if model_type in MODELS else None  # its fork may have been unloaded
    return inspect.getmro(entry) if inspect.isclass(entry) else ()
