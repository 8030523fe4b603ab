"""Activation checkpointing: save memory in training by recomputing activations in the backward pass."""

from collections.abc import Callable
from functools import partial
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.utils.checkpoint import checkpoint
from torch.utils.module_tracker import ModuleTracker

from vsr.ops.replaceable import is_hooked
from vsr.utils import torch_private
from vsr.utils.cuda_graphs import is_capturing


def checkpoint_activations(network: nn.Module) -> None:
    """Turn on activation checkpointing for the modules whose class is in ``network.checkpointed``.

    Training then stores only their inputs, and the backward pass recomputes the rest. That takes about a third more
    time, and a fraction of the memory.
    """
    kinds: tuple[type[nn.Module], ...] = network.checkpointed  # type: ignore[assignment]
    for module in network.modules():
        if type(module) in _COUNTING_ONCE:
            module.__class__ = _COUNTING_ONCE[type(module)]
        if isinstance(module, kinds) and not isinstance(module.forward, partial):
            if "forward" in vars(module):
                module.forward = partial(recomputed, module.forward)
            else:  # a twin (see twins.py) can rebind this form to its own copy of the module
                module.forward = partial(recomputed_forward, module)


def recomputed_forward(module: nn.Module, *args: Any, **kwargs: Any) -> Any:
    """Call the ``forward`` of a module's class with activation checkpointing."""
    return recomputed(type(module).forward, module, *args, **kwargs)


def recomputed(forward: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Call ``forward`` with activation checkpointing: store only its arguments, and rerun it in the backward pass."""
    if not torch.is_grad_enabled() or torch.compiler.is_exporting():
        return forward(*args, **kwargs)
    # A CUDA graph capture cannot read the RNG state. The check of the graph's results detects blocks that need it.
    keeps_draws = torch.compiler.is_compiling() or not is_capturing()
    return checkpoint(forward, *args, use_reentrant=False, preserve_rng_state=keeps_draws, **kwargs)


def may_recompute_on_cpu(block: nn.Module, x: Tensor, *_: Any) -> bool:
    """Whether a block trains on a CPU, and no hook and no batch norm would notice a second call."""
    already = "forward" in vars(block)  # ``checkpoint_activations`` has wrapped the block
    if not (x.is_cpu and torch.is_grad_enabled()) or already:
        return False
    return not any(is_hooked(part) or isinstance(part, torch_private.BatchNorm) for part in block.modules())


def recomputed_on_cpu(written: Callable[..., Any], block: nn.Module, x: Tensor, first: Any, second: Any) -> Any:
    """Fast path that checkpoints a block. It suits blocks that take most of training's memory but little time."""
    return recomputed(written, block, x, first, second)


def is_in_backward_pass() -> bool:
    """Return whether this thread runs a backward pass, in which a call of a layer is a recomputation."""
    return bool(ModuleTracker().is_bw)


class _Once:
    """Mixin for batch norms: do not update the running statistics again when the activations are recomputed."""

    def forward(self, x: Tensor) -> Tensor:
        norm: Any = self
        if norm.training and not torch.compiler.is_compiling() and is_in_backward_pass():
            mean, var = norm.running_mean, norm.running_var  # momentum 0 leaves them unchanged
            return F.batch_norm(x, mean, var, norm.weight, norm.bias, training=True, momentum=0.0, eps=norm.eps)
        return super().forward(x)  # type: ignore[misc, no-any-return]


class BatchNorm2d(_Once, nn.BatchNorm2d):
    """``nn.BatchNorm2d`` within recomputed modules."""


class BatchNorm3d(_Once, nn.BatchNorm3d):
    """``nn.BatchNorm3d`` within recomputed modules."""


_COUNTING_ONCE: dict[type, type] = {nn.BatchNorm2d: BatchNorm2d, nn.BatchNorm3d: BatchNorm3d}
