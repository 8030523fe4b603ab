"""Option rules of PredictionModel."""

from typing import Any

from vsr.config.check import Checker
from vsr.config.facts import Facts

_USELESS: dict[tuple[str, ...], Any] = {  # keys without effect, each with its neutral value
    ("val", "tile"): 0,
    ("val", "self_ensemble"): False,
    ("val", "save_outputs"): [],
    ("val", "draw_memory"): 0,
    ("train", "batch_augment"): [],
}


def check_prediction(facts: Facts, checker: Checker) -> None:
    """Report option errors that are specific to PredictionModel."""
    if facts.get("prediction", "wsupervised"):
        for key, useless in (("memory_size", 1), ("input_size", 1), ("hops", 0)):
            if facts.get("network_g", key) == useless:
                text = f"expected 0 beside network_g.{key}: {useless}, which leaves no choice. Set one of the two."
                checker.add(facts.where("prediction", "wsupervised"), text)
    test_type = facts.get("prediction", "test_type")
    if facts.get("prediction", "loss_on_inputs") and test_type not in (None, "nextframe"):
        text = f"expected false beside prediction.test_type: {test_type}, got true. Remove one of the two."
        checker.add(facts.where("prediction", "loss_on_inputs"), text)
    for path in facts.matching("datasets.*.input_size"):
        wanted, value = facts.get("network_g", "input_size"), facts.get(*path)
        if isinstance(wanted, int) and isinstance(value, int) and wanted != value:
            wants = f"{wanted}{facts.by_default('network_g', 'input_size')}"
            text = f"expected {wants}, network_g.input_size, got {value}{facts.by_default(*path)}. Change one of them."
            checker.add(facts.where(*path), text)
    for path, useless in _USELESS.items():
        if facts.get(*path) not in (None, useless):
            checker.add(facts.where(*path), "expected none for model_type PredictionModel, which does not use it.")
