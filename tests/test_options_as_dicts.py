"""Options and overrides as dicts follow the rules of option files."""

from pathlib import Path

import numpy as np
import pytest
import torch
import yaml

from vsr.config import OptionError, load_options

DEMO = "demo/edvr_bunny_x4"


def test_a_dict_gives_the_options_of_its_file_and_is_not_changed(tiny):
    data = yaml.safe_load(tiny.read_text())
    assert load_options(data) == load_options(tiny)
    assert data == yaml.safe_load(tiny.read_text())


def test_a_dict_may_have_a_base_paths_tuples_and_numbers_of_numpy():
    data = {
        "base": DEMO,
        "path": {"experiments_root": Path("runs")},
        "train": {"total_iter": np.int64(7), "optim_g": {"lr": np.float64(1e-5), "betas": (0.5, 0.9)}},
    }
    overrides = ["path.experiments_root=runs", "train.total_iter=7", "train.optim_g.lr=1e-5"]
    assert load_options(data) == load_options(DEMO, [*overrides, "train.optim_g.betas=[0.5, 0.9]"])


@pytest.mark.parametrize("name", ["007", "true", "take #2", "a, b", "1e3", "größe", "it's"])
def test_text_in_a_dict_stays_text(name):
    assert load_options({"base": DEMO, "name": name}).name == name
    assert load_options(DEMO, {"name": name}).name == name


def test_nested_overrides_are_merged_and_a_type_replaces_its_component():
    options = load_options(DEMO, {"train": {"total_iter": 7}, "val.val_freq": None, "network_g": {"type": "LKVSR"}})
    assert options == load_options(DEMO, ["train.total_iter=7", "val.val_freq=null", "network_g={type: LKVSR}"])


def test_loaded_options_take_overrides():
    assert load_options(load_options(DEMO), ["train.total_iter=7"]) == load_options(DEMO, ["train.total_iter=7"])


def test_mistakes_are_named_by_their_keys():
    with pytest.raises(OptionError, match=r"options train\.totl_iter: .* Did you mean 'total_iter'"):
        load_options({"base": DEMO, "train": {"totl_iter": 7}})


def test_a_python_object_gets_advice():
    with pytest.raises(OptionError, match=r"options network_g: .* object Conv2d\. Give the class of the network"):
        load_options({"base": DEMO, "network_g": torch.nn.Conv2d(3, 3, 1)})
