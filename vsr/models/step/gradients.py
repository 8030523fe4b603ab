"""Mixed precision, loss scaling, gradient clipping, and checks that losses and parameters get gradients."""

import contextlib
import logging
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import ClipGradOptions
from vsr.config.findings import found
from vsr.processes import dist
from vsr.utils import torch_private
from vsr.utils.precision import autocast
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

FIRST_SCALE = 2.0**16
_GROWTH_INTERVAL = 2000  # consecutive finite steps after which the loss scale doubles; an overflow halves it


class Gradients:
    """Autocast, the loss scale of float16, and clipping, without synchronising with the device.

    In float16, gradients below 6e-8 vanish. So the loss is multiplied by a large factor, and the gradient divided by
    it; the factor is adjusted to the range of the gradients (Micikevicius et al., Mixed precision training, ICLR 2018).
    A step that overflows is skipped like any other with a non-finite gradient. If the loss itself has overflowed, the
    factor is not the cause, so it is kept. Otherwise a few such samples would lower it until all gradients vanish.

    Raises:
        ValueError: A limit of ``clip`` is not above 0, or there is none.
    """

    def __init__(self, precision: str, clip: ClipGradOptions | None, device: torch.device) -> None:
        self.clip, self.device = clip, device
        self.dtype: torch.dtype = getattr(torch, precision)
        if clip is not None and clip.norm is None and clip.value is None:
            raise ValueError("train.clip_grad: expected norm, value or both, got neither. Set one, or remove it.")
        for name, bound in (("norm", clip.norm), ("value", clip.value)) if clip else ():
            if bound is not None and not bound > 0:
                raise ValueError(f"train.clip_grad.{name}: expected a number above 0, got {bound}. Raise it.")
        self.scale: Tensor | None = None
        if self.dtype == torch.float16:
            self.scale = torch.full((), FIRST_SCALE, device=device)
            self._finite_steps = torch.zeros((), dtype=torch.int32, device=device)
            self._loss = torch.zeros((), device=device)  # the sum of the losses of this step

    def autocast(self) -> contextlib.AbstractContextManager[object]:
        """Return the context of the forward pass."""
        return autocast(self.device, self.dtype)

    def start_step(self) -> None:
        """Reset the sum of the losses, which a pass without an update may have left behind."""
        if self.scale is not None:
            self._loss.zero_()

    def scaled(self, loss: Tensor) -> Tensor:
        """Return the scaled loss, on which to call ``backward``."""
        if self.scale is None:
            return loss
        self._loss.add_(loss.detach().sum())
        return loss * self.scale

    def share_loss(self) -> None:
        """Before ``finish``, let each process know whether the loss of any process has overflowed."""
        if self.scale is not None:
            self._loss.copy_(dist.mean(self._loss))

    def finish(self, gradients: list[Tensor]) -> Tensor:
        """Unscale and clip the gradients in place. Return their norm before clipping, which NaN or inf make non-finite.

        Args:
            gradients: The gradients of all trained parameters, summed over micro-batches and averaged over processes.
        """
        if not gradients:
            return torch.zeros((), device=self.device)
        if self.scale is not None:
            torch_private.foreach_div_(gradients, self.scale)
        norm = torch.linalg.vector_norm(torch.stack(torch_private.foreach_norm(gradients)))
        if self.scale is not None:
            self._adjust(self.scale, norm)
        if self.clip is not None and self.clip.norm is not None:
            # Same formula as torch.nn.utils.clip_grad_norm_, with which published recipes were trained.
            torch_private.foreach_mul_(gradients, (self.clip.norm / (norm + 1e-6)).clamp(max=1))
        if self.clip is not None and self.clip.value is not None:
            torch_private.foreach_clamp_min_(gradients, -self.clip.value)
            torch_private.foreach_clamp_max_(gradients, self.clip.value)
        return norm

    def _adjust(self, scale: Tensor, norm: Tensor) -> None:
        """Lower the loss scale if only the backward pass has overflowed, and raise it after many finite steps."""
        overflow = torch.isfinite(self._loss) & ~torch.isfinite(norm)
        self._loss.zero_()
        torch_private.amp_update_scale_(scale, self._finite_steps, overflow.float(), 2.0, 0.5, _GROWTH_INTERVAL)

    def tensors(self) -> list[Tensor]:
        """Return the tensors that a step changes in place."""
        return [] if self.scale is None else [self.scale, self._finite_steps, self._loss]

    def state_dict(self) -> dict[str, Tensor]:
        return {} if self.scale is None else {"scale": self.scale, "finite_steps": self._finite_steps}

    def load_state_dict(self, state: Mapping[str, Tensor]) -> None:
        """Restore the loss scale from a state; states of runs in another precision have none."""
        if self.scale is not None and state:
            self.scale.copy_(state["scale"])
            self._finite_steps.copy_(state["finite_steps"])


