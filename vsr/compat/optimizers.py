"""Set learning rates and skip bad steps for BasicSR model classes, which create and step their own optimisers."""

import inspect
from collections.abc import Sequence
from typing import Any

from torch import Tensor
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LambdaLR

from vsr.optim import Schedule, build_schedule
from vsr.optim.optional import Skipping


def optimizers_of(model: Any) -> list[Optimizer]:
    """Return the optimisers of a model for BasicSR, that of net_g first."""
    found = [getattr(model, "optimizer_g", None), *getattr(model, "optimizers", ()), *vars(model).values()]
    return list(dict.fromkeys(value for value in found if isinstance(value, Optimizer)))


def parameters_in(optimizer: Optimizer) -> list[Tensor]:
    return [parameter for group in optimizer.param_groups for parameter in group["params"]]


def skip_step(optimizer: Any, skipped: Tensor) -> None:
    """Make the next ``step()`` of an optimiser change nothing if ``skipped``, a boolean on the device, is true."""
    if isinstance(optimizer, Skipping) or optimizer.param_groups[0].get("fused"):
        optimizer.found_inf = skipped.float()  # fused optimisers skip on this flag, without a GPU sync
    elif skipped:
        optimizer.zero_grad(set_to_none=True)


class Rates:
    """Sets the learning rates by a model's ``update_learning_rate``.

    A resumed run calls the method again for all earlier steps. So the schedulers need no saved state, and may be of
    any class.

    Args:
        model: A model written for BasicSR, after its constructor.
        optimizers: All optimisers of the model.
        warmup_iter: The warm-up steps of the run.
        fraction: The run's length relative to the schedulers' length. At 0.5 the schedulers advance twice as fast.
    """

    def __init__(self, model: Any, optimizers: Sequence[Optimizer], warmup_iter: int, fraction: float = 1) -> None:
        self._model = model
        self._optimizers = optimizers
        self._warmup = _warmup_argument(model.update_learning_rate, max(round(warmup_iter / fraction), -1))
        self._fraction = fraction
        self._step = 0
        self._rates = [group["lr"] for group in self._groups()]  # the rates at ``_step``, before any roll-back factor
        for optimizer in optimizers:
            optimizer._opt_called = True  # type: ignore[attr-defined]  # silences PyTorch's step order warning
        self.describe_groups()

    def _groups(self) -> list[dict[str, Any]]:
        return [group for optimizer in self._optimizers for group in optimizer.param_groups]

    def describe_groups(self) -> None:
        """Add the keys that vsr's log reads to each parameter group. Call it again after loading a BasicSR state."""
        for optimizer in self._optimizers:
            base = optimizer.defaults.get("lr")
            for number, group in enumerate(optimizer.param_groups):
                group.setdefault("initial_lr", group["lr"])
                group.setdefault("lr_mul", group["initial_lr"] / base if base else 1.0)
                group.setdefault("name", f"group {number}")

    @property
    def current(self) -> float:
        """The learning rate of the last step, without the first group's ``lr_mul``."""
        return float(self._rates[0] / (self._groups()[0].get("lr_mul") or 1))

    def advance(self, step: int, slowdown: float) -> None:
        """Set the rates of a step, multiplied by ``slowdown``."""
        for group, rate in zip(self._groups(), self._rates, strict=False):  # a scheduler may continue from these
            group["lr"] = rate
        step = 1 + int((step - 1) / self._fraction + 1e-6)  # the division may fall just short of a whole step
        for missed in range(self._step + 1, step + 1):
            self._model.update_learning_rate(missed, **self._warmup)
        self._step = step
        self._rates = [group["lr"] for group in self._groups()]
        for group in self._groups():
            group["lr"] *= slowdown


def _warmup_argument(method: Any, warmup_iter: int) -> dict[str, int]:
    """Return the keyword argument for the warm-up steps, under the name that ``method`` uses; {} if it has none."""
    parameters = inspect.signature(method).parameters
    if "warmup_iter" in parameters or any(each.kind is each.VAR_KEYWORD for each in parameters.values()):
        return {"warmup_iter": warmup_iter}
    return {name: warmup_iter for name in list(parameters)[1:2] if "warm" in name}


def scheduler(name: str, optimizer: Optimizer, **arguments: Any) -> LambdaLR:
    """Return one of vsr's schedules as a scheduler of PyTorch, like the classes in BasicSR's ``lr_scheduler``."""

    def factor_of(rate: float) -> Any:
        schedule: Schedule = build_schedule({"type": name, **arguments}, rate)
        return lambda done: schedule(done + 1) / rate

    return LambdaLR(optimizer, [factor_of(group["lr"] or 1.0) for group in optimizer.param_groups])
