"""Fast paths of SPAN. A GPU fuses all convolutions of one shape in a batch. CPU inference caches fused weights."""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any
from weakref import WeakKeyDictionary

import torch
from torch import Tensor, nn

from vsr.archs import span
from vsr.ops.comparison import noise, settings_of
from vsr.ops.fast_paths import Example, is_plain, replaces
from vsr.ops.replaceable import runs_eagerly_on_cpu

Pair = tuple[Tensor, Tensor]


@dataclass(frozen=True)
class _Fused:
    """The last result of ``Conv3XC.fused``, and what it was computed from."""

    result: Pair
    values: list[bytes]
    settings: Hashable


_ready: dict[nn.Module, Pair] = {}  # during a call of ``fused_at_once``
_last: WeakKeyDictionary[nn.Module, _Fused] = WeakKeyDictionary()


def _infers_on_cpu(conv: span.Conv3XC) -> bool:
    if torch.is_grad_enabled():
        return False
    weights = list(conv.parameters())
    return runs_eagerly_on_cpu(weights[0]) and all(weight.dtype == torch.float32 for weight in weights)


@replaces(span.Conv3XC, "fused", when=_infers_on_cpu, example=Example(lambda _: (), torch.float32))
def _fused(written: Callable[..., Pair], conv: span.Conv3XC) -> Pair:
    tensors = (*conv.parameters(), *conv.buffers(recurse=False))
    values = [tensor.detach().numpy().ravel("K").data for tensor in tensors]  # ``_version`` misses ``.data`` edits
    settings = settings_of(conv)
    last = _last.get(conv)
    # startswith compares without a copy
    if last is None or last.settings != settings or not all(map(bytes.startswith, last.values, values)):
        last = _Fused(written(conv), [bytes(value) for value in values], settings)
        _last[conv] = last
    return last.result


@replaces(span.Conv3XC, "exact_weights", when=lambda conv: conv in _ready)
def _fused_before(written: Callable[..., Pair], conv: span.Conv3XC) -> Pair:
    """Return the weights from ``fused_at_once``. The comparison of that fast path covers this one, too."""
    return _ready[conv]


def _convs_of(network: nn.Module) -> list[span.Conv3XC]:
    blocks = [block for block in network.modules() if isinstance(block, span.SPAB)]
    if not all(is_plain(block, span.SPAB) for block in blocks):  # recomputed blocks must fuse in each call
        return []
    layers: list[Any] = [layer for block in blocks for layer in block.children()]
    return [layer for layer in layers if is_plain(layer, span.Conv3XC) and layer.can_fuse()]


def is_on_gpu(_: nn.Module, x: Tensor) -> bool:
    return x.is_cuda


def tiny_image(_: nn.Module, x: Tensor) -> tuple[Tensor]:
    return (noise(1, x.shape[1], 3, 4),)


@replaces(span.SPAN, "forward", when=is_on_gpu, example=Example(tiny_image, extremes=False))
def fused_at_once(written: Callable[..., Tensor], network: nn.Module, x: Tensor) -> Tensor:
    """Fuse all Conv3XC in one batch. Fusing them one by one takes twice the kernel launches of not fusing."""
    convs = _convs_of(network)
    trained = [conv.trained() for conv in convs]
    shapes = {tuple(tensor.shape for tensor in own) for own in trained}
    if len(shapes) != 1 or trained[0][0].dtype not in (torch.float32, torch.float64):
        return written(network, x)
    rows = torch.cat([tensor.flatten() for own in trained for tensor in own]).view(len(convs), -1)
    parts = zip(rows.split([tensor.numel() for tensor in trained[0]], 1), trained[0], strict=True)
    with torch.autocast("cuda", enabled=False):
        weights, biases = torch.vmap(span.merged)(*(part.unflatten(1, like.shape) for part, like in parts))
    _ready.update(zip(convs, zip(weights.contiguous(), biases, strict=True), strict=True))
    try:
        return written(network, x)
    finally:
        for conv in convs:
            _ready.pop(conv, None)
