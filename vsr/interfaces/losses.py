"""The interface of losses."""

from collections.abc import Callable, Mapping
from typing import Any

from torch import Tensor, nn

from vsr.interfaces.network_spec import name_of


class Loss(nn.Module):
    """Maps (restored, target), of the same shape and in [0, 1], to a scalar, or to a dict of scalar terms."""

    loss_weight: float  # Optional: the weight that the result includes, so that vsr can log the unweighted value.
    reduction: str = "mean"  # The reduction over the values. With 'sum', the mean is logged, too.
    decibels: bool = False  # Whether the unweighted value is the negative PSNR.
    adversarial: bool = False  # Whether the loss is called with the outputs of a discriminator, like GANLoss.
    parts: Callable[[Tensor, Tensor], Mapping[str, Tensor]]  # Returns the terms by name, to log each of them; optional.
    part_weights: Mapping[str, float | None]  # Optional: the weight of each term, to log the unweighted terms.

    # Optional, for losses of more than two tensors: called instead of the loss itself, with all outputs of the model
    # class's ``forward`` ('restored' and others), the batch, and network_g.
    of_step: Callable[[Mapping[str, Tensor], Mapping[str, Any], nn.Module], Tensor | Mapping[str, Tensor]]


def as_loss(thing: Any) -> nn.Module:
    """Return a loss as an ``nn.Module``. A plain function of (restored, target) is wrapped in one.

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

    def __getattr__(self, name: str) -> Any:  # forward attributes such as loss_weight to the function
        try:
            return super().__getattr__(name)
        except AttributeError:
            if name.startswith("_") or "thing" not in self.__dict__:
                raise
            return getattr(self.thing, name)
