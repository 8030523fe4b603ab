"""Which checkpoint a run folder stands for, in which order of colours, and what a next stage may change."""

import contextlib
import json
import logging
import warnings
from pathlib import Path

import pytest
import torch
import yaml
from kit import build_on_meta
from torch import nn

import vsr
from vsr.compat.models import BaseModel
from vsr.config import StageOptions, load_options
from vsr.registry import NETWORKS
from vsr.runs.validations import BestCheckpoint, StartValue, ValidationState, write_state
from vsr.runs.weights.find import find_weights, weights_to_hand_out
from vsr.runs.weights.load import convert, read_weights
from vsr.weights.fill import compare, fill
from vsr.weights.read import read_discriminator

ROOT = Path(__file__).parents[3]
METRICS = {"psnr": {"type": "calculate_psnr"}, "mine": {"type": "calculate_lpips"}}
PERCEPTUAL = {"train": {"losses": {"vgg": {"type": "PerceptualLoss"}}}}
GAN = {"network_d": {"type": "UNetDiscriminatorSN"}}


def run_folder(root, options, step, metric):
    (root / "models").mkdir()
    for name in ("best", "10"):
        torch.save({"params": {"a.weight": torch.ones(1)}}, root / f"models/net_g_{name}.pth")
    (root / "options.yml").write_text(yaml.safe_dump({"val": {"metrics": METRICS}, **options}))
    (root / "validation.json").write_text(json.dumps({"best": {"step": step, "metric": metric, "value": 1.0}}))


@pytest.mark.parametrize(
    ("options", "step", "metric", "expected"),
    [
        ({}, 5, "psnr", "best"),
        ({}, 0, "psnr", "10"),
        (GAN, 0, "psnr", "10"),
        (GAN, 5, "psnr", "10"),
        (PERCEPTUAL, 5, "psnr", "10"),
        (GAN, 5, "mine", "best"),
        (GAN, 0, "mine", "10"),
        ({**GAN, "val": {"best": {"metric": "psnr"}}}, 5, "psnr", "best"),
    ],
)
def test_a_run_folder_stands_for_what_the_run_has_learned(tmp_path, options, step, metric, expected):
    run_folder(tmp_path, options, step, metric)
    assert find_weights(tmp_path).name == f"net_g_{expected}.pth"


@pytest.mark.parametrize(
    ("options", "metric", "start", "best", "is_refused"),
    [
        ({}, "psnr max", 30.0, 28.9, True),
        ({}, "psnr max", 30.0, 29.1, False),
        ({}, "psnr max", 20.0, 30.0, False),
        ({}, "ssim max", 0.9, 0.85, True),
        ({}, "ssim max", 0.9, 0.89, False),
        ({}, "l1 min", 0.010, 0.012, True),
        ({}, "l1 min", 0.010, 0.005, False),
        (PERCEPTUAL, "psnr max", 30.0, 25.0, False),
        ({"accept": ["undirected_metric"]}, "error max", 9.0, 3.0, False),
    ],
)
def test_a_fine_tuning_far_below_its_start_is_refused(tmp_path, options, metric, start, best, is_refused):
    name, direction = metric.split()
    run_folder(tmp_path, {"path": {"pretrain_network_g": "start.pth"}, **options}, 10, name)
    history_of = ["val", name, f"digest {direction}"]
    state = ValidationState(best=BestCheckpoint(10, "val", name, best), history=[(10, best)], history_of=history_of)
    state.start = StartValue(" ".join(history_of), start)
    write_state(tmp_path, state)
    with pytest.raises(ValueError, match="far worse") if is_refused else contextlib.nullcontext():
        weights_to_hand_out(tmp_path)


@pytest.mark.parametrize("step", [0, 5])
def test_best_weights_that_are_the_starting_ones_load_with_a_warning(tmp_path, caplog, step):
    run_folder(tmp_path, {}, step, "psnr")
    read_weights(tmp_path / "models/net_g_best.pth")
    assert ("has the starting weights" in caplog.text) == (step == 0)


