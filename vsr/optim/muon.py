"""Muon: momentum whose matrices are orthogonalised, for convolutions and linear layers; AdamW for the rest.

Sources: Jordan et al., Muon: An optimizer for hidden layers in neural networks (2024); the scale of the update and the
weight decay: Liu et al., Muon is Scalable for LLM Training (arXiv:2502.16982).

``torch.optim.Muon`` has the same update with ``adjust_lr_fn="match_rms_adamw"``. It cannot be used here: it refuses
convolutions, and it cannot skip a step on the device.
"""

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.optim.adamw import adamw
from torch.optim.sgd import sgd

from vsr.optim.groups import Groups, copied_groups, params_first
from vsr.optim.optimizers import check_parts
from vsr.optim.optional import Skipping
from vsr.registry import OPTIMIZERS
from vsr.utils import torch_private

NEWTON_SCHULZ = (3.4445, -4.7750, 2.0315)  # coefficients of the polynomial that pushes singular values towards 1
NEWTON_SCHULZ_STEPS = 5
# The momentum of a layer with zero gradients decays. Below 1e-19 its squares underflow, so its norm comes out too small
# and the Newton-Schulz iteration overflows. With this floor on the norm, the update goes to 0 before that.
SMALLEST_NORM = 1e-12
ADAMW_RMS = 0.2  # typical RMS of AdamW's update; Muon's is scaled to it, so that both can share one learning rate
WEIGHT_NAMES = ("weight", "weight_orig")  # the second one under spectral normalisation


def orthogonalise(matrices: Tensor) -> Tensor:
    """Return matrices (b, rows, columns) with the same singular vectors, and singular values near 1."""
    is_tall = matrices.shape[1] > matrices.shape[2]
    x = matrices.mT if is_tall else matrices  # the Gram matrix of the shorter side is cheaper
    x = x / torch.linalg.matrix_norm(x, keepdim=True).clamp(min=SMALLEST_NORM)  # singular values are now at most 1
    a, b, c = NEWTON_SCHULZ
    for _ in range(NEWTON_SCHULZ_STEPS):
        gram = x @ x.mT
        polynomial = torch.baddbmm(gram, gram, gram, beta=b, alpha=c)
        x = torch.baddbmm(x, polynomial, x, beta=a)
    return x.mT if is_tall else x


def is_weight(name: str, parameter: Tensor) -> bool:
    """Return whether a parameter is the weight of a convolution or linear layer."""
    return name.rpartition(".")[2] in WEIGHT_NAMES and parameter.dim() >= 2


def mixes_channels(name: str, parameter: Tensor) -> bool:
    """Return whether a parameter is the weight of a convolution or linear layer with several inputs and outputs.

    That excludes biases, norms, learned scales, tables of positions, and depthwise convolutions.
    """
    return is_weight(name, parameter) and min(parameter.shape[:2]) > 1


class _Muon(Skipping):
    """Muon with AdamW. All updates use PyTorch's fused kernels, which skip the step on the device if ``found_inf``."""

    def __init__(
        self,
        groups: Groups,
        defaults: dict[str, Any],
        adamw_parts: Sequence[str] | str,
        muon_parts: Sequence[str] | str,
    ) -> None:
        # With 'fused', load_state_dict keeps AdamW's counters of steps on the device.
        super().__init__(copied_groups(groups), {**defaults, "fused": True})
        names: dict[Tensor, str] = {}
        for group in self.param_groups:
            unnamed = ["weight"] * len(group["params"])  # a class written for BasicSR passes no names
            names.update(zip(group["params"], group.get("param_names", unnamed), strict=True))
        weight_names = [name for parameter, name in names.items() if is_weight(name, parameter)]
        added = check_parts(muon_parts, weight_names, "muon_parts")
        excluded = check_parts(adamw_parts, names.values(), "adamw_parts")
        self.matrices = set()
        for parameter, name in names.items():
            is_added = is_weight(name, parameter) and any(part in name for part in added)
            is_excluded = any(part in name for part in excluded)
            if (mixes_channels(name, parameter) or is_added) and not is_excluded:
                self.matrices.add(parameter)

    def moments_of(self, parameter: Tensor) -> tuple[str, ...]:
        if parameter in self.matrices:
            return ("momentum_buffer",)
        return ("step", "exp_avg", "exp_avg_sq")

    @torch.no_grad()
    def step(self, closure: Any = None) -> Any:
        loss = closure and torch.enable_grad()(closure)()
        for group in self.param_groups:
            trained = [parameter for parameter in group["params"] if parameter.grad is not None]
            for parameter in trained:
                if not self.state[parameter]:
                    self._init_state(parameter)
            if matrices := [parameter for parameter in trained if parameter in self.matrices]:
                self._muon_step(matrices, group)
            if others := [parameter for parameter in trained if parameter not in self.matrices]:
                self._adamw_step(others, group)
        return loss

    def _init_state(self, parameter: Tensor) -> None:
        for name in self.moments_of(parameter):
            if name == "step":
                self.state[parameter][name] = torch.zeros((), dtype=torch.float32, device=parameter.device)
            else:
                self.state[parameter][name] = torch.zeros_like(parameter)

    def _muon_step(self, weights: list[Any], group: Mapping[str, Any]) -> None:
        momentum = group["momentum"]
        gradients = [weight.grad for weight in weights]
        buffers = [self.state[weight]["momentum_buffer"] for weight in weights]
        # buffer += (1 - momentum) * (gradient - buffer)
        self._descend(buffers, gradients, lr=1 - momentum, weight_decay=1, maximize=True)
        directions = torch_private.foreach_lerp(gradients, buffers, momentum)  # Nesterov's look-ahead
        updates = _orthogonal_updates(weights, directions)
        self._descend(weights, updates, lr=group["lr"], weight_decay=group["weight_decay"], maximize=False)

    def _descend(self, values: list[Tensor], directions: list[Tensor], **settings: Any) -> None:
        """Take a step of plain SGD in place, unless ``found_inf`` is set."""
        no_buffers: list[Tensor | None] = [None] * len(values)
        plain: dict[str, Any] = {"momentum": 0, "dampening": 0, "nesterov": False}
        sgd(values, directions, no_buffers, fused=True, found_inf=self.found_inf, **plain, **settings)

    def _adamw_step(self, parameters: list[Any], group: Mapping[str, Any]) -> None:
        states = [self.state[parameter] for parameter in parameters]
        adamw(
            params=parameters,
            grads=[parameter.grad for parameter in parameters],
            exp_avgs=[state["exp_avg"] for state in states],
            exp_avg_sqs=[state["exp_avg_sq"] for state in states],
            max_exp_avg_sqs=[],
            state_steps=[state["step"] for state in states],
            fused=True,
            found_inf=self.found_inf,
            amsgrad=False,
            beta1=group["betas"][0],
            beta2=group["betas"][1],
            lr=group["lr"],
            weight_decay=group["weight_decay"],
            eps=group["eps"],
            maximize=False,
        )


