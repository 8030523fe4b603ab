"""Route tensors to a loss: its key ``output`` names an output of the network, ``target`` an entry of the batch."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import torch.nn.functional as F
from torch import Tensor

from vsr.registry import LOSSES, parameters_of, suggest

ALL = "all"  # ``output: all`` selects every output of the network


@dataclass(frozen=True)
class Route:
    """The names of the tensors that a loss compares.

    Args:
        outputs: Names of outputs of the network. The loss is the sum over them.
        target: Name of an entry of the batch.
    """

    outputs: tuple[str, ...] = ("restored",)
    target: str = "gt"

    def output_names(self, outputs: Mapping[str, Any], option: str) -> list[str]:
        """Return the names of the compared outputs. If one is missing, raise a ValueError that names ``option``."""
        if self.outputs == (ALL,) and ALL not in outputs:
            return list(outputs)
        for name in self.outputs:
            if name not in outputs:
                raise ValueError(
                    f"{option}.output: expected an output of network_g ({', '.join(outputs)}), got '{name}'."
                    f"{suggest(name, list(outputs))}"
                )
        return list(self.outputs)


def split_route(option: Mapping[str, Any]) -> tuple[dict[str, Any], Route]:
    """Split a loss's entry in the option file into (``type`` and constructor arguments, route).

    If the loss's constructor has an argument ``output`` or ``target``, that key goes to the constructor instead.
    """
    arguments = dict(option)
    given = arguments.keys() & {"output", "target"}
    if given and arguments.get("type") in LOSSES.names():
        given -= parameters_of(LOSSES.get(arguments["type"])).keys()
    keys = {key: arguments.pop(key) for key in given}
    outputs = keys.get("output") or Route.outputs
    if isinstance(outputs, str):
        outputs = [outputs]
    return arguments, Route(tuple(outputs), keys.get("target") or Route.target)


def reduce_target(target: Tensor, output: Tensor) -> Tensor:
    """Average images (..., c, h, w) down to the size of a smaller output; return other targets as they are."""
    if target.dim() < 4 or output.dim() != target.dim() or not target.is_floating_point():
        return target
    height, width = output.shape[-2:]
    if (height, width) == target.shape[-2:] or height > target.shape[-2] or width > target.shape[-1]:
        return target
    reduced = F.adaptive_avg_pool2d(target.flatten(0, -4), (height, width))
    return reduced.reshape(*target.shape[:-2], height, width)
