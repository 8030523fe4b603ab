"""SPAN in inference on a CPU: comparing its weights with those of the last call is quicker than fusing them again."""

from collections.abc import Callable
from weakref import WeakKeyDictionary

import torch
from torch import Tensor, nn

from vsr.archs import span
from vsr.ops.fusion import Source, replaces
from vsr.ops.library import runs_eagerly_on_cpu

Pair = tuple[Tensor, Tensor]
FUSED = Source(span, "Conv3XC.fused", digest="b52d3e28")
_last: WeakKeyDictionary[nn.Module, tuple[list[bytes], Pair]] = WeakKeyDictionary()


@replaces(span.Conv3XC, "fused", FUSED)
def _fused(written: Callable[..., Pair], conv: span.Conv3XC) -> Pair:
    weights = list(conv.parameters())
    in_float32 = all(weight.dtype == torch.float32 for weight in weights) and runs_eagerly_on_cpu(weights[0])
    if torch.is_grad_enabled() or not in_float32:
        return written(conv)
    values = [weight.detach().numpy().ravel("K").data for weight in weights]  # versions would miss ``.data``
    if conv not in _last or not all(map(bytes.startswith, _last[conv][0], values)):  # compares without a copy
        _last[conv] = [bytes(value) for value in values], written(conv)
    return _last[conv][1]
