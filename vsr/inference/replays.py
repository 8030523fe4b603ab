"""Replay the calls that a long job repeats as CUDA graphs: its tiles, its recurrent steps, or the steps of windows."""

import contextlib
import functools
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from typing import Any

import torch
from torch import Tensor

from vsr.inference.shortcuts import replacing
from vsr.interfaces.propagation import Step
from vsr.utils.cuda_graphs import Graphs, kinds_of
from vsr.utils.torch_private import tree_leaves

EAGER_CALLS = 8  # of one kind before it gets a graph: a capture takes the time of several calls
MOST_COUNTED = 1000  # kinds of calls; each of a million photos may have another size


class Replays:
    """The graphs of one runner."""

    def __init__(self, device: torch.device) -> None:
        self.graphs = Graphs(device, "--fast", is_alone=False)
        self._calls: Counter[Hashable] = Counter()
        self._is_inside = False

    @contextlib.contextmanager
    def of(self, twin: Any, *, by_windows: bool) -> Iterator[None]:
        """Replay the calls of a twin in this block.

        Args:
            by_windows: A ``FeatureCache`` runs it, which decides on the host which frames are extracted.
        """
        steps = [module for module in twin.modules() if isinstance(module, Step)]
        with contextlib.ExitStack() as replaced:
            for step in steps:
                replaced.enter_context(replacing(step, "forward", functools.partial(self._step, step.forward)))
            names = [] if steps else ["forward"]
            if by_windows:
                names = ["extract", "reconstruct"]
            for name in names:
                replaced.enter_context(replacing(twin, name, self._replaying(getattr(twin, name), name)))
            yield

    def _replaying(self, method: Callable[..., Any], name: str) -> Callable[..., Any]:
        @functools.wraps(method, updated=())  # callers read the names of its arguments
        def replayed(*args: Any, **extras: Any) -> Any:
            return self._call(method, name, args, extras)

        return replayed

    def _step(self, forward: Callable[..., Any], method: Callable[..., Any], *args: Any) -> Any:
        """Call a ``Step``. The extra inputs of its frame are inputs of the graph."""
        extras: dict[str, Any] = {}
        if isinstance(method, functools.partial) and not method.args:
            extras, method = method.keywords, method.func

        def step(*args: Any, **extras: Any) -> Any:
            return forward(functools.partial(method, **extras) if extras else method, *args)

        return self._call(step, method, args, extras)

    def _call(self, function: Callable[..., Any], name: Hashable, args: tuple[Any, ...], extras: dict[str, Any]) -> Any:
        inputs = (args, extras)
        if self._is_inside or not self.graphs.is_on or not _is_plain(inputs):
            return function(*args, **extras)
        is_half, dtype = torch.is_autocast_enabled("cuda"), torch.get_autocast_dtype("cuda")
        key = (name, is_half and dtype)
        kind = (key, kinds_of(inputs))

        def without_cache(inputs: tuple[Any, Any]) -> Any:
            # The converted weights in autocast's cache are freed at the end of its block: a graph must not read them.
            with torch.autocast("cuda", dtype, enabled=is_half, cache_enabled=False):
                return function(*inputs[0], **inputs[1])

        self._is_inside = True
        try:
            if self._calls[kind] == EAGER_CALLS:
                return self.graphs.call(without_cache, inputs, key=key)
            outputs = function(*args, **extras)
        finally:
            self._is_inside = False
        if len(self._calls) > MOST_COUNTED:
            self._calls.clear()
        if tree_leaves(outputs):  # the ``encode`` of many networks computes nothing
            self._calls[kind] += 1
        if not _is_plain(outputs):
            self.graphs.give_up("the network returns other things than tensors on the GPU, in lists, tuples and dicts")
        return outputs


def _is_plain(tree: Any) -> bool:
    """Return whether a graph sees all of these values: it cannot copy the tensors within another object."""
    return all(
        leaf.is_cuda if isinstance(leaf, Tensor) else leaf is None or isinstance(leaf, int | float | str)
        for leaf in tree_leaves(tree)
    )
