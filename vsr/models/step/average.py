"""The moving averages of a training: that of the weights (EMA), and the running statistics of batch norms."""

from collections.abc import Iterable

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


class Statistics:
    """Saves the buffers of networks, such as batch norm statistics, to restore them after a skipped step."""

    def __init__(self, networks: Iterable[nn.Module]) -> None:
        self.buffers = [buffer for network in networks for buffer in network.buffers()]
        self._before = [torch.empty_like(buffer) for buffer in self.buffers]

    @torch.no_grad()
    def keep(self) -> None:
        """Remember the values before a step."""
        if self.buffers:
            torch_private.foreach_copy_(self._before, self.buffers)

    @torch.no_grad()
    def undo(self, skipped: Tensor) -> None:
        """Restore the saved values if ``skipped``, a scalar on the device, is 1."""
        for buffer, before in zip(self.buffers, self._before, strict=True):
            buffer.copy_(torch.where(skipped > 0, before, buffer))
