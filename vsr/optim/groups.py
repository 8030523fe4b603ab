"""Helpers for an optimiser's ``params``: as in PyTorch, either parameters or dicts of parameter groups."""

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from torch.optim import Optimizer

Groups = Iterable[Any]  # parameters, or a dict for each group


def copied_groups(params: Groups) -> list[Any]:
    """Return ``params`` as a list. Group dicts are copied, because an optimiser writes its settings into them."""
    return [dict(each) if isinstance(each, Mapping) else each for each in params]


def params_first(build: Callable[..., Optimizer]) -> Callable[..., Optimizer]:
    """Let a builder take ``params`` as its first positional argument. Its signature stays the schema of its options."""

    @functools.wraps(build)
    def call(params: Groups, **options: Any) -> Optimizer:
        return build(params=params, **options)

    return call
