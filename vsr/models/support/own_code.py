"""Find out what a user's model class replaces, and warn where vsr then does not do what the options say."""

import contextlib
import logging
from collections.abc import Iterator

from torch import nn

from vsr.config import TrainOptions

log = logging.getLogger(__name__)


def replaces(model: object, *methods: str) -> bool:
    """Return whether a class of the user's defines one of these methods of ``model``."""
    users = [kind for kind in type(model).__mro__ if kind.__module__.partition(".")[0] != "vsr"]
    return any(method in vars(kind) for kind in users for method in methods)


def warn_of_unused_forward(model: object) -> None:
    """Warn if training runs a ``forward`` of the user's, which validation and tests know nothing of."""
    if getattr(model, "forward_only_trains", False):
        return
    if replaces(model, "forward") and not replaces(model, "restore", "restored", "validate"):
        log.warning(
            "%s replaces forward and not restore: validation and tests do not use forward, and call the network with "
            "LQ and its extra_inputs only. If it needs more, name these entries in extra_inputs of the network, or "
            "replace restore too. If it does not, set forward_only_trains = True in the class",
            type(model).__name__,
        )


def warn_of_own_step(model: object, options: TrainOptions) -> None:
    """After a step that has bypassed vsr's way from the loader to the network: warn of the options on that way."""
    keys = [f"train.{key}" for key in ("batch_augment", "teacher") if getattr(options, key)]
    if keys and replaces(model, "train_step", "accumulate"):
        log.warning(
            "%s: not applied by vsr, because %s replaces the training step. Replace forward or losses instead, or "
            "remove the option",
            ", ".join(keys),
            type(model).__name__,
        )


@contextlib.contextmanager
def warning_of_raw_weights(model: object, trained: nn.Module, measured: nn.Module) -> Iterator[None]:
    """Warn if the block calls the ``trained`` network, although the results are said to be those of its average."""
    if trained is measured or not replaces(model, "restore", "restored"):
        yield
        return
    calls: list[None] = []
    with trained.register_forward_pre_hook(lambda *_: calls.append(None)):
        yield
    if calls:
        log.warning(
            "restore of %s calls self.network_g, so validation does not measure the EMA weights, as its records say. "
            "Call self.inference_network, or set val.weights: raw",
            type(model).__name__,
        )
