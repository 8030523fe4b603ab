"""The parameters that an optimiser takes: as in PyTorch, plain ones, or groups with settings of their own."""

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from torch.optim import Optimizer

Groups = Iterable[Any]  # parameters, or a dict for each group


def copied_groups(params: Groups) -> list[Any]:
    """Return parameters or their groups as a list; an optimiser adds its settings to the groups that it gets."""
    return [dict(each) if isinstance(each, Mapping) else each for each in params]


def params_first(build: Callable[..., Optimizer]) -> Callable[..., Optimizer]:
    """Let a function whose signature is the schema of its options take the parameters first, as in PyTorch."""

    @functools.wraps(build)
    def call(params: Groups, **options: Any) -> Optimizer:
        return build(params=params, **options)

    return call
