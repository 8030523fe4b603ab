"""Layers that a model class adds are trained, or refused."""

import pytest
import torch
from kit import assert_same_run, run
from runs_in_parts import interrupted

from vsr.config import load_options
from vsr.engine.train import Outcome, train
from vsr.models.image import ImageModel
from vsr.weights.model_class import replaces

IMPORTS = "imports=[tiny_networks, layer_lab]"


def test_only_a_class_of_the_user_counts_as_having_its_own_constructor():
    own = type("Own", (ImageModel,), {"__init__": lambda self: None, "__module__": "lab"})
    assert replaces(own, "__init__")
    assert not replaces(ImageModel, "__init__")


def test_a_layer_added_to_the_network_is_trained_averaged_and_resumed(tiny, tmp_path, monkeypatch):
    overrides = [IMPORTS, "model_type=HeadInNetwork"]
    train(load_options(tiny, overrides))
    weights = torch.load(tmp_path / "experiments/tiny/models/net_g_8.pth")
    trained, averaged = (weights[entry]["added.weight"].abs().sum() for entry in ("params", "params_ema"))
    assert 0 < averaged < trained  # it starts at 0

    options = load_options(tiny, [*overrides, "name=resumed"])
    interrupted(monkeypatch, options, before=6)
    train(options)
    assert_same_run(tmp_path / "experiments/tiny", tmp_path / "experiments/resumed", 8)


@pytest.mark.slow
def test_two_processes_train_an_added_layer_alike(tiny, tmp_path):
    """The run compares the weights of its processes after steps 1 and 2."""
    status, output = run("train.py", "-opt", str(tiny), "--set", IMPORTS, "model_type=HeadInNetwork", world=2)
    assert status == 0, output
    assert torch.load(tmp_path / "experiments/tiny/models/net_g_8.pth")["params"]["added.weight"].any()


@pytest.mark.parametrize(
    ("model", "name"), [("HeadBeside", r"self\.heads\[0\]\.weight"), ("LateGain", "network_g.gain")]
)
def test_a_layer_that_nothing_trains_is_refused(tiny, model, name):
    with pytest.raises(ValueError, match=f"{model}: expected the layers to train in network_g.*{name}"):
        train(load_options(tiny, [IMPORTS, f"model_type={model}"]))


def test_a_layer_that_nothing_trains_can_be_accepted(tiny):
    options = load_options(tiny, [IMPORTS, "model_type=HeadBeside", "accept=[unsaved_layers]"])
    assert train(options) is Outcome.FINISHED


def test_a_run_that_began_with_a_fixed_layer_continues(tiny, caplog, monkeypatch):
    interrupted(monkeypatch, load_options(tiny, [IMPORTS, "model_type=FixedHead"]), before=6)
    assert "neither trains" not in caplog.text
    assert train(load_options(tiny, [IMPORTS, "model_type=HeadBeside"]), keep=True) is Outcome.FINISHED
