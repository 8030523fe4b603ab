"""Find out what a user's model class replaces, and refuse it where vsr then would not do what the options say."""

from collections.abc import Mapping
from numbers import Real
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import TrainOptions
from vsr.config.findings import found
from vsr.weights.model_class import defines


def replaces(model: object, *methods: str) -> bool:
    """Return whether a class of the user's defines one of these methods of ``model``."""
    return defines(type(model), *methods)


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
