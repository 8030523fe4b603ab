"""Build the model class that the options name."""

import functools
from typing import cast

import torch

from vsr.config import load_options
from vsr.config.load import Source
from vsr.models.restoration import RestorationModel
from vsr.models.subclass_checks import check_names
from vsr.registry import MODELS
from vsr.utils.devices import choose_device
from vsr.weights.model_class import class_named, is_of_vsr


def build_model(options: Source, device: str | torch.device | None = None, *, train: bool = True) -> RestorationModel:
    """Build the model class ``model_type`` with its network and metrics. No weights are loaded, and no data are read.

    Args:
        options: The options, in any form that ``vsr.load_options`` takes.
        device: The device of the network; None: the best GPU, or else the CPU.
        train: Also build the losses, the optimiser, the schedule and the moving average.

    Raises:
        ValueError: The options are invalid, or the user's model class overrides a name that vsr reserves.
    """
    loaded = load_options(options, kind="train" if train else "test")
    given = {"options": loaded, "device": device if isinstance(device, torch.device) else choose_device(device)}
    build = functools.partial(MODELS.build, {"type": loaded.model_type}, train=train, **given)
    model = build()
    # Only training checks the names, so that a clash never prevents the test of a finished run.
    if train and not is_of_vsr(class_named(loaded.model_type)):
        check_names(model, dict(given))
    return cast(RestorationModel, model)
