"""Judge a predictor: its metric ``loss``, beside that of predictions without a network."""

import logging
from collections.abc import Mapping
from typing import NamedTuple

from torch import Tensor

from vsr.config import Options
from vsr.interfaces import Array, Metric
from vsr.models.validation.inference_parts import Totals

log = logging.getLogger(__name__)

LOSS = "loss"  # the metric of every prediction model: an L1 distance
COPY, CONSTANT = "copy-last", "constant"  # two of the baselines
DEFINITIONS = {
    "nextframe": "mean |predicted - true frame| in [0, 1], neither clamped nor rounded",
    "subtract": "mean |predicted - true difference to the last frame|, frames in [0, 1], neither clamped nor rounded",
    "opticalflow": "mean |predicted - DIS flow from the last frame to the true one|, in widths and heights of a frame",
}


class ItemLoss(Metric):
    """The loss of the last prediction, as a metric. Other metrics get pictures, which are clamped and rounded."""

    higher_is_better = False

    def __init__(self, definition: str) -> None:
        self.definition = definition
        self.value = float("nan")

    def measure(self, restored: Array, target: Array, **_: object) -> float:
        return self.value


class Unrounded(NamedTuple):
    """A predicted frame and its GT, (c, h, w) as the network and the data set gave them, and its ``ItemLoss``."""

    frame: Tensor
    target: Tensor
    loss: float


def trains_with_l1(options: Options) -> bool:
    """Return whether the losses of a run are all L1, like the metric ``loss``."""
    losses = options.train.losses.values() if options.train else ()
    return {loss.type for loss in losses if loss.args.get("loss_weight") != 0} == {"L1Loss"}


def default_metric(options: Options) -> str:
    """Return the metric that judges a predictor if val.best names none."""
    return LOSS if trains_with_l1(options) else next(iter(options.val.metrics), LOSS)


def log_beside_baselines(name: str, means: Totals, baselines: Mapping[str, Totals], options: Options) -> None:
    """Log a network's total on the set ``name`` beside those of COPY, CONSTANT and the other ``baselines``."""
    metric = options.val.best.metric or default_metric(options)
    values = {who: totals[metric] for who, totals in baselines.items() if metric in totals}
    if metric in means and values:
        others = ", ".join(f"{who} {value:.5f}" for who, value in values.items())
        log.info("%s: %s %.5f, baselines: %s", name, metric, means[metric], others)
