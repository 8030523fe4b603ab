"""ConvLSTM and SimVP, compared with OpenSTL.

golden/openstl.json has the tensors of its classes, and openstl.npz their outputs for the weights of golden/recipe.py:
four frames after three, and ConvLSTM's training loss if it reads the true frames that READS_TRUTH marks.
"""

import copy
import json

import numpy as np
import pytest
import torch
import torch.nn.functional as F
from golden import recipe
from kit import ROOT

import vsr
from vsr.config import load_options
from vsr.models.prediction import READS_TRUTH
from vsr.models.systems.prediction_rollout import Rollout
from vsr.registry import MODELS

SHAPES = json.loads((ROOT / "tests/golden/openstl.json").read_text())
OUTPUTS = dict(np.load(ROOT / "tests/golden/openstl.npz"))
FRAMES = torch.from_numpy(recipe.make_input({"seed": 1, "shape": [2, 7, 3, 8, 12], "dist": "uniform"}))
CONVLSTM = {"type": "ConvLSTM", "input_size": 3, "num_hidden": [4, 6], "filter_size": 3, "patch_size": 2}
TRUE_FRAMES = [[True, False, True, False], [False, True, False, False]]


def checkpoint(name, folder):
    """Write the weights as OpenSTL's trainer does."""
    weights = {f"model.{key}": torch.from_numpy(recipe.fill(key, shape)) for key, shape in SHAPES[name].items()}
    torch.save({"epoch": 1, "state_dict": weights}, folder / "best.ckpt")
    return folder / "best.ckpt"


@pytest.mark.parametrize(("name", "option"), [("ConvLSTM", CONVLSTM), ("SimVP", None)])
def test_a_checkpoint_of_openstl_gives_its_outputs(name, option, tmp_path):
    network = vsr.load_network(checkpoint(name, tmp_path), option)
    with torch.no_grad():
        forecast = Rollout.of(network, "nextframe")(network, FRAMES[:, :3], 4, {})
    np.testing.assert_allclose(forecast.frames, OUTPUTS[name], rtol=0, atol=2e-5)


def test_convlstm_is_detected_from_its_tensors(tmp_path):
    network = vsr.load_network(checkpoint("ConvLSTM", tmp_path))
    assert (type(network).__name__, network.num_in_ch, network.patch_size) == ("ConvLSTM", 3, 2)


def test_the_loss_of_convlstms_recipe_is_that_of_openstl(tmp_path):
    sizes = [f"datasets.{key}.input_size=3" for key in ("train", "val")]
    overrides = ["color=rgb", f"network_g={json.dumps(CONVLSTM | {'num_in_ch': 3})}", *sizes]
    options = load_options(ROOT / "options/train/ConvLSTM/convlstm_moving_mnist.yml", overrides)
    model = MODELS.build({"type": "PredictionModel"}, options=options, device=torch.device("cpu"))
    model.load_pretrained(str(checkpoint("ConvLSTM", tmp_path)))
    batch = {"lq": FRAMES[:, :3], "gt": FRAMES[:, 3:], READS_TRUTH: torch.tensor(TRUE_FRAMES).view(2, 4, 1, 1, 1)}
    loss = model.losses(model.forward(batch), batch, 1)["pixel"]
    assert loss.item() == pytest.approx(OUTPUTS["ConvLSTM_sampled_loss"], rel=1e-6)


@pytest.mark.parametrize(
    ("name", "argument", "value"),
    [
        ("ConvLSTM", "num_hidden", []),
        ("ConvLSTM", "filter_size", 4),
        ("SimVP", "N_S", 3),
        ("SimVP", "N_T", 1),
        ("SimVP", "hid_S", 6),
        ("SimVP", "spatio_kernel_dec", 2),
    ],
)
def test_an_argument_that_cannot_work_is_named(name, argument, value):
    with pytest.raises(ValueError, match=f"{argument}: expected"):
        vsr.build_network({"type": name, argument: value})


@pytest.mark.parametrize(
    ("arguments", "turns_along"),
    [({"symmetric": True}, True), ({"symmetric": True, "patch_size": 1}, True), ({}, False)],
)
def test_a_trained_symmetric_convlstm_predicts_the_turned_frames_of_a_turned_sequence(arguments, turns_along):
    torch.manual_seed(0)
    network = vsr.build_network({**CONVLSTM, "num_hidden": [16, 32], **arguments})
    network = copy.deepcopy(network)  # a copy must get its hooks anew
    given, following = FRAMES[:, :3], FRAMES[:, 3:5]
    optimizer = torch.optim.SGD(network.parameters(), lr=1)
    for _ in range(3):
        optimizer.zero_grad()
        F.mse_loss(network(given, frames_ahead=2), following).backward()
        optimizer.step()

    predicted = network(given, frames_ahead=2)
    for turn in (lambda x: x.flip(-1), lambda x: x.mT):  # they combine to all flips and rotations
        assert torch.allclose(network(turn(given), frames_ahead=2), turn(predicted), atol=1e-5) == turns_along


def test_a_symmetric_convlstm_refuses_cells_whose_channels_form_no_squares():
    with pytest.raises(ValueError, match="num_hidden: expected multiples of 16"):
        vsr.build_network({**CONVLSTM, "symmetric": True})
