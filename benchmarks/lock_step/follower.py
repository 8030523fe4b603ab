"""One process of the authors' program, which follows what vsr has recorded, and writes its own record."""

import runpy
import sys
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from benchmarks.lock_step.recipes import RECIPES, Recipe
from benchmarks.lock_step.trace import Trace, Weights, around

RUNS = Path("theirs")  # in the work folder


def patch(owner: Any, name: str) -> Callable[[Callable[..., Any]], Any]:
    """Decorate a ``wrapper(original, ...)``, which replaces a function or a method until the process ends."""
    return lambda wrapper: around(owner, name, wrapper).start()


def run_name(key: str, adopted: Collection[str]) -> str:
    """Return the name of the authors' run of a recipe with these choices of vsr."""
    return "+".join([f"their_{key}", *adopted])


@dataclass(frozen=True, kw_only=True)
class Follower:
    """What the patches around the authors' code share.

    Args:
        key: Of the recipe.
        adopted: The keys of vsr's choices that the authors' program takes, too.
        checkout: A copy of the authors' code; their scripts write beside themselves.
        leader: vsr's trace.
    """

    key: str
    adopted: Collection[str]
    checkout: Path
    leader: Trace
    rank: int
    trace: Trace = field(default_factory=Trace)

    @property
    def recipe(self) -> Recipe:
        return RECIPES[self.key]

    @property
    def steps(self) -> int:
        return len(self.leader.losses)

    @property
    def name(self) -> str:
        return run_name(self.key, self.adopted)

    def next_batch(self) -> dict[str, Tensor]:
        """Return this process's micro-batch of vsr's next step."""
        index = min(len(self.trace.losses), self.steps - 1)  # their loops fetch one batch too many
        (batch,) = self._share_of(self.leader.batches[index])
        return {name: value.double() for name, value in batch.items()}

    def draws(self) -> list[float]:
        """Return the random numbers of drop path for all of this process's micro-batches."""
        return [draw for of_step in self.leader.draws for draw in self._share_of(of_step)]

    def _share_of(self, values: list[Any]) -> list[Any]:
        count = len(values) // self.recipe.processes
        return values[self.rank * count : (self.rank + 1) * count]

    @torch.no_grad()
    def as_vsr_built_it(self, network: nn.Module, prefix: str = "") -> nn.Module:
        """Give a new network vsr's random first weights; return it."""
        for name, parameter in network.named_parameters():
            parameter.copy_(self.leader.built[prefix + name])
        return network

    def before_step(self, weights: Callable[[], Weights]) -> None:
        if not self.trace.losses:
            self.trace.weights[0] = weights()

    def run_script(self, script: str, *arguments: str) -> None:
        sys.argv = [script, *arguments]
        runpy.run_path(str(self.checkout / script), run_name="__main__")
