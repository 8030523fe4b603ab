"""Find out what a user's model class replaces or adds, and refuse it where vsr would not do what the options say."""

from collections.abc import Iterable, Iterator, Mapping
from numbers import Real
from typing import Any

import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from vsr.config import TrainOptions
from vsr.config.findings import found
from vsr.utils.text import and_more
from vsr.weights.model_class import replaces


def check_own_step(model: object, options: TrainOptions) -> None:
    """After a step that has bypassed vsr's way from the loader to the network: refuse the options on that way."""
    keys = [f"train.{key}" for key in ("batch_augment", "teacher") if getattr(options, key)]
    if keys and replaces(model, "train_step", "accumulate"):
        found(
            "unapplied_option",
            f"{', '.join(keys)}: not applied by vsr, because {type(model).__name__} replaces the training step. "
            "Replace forward or losses instead, or remove the option",
        )


def as_scalars(values: Any, model: Any) -> dict[str, Tensor]:
    """Return the result of ``train_step`` as scalars on the device. A user's method may also return numbers."""
    expected = f"model_type {type(model).__name__}: expected a dict of numbers or scalar tensors from train_step"
    if not isinstance(values, Mapping):
        raise ValueError(f"{expected}, got {type(values).__name__}. Return the result of super().train_step.")
    scalars = {}
    for name, value in values.items():
        if isinstance(value, Real):
            scalars[name] = torch.full((), float(value), device=model.device)
        elif isinstance(value, Tensor) and value.numel() == 1:
            scalars[name] = value.detach().reshape(()).to(model.device)
        else:
            got = f"the shape {tuple(value.shape)}" if isinstance(value, Tensor) else type(value).__name__
            raise ValueError(f"{expected}, got {got} as '{name}'. Return its mean, or use log_histogram.")
    return scalars


def check_early_copies(model: Any) -> None:
    """Before pretrained weights are loaded: refuse copies of network_g that the user's constructor has made."""
    if not replaces(model, "__init__") or replaces(model, "load_pretrained"):
        return
    weights = model.network_g.state_dict()

    def is_copy(value: Any) -> bool:
        if type(value) is not type(model.network_g) or value in (model.network_g, model.network_ema):
            return False
        own = value.state_dict()
        return own.keys() == weights.keys() and all(own[key].cpu().equal(weights[key].cpu()) for key in own)

    names = [name for name, value in vars(model).items() if any(map(is_copy, _members(value)))]
    if names:
        found(
            "random_copy",
            f"{type(model).__name__} copies network_g into self.{names[0]} before path.pretrain_network_g is loaded, "
            "so the copy has the random weights. Fill it in load_pretrained, after super().load_pretrained(source)",
        )


def _members(value: Any) -> list[Any]:
    """Return the values of a container, or else the value itself."""
    if isinstance(value, dict | nn.ModuleDict):
        return list(value.values())
    return list(value) if isinstance(value, list | tuple | nn.ModuleList) else [value]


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
            saves_itself: Whether the model has its own ``state_dict``.
            refuses: Whether layers that nothing trains are a finding, too.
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
        if untrained and refuses:
            text = (
                f"{kind}: expected the layers to train in network_g when the constructor ends, got {len(untrained)} "
                f"other tensors with a gradient, which vsr neither trains nor resumes: {and_more(untrained)}. Add them "
                "there (self.network_g.NAME = LAYER), or to the network's class. To keep them fixed, call "
                "requires_grad_(False)"
            )
            found("unsaved_layers", text)
        elif not untrained and not saves_itself:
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
