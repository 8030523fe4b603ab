"""The record of a training, which both sides write in the same form."""

import contextlib
import functools
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

import torch
from torch import Tensor, nn

Weights = dict[str, Tensor]
EVERY = 10  # steps between two records of the weights
DISCRIMINATOR = "network_d."  # before the names of its weights


@dataclass
class Trace:
    """A training, as one side has run it.

    Attributes:
        losses: The total loss of network_g in each step.
        weights: The parameters of all trained networks, before the first step (0) and after some steps.
        ema: The moving average after the last step; empty if the recipe has none.
        psnr: Of the validation after the last step; None if the program reports none.
        built: All tensors of the networks as they were built, before an earlier stage was loaded. Only vsr's.
        batches: The micro-batches of each step. Only vsr's.
        draws: The random numbers of drop path in each step. Only vsr's.
    """

    losses: list[float] = field(default_factory=list)
    weights: dict[int, Weights] = field(default_factory=dict)
    ema: Weights = field(default_factory=dict)
    psnr: float | None = None
    built: Weights = field(default_factory=dict)
    batches: list[list[dict[str, Tensor]]] = field(default_factory=list)
    draws: list[list[float]] = field(default_factory=list)

    def add_step(self, loss: float, weights: Callable[[], Weights], steps: int) -> None:
        """Record the next of so many steps."""
        self.losses.append(loss)
        step = len(self.losses)
        if step in (1, steps) or step % EVERY == 0:
            self.weights[step] = weights()

    def summary(self) -> dict[str, Any]:
        """Return what the tests hold: the losses, how far the weights and their average have moved, and the PSNR."""
        first = self.weights[0]
        last = self.weights[len(self.losses)]
        moved = {"weights": _length(last, first)}
        if self.ema:
            moved["ema"] = _length(self.ema, first)
            moved["ema from weights"] = _length(self.ema, last)
        return {"losses": self.losses, "moved": moved, "psnr": self.psnr}

    def save(self, path: Path) -> None:
        torch.save(vars(self), path)

    @classmethod
    def load(cls, path: Path) -> "Trace":
        return cls(**torch.load(path, weights_only=True))


def parameters_of(network: nn.Module | None, prefix: str = "") -> Weights:
    """Return copies of the parameters, by their names without that of DDP's wrapper."""
    if network is None:
        return {}
    return {prefix + name.removeprefix("module."): each.detach().clone() for name, each in network.named_parameters()}


def largest_difference(one: Mapping[str, Tensor], other: Mapping[str, Tensor]) -> float:
    """Return the largest absolute difference of any weight."""
    assert one.keys() == other.keys(), f"only one side has {sorted(one.keys() ^ other.keys())}"
    return float(torch.stack([(one[name].double() - other[name]).abs().max() for name in one]).max())


def _length(weights: Weights, origin: Weights) -> float:
    return float(torch.cat([(weights[name] - origin[name]).flatten() for name in weights]).norm())


@contextlib.contextmanager
def in_float64() -> Iterator[None]:
    """Make float64 of all that would be float32 in this block, so that rounding hides no small difference."""
    before = torch.get_default_dtype()
    torch.set_default_dtype(torch.float64)
    try:
        with mock.patch.object(Tensor, "float", Tensor.double):
            yield
    finally:
        torch.set_default_dtype(before)


def around(owner: Any, name: str, wrapper: Callable[..., Any]) -> Any:
    """Return a patch that calls ``wrapper(original, ...)`` instead of a function or a method."""
    original = getattr(owner, name)

    @functools.wraps(original)
    def replacement(*arguments: Any, **keywords: Any) -> Any:
        return wrapper(original, *arguments, **keywords)

    return mock.patch.object(owner, name, replacement)
