"""Count the parameters and multiply-adds of a tested network. The results store both, as the code may change later."""

import logging
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import nn

from vsr.inference.complexity import complexity
from vsr.registry import NETWORKS
from vsr.reports.measured import Cost
from vsr.weights.build import build_network

log = logging.getLogger(__name__)


def count_cost(option: Mapping[str, Any], size: Sequence[int] | None = None, *, like: nn.Module | None = None) -> Cost:
    """Return the cost of the network that ``option`` builds. The default input ``size`` is that of ``vsr info``."""
    if like is None and option["type"] not in NETWORKS.table:
        like = build_network(option)  # building it detects whether it takes clips
    counted = complexity(option, size, like=like)
    height, width = size or counted.inputs[0][-2:]
    return Cost(counted.parameters, counted.macs / counted.frames, (height, width))


def cost_to_store(option: Mapping[str, Any], network: nn.Module) -> Cost:
    """Return the cost of ``network``, which ``option`` has built in this process."""
    parameters = sum(parameter.numel() for parameter in network.parameters())
    try:
        with torch.random.fork_rng(devices=[]):
            counted = count_cost(option, like=network)
    except Exception as error:  # a user's network may raise anything, which must not lose the results
        log.debug("could not count multiply-adds: %s", error)
        return Cost(parameters)
    if counted.parameters != parameters:  # the model class has changed the network
        return Cost(parameters)
    return counted
