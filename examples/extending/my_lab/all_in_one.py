from vsr.interfaces import Loss
from vsr.registry import LOSSES


@LOSSES.register
class TaskLoss(Loss):
    """L1 with a weight and a term for each task. ``weights`` names the tasks in the order of the mix."""

    def __init__(self, *, weights: dict[str, float]) -> None:
        super().__init__()
        self.part_weights = weights

    def of_step(self, outputs, batch, network):
        errors = (outputs["restored"] - batch["gt"]).abs().flatten(1).mean(1)
        terms = {}
        for number, (task, weight) in enumerate(self.part_weights.items()):
            terms[task] = weight * (errors * (batch["task"] == number)).mean()
        return terms
