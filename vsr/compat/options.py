"""The options of a run in the format of BasicSR's model classes: ``opt["train"]["pixel_opt"]``."""

import copy
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.processes import dist


class Opt(dict[str, Any]):
    """The options as a dict, together with the objects from which vsr builds the model.

    Args:
        options: The run's options.
        device: The model's device.
        train: Whether the model trains.
    """

    def __init__(self, options: Options, device: torch.device, *, train: bool) -> None:
        super().__init__(_translated(to_data(options), device, train))
        self.options, self.device, self.train = options, device, train

    def __deepcopy__(self, memo: dict[int, Any]) -> "Opt":
        new = Opt(self.options, self.device, train=self.train)
        new.clear()
        new.update(copy.deepcopy(dict(self), memo))
        return new


def _translated(data: dict[str, Any], device: torch.device, train: bool) -> dict[str, Any]:
    if data.get("train"):
        data["train"] |= {f"{name}_opt": loss for name, loss in data["train"].pop("losses").items()}
    for key, dataset in data["datasets"].items():
        name = dataset["name"] or key
        dataset |= {"name": name, "phase": key.partition("_")[0], "scale": data["scale"]}
    root = Path(data["path"]["experiments_root" if train else "results_root"], data["name"])
    folders = {"models": "models", "training_states": "training_states", "visualization": "visualization", "log": ""}
    data["path"] |= {name: str(root / folder) for name, folder in folders.items()}
    data["path"]["experiments_root" if train else "results_root"] = str(root)
    world = dist.world_size()
    data |= {"is_train": train, "dist": world > 1, "rank": dist.rank(), "world_size": world}
    data["num_gpu"] = world if device.type == "cuda" else 0
    return merged(data, data.pop("extra") or {})


def merged(below: Mapping[str, Any], above: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``below`` updated with the entries of ``above``, section by section."""
    result = dict(below)
    for key, value in above.items():
        known = result.get(key)
        result[key] = merged(known, value) if isinstance(known, Mapping) and isinstance(value, Mapping) else value
    return result
