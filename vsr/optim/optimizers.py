"""Builds optimisers by their names in option files, and their parameter groups."""

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from vsr.optim.groups import Groups, params_first
from vsr.optim.optional import Skipping
from vsr.registry import OPTIMIZERS, suggest

Named = Iterable[tuple[str, nn.Parameter]]


def check_parts(parts: Sequence[str] | str, names: Iterable[str], option: str) -> list[str]:
    """Return the parts of parameter names given by an option (one or several) as a list.

    Args:
        parts: The parts, for example 'tsa' for all parameters with tsa in their names.
        names: Names of the network's parameters.
        option: The option that contains the parts, for the error message.

    Raises:
        ValueError: no parameter's name contains such a part.
    """
    names = list(names)
    parts = [parts] if isinstance(parts, str) else list(parts)
    for part in parts:
        if not (part and any(part in name for name in names)):
            words = {word for name in names for word in name.split(".") if not word.isdigit()}
            raise ValueError(f"{option}: expected a part of a parameter's name, got '{part}'.{suggest(part, words)}")
    return parts


def build_optimizer(
    option: Mapping[str, Any],
    named_parameters: Named,
    lr_mul: Mapping[str, float],
    *,
    slowed: Iterable[tuple[Sequence[str], float]] = (),
) -> torch.optim.Optimizer:
    """Build ``{"type": name, "lr": ..., **arguments}`` with parameters grouped by what sets their learning rate.

    Each part of ``lr_mul`` becomes a group, and parameters that match none form the group 'others'; groups with equal
    factors stay separate. A group stores the part as ``group["name"]`` and its factor as ``group["lr_mul"]``; before a
    step the caller sets ``group["lr"] = schedule(step) * group["lr_mul"]``. Frozen parameters are in their groups too:
    without a gradient they get neither updates nor state.

    Args:
        option: An optimiser as in an option file.
        named_parameters: The parameters of the network.
        lr_mul: Part of a parameter's name -> factor; if several parts match, the longest one applies.
        slowed: (parts of names, factor): additional factors, all of which apply, for parameters whose names contain one
            of the parts; these parameters form a group of their own.

    Raises:
        ValueError: a part matches no parameter, or an argument is unknown or out of range.
    """
    parameters = dict(named_parameters)
    if not parameters:
        raise ValueError("named_parameters: expected at least one, got none. The network has no trainable parameters")
    check_parts(list(lr_mul), parameters, "lr_mul")
    for part, factor in lr_mul.items():
        if not 0 <= factor < math.inf:
            raise ValueError(f"lr_mul.{part}: expected a finite factor >= 0, got {factor}")
    lr = option.get("lr", 0.0)
    if not 0 <= lr < math.inf:
        raise ValueError(f"lr: expected a finite number >= 0, got {lr}")
    groups: dict[tuple[str, float], dict[str, Any]] = {}
    for name, parameter in parameters.items():
        matching = [part for part in lr_mul if part in name]
        part = max(matching, key=len, default="")
        slowdown = _slowdown_of(name, slowed)
        if (part, slowdown) not in groups:
            groups[part, slowdown] = _empty_group(part, lr, lr_mul, slowdown)
        group = groups[part, slowdown]
        group["params"].append(parameter)
        group["param_names"].append(name)
    return OPTIMIZERS.build(option, params=list(groups.values()))


def _slowdown_of(name: str, slowed: Iterable[tuple[Sequence[str], float]]) -> float:
    """Return the product of the factors of ``slowed`` that apply to the parameter ``name``."""
    slowdown = 1.0
    for parts, factor in slowed:
        if any(part in name for part in parts):
            slowdown *= factor
    return slowdown


def _empty_group(part: str, lr: float, lr_mul: Mapping[str, float], slowdown: float) -> dict[str, Any]:
    """Return the settings of the group of a part of ``lr_mul``; the part '' has the parameters that match none."""
    factor = float(lr_mul.get(part, 1.0)) * slowdown
    name = part or "others"
    if slowdown != 1:
        name += f" x {slowdown:g}"
    return {"params": [], "param_names": [], "lr": lr * factor, "lr_mul": factor, "name": name}