class TermGradients:
    """Detects loss terms that cannot train the network, such as one that is computed with NumPy.

    Attributes:
        missing: Names of the terms that have had no gradient since the first step.
        checked: Whether the first step has been checked.
    """

    def __init__(self) -> None:
        self.missing: set[str] = set()
        self.checked = False

    def check(self, terms: Mapping[str, Tensor], restored: Tensor, network: nn.Module, step: int) -> None:
        """Check all terms in the first step. Later, check only those without a gradient, since a loss may start late.

        Raises:
            ValueError: No term has a gradient.
        """
        if self.checked and not self.missing:
            return
        parameters = set(network.parameters())
        if self.checked:
            self.missing -= {name for name in self.missing & terms.keys() if _reaches(terms[name], parameters)}
            return
        self.checked = True
        names = [name for name in terms if name != "total"]
        missing = [name for name in names if not _reaches(terms[name], parameters)]
        if missing and not _reaches(restored, parameters):
            return  # not the fault of the losses: see ``check_learns``
        advice = "Compute it with PyTorch's operations: NumPy, item(), detach() and torch.tensor() cut the gradient"
        if missing == names:
            raise ValueError(
                f"train.losses: expected a loss with a gradient, got none for {', '.join(missing)}. {advice}."
            )
        is_partly_frozen = not all(parameter.requires_grad for parameter in parameters)
        for name in missing:
            text = f"the loss {name} has no gradient in step {step}, so it does not train network_g"
            if is_partly_frozen or not terms[name].any():  # it may set in later
                log.info("%s so far", text)
            else:
                found("loss_without_gradient", f"{text}. {advice}")
        self.missing.update(missing)


def _reaches(value: Tensor, parameters: set[nn.Parameter]) -> bool:
    """Return whether the graph of ``value`` leads to one of these parameters.

    ``requires_grad`` is not enough, because a loss may have its own parameters, or set the flag on a new tensor.
    """
    if value.grad_fn is None:
        return value.requires_grad and value in parameters
    waiting: list[Any] = [value.grad_fn]
    seen = set(waiting)
    while waiting:
        node = waiting.pop()
        if getattr(node, "variable", None) in parameters:  # only the nodes of leaves have a variable
            return True
        for source, _ in node.next_functions:
            if source is not None and source not in seen:
                seen.add(source)
                waiting.append(source)
    return False


def check_learns(loss: Tensor) -> None:
    """Raise ValueError if the loss does not depend on any trainable parameter."""
    if not loss.requires_grad:
        raise ValueError(
            "network_g: expected an output that depends on trainable parameters, got one that does not. Does it "
            "return its input (check its arguments, such as 'upsampler'), or are all parameters frozen (train.freeze)?"
        )


def check_gradients(network: nn.Module, *, allow_unused: bool = False) -> bool:
    """Return whether the last step produced gradients; in some steps only a discriminator is trained.

    Raises:
        RefusalError: Some trainable parameters have no gradient although others have one: they would never be trained.
            With ``allow_unused`` they are logged instead.
    """
    trainable = {name: parameter.grad for name, parameter in network.named_parameters() if parameter.requires_grad}
    idle = [name for name, gradient in trainable.items() if gradient is None]
    if idle and len(idle) < len(trainable):
        if allow_unused:
            log.info("network_g: %d tensors got no gradient: %s", len(idle), and_more(idle, 5))
            return True
        found(
            "unused_parameters",
            f"network_g: expected a gradient for each of the {len(trainable)} trainable parameters, got none for "
            f"{len(idle)}: {and_more(idle, 5)}. Do they affect the output? If they should not be trained, set "
            "requires_grad to False in the network, or freeze them (train.freeze)",
        )
        return True
    return not idle
