"""State in stored options what an earlier version did, where the default of a later argument does something else."""

from typing import Any

PER_SAMPLE = "drop_path_per_sample"
_WITH_DROP_PATH = ("NAFSSR", "NAFNetSR", "GuidedNAFSSR")


def with_former_defaults(stored: dict[str, Any]) -> dict[str, Any]:
    """Return complete options as plain data. Up to 0.3.0, NAFSSR drew its drop path for each sample."""
    network = stored.get("network_g")
    if not isinstance(network, dict) or PER_SAMPLE in network:
        return stored
    is_ours = network.get("type") in _WITH_DROP_PATH and "extraction_block" in network  # a fork's class lacks that
    if is_ours and network.get("drop_path_rate"):
        return {**stored, "network_g": {**network, PER_SAMPLE: True}}
    return stored
