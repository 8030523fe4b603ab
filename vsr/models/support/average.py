"""The exponential moving average of the weights (EMA)."""

import torch
from torch import Tensor, nn

from vsr.optim.optional import ScheduleFree
from vsr.utils import torch_private


@torch.no_grad()
def update_ema(average: nn.Module, network: nn.Module, weight: Tensor) -> None:
    """Move the parameters of ``average`` towards those of ``network`` by ``weight``, and copy the buffers.

    Args:
        weight: Scalar on the device, 1 - decay; 0 leaves the parameters unchanged, without synchronising with the
            device.
    """
    kept: list[Tensor] = list(average.parameters())
    change = torch_private.foreach_sub(list(network.parameters()), kept)
    torch_private.foreach_mul_(change, weight)
    torch_private.foreach_add_(kept, change)
    _copy_buffers(average, network)


@torch.no_grad()
def take_average(average: nn.Module, network: nn.Module, optimizer: ScheduleFree) -> None:
    """Copy the optimiser's average of the parameters of ``network``, and its buffers, into ``average``."""
    torch_private.foreach_copy_(list(average.parameters()), optimizer.averaged(list(network.parameters())))
    _copy_buffers(average, network)


def _copy_buffers(average: nn.Module, network: nn.Module) -> None:
    for mine, theirs in zip(average.buffers(), network.buffers(), strict=True):
        mine.copy_(theirs)
