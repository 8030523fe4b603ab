"""What version 0.1.0 stored in ``stored/``, opened with the vsr of this checkout, as hashes and a few numbers of it."""

import csv
import hashlib
import json
import os
import sys
from pathlib import Path
from typing import Any

import numpy as np
import torch
import yaml
from kit import start

import vsr
from vsr.config import dump_options
from vsr.registry import DATASETS

ROOT = Path(__file__).parents[2]
STORED = Path(__file__).parent / "stored"
EXPECTED = json.loads((STORED / "expected.json").read_text(encoding="utf-8"))
NEAR = 2e-3  # of the largest value: another CPU or torch rounds otherwise
RUNS = ("edvr", "gan", "prediction", "stereo")

CLIPS = {"scale": 2, "num_frame": 3, "gt_size": 16}
TILES = {"scale": 2, "gt_size": 16}
PATCHES = {"dataroot_gt": "stereo/patches_x4", "dataroot_lq": "stereo/patches_x4", "scale": 4}
PAIRS = {"dataroot_gt": "stereo/test/pairs/hr", "dataroot_lq": "stereo/test/pairs/lr_x4", "scale": 4}
LMDB = {"io_backend": {"type": "lmdb"}}
SETS: dict[str, tuple[str, dict[str, Any], list[Any]]] = {  # type, arguments, samples
    "lmdb_png": ("VideoTrainDataset", {"dataroot_gt": "lmdb/png.lmdb", **LMDB, **CLIPS}, [[0, 0], [3, 7]]),
    "lmdb_tiles": ("VideoTrainDataset", {"dataroot_gt": "lmdb/tiles.lmdb", **LMDB, **CLIPS}, [[0, 0], [3, 7]]),
    "lmdb_raw": ("VideoTrainDataset", {"dataroot_gt": "lmdb/raw.lmdb", **LMDB, **CLIPS}, [[0, 0], [3, 7]]),
    "clips": ("VideoTrainDataset", {"dataroot_gt": "clips/train", **CLIPS}, [[0, 0], [3, 7]]),
    "clips_test": (
        "VideoTestDataset",
        {"dataroot_gt": "clips/val", "scale": 2, "num_frame": 3, "padding": "reflection"},
        [0, 2],
    ),
    "flow": (
        "VideoTrainDataset",
        {"dataroot_gt": "clips/train", "dataroot_lq": "clips_lq/train", "dataroot_flow": "flow", **CLIPS},
        [[1, 0], [2, 5]],
    ),
    "subimages": ("PairedImageDataset", {"dataroot_gt": "images_sub", **TILES}, [[0, 0], [2, 5]]),
    "subimages_lmdb": ("PairedImageDataset", {"dataroot_gt": "images_sub.lmdb", **LMDB, **TILES}, [[0, 0], [2, 5]]),
    "stereo_patches": ("PairedStereoImageDataset", {**PATCHES, "gt_size_h": 120, "gt_size_w": 360}, [[0, 0], [0, 5]]),
    "stereo_test": ("PairedStereoImageDataset", PAIRS, [0]),
}


