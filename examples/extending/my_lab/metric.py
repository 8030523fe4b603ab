"""A metric."""

import numpy as np

from vsr.interfaces import Array, Metric
from vsr.registry import METRICS


@METRICS.register
class RMSE(Metric):
    """Root mean square error of RGB in [0, 255]; lower is better."""

    definition = "RMSE, RGB in [0, 255]"  # printed beside the values
    higher_is_better = False

    def measure(self, restored: Array, target: Array, **_: object) -> float:
        difference = restored.astype(np.float64) - target
        return float(np.sqrt(np.square(difference).mean()))
