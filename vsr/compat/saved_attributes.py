"""Saves attributes of ported model classes in training states: networks, optimisers, tensors and plain values."""

import logging
from collections.abc import Collection, Mapping
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn.parallel import DataParallel, DistributedDataParallel

from vsr.interfaces import Loss

log = logging.getLogger(__name__)

_NOT_SAVED = (
    *("opt", "is_train", "device"),  # the constructor sets them
    *("lq", "gt", "output", "log_dict", "metric_results", "collected_metrics"),  # each step or validation sets them
    "best_metric_results",  # it would lack the metrics that the options of a resumed run add
    "schedulers",  # they run again from the first step
)
_SCALARS = (bool, int, float, str)


class SavedAttributes:
    """The attributes of a model that its training may change.

    Args:
        model: A model written for BasicSR, just built.
    """

    def __init__(self, model: Any) -> None:
        self._model = model
        # Scalars that keep these values are not saved. They come from the options, which may differ on resume.
        self._initial = {name: value for name, value in vars(model).items() if type(value) in _SCALARS}
        self._warned = set[str]()

    def state_dict(self, elsewhere: Collection[Any]) -> dict[str, Any]:
        """Return the attributes by name, without the objects that are saved ``elsewhere``."""
        skipped = {id(value) for value in (*elsewhere, *getattr(self._model, "schedulers", ()))}
        state = {}
        for name, value in vars(self._model).items():
            if id(bare(value)) in skipped or self._is_constant(name, value):
                continue
            content = _content(value, skipped)
            if _is_plain(content):
                state[name] = content
            elif isinstance(content, list | tuple | dict) and name not in self._warned:
                self._warned.add(name)
                log.warning(
                    "%s.%s is not saved in the training state, which holds only tensors and plain values: a resumed "
                    "run starts with its initial value", type(self._model).__name__, name,
                )  # fmt: skip
        return state

    def _is_constant(self, name: str, value: Any) -> bool:
        if name in _NOT_SAVED or isinstance(value, Loss | type):
            return True
        if type(value) in _SCALARS:
            return name in self._initial and self._initial[name] == value
        is_loss = name.startswith("cri_") and isinstance(value, nn.Module)  # it may contain a whole VGG
        return is_loss and not any(parameter.requires_grad for parameter in value.parameters())

    def load_state_dict(self, state: Mapping[str, Any], device: torch.device) -> None:
        for name, content in state.items():
            value = getattr(self._model, name, None)
            if _has_state(value):
                _load(value, content)
            elif isinstance(value, nn.Parameter):  # an optimiser holds this object
                value.data.copy_(content)
            elif isinstance(content, Tensor):
                setattr(self._model, name, content.to(value.device if isinstance(value, Tensor) else device))
            else:
                setattr(self._model, name, content)


def bare(value: Any) -> Any:
    """Return a network without its wrapper for several GPUs."""
    return value.module if isinstance(value, DistributedDataParallel | DataParallel) else value


def networks_of(model: Any) -> dict[str, nn.Module]:
    """Return the networks of a model by attribute; those in a list or dict as 'attribute.key'."""
    found: dict[str, nn.Module] = {}
    for name, value in vars(model).items():
        if isinstance(value, list | tuple):
            value = dict(enumerate(value))
        parts = {f"{name}.{key}": part for key, part in value.items()} if isinstance(value, dict) else {name: value}
        found |= {key: part for key, part in parts.items() if isinstance(part, nn.Module)}
    return found


def _has_state(value: Any) -> bool:
    """Return whether a value is a network, an optimiser or the like, or a list or dict with one."""
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list | tuple):
        return any(map(_has_state, value))
    return hasattr(value, "load_state_dict")


def _content(value: Any, skipped: Collection[int]) -> Any:
    """Return the part of a value that is saved. Objects whose id is in ``skipped`` become None."""
    if id(bare(value)) in skipped:
        return None
    if hasattr(value, "state_dict"):
        return bare(value).state_dict()
    if isinstance(value, Tensor):
        return value.detach()
    if isinstance(value, np.generic):  # metrics return these
        return value.item()
    if type(value) is dict:
        return {key: _content(part, skipped) for key, part in value.items()}
    if type(value) in (list, tuple):
        return type(value)(_content(part, skipped) for part in value)
    return value


def _load(value: Any, content: Any) -> None:
    """Load the result of ``_content`` into the networks and optimisers in a value."""
    if content is None:
        return
    if hasattr(value, "load_state_dict"):
        if content or not isinstance(value, torch.amp.GradScaler):  # a CPU run saves an empty scaler state
            bare(value).load_state_dict(content)
    elif isinstance(value, dict):
        for key in value.keys() & content.keys():
            _load(value[key], content[key])
    elif isinstance(value, list | tuple):
        for part, saved in zip(value, content, strict=False):
            _load(part, saved)


def _is_plain(value: Any) -> bool:
    """Whether a training state can hold a value. The state is loaded with ``weights_only``."""
    if isinstance(value, Mapping):
        is_builtin = type(value).__module__ in ("builtins", "collections")
        return is_builtin and all(_is_plain(part) for pair in value.items() for part in pair)
    if isinstance(value, list | tuple):
        return type(value) in (list, tuple, torch.Size) and all(map(_is_plain, value))
    return value is None or type(value) in _SCALARS or isinstance(value, Tensor)