def take_step(optimizer: torch.optim.Optimizer, skipped: Tensor) -> None:
    """Update the parameters unless ``skipped`` (a scalar on their device) is 1; the CPU does not wait for the value.

    It does wait for optimisers that are not fused, and on Apple's GPUs, where PyTorch 2.13 and earlier ignore
    ``found_inf`` (pytorch/pytorch#186360).
    """
    optimizer.found_inf = skipped  # type: ignore[attr-defined]  # the fused optimisers' own protocol
    reads_found_inf = getattr(optimizer, "_step_supports_amp_scaling", False) or isinstance(optimizer, Skipping)
    skips_by_itself = reads_found_inf and skipped.device.type != "mps"
    if skips_by_itself or not skipped:  # only ``not skipped`` waits for the device
        optimizer.step()


def state_by_name(optimizer: torch.optim.Optimizer, named_parameters: Named) -> dict[str, Any]:
    """Return the optimiser's state plus ``names``: the parameters' names, in the order of the optimiser's numbers."""
    return {**optimizer.state_dict(), "names": _names(optimizer, named_parameters)}


def load_by_name(
    optimizer: torch.optim.Optimizer,
    named_parameters: Named,
    state: Mapping[str, Any],
    *,
    weights: Mapping[str, Tensor] | None = None,
    option: str = "train.optim_g",
) -> None:
    """Load the saved moments of each parameter by its name; settings and groups remain the optimiser's own.

    Moments get the memory format of their parameters: the fused optimisers read both in the order of their memory.

    Args:
        state: The state from ``state_by_name``; or one without names, from an optimiser with one group per factor and
            the same factors.
        weights: The network's tensors by name, as saved with the state. Their memory format is the one in which the
            moments were computed; the moments' own strides do not always show it.
        option: The option that sets the optimiser, for error messages.

    Raises:
        ValueError: there are neither names nor the same factors, or the state is from another kind of optimiser.
    """
    parameters = dict(named_parameters)
    names = _names(optimizer, parameters.items())
    then = state["names"] if "names" in state else _names_by_factor(optimizer, parameters, state)
    own = optimizer.state_dict()
    moments = dict(own["state"])  # initial values for parameters without saved moments
    for i, name in enumerate(then):
        if moment := state["state"].get(i):
            saved = (weights or {}).get(name)
            kept = _needed(optimizer, parameters[name], moment, option)
            moments[names.index(name)] = {key: _laid_out(v, parameters[name], saved) for key, v in kept.items()}
    groups = own["param_groups"]
    if isinstance(optimizer, Skipping):
        groups = [{**group, **_counted(group, names, then, state, optimizer.counters)} for group in groups]
    optimizer.load_state_dict({"state": moments, "param_groups": groups})


def _counted(
    group: Mapping[str, Any], names: list[str], then: list[str], state: Mapping[str, Any], counters: Iterable[str]
) -> dict[str, Any]:
    """Return the counters of the saved group that contained the first parameter of ``group``."""
    first = names[group["params"][0]]
    for saved in state["param_groups"]:
        if any(then[i] == first for i in saved["params"]):
            return {key: saved[key] for key in counters if key in saved}
    return {}


def _laid_out(value: Any, parameter: Tensor, saved: Tensor | None) -> Any:
    """Return a moment in the memory format of its parameter; ``saved`` is the parameter as saved with the moment."""
    if not isinstance(value, Tensor) or value.shape != parameter.shape:
        return value
    if saved is not None and saved.shape == value.shape and _dense(saved) and _dense(value):
        value = value.as_strided(saved.shape, saved.stride())
    return torch.empty_like(parameter, dtype=value.dtype, device=value.device).copy_(value)


def _dense(tensor: Tensor) -> bool:
    """Whether a tensor's values fill one contiguous block of memory, in any order."""
    return sum((n - 1) * stride for n, stride in zip(tensor.shape, tensor.stride(), strict=True)) == tensor.numel() - 1


def _needed(
    optimizer: torch.optim.Optimizer, parameter: Tensor, moment: Mapping[str, Any], option: str
) -> dict[str, Any]:
    """Return the saved moments that the optimiser uses; ValueError if one that it needs is missing.

    An optimiser of an unknown class gets all of them.
    """
    settings = optimizer.param_groups[0]
    if type(optimizer) in (torch.optim.Adam, torch.optim.AdamW):
        needed = ["step", "exp_avg", "exp_avg_sq", *(["max_exp_avg_sq"] if settings["amsgrad"] else [])]
    elif type(optimizer) is torch.optim.SGD:
        needed = ["momentum_buffer"] if settings["momentum"] else []
    elif isinstance(optimizer, Skipping):
        needed = list(optimizer.moments_of(parameter))
    else:
        return dict(moment)
    if missing := [name for name in needed if name not in moment]:
        raise ValueError(
            f"{option}: expected the optimiser that wrote this state ({', '.join(moment)}), got "
            f"{type(optimizer).__name__}, which also needs {', '.join(missing)}. Change {option} back, or start a run "
            "from the weights: path.pretrain_network_g=.../models/net_g_STEP.pth."
        )
    return {name: moment[name] for name in needed}


