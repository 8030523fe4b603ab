"""Call the user's function after each validation, and let all processes follow its answer."""

import contextlib
import inspect
import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch

from vsr.config import Options
from vsr.config.sections.datasets import validation_keys
from vsr.processes import dist


@dataclass(frozen=True, kw_only=True)
class Validated:
    """What the callback of ``vsr.train`` gets.

    Args:
        name: The name of the run; with ``all_stages``, that of the stage.
        step: The step whose weights were validated.
        metrics: The totals, by the name of the set and then of the metric.
    """

    name: str
    step: int
    metrics: dict[str, dict[str, float]]


CallbackFunction = Callable[[Validated], Any]


def check_callback(function: Any, options: Options) -> None:
    """Raise an error now, and not after the first validation, if a callback could not be called."""
    if function is None:
        return
    if not callable(function):
        raise TypeError(f"callback: expected one function, got {type(function).__name__}.")
    try:
        inspect.signature(function).bind(None)
    except TypeError as error:
        raise TypeError(
            f"callback: expected a function of one argument, which has `step` and `metrics`, got: {error}."
        ) from error
    except ValueError:  # a built-in function may have no signature
        pass
    if not validation_keys(options.datasets):
        raise ValueError("callback: expected a validation set, after which it is called, found none. Add datasets.val.")


class Callback:
    """Calls a function on every process, and keeps its error until the run has saved its state.

    Attributes:
        error: What the function has raised on any process.
    """

    def __init__(self, function: CallbackFunction | None = None) -> None:
        self._function = function
        self.error: BaseException | None = None

    def wants_stop(self, validated: Validated) -> bool:
        """Call the function; return whether it has returned True on any process. All processes call it."""
        if self._function is None:
            return False
        answer = None
        try:
            answer = self._function(validated)
        except BaseException as error:  # including SystemExit, which the other ranks must learn of
            self.error = error
        dist.wait_for_all()  # the function may take long on one process

        errors = dist.gather_json(None if self.error is None else _described(self.error))
        failed = [(rank, error) for rank, error in enumerate(errors) if error is not None]
        if strays := [rank for rank, error in failed if not isinstance(error, dict) or "module" not in error]:
            # This is not a callback's error. That rank is still in the callback, and sent it from a nested vsr call.
            raise RuntimeError(
                f"callback: expected the same calls of vsr in all processes, got one on rank {strays[0]} that this "
                "process has not made. Call vsr.test on every rank, or after the training."
            )
        if failed and self.error is None:
            self.error = _alike(*failed[0])
        return not failed and dist.any_process(_is_true(answer))

    def raise_error(self) -> None:
        """Raise what the function has raised, if anything."""
        if self.error is not None:
            raise self.error


def _is_true(answer: Any) -> bool:
    """Return whether the callback returned True. Other truthy values, as from ``file.write``, do not count."""
    if isinstance(answer, torch.Tensor) and answer.numel() == 1:
        answer = answer.item()
    return isinstance(answer, bool | np.bool_) and bool(answer)


def _described(error: BaseException) -> dict[str, str]:
    return {"module": type(error).__module__, "name": type(error).__name__, "text": str(error)}


def _alike(rank: int, described: dict[str, str]) -> BaseException:
    """Return an error of the class that another process has raised, so that the same ``except`` catches it here."""
    kind = getattr(sys.modules.get(described["module"]), described["name"], None)
    if isinstance(kind, type) and issubclass(kind, BaseException):
        with contextlib.suppress(Exception):  # its constructor may take other arguments
            error = kind(described["text"])
            error.add_note(f"The callback has raised it on rank {rank}.")
            return error
    return RuntimeError(f"the callback has raised {described['name']} on rank {rank}: {described['text']}")
