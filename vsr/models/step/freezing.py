"""Freeze parameters depending on the step."""

import logging
from collections.abc import Collection, Iterable, Sequence

from torch import nn

from vsr.config import FreezeOptions
from vsr.optim import check_parts

log = logging.getLogger(__name__)


class Freezing:
    """Freezes parts of a network according to ``train.freeze``, depending only on the step.

    A frozen parameter gets no gradient, and so neither updates nor optimiser state.

    Raises:
        ValueError: A name matches no parameter, everything or nothing would be frozen, or ``until`` is
            not a step.
    """

    def __init__(self, network: nn.Module, options: FreezeOptions | None) -> None:
        self.until: int | None = None
        self._pretrained = options is not None and options.pretrained
        self._parameters = {}
        self._frozen = False
        self.loaded: set[str] = set()  # the names of the tensors that were loaded from a checkpoint
        if options is None:
            return
        parameters = dict(network.named_parameters())
        parts = check_parts(options.parts, parameters, "train.freeze.parts")
        kept = check_parts(options.except_, parameters, "train.freeze.except")
        self.until = options.until
        self._parameters = {
            name: parameter
            for name, parameter in parameters.items()
            if (not parts or _has(name, parts)) and not _has(name, kept)
        }
        if options.until is not None and options.until < 1:
            raise ValueError(f"train.freeze.until: expected the first step without freezing, got {options.until}.")
        if len(self._parameters) in (0, len(parameters)):
            what = "nothing frozen" if not self._parameters else "nothing to train"
            raise ValueError(
                f"train.freeze: expected some parameters frozen, others trained, but parts {parts} and except {kept} "
                f"leave {what}. Change them, or remove the option."
            )

    def frozen(self, step: int) -> bool:
        """Return whether the selected parameters are frozen in step ``step``, from 1."""
        return bool(self._parameters) and (self.until is None or step < self.until)

    def names(self, step: int) -> Collection[str]:
        """Return the names of the parameters that are frozen in step ``step``."""
        return self._parameters.keys() if self.frozen(step) else ()

    def check_loaded(self, names: Iterable[str], source: str) -> None:
        """If ``pretrained`` is set, raise ValueError unless the checkpoint ``source`` had all frozen parameters."""
        self.loaded = set(names)
        missing = self._parameters.keys() - self.loaded
        if missing and self._pretrained:
            raise ValueError(
                f"{source}: expected all {len(self._parameters)} tensors that train.freeze freezes, found "
                f"no matching one for {len(missing)}, such as {min(missing)}. Start from a network with the same "
                "arguments, or train all parameters: remove train.freeze, or train.mode."
            )

    def apply(self, step: int) -> bool:
        """Set ``requires_grad`` for step ``step``; return whether anything has changed since the last call."""
        frozen = self.frozen(step)
        if frozen == self._frozen:
            return False
        self._frozen = frozen
        for parameter in self._parameters.values():
            parameter.requires_grad_(not frozen)

        if not frozen:
            state = "are trained from now on"
        elif self.until:
            state = f"are frozen until step {self.until}"
        else:
            state = "are frozen"
        log.info("step %d: %d tensors of network_g %s", step, len(self._parameters), state)
        return True


def _has(name: str, parts: Sequence[str]) -> bool:
    return any(part in name for part in parts)
