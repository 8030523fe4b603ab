"""Trade time for memory in training: compute activations again in the backward pass."""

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
    """Let ``network`` keep, while it trains, only the inputs of its ``checkpointed`` modules, not what is inside them.

    The backward pass computes the rest again: about a third more time for a fraction of the memory.
    """
    kinds: tuple[type[nn.Module], ...] = network.checkpointed  # type: ignore[assignment]
    for module in network.modules():
        if type(module) in _COUNTING_ONCE:
            module.__class__ = _COUNTING_ONCE[type(module)]
        if isinstance(module, kinds) and not isinstance(module.forward, partial):
            if "forward" in vars(module):
                module.forward = partial(recomputed, module.forward)
            else:  # a twin can bind this to itself
                module.forward = partial(recomputed_forward, module)


def recomputed_forward(module: nn.Module, *args: Any, **kwargs: Any) -> Any:
    """Call the ``forward`` of a module's class by ``recomputed``."""
    return recomputed(type(module).forward, module, *args, **kwargs)


def recomputed(forward: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Call ``forward`` and keep, for the backward pass, only its arguments: it is called again there."""
    if not torch.is_grad_enabled() or torch.compiler.is_exporting():
        return forward(*args, **kwargs)
    # A capture cannot ask for the state of the generator. Its comparison notices a block that needs that.
    keeps_draws = torch.compiler.is_compiling() or not is_capturing()
    return checkpoint(forward, *args, use_reentrant=False, preserve_rng_state=keeps_draws, **kwargs)


def may_recompute_on_cpu(block: nn.Module, x: Tensor, *_: Any) -> bool:
    """Whether a block trains on a CPU, and no hook and no batch norm would notice a second call."""
    already = "forward" in vars(block)  # by ``checkpoint_activations``
    if not (x.is_cpu and torch.is_grad_enabled()) or already:
        return False
    return not any(is_hooked(part) or isinstance(part, torch_private.BatchNorm) for part in block.modules())


def recomputed_on_cpu(written: Callable[..., Any], block: nn.Module, x: Tensor, first: Any, second: Any) -> Any:
    """A fast path for blocks that take most of the memory of training and little of its time."""
    return recomputed(written, block, x, first, second)


def is_in_backward_pass() -> bool:
    """Return whether this thread runs a backward pass, in which a call of a layer is a recomputation."""
    return bool(ModuleTracker().is_bw)


class _Once:
    """A batch norm whose running statistics count a batch once, where its activations are computed twice."""

    def forward(self, x: Tensor) -> Tensor:
        norm: Any = self
        if norm.training and not torch.compiler.is_compiling() and is_in_backward_pass():
            mean, var = norm.running_mean, norm.running_var  # which stay with momentum 0
            return F.batch_norm(x, mean, var, norm.weight, norm.bias, training=True, momentum=0.0, eps=norm.eps)
        return super().forward(x)  # type: ignore[misc, no-any-return]


class BatchNorm2d(_Once, nn.BatchNorm2d):
    """``nn.BatchNorm2d`` within recomputed modules."""


class BatchNorm3d(_Once, nn.BatchNorm3d):
    """``nn.BatchNorm3d`` within recomputed modules."""


_COUNTING_ONCE: dict[type, type] = {nn.BatchNorm2d: BatchNorm2d, nn.BatchNorm3d: BatchNorm3d}
