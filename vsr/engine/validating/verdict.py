"""The verdict at the end of a fine-tuning: its gain over the weights that it started from."""

import logging
import math
from pathlib import Path

import torch

from vsr.config.dump import to_data
from vsr.config.sections.datasets import validation_keys
from vsr.engine.machines.folders import weights_of_rank_0
from vsr.engine.validating.best_weights import BestWeights
from vsr.models.restoration import RestorationModel
from vsr.processes import dist
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.validations import StartValue, ValidationState
from vsr.runs.weights.of_run import definition_of_start, trades_metric_for_texture
from vsr.utils.files import atomic_write
from vsr.utils.names import STARTING_WEIGHTS
from vsr.utils.trash import remove

log = logging.getLogger(__name__)


def keep_starting_weights(model: RestorationModel, root: Path) -> None:
    """Before the first step, save the weights of a run that starts from a checkpoint and has a validation set.

    The run needs a copy, since path.pretrain_network_g may be replaced or deleted before the run ends.
    """
    if not dist.is_main():
        return
    remove(root / STARTING_WEIGHTS)  # of an attempt that saved no state
    options = model.options
    if options.path.pretrain_network_g is None or not validation_keys(options.datasets):
        return
    weights = {name: value.cpu() for name, value in model.inference_network.state_dict().items()}
    with atomic_write(root / STARTING_WEIGHTS, "wb") as file:
        torch.save({"params": weights}, file)


def measure_start(best: BestWeights, state: ValidationState) -> bool:
    """Set ``state.start`` by the present definition of the selecting metric; return whether it has a value.

    Every process calls it.
    """
    set_name, metric = best.selection
    if metric is None or not state.history or best.direction(metric) is None:
        return False
    definition = definition_of_start(state)
    if state.start is not None and state.start.definition == definition:
        return True
    log.info("measuring the weights that the run started from, on %s", set_name)
    weights = checkpoint_entries(weights_of_rank_0(best.folder.root / STARTING_WEIGHTS)).get("params", {})
    results = best.evaluate_weights(state, weights).get(set_name)
    if results is None:
        log.info("no verdict: the run has no %s", STARTING_WEIGHTS)
        return False
    value = results.totals.get(metric, math.nan)
    if not math.isfinite(value):
        log.info("no verdict: %s of the weights that the run started from is %s", metric, value)
        return False
    state.start = StartValue(definition, value)
    return True


def log_verdict(best: BestWeights, state: ValidationState) -> None:
    """Log how the best and the last weights compare with ``state.start``."""
    assert state.start is not None
    set_name, metric = best.selection
    higher_is_better = best.higher_is_better(str(metric))
    start = state.start.value
    last_step, last_value = state.history[-1]

    parts = [f"{start:.4f} with the starting weights"]
    if state.best:
        parts.append(f"{_with_gain(state.best.value, start)} with the best weights, of step {state.best.step}")
    if state.best is None or state.best.step != last_step:
        parts.append(f"{_with_gain(last_value, start)} with the last weights, of step {last_step}")
    direction = "higher" if higher_is_better else "lower"
    text = f"verdict: {metric} on {set_name} ({direction} is better) is {'; '.join(parts)}"
    if not best.model.options.path.strict_load_g:
        text += ". Tensors that the checkpoint lacked were untrained at the start"

    if trades_metric_for_texture(to_data(best.model.options), metric):
        text += ". This run trades such metrics for texture, so other commands use the last weights"
    log.info("%s", text)


def _with_gain(value: float | None, start: float) -> str:
    if value is None:
        return "not finite"
    return f"{value:.4f} ({value - start:+.4f})"
