"""The metric ``loss`` of PredictionModel, and the unrounded frames from which it is computed."""

from typing import NamedTuple

from torch import Tensor

from vsr.interfaces import Array, Metric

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
