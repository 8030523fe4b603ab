"""Upgrade the complete options that a run has stored. They are an option file, so their keys show their format."""

from collections.abc import Mapping
from typing import Any

PER_SAMPLE = "drop_path_per_sample"
SPLIT_SCENES = "split_scenes"


def upgraded(stored: dict[str, Any]) -> dict[str, Any]:
    """Return stored options, with what their version did where it had no option for that."""
    val = stored.get("val")
    is_complete = bool(stored.get("datasets")) and isinstance(val, Mapping) and "val_freq" in val
    if is_complete and SPLIT_SCENES not in stored:
        is_of_0_3_0 = "batch_size" in stored["val"]  # that version added the option, and was the first to split folders
        stored = {**stored, SPLIT_SCENES: "always" if is_of_0_3_0 else "never"}

    network = stored.get("network_g")
    if not isinstance(network, dict) or network.get("type") not in ("NAFSSR", "NAFNetSR", "GuidedNAFSSR"):
        return stored
    is_ours = "extraction_block" in network  # a fork's class lacks that
    if is_ours and network.get("drop_path_rate") and PER_SAMPLE not in network:
        return {**stored, "network_g": {**network, PER_SAMPLE: True}}
    return stored
