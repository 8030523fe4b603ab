"""Check whether a fast path may replace a layer or an operator: no hook, patch or tracer must depend on the call."""

from types import FunctionType

import torch
from torch import nn

from vsr.utils import torch_private

WRITTEN_CLASS = "_written_class"  # the attribute of an accelerated subclass that holds the original class


def runs_eagerly_on_cpu(x: torch.Tensor) -> bool:
    """Whether a CPU kernel may replace PyTorch's operators on ``x``.

    Tracers, ``torch.func`` and FLOP counters know only PyTorch's own operators.
    """
    return (
        not torch.compiler.is_compiling()
        and not torch.jit.is_tracing()  # type: ignore[attr-defined]
        and x.device.type == "cpu"
        and not torch_private.are_functorch_transforms_active()
        and not torch_private.may_count_flops()
    )


def is_plain(layer: object, *kinds: type) -> bool:
    """Whether a layer has exactly one of these classes, and a fast path may safely bypass its ``forward``.

    It may not if the layer has hooks or parametrizations, or if ``forward`` was patched on the layer or its class.
    """
    if not isinstance(layer, nn.Module):
        return False
    kind = written_class(layer)
    if kind not in kinds or is_hooked(layer) or "forward" in vars(layer):
        return False
    forward = kind.forward
    return isinstance(forward, FunctionType) and forward.__globals__["__name__"].startswith(("torch.nn.", "vsr."))


def written_class(module: nn.Module) -> type[nn.Module]:
    """Return a module's original class, without the subclass that ``accelerate`` may have added."""
    kind = type(module)
    return vars(kind).get(WRITTEN_CLASS, kind)  # type: ignore[no-any-return]


def is_hooked(layer: nn.Module) -> bool:
    """Whether a hook fires when the layer is called."""
    own = layer._forward_hooks or layer._forward_pre_hooks or layer._backward_hooks or layer._backward_pre_hooks
    return bool(own or torch_private.has_any_global_hook())