def digest(values: dict[str, Any]) -> dict[str, Any]:
    """A hash of tensors or arrays by name, and a few of their values, which show how large a difference is."""
    sha, numbers = hashlib.sha256(), {}
    for name in sorted(values):
        value = values[name]
        array = np.ascontiguousarray(value.detach().cpu().numpy() if isinstance(value, torch.Tensor) else value)
        sha.update(f"{name} {array.dtype} {array.shape}".encode() + array.tobytes())
        flat = array.astype(np.float64).ravel()
        chosen = flat[:: max(1, flat.size // 4)][:4] if flat.size else flat
        numbers[name] = [float(np.abs(flat).mean()) if flat.size else 0.0, *map(float, chosen)]
    if len(numbers) > 40:
        numbers = {name: numbers[name] for name in list(numbers)[:: len(numbers) // 40]}
    return {"sha256": sha.hexdigest(), "numbers": numbers}


def difference(stored: Any, now: Any) -> float:
    """0: equal to the bit; infinite: something else altogether; between: relative to the largest value.

    Later versions may know more keys, not fewer.
    """
    if isinstance(stored, dict) and "sha256" in stored:
        if not isinstance(now, dict) or stored["numbers"].keys() != now["numbers"].keys():
            return float("inf")
        if stored["sha256"] == now["sha256"]:
            return 0.0
        return max(difference(stored["numbers"][name], now["numbers"][name]) for name in stored["numbers"])
    if isinstance(stored, dict):
        if not isinstance(now, dict) or stored.keys() - now.keys():
            return float("inf")
        return max((difference(stored[key], now[key]) for key in stored), default=0.0)
    if isinstance(stored, list) and stored and all(isinstance(value, float) for value in stored):
        if not isinstance(now, list) or len(now) != len(stored):
            return float("inf")
        largest = max(map(abs, stored))
        return max(abs(a - b) for a, b in zip(stored, now, strict=True)) / max(largest, 1e-3)
    return 0.0 if stored == now else float("inf")


def samples(name: str) -> dict[str, Any]:
    """Length and samples of a data set of ``SETS``, built as the documentation describes it."""
    kind, arguments, items = SETS[name]
    dataset = DATASETS.build({"type": kind, **arguments})
    found = {}
    for item in items:
        sample = dataset[tuple(item) if isinstance(item, list) else item]
        found |= {f"{item}/{key}": value for key, value in sample.items() if hasattr(value, "shape")}
    return {"length": len(dataset), "samples": digest(found)}


def options_of(file: str) -> Any:
    """All that an option file says, with defaults, as plain values; lists as dicts, as a later version may add keys."""

    def plain(value: Any) -> Any:
        entries = enumerate(value) if isinstance(value, list) else value.items() if isinstance(value, dict) else None
        return value if entries is None else {str(key): plain(entry) for key, entry in entries}

    return plain(yaml.safe_load(dump_options(vsr.load_options(file))))


def output_of(file: str, options: dict[str, Any] | None = None) -> dict[str, Any]:
    """The output of a stored network for four frames of noise."""
    frames = torch.rand(4, 3, 16, 24, generator=torch.Generator().manual_seed(5))
    return digest({"restored": vsr.restore(vsr.load_network(file, options=options), frames)})


def call(folder: Path, script: str, *arguments: str) -> None:
    """Run a script of this checkout in ``folder``, as a user does."""
    path = os.pathsep.join((str(ROOT), str(folder)))
    environment = {**os.environ, "PYTHONPATH": path, "VSR_OPS": "off"}
    process = start([sys.executable, str(ROOT / script), *arguments], cwd=folder, env=environment)
    output, _ = process.communicate()
    assert process.returncode == 0, output


def results_of(folder: Path, name: str) -> dict[str, list[float]]:
    """PSNR by key, as test.py measures it on a stored run's best weights."""
    call(folder, "test.py", "-opt", f"runs/{name}.yml")
    with (folder / "results" / name / "val.csv").open(newline="", encoding="utf-8") as file:
        return {row["key"]: [float(row["psnr"])] for row in csv.DictReader(file)}


def continued(folder: Path, name: str) -> dict[str, Any]:
    """Weights and losses after the second half of a run that was stopped at its step 6."""
    call(folder, "train.py", "-opt", f"runs/{name}.yml")
    run = folder / "experiments" / name
    lines = [json.loads(line) for line in (run / "log.jsonl").read_text(encoding="utf-8").splitlines()]
    steps = {str(line["step"]): line for line in lines if "val" not in line}
    assert list(steps) == [str(step) for step in range(1, 13)], "a run that starts anew ends with the same weights"
    weights = torch.load(run / "models" / "net_g_12.pth", map_location="cpu", weights_only=True)
    return {
        "weights": {entry: digest(weights[entry]) for entry in weights},
        "losses": {step: [line["total"]] for step, line in steps.items()},
        "keys": {step: line["keys"] for step, line in steps.items()},
    }
