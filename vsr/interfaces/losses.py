"""The interface of losses."""

from collections.abc import Callable, Mapping
from typing import Any

from torch import Tensor, nn

from vsr.interfaces.network_spec import name_of


class Loss(nn.Module):
    """Maps (restored, target), of the same shape and in [0, 1], to a scalar, or to a dict of scalar terms."""

    loss_weight: float  # The weight that the result includes. It is optional, and lets vsr log the value without it.
    reduction: str = "mean"  # The reduction over the values. With 'sum', the mean is logged, too.
    decibels: bool = False  # Whether the unweighted value is the negative PSNR.
    adversarial: bool = False  # Whether the loss is called with the outputs of a discriminator, like GANLoss.
    parts: Callable[[Tensor, Tensor], Mapping[str, Tensor]]  # Returns the terms by name, to log each of them; optional.
    part_weights: Mapping[str, float | None]  # The weights of the named terms, to log them without; optional.

    # Optional, for losses of more than two tensors: called instead of the loss itself, with all outputs of the model
    # class's ``forward`` ('restored' and others), the batch, and network_g.
    of_step: Callable[[Mapping[str, Tensor], Mapping[str, Any], nn.Module], Tensor | Mapping[str, Tensor]]


def as_loss(thing: Any) -> nn.Module:
    """Return ``thing`` as a module; one that is not may be any function of (restored, target).

    Raises:
        ValueError: ``thing`` cannot be called.
    """
    if isinstance(thing, nn.Module):
        return thing
    if not callable(thing):
        raise ValueError(f"{name_of(thing)}: expected a loss with forward(restored, target), got none. Add it.")
    return _CalledLoss(thing)


class _CalledLoss(nn.Module):
    def __init__(self, thing: Callable[..., Tensor]) -> None:
        super().__init__()
        self.thing = thing

    def forward(self, restored: Tensor, target: Tensor) -> Tensor:
        return self.thing(restored, target)

    def __getattr__(self, name: str) -> Any:  # the attributes of ``Loss`` are those of the thing
        try:
            return super().__getattr__(name)
        except AttributeError:
            if name.startswith("_") or "thing" not in self.__dict__:
                raise
            return getattr(self.thing, name)
