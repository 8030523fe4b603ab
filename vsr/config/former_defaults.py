"""State in stored options what an earlier version did, where the default of a later argument does something else."""

from collections.abc import Mapping
from typing import Any

PER_SAMPLE = "drop_path_per_sample"
SPLIT_SCENES = "split_scenes"
_WITH_DROP_PATH = ("NAFSSR", "NAFNetSR", "GuidedNAFSSR")


def with_former_defaults(stored: dict[str, Any]) -> dict[str, Any]:
    """Return complete options as plain data, with the values that their version had no option for."""
    if rule := scene_rule(stored):
        stored = {**stored, SPLIT_SCENES: rule}
    return _with_former_drop_path(stored)


def scene_rule(stored: Mapping[str, Any]) -> str | None:
    """Return split_scenes of complete options of any version; None for other data."""
    if SPLIT_SCENES in stored:
        return str(stored[SPLIT_SCENES])
    val = stored.get("val")
    if not stored.get("datasets") or not isinstance(val, Mapping) or "val_freq" not in val:
        return None
    is_of_0_3_0 = "batch_size" in val  # that version added the option, and was the first to split folders
    return "always" if is_of_0_3_0 else "never"


def _with_former_drop_path(stored: dict[str, Any]) -> dict[str, Any]:
    """Up to 0.3.0, NAFSSR drew its drop path for each sample."""
    network = stored.get("network_g")
    if not isinstance(network, dict) or PER_SAMPLE in network:
        return stored
    is_ours = network.get("type") in _WITH_DROP_PATH and "extraction_block" in network  # a fork's class lacks that
    if is_ours and network.get("drop_path_rate"):
        return {**stored, "network_g": {**network, PER_SAMPLE: True}}
    return stored
