"""Upgrade the complete options that a run has stored. They are an option file, so their keys show their format."""

from collections.abc import Mapping
from typing import Any

from vsr.config.schema import Component
from vsr.registry import NETWORKS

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


def corrected_keys(stored: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the options that an update of vsr's recipes may have changed since a run with these options began."""
    if not _began_before_0_4_0(stored):
        return ()
    return ("train.batch_augment", "train.lr_mul.degradation_learning_network", "val.metrics.psnr.crop_border")


def note_on_draws(network: Component, stored: Mapping[str, Any]) -> str:
    """Return a warning if a user's subclass of NAFSSR continues with other draws, as it lacks the argument; or ''."""
    if not _began_before_0_4_0(stored) or not network.args.get("drop_path_rate") or PER_SAMPLE in network.args:
        return ""
    bases = getattr(NETWORKS.get(network.type), "__mro__", ())
    if not any(base.__module__ == "vsr.archs.nafssr" for base in bases):
        return ""
    return (
        f"network_g: {network.type} drew its drop path for each sample when the run began, and draws it once a batch "
        f"now. To continue as it began, let its constructor pass {PER_SAMPLE}=True"
    )


def _began_before_0_4_0(stored: Mapping[str, Any]) -> bool:
    return bool(stored.get(SPLIT_SCENES, "auto") != "auto")  # a run keeps the value that ``upgraded`` gives it
