"""Find out what a user's model class replaces, and warn where vsr then does not do what the options say."""

import contextlib
import logging
from collections.abc import Iterator, Mapping
from numbers import Real
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import TrainOptions

log = logging.getLogger(__name__)


def replaces(model: object, *methods: str) -> bool:
    """Return whether a class of the user's defines one of these methods of ``model``."""
    users = [kind for kind in type(model).__mro__ if kind.__module__.partition(".")[0] != "vsr"]
    return any(method in vars(kind) for kind in users for method in methods)


def warn_of_unused_forward(model: object) -> None:
    """Warn if training runs a ``forward`` of the user's, which validation and tests know nothing of."""
    if getattr(model, "forward_only_trains", False):
        return
    if replaces(model, "forward") and not replaces(model, "restore", "restored", "validate"):
        log.warning(
            "%s replaces forward and not restore: validation and tests do not use forward, and call the network with "
            "LQ and its extra_inputs only. If it needs more, name these entries in extra_inputs of the network, or "
            "replace restore too. If it does not, set forward_only_trains = True in the class",
            type(model).__name__,
        )


def warn_of_own_step(model: object, options: TrainOptions) -> None:
    """After a step that has bypassed vsr's way from the loader to the network: warn of the options on that way."""
    keys = [f"train.{key}" for key in ("batch_augment", "teacher") if getattr(options, key)]
    if keys and replaces(model, "train_step", "accumulate"):
        log.warning(
            "%s: not applied by vsr, because %s replaces the training step. Replace forward or losses instead, or "
            "remove the option",
            ", ".join(keys),
            type(model).__name__,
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


def warn_of_early_copies(model: Any) -> None:
    """Before pretrained weights are loaded: warn of copies of network_g that the user's constructor has made."""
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
        log.warning(
            "%s copies network_g into self.%s before path.pretrain_network_g is loaded, so the copy has the random "
            "weights. Unless you fill it later, do so in load_pretrained, after super().load_pretrained(source)",
            type(model).__name__,
            names[0],
        )


def _members(value: Any) -> list[Any]:
    """Return the values of a container, or else the value itself."""
    if isinstance(value, dict | nn.ModuleDict):
        return list(value.values())
    return list(value) if isinstance(value, list | tuple | nn.ModuleList) else [value]


@contextlib.contextmanager
def warning_of_raw_weights(model: object, trained: nn.Module, measured: nn.Module) -> Iterator[None]:
    """Warn if the block calls the ``trained`` network, although the results are said to be those of its average."""
    if trained is measured or not replaces(model, "restore", "restored"):
        yield
        return
    calls: list[None] = []
    with trained.register_forward_pre_hook(lambda *_: calls.append(None)):
        yield
    if calls:
        log.warning(
            "restore of %s calls self.network_g, so validation does not measure the EMA weights, as its records say. "
            "Call self.inference_network, or set val.weights: raw",
            type(model).__name__,
        )
