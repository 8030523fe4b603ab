"""Watch the offsets of deformable layers during training: they grow first when a run diverges."""

import math

import torch
from torch import Tensor, nn

from vsr.config import OffsetWatchOptions
from vsr.ops.deform_conv import ModulatedDeformConv2d
from vsr.processes import dist
from vsr.utils import torch_private

PREFIX = "offset/"  # precedes a layer's name in the logged scalars of a step


class OffsetWatch:
    """Records the mean |offset|, in pixels, of each deformable layer on the device.

    Does nothing without options or without such layers. The network must be on its device already.
    """

    def __init__(self, network: nn.Module, options: OffsetWatchOptions | None) -> None:
        self.options = options
        modules = network.named_modules() if options else ()
        layers = {name: module for name, module in modules if isinstance(module, ModulatedDeformConv2d)}
        self.names = list(layers)
        self.sums: list[Tensor] = []  # each layer adds its offsets to one of these tensors, in place
        for layer in layers.values():
            layer.offset_sum = torch.zeros(2, device=layer.weight.device)
            self.sums.append(layer.offset_sum)
        device = self.sums[0].device if layers else None
        self._peaks = torch.zeros(len(layers), device=device)
        self._first = torch.zeros((), device=device)  # first step, from 1, above the limit

    def read(self, step: int) -> tuple[dict[str, Tensor], Tensor | None]:
        """Read and reset the layers' offsets of a step, over all its micro-batches; call once per step.

        Returns:
            The mean |offset| of each layer under 'offset/<layer>', and a flag that says whether to skip the step. The
            flag is equal on all processes. It is None unless the action is 'skip'.
        """
        if self.options is None or not self.names:
            return {}, None
        totals, counts = torch.stack(self.sums).unbind(1)
        torch_private.foreach_zero_(self.sums)
        means = totals / counts.clamp(min=1)  # 0 for a layer that was not called
        self._peaks = torch.maximum(self._peaks, means)  # keeps NaN
        exceeded = ~(means <= self.options.limit).all()  # NaN exceeds every limit
        is_first_time = exceeded & (self._first == 0)
        self._first = torch.where(is_first_time, step, self._first)

        by_layer = {PREFIX + name: mean for name, mean in zip(self.names, means.unbind(), strict=True)}
        if self.options.action != "skip":
            return by_layer, None
        on_any_process = dist.mean(exceeded.float()) > 0
        return by_layer, on_any_process

    def forget(self) -> None:
        """Discard the offsets recorded since the last ``read``."""
        if self.sums:
            torch_private.foreach_zero_(self.sums)

    def exceeded(self) -> tuple[dict[str, float], int]:
        """Return the layers that exceeded the limit since the last call, and the first step above it.

        Every process calls it, and gets the same answer; it waits for the device.

        Returns:
            {layer: the largest mean |offset| of a step on any process}, largest first, and the first step. That step
            stays the same until a call finds no layer above the limit. Such a call returns {} and 0.
        """
        if self.options is None or not self.names:
            return {}, 0
        found = dist.gather_json([*self._peaks.tolist(), float(self._first)])
        self._peaks = torch.zeros_like(self._peaks)
        largest = {name: max((f[i] for f in found), key=_order) for i, name in enumerate(self.names)}
        beyond = {name: value for name, value in largest.items() if not value <= self.options.limit}
        if not beyond:
            self._first = torch.zeros_like(self._first)
            return {}, 0
        first = min(int(f[-1]) for f in found if f[-1])
        return dict(sorted(beyond.items(), key=lambda item: _order(item[1]), reverse=True)), first


def _order(value: float) -> float:
    return math.inf if math.isnan(value) else value