def _names_by_factor(
    optimizer: torch.optim.Optimizer, parameters: Mapping[str, nn.Parameter], state: Mapping[str, Any]
) -> list[str]:
    """Return the parameters' names in the order of an old state without names, which had one group per factor."""
    factors = {p: group["lr_mul"] for group in optimizer.param_groups for p in group["params"]}
    known = list(dict.fromkeys(factors[parameter] for parameter in parameters.values()))
    if [group["lr_mul"] for group in state["param_groups"]] != known:
        raise ValueError(
            f"expected the parameter groups of train.lr_mul, {known}: this older state does not contain the names "
            "of parameters. Keep lr_mul as it was."
        )
    return [name for factor in known for name, parameter in parameters.items() if factors[parameter] == factor]


def _names(optimizer: torch.optim.Optimizer, named_parameters: Named) -> list[str]:
    """Return the parameters' names in the optimiser's order: group by group."""
    names = {parameter: name for name, parameter in named_parameters}
    return [names[parameter] for group in optimizer.param_groups for parameter in group["params"]]


@OPTIMIZERS.register
@params_first
def Adam(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    betas: tuple[float, float] = (0.9, 0.999),
    eps: float = 1e-8,
    weight_decay: float = 0.0,
    amsgrad: bool = False,
) -> torch.optim.Optimizer:
    """Adam (Kingma and Ba, ICLR 2015); ``weight_decay`` is added to the gradient.

    Args:
        lr: Learning rate.
        betas: Decay rates of the moving averages of the gradient and of the squared gradient.
        eps: Small number that is added to the denominator of the update, to avoid a division by zero.
        weight_decay: Weight decay (L2 penalty): the weights times this factor are added to the gradient.
        amsgrad: Use the AMSGrad variant, which keeps the maximum of the moving average of the squared gradient.
    """
    return torch.optim.Adam(
        params, lr=lr, betas=_pair(betas), eps=eps, weight_decay=weight_decay, amsgrad=amsgrad, fused=True
    )


@OPTIMIZERS.register
@params_first
def AdamW(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    betas: tuple[float, float] = (0.9, 0.999),
    eps: float = 1e-8,
    weight_decay: float = 0.01,
    amsgrad: bool = False,
) -> torch.optim.Optimizer:
    """Adam with decoupled weight decay (Loshchilov and Hutter, ICLR 2019).

    Args:
        lr: Learning rate.
        betas: Decay rates of the moving averages of the gradient and of the squared gradient.
        eps: Small number that is added to the denominator of the update, to avoid a division by zero.
        weight_decay: Decoupled weight decay: it shrinks the weights directly, and is not added to the gradient.
        amsgrad: Use the AMSGrad variant, which keeps the maximum of the moving average of the squared gradient.
    """
    return torch.optim.AdamW(
        params, lr=lr, betas=_pair(betas), eps=eps, weight_decay=weight_decay, amsgrad=amsgrad, fused=True
    )


@OPTIMIZERS.register
@params_first
def SGD(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    momentum: float = 0.0,
    weight_decay: float = 0.0,
    nesterov: bool = False,
) -> torch.optim.Optimizer:
    """Stochastic gradient descent with momentum.

    Args:
        lr: Learning rate.
        momentum: Momentum factor. 0: no momentum.
        weight_decay: Weight decay (L2 penalty): the weights times this factor are added to the gradient.
        nesterov: Use Nesterov momentum.
    """
    optimizer = torch.optim.SGD(
        params, lr=lr, momentum=momentum, weight_decay=weight_decay, nesterov=nesterov, fused=True
    )
    if momentum:
        # If the first step is skipped (found_inf), the fused kernel leaves the momentum buffer uninitialised.
        # Zeros give the same first update, because there is no dampening.
        for group in optimizer.param_groups:
            for parameter in group["params"]:
                optimizer.state[parameter]["momentum_buffer"] = torch.zeros_like(parameter)
    return optimizer


def _pair(betas: Sequence[float]) -> tuple[float, float]:
    if len(betas) != 2:
        raise ValueError(f"betas: expected two numbers, got {list(betas)}")
    return betas[0], betas[1]
