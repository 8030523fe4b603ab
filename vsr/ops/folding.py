"""Structural reparameterization: fold branches into one convolution, for SPAN, ECBSR, NanoVSR and DO-Conv."""

from collections.abc import Callable
from typing import TypeVar

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.ops import winograd
from vsr.ops.comparison import noise
from vsr.ops.fast_paths import Example, accelerate, is_hooked, replaces
from vsr.ops.replaceable import written_class
from vsr.ops.twins import with_weights

T = TypeVar("T")


class Reparameterized(nn.Module):
    """Linear branches that equal one 3x3 convolution. Each call fuses their weights and runs that convolution."""

    def __init__(self, groups: int = 1) -> None:
        super().__init__()
        self.groups = groups

    def fused(self) -> tuple[Tensor, Tensor]:
        """Return the weight and the bias of the equivalent convolution."""
        raise NotImplementedError

    def can_fuse(self) -> bool:
        """Whether the layers are still those that ``fused`` expects; if not, ``branches`` runs."""
        return True

    def uses_batch(self) -> bool:
        """Whether a batch norm currently uses batch statistics. ``fused`` cannot do that, so ``branches`` runs."""
        return False

    def branches(self, x: Tensor) -> Tensor:
        """Compute the result by calling the layers."""
        raise NotImplementedError

    def forward(self, x: Tensor) -> Tensor:
        if not self.can_fuse() or self.uses_batch():
            return self.branches(x)
        return self.convolve(x, *self.exact_weights())

    # Fast path: _convolve, below
    def convolve(self, x: Tensor, weight: Tensor, bias: Tensor) -> Tensor:
        return F.conv2d(x, weight, bias, padding=1, groups=self.groups)

    def exact_weights(self) -> tuple[Tensor, Tensor]:
        """Return ``fused()``, computed without autocast."""
        with torch.autocast("cpu", enabled=False), torch.autocast("cuda", enabled=False):
            return self.fused()

    def runs_as_one(self) -> bool:
        """Whether a call does nothing but the convolution with the weights of ``fused``."""
        own_forward = type(self).forward is not _FORWARD or "forward" in vars(self)
        return not (own_forward or is_hooked(self)) and self.can_fuse()

    @torch.no_grad()
    def folded(self) -> nn.Conv2d:
        """Return an equivalent nn.Conv2d."""
        weight, bias = self.exact_weights()
        conv = nn.Conv2d(weight.shape[1] * self.groups, len(weight), 3, padding=1, groups=self.groups, device="meta")
        learns = any(parameter.requires_grad for parameter in self.parameters())
        conv.weight, conv.bias = (nn.Parameter(x.contiguous().clone(), learns) for x in (weight, bias))
        if written_class(self) is not type(self):
            accelerate(conv)
        return conv.train(self.training)


_FORWARD = Reparameterized.forward


def _has_kernel(conv: Reparameterized, x: Tensor, weight: Tensor, _: Tensor) -> bool:
    return conv.groups == 1 and winograd.usable(x, weight)


def _small_convolution(_: Reparameterized, *__: Tensor) -> tuple[Tensor, ...]:
    return noise(2, 3, 7, 8), noise(4, 3, 3, 3), noise(4)


@replaces(Reparameterized, "convolve", when=_has_kernel, example=Example(_small_convolution, torch.float32, parts=()))
def _convolve(_: Callable[..., Tensor], __: Reparameterized, x: Tensor, weight: Tensor, bias: Tensor) -> Tensor:
    return winograd.conv2d(x, weight, bias)


def fold(network: nn.Module) -> nn.Module:
    """Replace, in place, every reparameterized convolution by an ordinary one; return the network.

    Its outputs in eval mode change only by rounding. A NAFNet gets the state_dict keys of ``depthwise: conv``.
    """
    for parent, name, layer in _foldable(network):
        setattr(parent, name, layer.folded())
    return network


def _foldable(network: nn.Module) -> list[tuple[nn.Module, str, Reparameterized]]:
    return [
        (parent, name, layer)
        for parent in network.modules()
        for name, layer in parent.named_children()
        if isinstance(layer, Reparameterized) and not isinstance(parent, Reparameterized) and layer.runs_as_one()
    ]


def folded(network: T) -> T:
    """Return a folded copy of a network for inference or export, or the network itself if there is nothing to fold.

    The copy shares all weights that are not folded. A network with hooks is returned unchanged, because its hooks would
    receive the copied layers instead of the originals.
    """
    if not isinstance(network, nn.Module):
        return network
    if any(map(is_hooked, network.modules())) or not _foldable(network):
        return network
    try:
        copied = with_weights(network, lambda weight: weight)
    except (TypeError, RuntimeError):  # it holds something that cannot be copied, such as a lock
        return network
    return fold(copied)  # type: ignore[return-value]
