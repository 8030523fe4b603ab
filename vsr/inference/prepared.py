"""Prepare a network for inference without changing it: on the device, folded, with fast paths, and compiled."""

import contextlib
import logging
import math
import weakref
from collections.abc import Callable, Iterator, Sequence
from types import FunctionType
from typing import Any

import torch
from torch import Tensor, nn

from vsr.inference.complexity import macs_per_pixel
from vsr.inference.extra_inputs import Inputs
from vsr.inference.fast import Fast
from vsr.inference.inputs import evaluating, explain_channels, frames_first
from vsr.inference.settings import AnyNetwork, Precision, Settings, computing, fast_precision
from vsr.ops.compiling import compile_blocks
from vsr.ops.folding import folded
from vsr.ops.twins import accelerated, synchronized, with_weights
from vsr.utils.memory import without_spilling

log = logging.getLogger(__name__)

_work_per_pixel: weakref.WeakKeyDictionary[nn.Module, float] = weakref.WeakKeyDictionary()


class PreparedNetwork:
    """Holds the ``twin``, an optimised copy of a network that shares its weights. Call it only within ``computing``.

    Args:
        network: The network, on its device, see ``on_device``.
        fast: The state of --fast: the half precision and the CUDA graphs to use.
    """

    def __init__(self, network: AnyNetwork, settings: Settings, fast: Fast | None = None) -> None:
        self._settings = settings
        self._fast = fast
        self._was_synchronized = False
        self._logged_precision = "float32"
        self._base = frames_first(folded(network))
        self.twin = accelerated(self._base)
        if settings.compile and isinstance(self.twin, nn.Module) and isinstance(self._base, nn.Module):
            compile_blocks(self.twin, self._base)

    @contextlib.contextmanager
    def computing(self, x: Tensor, *, by_windows: bool = False) -> Iterator[None]:
        """Let the twin compute on frames x in this block: in eval mode and in the precision of the settings.

        Args:
            by_windows: Whether a ``FeatureCache`` calls the twin.
        """
        precision = (self._fast and self._fast.half) or self._settings.precision
        if precision == "auto":
            precision = fast_precision(self.twin, x.device)
            if precision != self._logged_precision and not (self._fast and x.is_cuda):  # --fast logs its own choice
                self._logged_precision = precision
                log.info("precision: auto has chosen %s, which is faster here than float32", precision)
        tiling = self._settings.tiling
        may_shrink = tiling is not None and tiling.shrink  # an out-of-memory error helps only if the tiles may shrink
        replays = self._fast.replays if self._fast else None
        # Replayable code keeps its attributes unchanged, so copy them only once. Copying may take longer than a replay.
        is_current = replays is not None and self._was_synchronized
        self._was_synchronized = True
        try:
            with (
                torch.no_grad(),  # not inference_mode, whose tensors could never be used in training
                evaluating(self._base),
                contextlib.nullcontext() if is_current else synchronized(self.twin, self._base),
                replays.of(self.twin, by_windows=by_windows) if replays else contextlib.nullcontext(),
                computing(precision, x.device),
                without_spilling(x.device) if may_shrink else contextlib.nullcontext(),
            ):
                yield
        except (ValueError, RuntimeError) as error:
            if reason := explain_channels(self.twin, x):
                raise ValueError(reason) from error
            raise

    def try_out(self, batches: Sequence[Inputs], precision: Precision) -> list[Any]:
        """Return the outputs for the batches in this precision. A network that may keep state is copied first."""
        is_stateless = self._fast is not None and self._fast.replays is not None
        with torch.no_grad(), evaluating(self._base), synchronized(self.twin, self._base):
            own = None if is_stateless or not isinstance(self._base, nn.Module) else _copy_of(self._base, _own_buffer)
            network = self.twin if own is None else accelerated(own)
            with computing(precision, batches[0].lq.device):
                return [network(batch.lq, **batch.extras) for batch in batches]


def work_per_pixel(network: AnyNetwork) -> float:
    """Return ``macs_per_pixel``, measured on a copy to keep the network's state; infinite if it cannot be copied."""
    if not isinstance(network, nn.Module):
        return math.inf
    if network not in _work_per_pixel:
        own = _copy_of(network)
        _work_per_pixel[network] = math.inf if own is None else macs_per_pixel(own)
    return _work_per_pixel[network]


def on_device(network: AnyNetwork, device: torch.device | str | None) -> AnyNetwork:
    """Return the network if it is on the device, else a copy there. If it cannot be copied, it is moved instead."""
    if device is None or not isinstance(network, nn.Module):
        return network
    device = torch.empty(0, device=device).device  # 'cuda' gets its index
    if all(weight.device == device for weight in (*network.parameters(), *network.buffers())):
        return network
    own = _copy_of(network)
    if own is None:
        log.info("%s: moved to %s, because it cannot be copied", type(network).__name__, device)
        return network.to(device)
    return own.to(device)


def _own_buffer(weight: Tensor) -> Tensor:
    return weight.detach() if isinstance(weight, nn.Parameter) else weight.clone()


def _copy_of(network: nn.Module, convert: Callable[[Tensor], Tensor] = Tensor.detach) -> nn.Module | None:
    """Return a copy that shares the network's weights until it is moved; None if the network cannot be copied."""
    for layer in network.modules():
        for name, value in vars(layer).items():
            if isinstance(value, FunctionType) and hasattr(type(layer), name):
                return None  # a function that replaces a method would still call the original layers
    try:
        return with_weights(network, convert)
    except (TypeError, RuntimeError):  # it holds a lock or an open file
        return None
