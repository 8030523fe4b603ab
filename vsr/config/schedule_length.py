"""A schedule that states no length gets that of the run, so that train.total_iter alone makes a run longer."""

from vsr.config.reader import Node
from vsr.registry import SCHEDULERS

_LENGTHS = {
    "CosineAnnealingRestartLR": "periods",
    "CosineAnnealingRestartCyclicLR": "periods",
    "TrueCosineAnnealingLR": "T_max",
    "OneCycleLR": "total_iter",
    "LinearLR": "total_iter",
    "VibrateLR": "total_iter",
}


def fill_schedule_length(root: Node) -> None:
    """Put train.total_iter into such a schedule of vsr's, before the options are checked."""
    train = root.get("train")
    scheduler = train.get("scheduler") if isinstance(train, Node) else None
    if not isinstance(train, Node) or not isinstance(scheduler, Node):
        return
    kind = str(scheduler.get("type"))
    name = _LENGTHS.get(kind)
    total = train.get("total_iter")
    if name and name not in scheduler and total and SCHEDULERS.get(kind).__module__.startswith("vsr."):
        scheduler.put(name, [total] if name == "periods" else total, scheduler.mark)
