"""Point out results that show the initial weights rather than the trained ones."""

import logging
from pathlib import Path

from vsr.runs.budget import read_budget

log = logging.getLogger(__name__)

LARGEST_LAG = 0.05  # share of the initial weights in the average that needs no remark


def log_lagging_average(decay: float, step: int, what: str) -> None:
    """Log it if the moving average after ``step`` is still largely the initial weights; ``what`` uses the average."""
    if step > 0 and (share := decay**step) > LARGEST_LAG:
        log.info(
            "%s the moving average (EMA) of step %d, which is still %.0f%% the initial weights and shows little of "
            "what was learned. In a short run use train.ema_decay=0; val.weights=raw measures the trained weights",
            what, step, 100 * share,
        )  # fmt: skip


def decay_of_run(root: Path, stated: float) -> float:
    """Return the decay that the run in this folder used: a short budget lowers the one that its options state."""
    budget = read_budget(root)
    return budget.ema_decay(stated) if budget else stated