# ---------------------------------------------------------------- RGB and BGR

NAFSSR = {"type": "NAFSSR", "train_size": [1, 6, 8, 8], "up_scale": 2, "width": 8, "num_blks": 1}


@pytest.fixture
def foreign(tmp_path):
    """A checkpoint as NAFNet's code saves it."""
    torch.save({"params": vsr.build_network(NAFSSR).state_dict()}, tmp_path / "net_g_latest.pth")
    return tmp_path / "net_g_latest.pth"


@pytest.mark.parametrize("suffix", [".pth", ".safetensors"])
def test_a_converted_file_loads_alike_under_any_name(foreign, tmp_path, caplog, suffix):
    expected = torch.load(foreign)["params"]["intro.weight"].flip(1)
    file = tmp_path / f"mine{suffix}"
    convert(foreign, file, bgr=True, options=NAFSSR)
    for name in ("other.pth", "NAFSSR-T_2x.pth"):
        file = file.rename(tmp_path / name)
        assert torch.equal(read_weights(file)["intro.weight"], expected)
        assert torch.equal(read_weights(file, foreign_bgr=True)["intro.weight"], expected)
    assert "assumed to expect RGB" not in caplog.text


def test_a_copy_of_published_weights_is_bgr_too(foreign):
    stored = torch.load(foreign)["params"]["intro.weight"]
    copy = foreign.rename(foreign.with_name("NAFSSR-T_4x (1).pth"))
    assert torch.equal(read_weights(copy)["intro.weight"], stored.flip(1))


@pytest.mark.parametrize("name", ["net_g_latest.pth", "net_g_5000.pth"])
def test_a_checkpoint_of_nafnets_training_is_bgr_unless_rgb_is_stated(foreign, name):
    stored = torch.load(foreign)["params"]["intro.weight"]
    file = foreign.rename(foreign.with_name(name))
    assert torch.equal(read_weights(file)["intro.weight"], stored.flip(1))
    assert torch.equal(read_weights(file, foreign_bgr=False)["intro.weight"], stored)


def test_a_checkpoint_of_vsr_that_is_saved_again_stays_rgb(foreign, tmp_path):
    file = tmp_path / "net_g_8.pth"
    convert(foreign, file, options=NAFSSR)
    content = torch.load(file)
    torch.save(content, file)
    assert torch.equal(read_weights(file)["intro.weight"], content["params"]["intro.weight"])


def test_a_model_class_for_basicsr_loads_its_checkpoint_as_it_is(foreign):
    model = BaseModel.__new__(BaseModel)
    model.opt = {"path": {}}
    network = vsr.build_network(NAFSSR)
    model.load_network(network, str(foreign))
    assert torch.equal(network.intro.weight, torch.load(foreign)["params"]["intro.weight"])


@pytest.mark.parametrize("stated", [None, False, True])
def test_a_renamed_file_causes_a_warning_unless_its_order_is_stated(foreign, caplog, stated):
    foreign = foreign.rename(foreign.with_name("mine.pth"))
    stored = torch.load(foreign)["params"]["intro.weight"]
    assert torch.equal(read_weights(foreign, foreign_bgr=stated)["intro.weight"], stored.flip(1) if stated else stored)
    assert ("path.bgr_g" in caplog.text) == (stated is None)


def test_another_network_under_a_name_of_nafssr_loads_as_it_is(tmp_path):
    torch.save({"a.weight": torch.ones(1)}, tmp_path / "NAFSSR-T_2x.pth")
    assert list(read_weights(tmp_path / "NAFSSR-T_2x.pth")) == ["a.weight"]


# ---------------------------------------------------------------- stages

EDVR = {"type": "EDVR", "num_feat": 8, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1}


