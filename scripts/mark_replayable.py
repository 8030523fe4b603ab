"""Mark the present code of vsr's networks, losses and model classes as fit for CUDA graphs.

    python scripts/mark_replayable.py

Run it after you have changed one of these files, and checked that the change does the same in every training step.
Until then train.cuda_graph leaves the classes of that file eager.
"""

import importlib
import json
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))
registry = importlib.import_module("vsr.registry")
replay = importlib.import_module("vsr.models.step.replay")
graph_rules = importlib.import_module("vsr.ops.graph_rules")

PACKAGES = ("archs", "losses")
BASES = ("restoration", "step/training_parts", "step/showing", "validation/inference_parts")  # of the model classes
LAYERS = ("deform_conv", "folding", "recompute", "winograd")  # in ops


def digests() -> dict[str, str]:
    """Return the digest of each file that a replay may record, by its path."""
    files = [file for package in PACKAGES for file in (ROOT / "vsr" / package).glob("*.py")]
    files += [ROOT / f"vsr/models/{name}.py" for name in BASES]
    files += [ROOT / f"vsr/ops/{name}.py" for name in LAYERS]
    modules = {*registry.MODELS.table.values(), *replay.OF_EVERY_STEP}
    files += [ROOT / f"{module.replace('.', '/')}.py" for module in modules]
    return {file.relative_to(ROOT).as_posix(): graph_rules.digest_of(file.read_text("utf-8")) for file in sorted(files)}


if __name__ == "__main__":
    graph_rules.RELEASED.write_text(json.dumps(digests(), indent=1) + "\n", encoding="utf-8")
