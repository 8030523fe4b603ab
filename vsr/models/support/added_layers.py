"""Find the layers that a model class adds to those that vsr has built."""

import logging
from collections.abc import Iterable, Iterator
from typing import Any

from torch import nn
from torch.optim import Optimizer

from vsr.config.findings import found
from vsr.utils.text import and_more

log = logging.getLogger(__name__)


class BuiltLayers:
    """The layers that network_g had when its optimiser was built."""

    def __init__(self, network: nn.Module, optimizer: Optimizer) -> None:
        self.optimizer = optimizer
        self.parameters = list(network.parameters())
        self._names = list(network.state_dict())

    def have_changed(self, network: nn.Module) -> bool:
        """Return whether a network has gained, lost or replaced layers since then."""
        return list(network.state_dict()) != self._names or set(network.parameters()) != set(self.parameters)


class StrayLayers:
    """Reports parameters of a model class that get a gradient, but that nothing trains or saves.

    Args:
        known: Parameters that vsr has built, or has taken into network_g.
    """

    def __init__(self, known: Iterable[nn.Parameter]) -> None:
        self.known = set(known)

    def check(self, model: Any, *, saves_itself: bool, refuses: bool) -> None:
        """Look at a model after a backward pass; each parameter is reported once.

        Args:
            model: A ``RestorationModel``.
            saves_itself: Whether the model has its own ``state_dict``.
            refuses: Raise ValueError instead of a warning.
        """
        stray = {
            parameter: name
            for name, parameter in _parameters_of(model)
            if parameter.grad is not None and parameter not in self.known
        }
        if not stray:
            return
        self.known.update(stray)
        optimizers = [part for _, part in _attributes(model) if isinstance(part, Optimizer)]
        trained = parameters_in(each for each in optimizers if each is not model.optimizer)
        untrained = [name for parameter, name in stray.items() if parameter not in trained]
        kind = type(model).__name__
        if untrained:
            text = (
                f"{kind}: expected the layers to train in network_g when the constructor ends, got {len(untrained)} "
                f"other tensors with a gradient, which vsr neither trains nor resumes: {and_more(untrained)}. Add them "
                "there (self.network_g.NAME = LAYER), or to the network's class. To keep them fixed, call "
                "requires_grad_(False)."
            )
            if refuses:
                raise ValueError(text)
            log.warning("%s", text)
        elif not saves_itself:
            text = (
                f"{kind} trains {and_more(list(stray.values()))} with its own optimiser: vsr does not save or resume "
                "them, and does not average them over processes. Add them to network_g in the constructor"
            )
            found("unsaved_layers", text)


def parameters_in(optimizers: Iterable[Optimizer]) -> set[nn.Parameter]:
    """Return all parameters of these optimisers."""
    return {parameter for each in optimizers for group in each.param_groups for parameter in group["params"]}


def _parameters_of(model: Any) -> Iterator[tuple[str, nn.Parameter]]:
    """Yield the parameters of the trained networks, and those in other attributes that are in training mode."""
    for option, network in model.trained_networks().items():
        yield from network.named_parameters(option)
    for name, part in _attributes(model):
        # These are copies of network_g; and ``criteria.check_parameters`` reports losses.
        if name in ("network_g", "network_ema", "parallel", "_twin") or name.startswith("criteria["):
            continue
        if isinstance(part, nn.Parameter):
            yield f"self.{name}", part
        elif isinstance(part, nn.Module) and part.training:  # eval mode marks a fixed part, such as a flow network
            yield from part.named_parameters(f"self.{name}")


def _attributes(model: object) -> Iterator[tuple[str, Any]]:
    """Yield the attributes of a model, and the entries of those that are lists or dicts."""
    for name, value in vars(model).items():
        if isinstance(value, dict):
            yield from ((f"{name}[{key!r}]", entry) for key, entry in value.items())
        elif isinstance(value, list | tuple):
            yield from ((f"{name}[{index}]", entry) for index, entry in enumerate(value))
        else:
            yield name, value
