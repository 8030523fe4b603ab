"""The settings of shipped recipes and of their official counterparts as plain data, and how two of them differ."""

import configparser
import copy
import functools
import json
import tempfile
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

from official_files import OFFICIAL

from vsr.config import load_options
from vsr.config.dump import to_data
from vsr.config.effects import chosen_values

OPTIONS = Path(__file__).parents[2] / "options"
# These options change neither the weights nor the measured values. All others are compared.
NOT_COMPARED = (
    "name", "path.experiments_root", "path.results_root", "val.save_img", "logger.wandb*", "datasets.train.name",
    "datasets.*.num_worker_per_gpu", "datasets.*.io_backend*", "datasets.*.cache_data",
)  # fmt: skip
TEST_SETS = ("test", "test_2", "test_3", "test_4")
FIRST_METRIC = "the first of val.metrics"  # it selects the best weights

Settings = dict[str, Any]  # complete options, as in the options.yml of a run


class Difference(NamedTuple):
    """The values of one option in the file that a recipe is compared with, and in the recipe; None: not set."""

    other: Any
    ours: Any


@functools.cache
def shipped(recipe: str) -> Settings:
    """Return the settings of a recipe such as 'train/EDVR/edvr_m_x4_reds'."""
    return to_data(load_options(OPTIONS / f"{recipe}.yml"))


def official(recipe: str) -> Settings:
    """Return the settings of a recipe's counterpart: its file as vsr reads it, and what the authors' code adds."""
    entry = OFFICIAL[recipe]
    is_cfg = entry["source"].endswith(".cfg")
    settings = _read_cfg(entry["settings"]) if is_cfg else to_data(load_options(copy.deepcopy(entry["settings"])))
    if is_cfg and recipe.startswith("test/"):  # one file serves for both
        settings = as_test(settings)
    for key, value in entry["in_code"].items():
        *path, name = key.split(".")
        functools.reduce(dict.__getitem__, path, settings)[name] = value
    if recipe.startswith("test/"):  # the keys of test sets mean nothing
        settings["datasets"] = dict(zip(TEST_SETS, settings["datasets"].values(), strict=False))
    return to_data(load_options(settings))


def _read_cfg(sections: Settings) -> Settings:
    ini = configparser.ConfigParser()
    ini.optionxform = str
    ini.read_dict(sections)
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "experiment.cfg")
        with path.open("w", encoding="utf-8") as file:
            ini.write(file)
        return to_data(load_options(path))


def as_test(training: Settings) -> Settings:
    """Return the settings that measure the weights of a training as its validation does."""
    kept = {key: value for key, value in training.items() if key not in ("train", "path", "logger", "manual_seed")}
    val = {key: value for key, value in training["val"].items() if key != "val_freq"}
    return to_data(load_options(kept | {"datasets": {"test": training["datasets"]["val"]}, "val": val}))


def differences(other: Settings, ours: Settings) -> dict[str, Difference]:
    """Return the options with two values, by key path. An option that only one side sets counts, too."""
    keys = sorted({*_chosen_keys(json.dumps(other)), *_chosen_keys(json.dumps(ours))})
    keys = [key for key in keys if not any(fnmatchcase(key, pattern) for pattern in NOT_COMPARED)]
    keys = [key for key in keys if not any(each.startswith(f"{key}.") for each in keys)]  # the keys below it say more
    found = {key: Difference(value_at(other, key), value_at(ours, key)) for key in keys}
    found[FIRST_METRIC] = Difference(_first_metric(other), _first_metric(ours))
    return {key: values for key, values in found.items() if values.other != values.ours}


def _first_metric(settings: Settings) -> str | None:
    return next(iter(value_at(settings, "val.metrics") or ()), None)


@functools.cache  # many recipes derive from one
def _chosen_keys(settings: str) -> list[str]:
    return list(chosen_values(json.loads(settings)))


def value_at(settings: Any, key: str) -> Any:
    """Return the value at a key path; None if it is not there."""
    for name in key.split("."):
        settings = settings.get(name) if isinstance(settings, dict) else None
    return settings
