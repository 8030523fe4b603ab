"""Count the parameters and MACs of a row's network and time it, if the code still builds the measured network."""

import logging
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any

import torch
from torch.utils.benchmark import Timer

from vsr.config import load_options
from vsr.inference.complexity import complexity
from vsr.ops import accelerate
from vsr.registry import NETWORKS
from vsr.reports.costs import count_cost
from vsr.reports.measured import Cost
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.folder import has_started, newest_weights, root_of
from vsr.runs.own_code import code_of_run
from vsr.tools.comparing.runs import Run
from vsr.utils.memory import on_meta
from vsr.utils.names import MODELS, OPTIONS
from vsr.weights.build import build_network, for_inference

log = logging.getLogger(__name__)

SECONDS = 1.0  # for timing a network


@dataclass(frozen=True)
class RowCost:
    """What is known about the network of a run.

    Args:
        option: The option that builds the measured network, for timing it. None: today's code builds another network.
        remark: A remark for the caption.
    """

    cost: Cost | None = None
    option: Mapping[str, Any] | None = None
    remark: str = ""


def code_of_row(run: Run) -> AbstractContextManager[None]:
    """Return a context that uses the code with which a row was measured, if its training has stored that code."""
    named = run.weights if run.is_test else run.root
    return code_of_run(None if run.is_of_edited_network else named, measuring=run.record.measuring)


def row_cost(run: Run, size: Sequence[int] | None) -> RowCost:
    """Return the cost of a run's network for inputs of this size; None: the size that the run has stored."""
    stored = run.cost
    try:
        option = load_options(run.root / OPTIONS).network_g.as_option()
        if _builds_measured_network(option, run):
            return RowCost(count_cost(option, size), option)
        reason = "the code of its network has changed since"
    except Exception as error:  # users' networks raise anything
        if stored is None:
            log.info("%s: could not count parameters and multiply-adds: %s", run.root, error)
            return RowCost()
        reason = f"its network cannot be counted now ({str(error).splitlines()[0] if str(error) else repr(error)})"

    if stored is None:
        return RowCost(remark=f"{run.name}: no parameters or MACs, as {reason}")
    if stored.size is None:
        return RowCost(stored, remark=f"{run.name}: no MACs, as {reason}")
    if size is not None and tuple(size) != stored.size:
        height, width = stored.size
        remark = f"{run.name}: no MACs for this size, as {reason}; --size {height} {width} shows the stored ones"
        return RowCost(Cost(stored.parameters), remark=remark)
    return RowCost(stored)


def _builds_measured_network(option: Mapping[str, Any], run: Run) -> bool:
    """Compare today's network with the stored cost; without one, with the run's checkpoint."""
    if run.cost is not None:
        counted = count_cost(option, run.cost.size)
        return counted.parameters == run.cost.parameters and run.cost.macs in (None, counted.macs)
    checkpoint = run.weights if run.is_test else newest_weights(run.root / MODELS)
    # Published checkpoints may store their tensors in another form than the network's state dict.
    if checkpoint is None or not has_started(root_of(checkpoint)):
        return True
    weights = checkpoint_entries(checkpoint).get("params")
    if weights is None:
        return True
    with on_meta():
        built = NETWORKS.build(option).state_dict()
    return sorted(value.shape for value in built.values()) == sorted(value.shape for value in weights.values())


def seconds_per_frame(option: Mapping[str, Any], size: Sequence[int] | None, device: torch.device) -> float:
    """Return the median time of a forward pass on random input."""
    counted = complexity(option, size)
    network = accelerate(for_inference(build_network(option).to(device)))
    inputs = [torch.rand(shape, device=device) for shape in counted.inputs]
    with torch.inference_mode():
        timer = Timer("network(*inputs)", globals={"network": network, "inputs": inputs})
        timer.timeit(1)
        return float(timer.blocked_autorange(min_run_time=SECONDS).median) / counted.frames
