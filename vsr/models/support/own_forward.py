"""Refuse a user's ``forward`` that makes other pictures than validation, which calls only the network."""

import logging
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config.findings import found
from vsr.inference.complexity import input_shapes
from vsr.interfaces import example_extras, outputs_of, spec_of
from vsr.ops.twins import with_weights
from vsr.processes import dist
from vsr.utils.memory import out_of_memory
from vsr.utils.seeds import keeping_random_state, seeded
from vsr.utils.source_files import is_users
from vsr.weights.model_class import class_of_vsr, replaces

log = logging.getLogger(__name__)

ROUNDING = 1e-3  # mean difference of two results, as a share of their mean
HALF_ROUNDING = 3e-2
NOISE_SIDE = 32  # pixels, unless the network needs more
NOISE_FRAMES = 3  # of a clip


def check_forward(model: Any, batch: Mapping[str, Any], restored: Tensor) -> None:
    """Compare the result of a training pass with that of vsr's ``forward``. Every process calls it.

    The user's method does not run again: it may count its calls.
    """
    if not _is_bypassed(model):
        return
    is_measured = set(model.options.datasets) != {"train"}
    if is_measured and dist.any_process(_differs(model, batch, restored)):
        found("unused_forward", describe_unused_forward(model))
    else:
        log.info("%s", _bypass(model))


def describe_unused_forward(model: Any) -> str:
    return (
        f"{_bypass(model)}, which gives other pictures. Name further entries in extra_inputs of the network, or "
        "replace restore too. If forward is meant for training alone, set forward_only_trains = True in the class"
    )


@torch.no_grad()
def forward_differs_on_noise(model: Any) -> bool:
    """Return whether the ``forward`` of a model that does not train is known to give other pictures than a test."""
    if not _is_bypassed(model):
        return False
    model.parallel = network = model.network_g.eval()
    model.network_spec = spec_of(network)
    results = []
    try:
        for forward in (type(model).forward, class_of_vsr(type(model)).forward):
            with seeded(0):
                x = noise_for(network).to(model.device)
                results.append(outputs_of(forward(model, {"lq": x, **example_extras(network, x)}))["restored"])
    except Exception as error:  # it needs further entries of a sample, or the step
        log.info("%s. They could not be compared: %r", _bypass(model), error)
        return False
    own, plain = (result.clamp(0, 1) for result in results)
    return own.shape != plain.shape or bool((own - plain).abs().mean() > ROUNDING * plain.mean())


def noise_for(network: nn.Module) -> Tensor:
    """Return a small random input of a network."""
    spec = spec_of(network)
    side = spec.valid_side(NOISE_SIDE)
    shape, *_ = input_shapes(network, spec.fixed_size or (side, side), NOISE_FRAMES)
    return torch.rand(shape)


def _is_bypassed(model: Any) -> bool:
    restores_itself = replaces(model, "restore", "restored", "validate", "validate_set")
    return replaces(model, "forward") and not restores_itself and not model.forward_only_trains


def _bypass(model: Any) -> str:
    return (
        f"{type(model).__name__} replaces forward and not restore, so validation, tests and `vsr restore` call "
        "network_g with LQ and its extra_inputs only"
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
    kept = model.network_g, model.parallel
    model.network_g = model.parallel = network
    try:
        with keeping_random_state(), model.gradients.autocast():
            torch.manual_seed(seed)
            result: Tensor = class_of_vsr(type(model)).forward(model, batch)["restored"]
        return result.float()
    finally:
        model.network_g, model.parallel = kept
