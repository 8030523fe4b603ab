"""Refuse a user's ``forward`` that makes other pictures than validation, which calls only the network."""

import logging
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config.findings import found
from vsr.models.support.own_code import replaces
from vsr.ops.twins import with_weights
from vsr.processes import dist
from vsr.utils.memory import out_of_memory
from vsr.utils.seeds import keeping_random_state
from vsr.utils.source_files import is_users

log = logging.getLogger(__name__)

ROUNDING = 1e-3  # mean difference of two results, as a share of their mean
HALF_ROUNDING = 3e-2


def check_forward(model: Any, batch: Mapping[str, Any], restored: Tensor) -> None:
    """Compare the result of a training pass with that of vsr's ``forward``. Every process calls it.

    The user's method does not run again: it may count its calls.
    """
    restores_itself = replaces(model, "restore", "restored", "validate", "validate_set")
    if not replaces(model, "forward") or restores_itself or model.forward_only_trains:
        return
    text = (
        f"{type(model).__name__} replaces forward and not restore, so validation and tests call the network with LQ "
        "and its extra_inputs only"
    )
    if not dist.any_process(_differs(model, batch, restored)):
        log.info("%s", text)
        return
    found(
        "unused_forward",
        f"{text}, which gives other pictures. Name further entries in extra_inputs of the network, or replace restore "
        "too. If forward is meant for training alone, set forward_only_trains = True in the class",
    )


@torch.no_grad()
def _differs(model: Any, batch: Mapping[str, Any], restored: Tensor) -> bool:
    """Return whether the network alone is known to give other pictures."""
    network = _copy_of(model.network_g)
    if network is None:
        return False
    try:
        plain, again = (_plain_result(model, network, batch, seed).clamp(0, 1) for seed in (0, 1))
    except Exception as error:  # the network needs further inputs
        log.debug("the network alone fails: %s", error)
        return not out_of_memory(error)
    if plain.shape != restored.shape:
        return True
    by_chance = (plain - again).abs().mean()  # dropout and the like
    by_rounding = plain.mean() * (ROUNDING if model.options.training.precision == "float32" else HALF_ROUNDING)
    return bool((plain - restored.clamp(0, 1)).abs().mean() > by_rounding + 3 * by_chance)


def _copy_of(network: nn.Module) -> nn.Module | None:
    """Return a copy, whose statistics may change; None if there is none, or if a user's hook would see its calls."""
    hooks = [hook for layer in network.modules() for hook in (layer._forward_hooks | layer._forward_pre_hooks).values()]
    if any(is_users(getattr(hook, "__module__", "")) for hook in hooks):
        return None
    try:
        return with_weights(network, torch.clone)
    except (TypeError, RuntimeError):  # it holds a lock or an open file
        return None


def _plain_result(model: Any, network: nn.Module, batch: Mapping[str, Any], seed: int) -> Tensor:
    """Run the nearest ``forward`` of vsr with another network."""
    base: Any = next(kind for kind in type(model).__mro__ if kind.__module__.startswith("vsr."))
    kept = model.network_g, model.parallel
    model.network_g = model.parallel = network
    try:
        with keeping_random_state(), model.gradients.autocast():
            torch.manual_seed(seed)
            result: Tensor = base.forward(model, batch)["restored"]
        return result.float()
    finally:
        model.network_g, model.parallel = kept
