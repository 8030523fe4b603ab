"""train.cuda_graph: replay the passes and the update of a training step, if all code in them is known to allow that.

A step is two graphs, so that the processes exchange their gradients between them, in plain Python. ``obstacle``
decides beforehand whether a model may be replayed, and ``vsr.utils.cuda_graphs`` checks each graph.
"""

import contextlib
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from vsr.models.step import average, criteria, gradients
from vsr.ops.graph_rules import advice, is_released, obstacle_in, says_so
from vsr.utils.cuda_graphs import Graphs, is_capturing
from vsr.utils.source_files import is_users
from vsr.utils.torch_private import foreach_copy_, tree_leaves

Result = TypeVar("Result")
Terms = dict[str, Tensor]

# A CUDA graph of a step records code of these modules, in addition to that of the model class.
OF_EVERY_STEP = (average.__name__, criteria.__name__, gradients.__name__, "vsr.models.step.adversary")


class Replay:
    """Captures and replays the CUDA graphs of the training step for these networks.

    Attributes:
        updates: The number of updates that have begun. Optimiser hooks cannot count them, because a replay skips hooks.
    """

    def __init__(self, networks: Iterable[nn.Module], device: torch.device) -> None:
        self.graphs = Graphs(device, "train.cuda_graph")
        self.updates = 0
        self._device = device
        self._parameters = [parameter for network in networks for parameter in network.parameters()]
        self._gradients: dict[nn.Parameter, Tensor] = {}  # at fixed addresses, outside the pool of the graphs

    def backward(
        self,
        function: Callable[[dict[str, Any]], Terms],
        batch: Mapping[str, Any],
        *,
        extra_inputs: Collection[str],
        key: Hashable,
        state: Sequence[Tensor],
    ) -> Terms:
        """Return ``function(batch)``, which adds to the gradients and changes ``state``."""
        trained = [parameter for parameter in self._parameters if parameter.requires_grad]
        for parameter in trained:
            if parameter not in self._gradients:
                self._gradients[parameter] = torch.zeros_like(parameter)
        before = _have_gradients(trained)

        def passes(inputs: dict[str, Any]) -> tuple[Terms, bytes]:
            self._show(trained, before)  # ``Graphs`` calls this function several times to check a graph
            terms = function({**batch, **inputs})
            new = [each for each, had in zip(trained, before, strict=True) if not had and each.grad is not None]
            if new:  # copying them all takes one launch, and adding to zeros would take one each
                foreach_copy_([self._gradients[each] for each in new], [each.grad for each in new])
            after = _have_gradients(trained)
            self._show(trained, after)
            return terms, after

        inputs = {name: entry for name, entry in batch.items() if name in extra_inputs or _has_tensors(entry)}
        frozen = bytes(not parameter.requires_grad for parameter in self._parameters)
        terms, after = self.graphs.call(
            passes, inputs, key=(key, frozen, before), state=lambda: [*state, *self._gradients_of(trained)]
        )
        self._show(trained, after)
        return terms

    def _show(self, parameters: Sequence[nn.Parameter], have_gradients: bytes) -> None:
        """Point each ``grad`` to its static buffer, or set it to None so that the optimiser skips the parameter."""
        for parameter, has_gradient in zip(parameters, have_gradients, strict=True):
            parameter.grad = self._gradients[parameter] if has_gradient else None

    def _gradients_of(self, parameters: Iterable[nn.Parameter]) -> list[Tensor]:
        return [self._gradients[parameter] for parameter in parameters]

    def update(
        self,
        function: Callable[[Tensor | None], Result],
        drop: Tensor | None,
        *,
        optimizers: Sequence[Optimizer],
        state: Callable[[], Sequence[Tensor]],
    ) -> Result:
        """Return ``function(drop)``, which steps the optimisers and changes ``state``."""
        self.updates += 1
        if not (self.graphs.is_on and all(map(_is_fused, optimizers))):
            return function(drop)
        groups = [group for optimizer in optimizers for group in optimizer.param_groups]
        rates = [torch.full((), group["lr"], dtype=torch.float32, device=self._device) for group in groups]

        def update(inputs: dict[str, Any]) -> Result:
            with _with_rates(groups, inputs["rates"]):
                return function(inputs["drop"])

        def changed() -> list[Tensor]:
            trained = [parameter for parameter in self._parameters if parameter.grad is not None]
            moments = tree_leaves([list(optimizer.state.values()) for optimizer in optimizers])
            return [*state(), *trained, *self._gradients_of(trained), *moments]

        key = ("update", _have_gradients(self._parameters))
        return self.graphs.call(update, {"drop": drop, "rates": rates}, key=key, state=changed)


def _have_gradients(parameters: Iterable[nn.Parameter]) -> bytes:
    return bytes(parameter.grad is not None for parameter in parameters)


def _has_tensors(entry: Any) -> bool:
    leaves = tree_leaves(entry)
    return bool(leaves) and all(isinstance(leaf, Tensor) for leaf in leaves)


def _is_fused(optimizer: Optimizer) -> bool:
    """Return whether an optimiser is known to take its rate, its count of steps and ``found_inf`` from the device."""
    return bool(optimizer.defaults.get("fused")) and not is_users(type(optimizer).__module__)


@contextlib.contextmanager
def _with_rates(groups: Sequence[dict[str, Any]], rates: Sequence[Tensor]) -> Iterator[None]:
    """Make the learning rates tensors in this block, since a graph would freeze a float. Checkpoints keep floats."""
    before = [dict(group) for group in groups]
    for group, rate in zip(groups, rates, strict=True):
        group["lr"] = rate
        if "capturable" in group:
            group["capturable"] = is_capturing()
    try:
        yield
    finally:
        for group, settings in zip(groups, before, strict=True):
            group.update(settings)


# ---------------------------------------------------------------- which code may be replayed


def obstacle(model: object, parts: Iterable[nn.Module]) -> str | None:
    """Return why a model's step with these networks and losses must run eagerly, or None if it can be replayed."""
    kind = type(model)
    if any(base.__module__.startswith("vsr.compat.") for base in kind.__mro__):
        return f"{kind.__name__} is a model class for BasicSR"
    if not says_so(kind) and not is_released(kind, *OF_EVERY_STEP):
        return advice(kind)
    for part in parts:
        if found := obstacle_in(part, hooks_are_known=says_so(kind)):
            return found
    return None