def _orthogonal_updates(weights: Sequence[Tensor], directions: Sequence[Tensor]) -> list[Tensor]:
    """Return the update of each weight. Weights of equal shape are batched, which saves kernel launches."""
    by_shape = defaultdict[torch.Size, list[int]](list)
    for index, weight in enumerate(weights):
        by_shape[weight.shape].append(index)
    updates = [torch.empty_like(weight) for weight in weights]  # fused kernels need the weight's memory format
    for shape, indices in by_shape.items():
        matrices = torch.stack([directions[index] for index in indices]).flatten(2)  # (b, outputs, inputs x kernel)
        scale = ADAMW_RMS * math.sqrt(max(matrices.shape[1:]))
        scaled = (scale * orthogonalise(matrices)).reshape(-1, *shape)
        torch_private.foreach_copy_([updates[index] for index in indices], scaled.unbind())
    return updates


@OPTIMIZERS.register
@params_first
def Muon(  # noqa: N802
    *,
    params: Groups,
    lr: float,
    momentum: float = 0.95,
    weight_decay: float = 0.0,
    betas: tuple[float, float] = (0.9, 0.99),
    eps: float = 1e-8,
    adamw_parts: Sequence[str] | str = (),
    muon_parts: Sequence[str] | str = (),
) -> torch.optim.Optimizer:
    """Muon (Jordan et al., 2024) for the weights of convolutions and linear layers, AdamW for all other parameters.

    Args:
        lr: Learning rate of both Muon and AdamW. Muon's update is scaled to the size of AdamW's update (Liu et al.,
            arXiv:2502.16982).
        momentum: Momentum of Muon.
        weight_decay: Decoupled weight decay of both Muon and AdamW.
        betas: The betas of AdamW. Muon does not use them.
        eps: The eps of AdamW. Muon does not use it.
        adamw_parts: Parameters whose names contain one of these substrings use AdamW instead of Muon. Examples are
            embeddings and conv_last.
        muon_parts: Weights whose names contain one of these substrings use Muon instead of AdamW. An example is the
            first convolution of a network for grey images: it has the shape of a depthwise convolution, so by default
            it uses AdamW.
    """
    if not 0 <= momentum < 1:
        raise ValueError(f"momentum: expected a number from 0 to below 1, got {momentum}")
    if len(betas) != 2 or not all(0 <= beta < 1 for beta in betas):
        raise ValueError(f"betas: expected two numbers from 0 to below 1, got {list(betas)}")
    if not weight_decay >= 0:
        raise ValueError(f"weight_decay: expected a number >= 0, got {weight_decay}")
    if not eps > 0:
        raise ValueError(f"eps: expected a number > 0, got {eps}")
    defaults = {"lr": lr, "momentum": momentum, "weight_decay": weight_decay, "betas": tuple(betas), "eps": eps}
    return _Muon(params, defaults, adamw_parts, muon_parts)