@pytest.mark.parametrize(
    ("change", "warns"),
    [
        ({}, False),
        ({"scale": 2}, False),
        ({"num_feat": 16}, True),
        ({"num_reconstruct_block": 2}, True),
    ],
)
def test_a_stage_may_add_parts_but_not_change_its_size(caplog, change, warns):
    caplog.set_level(logging.INFO)
    before = vsr.build_network({**EDVR, "with_tsa": False}).state_dict()
    fill(vsr.build_network({**EDVR, **change}), before, source="first", strict=False, is_stage=True)
    assert ("stay RANDOM" in caplog.text) == warns
    assert ("New in this stage: fusion" in caplog.text) != warns


def test_another_network_is_no_next_stage():
    before = vsr.build_network({"type": "MSRResNet", "num_feat": 8, "num_block": 1}).state_dict()
    assert not compare(vsr.build_network({"type": "RRDBNet", "num_feat": 8, "num_block": 1}), before).is_next_stage()


@pytest.mark.slow
@pytest.mark.long
def test_all_stages_of_the_recipes_start_without_a_warning(monkeypatch):
    monkeypatch.chdir(ROOT)
    checked = []
    for file in sorted([*ROOT.glob("options/train/**/*.yml"), *ROOT.glob("options/demo/*.yml")]):
        options = load_options(file)
        start = options.path.pretrain_network_g
        if isinstance(start, StageOptions) and not options.path.strict_load_g:
            before = build_on_meta(load_options(start.stage).network_g.as_option()).state_dict()
            assert compare(build_on_meta(options.network_g.as_option()), before).is_next_stage(), file
            checked.append(file.stem)
    assert {"edvr_m_x4_reds", "stage2_reds_x4", "nopcd", "swinir_x4_df2k"} <= set(checked)


# ---------------------------------------------------------------- discriminators and parts


@pytest.mark.parametrize("layout", ["OpenMMLab", "entries", "alone"])
def test_a_discriminator_loads_from_the_file_of_a_whole_trainer(tmp_path, layout):
    option = {"type": "UNetDiscriminatorSN", "num_feat": 4}
    own = vsr.build_network(option).state_dict()
    theirs = {name.replace("conv", "conv_"): value for name, value in own.items()}
    whole = {"generator.a.weight": torch.ones(1)} | {f"discriminator.{name}": value for name, value in theirs.items()}
    entries = {"generator": {"a.weight": torch.ones(1)}, "discriminator": own}
    torch.save({"OpenMMLab": {"state_dict": whole}, "entries": entries, "alone": theirs}[layout], tmp_path / "gan.pth")
    network = vsr.build_network(option)
    fill(network, read_discriminator(tmp_path / "gan.pth"), source="gan.pth")
    torch.testing.assert_close(network.state_dict(), own)


class LoadsItsPart(nn.Module):
    temporal = "image"

    def __init__(self, *, spynet_path: str | None = None):
        super().__init__()
        self.path = spynet_path
        self.flow = nn.Linear(1, 1, bias=False)
        self.flow.load_state_dict({"weight": torch.ones(1, 1, device="cpu")})


def test_a_constructor_that_loads_a_part_causes_no_warning_of_the_meta_device(tmp_path, monkeypatch):
    monkeypatch.setitem(NETWORKS._entries, "LoadsItsPart", LoadsItsPart)
    torch.save(LoadsItsPart().state_dict(), tmp_path / "net.pth")
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        convert(tmp_path / "net.pth", tmp_path / "new.pth", options={"type": "LoadsItsPart"})
    assert not caught


@pytest.mark.parametrize(("named", "expected"), [("hf://lab/flow/spynet.pth", "fetched.pth"), ("./my.pth", "./my.pth")])
def test_a_pretrained_part_may_be_an_address(monkeypatch, named, expected):
    monkeypatch.setitem(NETWORKS._entries, "LoadsItsPart", LoadsItsPart)
    monkeypatch.setattr("vsr.weights.zoo.fetch_named", lambda _: Path("fetched.pth"))
    assert vsr.build_network({"type": "LoadsItsPart", "spynet_path": named}).path == expected
