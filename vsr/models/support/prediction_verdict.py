"""Judge a predictor: its metric ``loss``, predictions without a network, and blank predictions."""

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from torch import Tensor

from vsr.config import Options
from vsr.interfaces import Array, Metric
from vsr.models.support.inference_parts import Totals
from vsr.processes import dist

log = logging.getLogger(__name__)

LOSS = "loss"  # the metric of every prediction model: an L1 distance
COPY, CONSTANT = "copy-last", "constant"  # two of the baselines
BLANK = 0.1  # share of the true frames' contrast below which predictions are blank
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


@dataclass
class Contrast:
    """The sums of the standard deviations within the predicted frames of a validation, and within the true ones."""

    predicted: float = 0
    true: float = 0

    def add(self, frame: Tensor, target: Tensor) -> None:
        """Count a frame (c, h, w) and its GT."""
        self.predicted += float(frame.float().clamp(0, 1).std((1, 2), correction=0).mean())
        self.true += float(target.float().std((1, 2), correction=0).mean())

    def is_blank(self) -> bool:
        """Return whether the predictions of all processes are nearly constant, unlike GT. Every process calls it."""
        has_detail = dist.any_process(self.true > 0)
        shows_some = dist.any_process(self.true > 0 and not self.predicted < BLANK * self.true)
        return has_detail and not shows_some


def log_verdict(
    name: str, means: Totals, baselines: Mapping[str, Totals], options: Options, *, higher: bool, is_blank: bool
) -> None:
    """Log how a validation compares with predictions without a network; warn if it has learned nothing.

    Args:
        name, means: The set, and the network's totals on it.
        baselines: The totals of COPY, CONSTANT and others.
        higher: Whether higher values of the judging metric are better.
        is_blank: See ``Contrast``.
    """
    metric = judging_metric(options)
    values = {who: totals[metric] for who, totals in baselines.items() if metric in totals}
    if metric not in means or COPY not in values:
        return
    others = ", ".join(f"{who} {value:.5f}" for who, value in values.items())
    text = f"{name}: {metric} {means[metric]:.5f}, baselines: {others}"
    unbeaten = {
        who for who, value in values.items() if not (means[metric] > value if higher else means[metric] < value)
    }
    if is_blank:
        remedy = (
            "train with MSELoss: L1 favours empty frames" if trains_with_l1(options) else "try another learning rate"
        )
        log.info(
            "%s. The predictions are blank, with nearly one value in each frame, so a gain over the last frame means "
            "nothing. If they stay so, %s", text, remedy,
        )  # fmt: skip
    elif COPY in unbeaten:
        network = options.network_g
        is_unet = network.type == "MemoryPrediction" and network.args["encoder"] == "unet_conv"
        more = ", or enable skips (network_g.noskip)" if is_unet and any(network.args["noskip"]) else ""
        log.info("%s. The network is worse than copying the last frame: train it longer%s", text, more)
    elif CONSTANT in unbeaten:
        log.info("%s. The network is no better than a constant frame, which beats the last frame on these data", text)
    else:
        log.info("%s", text)


def judging_metric(options: Options) -> str:
    """Return the metric by which a predictor is compared with its baselines."""
    return options.val.best.metric or default_metric(options)
