"""Optimisers: Lion, and schedule-free AdamW, Adan and SOAP from the package pytorch-optimizer (Apache-2.0)."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Annotated, Any

import torch
from torch import Tensor
from torch.optim.sgd import sgd

from vsr.config import Trait
from vsr.optim.groups import Groups, copied_groups, params_first
from vsr.registry import OPTIMIZERS
from vsr.utils import torch_private
from vsr.utils.optional import require


class Skipping(torch.optim.Optimizer):
    """Makes an optimiser from another library skip steps whose gradient is not finite.

    It reads ``found_inf`` on the CPU, which synchronises with the device, because the library counts steps on the CPU.
    """

    found_inf: Tensor | None = None
    moments: tuple[str, ...]  # state that a step needs for each parameter
    counters = ("step", "weight_sum", "lr_max")  # entries of a parameter group that are restored on resume

    def moments_of(self, parameter: Tensor) -> tuple[str, ...]:
        """Return the names of the state that a step needs for a parameter."""
        return self.moments

    def step(self, closure: Any = None) -> Any:
        if self.found_inf is not None and self.found_inf.item():
            return None
        return super().step(closure)


class _Lion(Skipping):
    """Lion as two steps of PyTorch's fused SGD, which reads ``found_inf`` on the device."""

    moments = ("exp_avg",)

    @torch.no_grad()
    def step(self, closure: Any = None) -> Any:
        loss = closure and torch.enable_grad()(closure)()
        descend = partial(sgd, fused=True, found_inf=self.found_inf, momentum=0, dampening=0, nesterov=False)
        for group in self.param_groups:
            weights = [p for p in group["params"] if p.grad is not None]
            if weights:
                self.state.update({p: {"exp_avg": torch.zeros_like(p)} for p in weights if not self.state.get(p)})
                grads = [p.grad for p in weights]
                means = [self.state[p]["exp_avg"] for p in weights]
                signs = list(
                    torch_private.foreach_sign(torch_private.foreach_lerp(means, grads, 1 - group["betas"][0]))
                )
                none: list[Tensor | None] = [None] * len(weights)
                descend(weights, signs, none, lr=group["lr"], weight_decay=group["weight_decay"], maximize=False)
                descend(means, grads, none, lr=1 - group["betas"][1], weight_decay=1, maximize=True)  # towards grads
        return loss


class ScheduleFree(Skipping):
    """An optimiser that averages the weights itself. Inference uses the average, and training the raw weights."""

    @torch.no_grad()
    def averaged(self, parameters: Sequence[Tensor]) -> list[Tensor]:
        """Return the average of each parameter; an untrained parameter is returned as it is."""
        beta = self.param_groups[0]["betas"][0]
        steps = [self.state[p]["z"] if p in self.state and "z" in self.state[p] else p for p in parameters]
        # y = (1 - beta) z + beta x, with trained weights y, sum of updates z and average x
        return list(torch_private.foreach_lerp(list(parameters), steps, 1 - 1 / beta))


@OPTIMIZERS.register
@params_first
def AdamWScheduleFree(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    betas: tuple[float, float] = (0.9, 0.999),
    eps: float = 1e-8,
    weight_decay: float = 0.0,
) -> torch.optim.Optimizer:
    """AdamW without a learning rate schedule (Defazio et al., The Road Less Scheduled, NeurIPS 2024). Needs
    pytorch-optimizer.

    It averages the weights itself: the average is validated and saved as params_ema. Leave out train.scheduler and
    train.ema_decay; train.warmup_iter helps.

    Args:
        lr: Learning rate.
        betas: The first value acts as the momentum, and must be above 0 and below 1. The second value is the decay rate
            of the moving average of the squared gradient.
        eps: Small number that is added to the denominator of the update, to avoid a division by zero.
        weight_decay: Strength of the weight decay.
    """
    if not 0 < betas[0] < 1:
        raise ValueError(f"betas: expected a first value between 0 and 1, got {betas[0]}")
    kind = _kind("ScheduleFreeAdamW", "AdamWScheduleFree", ScheduleFree, ("z", "exp_avg_sq"))
    return kind(params, lr=lr, betas=tuple(betas), eps=eps, weight_decay=weight_decay)


@OPTIMIZERS.register
@params_first
def Adan(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    betas: tuple[float, float, float] = (0.98, 0.92, 0.99),
    eps: float = 1e-8,
    weight_decay: float = 0.0,
) -> torch.optim.Optimizer:
    """Adaptive Nesterov momentum (Xie et al., TPAMI 2024). Needs the package pytorch-optimizer.

    Args:
        lr: Learning rate.
        betas: Decay rates of the moving averages of the gradient, of the change of the gradient, and of the squared
            corrected gradient.
        eps: Small number that is added to the denominator of the update, to avoid a division by zero.
        weight_decay: Strength of the weight decay.
    """
    kind = _kind("Adan", "Adan", Skipping, ("exp_avg", "exp_avg_sq", "exp_avg_diff", "previous_grad"))
    return kind(params, lr=lr, betas=tuple(betas), eps=eps, weight_decay=weight_decay)


@OPTIMIZERS.register
@params_first
def Lion(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    betas: tuple[float, float] = (0.9, 0.99),
    weight_decay: float = 0.0,
) -> torch.optim.Optimizer:
    """Lion: updates the weights by the sign of the momentum (Chen et al., NeurIPS 2023).

    Args:
        lr: Learning rate. Set it 3 to 10 times lower than for Adam.
        betas: The first value is the weight of the momentum, against the gradient, in the update. The second value is
            the decay rate of the momentum.
        weight_decay: Decoupled weight decay. Raise it by the same factor by which you lower the learning rate from
            Adam's.
    """
    if len(betas) != 2 or not all(0 <= beta < 1 for beta in betas):
        raise ValueError(f"betas: expected two numbers from 0 to below 1, got {list(betas)}")
    if not weight_decay >= 0:
        raise ValueError(f"weight_decay: expected a number >= 0, got {weight_decay}")
    return _Lion(copied_groups(params), {"lr": lr, "betas": tuple(betas), "weight_decay": weight_decay, "fused": True})


@OPTIMIZERS.register
@params_first
def SOAP(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    betas: tuple[float, float] = (0.95, 0.95),
    weight_decay: float = 0.0,
    precondition_frequency: Annotated[int, Trait(least=1, steps="fixed")] = 10,
) -> torch.optim.Optimizer:
    """Adam in the eigenbasis of Shampoo's preconditioner (Vyas et al., ICLR 2025). Needs the package pytorch-optimizer.

    Small networks need far fewer steps than with Adam.

    Args:
        lr: Learning rate.
        betas: Decay rates of the moving averages of the gradient and of the squared gradient.
        weight_decay: Strength of the weight decay.
        precondition_frequency: Number of steps (iterations) between two updates of the eigenbasis.
    """
    state = ("exp_avg", "exp_avg_sq", "GG", "Q", "precondition_frequency", "shampoo_beta")
    settings = {"weight_decay": weight_decay, "precondition_frequency": precondition_frequency}
    return _kind("SOAP", "SOAP", Skipping, state)(params, lr=lr, betas=tuple(betas), **settings)


def _kind(name: str, wanted_by: str, adds: type[Skipping], moments: tuple[str, ...]) -> Callable[..., Skipping]:
    """Return the library's class ``name`` combined with ``adds``."""
    library = require("pytorch_optimizer", wanted_by, "pytorch-optimizer>=4")
    return type(wanted_by, (adds, getattr(library, name)), {"moments": moments})
