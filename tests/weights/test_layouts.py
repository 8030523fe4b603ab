"""Checkpoints of other people: the same network, wherever and under whatever names it lies in the file."""

import copy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import torch
from differences import assert_identical
from torch import Tensor, nn

import vsr
from vsr.runs.weights.describe import describe_file
from vsr.runs.weights.load import convert, read_weights

Tensors = dict[str, Tensor]


@pytest.fixture(scope="module")
def network() -> nn.Module:
    torch.manual_seed(0)
    return vsr.build_network({"type": "MSRResNet", "num_feat": 8, "num_block": 1}).eval()


def put(prefix: str, weights: Tensors) -> Tensors:
    return {prefix + name: value for name, value in weights.items()}


def other(weights: Tensors) -> Tensors:
    """Weights that are not meant: those that were trained, where averaged ones are asked for."""
    return {name: value + 1 for name, value in weights.items()}


LAYOUTS: dict[str, Callable[[Tensors], Any]] = {
    "BasicSR": lambda w: {"params": other(w), "params_ema": w},
    "traiNNer-redux and neosr": lambda w: {"params-ema": w, "params": other(w)},
    "KAIR": lambda w: w,
    "numbers beside the tensors": lambda w: {**w, "epoch": 3, "psnr": 31.2, "arch": "msrresnet", "done": None},
    "a trainer's own": lambda w: {"epoch": 3, "model_state_dict": w, "optimizer_state_dict": {"state": {}}},
    "an entry unheard of": lambda w: {"only": w, "rng": torch.zeros(3), "optimizer": {"state": {0: {"step": w}}}},
    "Uformer and MPRNet": lambda w: {"epoch": 3, "state_dict": put("module.", w), "optimizer": {"param_groups": []}},
    "model": lambda w: {"model": w, "ema": None},
    "net": lambda w: {"net": put("module.", w), "acc": 3},
    "a GAN's": lambda w: {"g": other(w), "d": {"conv.weight": torch.zeros(1)}, "g_ema": w},
    "timm": lambda w: {"state_dict": other(w), "state_dict_ema": w},
    "Lightning": lambda w: {
        "pytorch-lightning_version": "2.5", "epoch": 3, "callbacks": {}, "hyper_parameters": {"lr": 1e-4},
        "state_dict": {**put("net_g.", w), "net_d.conv.weight": torch.zeros(1), "loss.vgg.0.weight": torch.zeros(1)},
    },
    "Lightning, compiled": lambda w: {"state_dict": put("model._orig_mod.", w)},
    "mmagic": lambda w: {
        "meta": {"iter": 3, "cfg": "model = dict()"}, "message_hub": {"log_scalars": {}}, "optimizer": {"state": {}},
        "state_dict": {**put("generator.", w), "data_preprocessor.mean": torch.zeros(3, 1, 1)},
    },
    "mmagic, averaged": lambda w: {
        "state_dict": {
            **put("generator_ema.module.", w), "generator_ema.steps": torch.tensor(3), **put("generator.", other(w)),
        },
    },
    "AveragedModel": lambda w: {"n_averaged": torch.tensor(3), **put("module.", w)},
    "ema_pytorch": lambda w: {"initted": torch.tensor(True), "step": torch.tensor(3), **put("ema_model.", w)},
    "numbers as tensors": lambda w: {**w, "epoch": torch.tensor(3), "psnr": torch.tensor(31.2)},
    "two wrappers": lambda w: put("_orig_mod.module.", w),
    "a compiled part": lambda w: {name.replace("body.", "body._orig_mod."): value for name, value in w.items()},
    "a part in FSDP": lambda w: put("_fsdp_wrapped_module.", w),
    "a state of vsr": lambda w: {
        "step": 3, "draw": 9, "options": "",
        "model": {"network_g": other(w), "network_ema": w, "optimizer": {"a.b": w}},
    },
    "a state of vsr, not averaged": lambda w: {"step": 3, "draw": 9, "model": {"network_g": w, "network_ema": None}},
}  # fmt: skip


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_network_is_found_in_every_layout(layout: str, network: nn.Module, tmp_path: Path) -> None:
    torch.save(LAYOUTS[layout](network.state_dict()), tmp_path / "net.pth")
    x = torch.rand(1, 3, 6, 5)
    loaded = vsr.load_network(tmp_path / "net.pth")
    assert torch.equal(loaded(x), network(x))
    if "state of vsr" not in layout:
        assert describe_file(tmp_path / "net.pth") == "weights of MSRResNet, for path.pretrain_network_g"
    convert(tmp_path / "net.pth", tmp_path / "new.pth")
    assert torch.equal(vsr.load_network(tmp_path / "new.pth")(x), network(x))


@pytest.mark.parametrize("wrap", [copy.deepcopy, nn.DataParallel, lambda n: {"model": copy.deepcopy(n).half()}])
def test_a_network_saved_as_an_object_gives_its_tensors(wrap: Callable, network: nn.Module, tmp_path: Path) -> None:
    torch.save(wrap(network), tmp_path / "net.pth")
    found = read_weights(tmp_path / "net.pth")
    assert found.keys() == network.state_dict().keys()
    for name, value in network.state_dict().items():
        torch.testing.assert_close(found[name].float(), value, rtol=1e-3, atol=1e-4)


def test_a_buffer_that_is_not_saved_is_not_taken_from_an_object(tmp_path: Path) -> None:
    edsr = vsr.build_network({"type": "EDSR", "num_feat": 4, "num_block": 1})  # its mean is such a buffer
    torch.save(edsr, tmp_path / "net.pth")
    assert read_weights(tmp_path / "net.pth").keys() == edsr.state_dict().keys()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ({"epoch": 0, "iter": 6, "optimizers": [], "schedulers": []}, r"BasicSR.*no weights.*models/net_g_6\.pth"),
        ({"state": {0: {"step": torch.zeros(1)}}, "param_groups": []}, r"an optimiser.*no weights.*_G\.pth"),
        ({"epoch": 3}, "expected a dict of tensors"),
        ({"a": {"x.y": torch.zeros(1)}, "b": {"x.y": torch.zeros(1)}}, "expected a dict of tensors"),
    ],
)
def test_a_file_without_weights_says_which_to_take(content: Any, message: str, tmp_path: Path) -> None:
    torch.save(content, tmp_path / "6.state")
    with pytest.raises(ValueError, match=message):
        read_weights(tmp_path / "6.state")


def test_an_entry_may_be_named_by_its_path(tmp_path: Path) -> None:
    torch.save({"nets": {"a": {"x.y": torch.zeros(1)}, "b": {"x.y": torch.ones(1)}}}, tmp_path / "net.pth")
    assert read_weights(tmp_path / "net.pth", "nets.b")["x.y"] == 1


def test_the_averaged_generator_of_realbasicvsr_is_taken(tmp_path: Path) -> None:
    option = {"type": "RealBasicVSRNet", "mid_channels": 4, "num_propagation_blocks": 1, "num_cleaning_blocks": 1}
    network = vsr.build_network(option).eval()
    weights = network.state_dict()
    parts = {**put("generator_ema.", weights), **put("generator.", other(weights)), "step_counter": torch.zeros(1)}
    torch.save(
        {"meta": {}, "state_dict": {**parts, "discriminator.conv_0.weight": torch.zeros(1)}}, tmp_path / "net.pth"
    )
    loaded = vsr.load_network(tmp_path / "net.pth")
    assert type(loaded) is type(network)
    assert_identical(loaded.state_dict(), weights)


def esrgan_2018(weights: Tensors, doublings: int) -> Tensors:
    """The names of the first code of ESRGAN: nn.Sequential counts the upsamplings and activations, too."""
    blocks = 1 + max(int(name.split(".")[1]) for name in weights if name.startswith("body."))
    places = {"conv_first": "0", "conv_body": f"1.sub.{blocks}", "conv_hr": str(3 * doublings + 2)}
    places |= {f"conv_up{i}": str(3 * i) for i in range(1, doublings + 1)} | {"conv_last": str(3 * doublings + 4)}
    named = {}
    for name, value in weights.items():
        part, *inner, kind = name.split(".")
        place = places[part] if part in places else f"1.sub.{inner[0]}.{inner[1].upper()}.{inner[2]}.0"
        named[f"model.{place}.{kind}"] = value
    return named


@pytest.mark.parametrize(
    ("doublings", "arguments"),
    [
        (0, {"scale": 1, "unshuffle": False}),
        (1, {"scale": 2, "unshuffle": False}),
        (2, {"scale": 1}),
        (2, {"scale": 2}),
        (2, {"num_in_ch": 1, "num_out_ch": 1}),
        (2, {"num_in_ch": 4, "num_out_ch": 4, "num_feat": 16, "num_block": 11, "num_grow_ch": 2}),
        (3, {"scale": 8}),
        (4, {"scale": 16}),
    ],
)
def test_esrgan_of_2018_restores_the_same_at_every_scale_and_width(
    doublings: int, arguments: dict[str, Any], tmp_path: Path
) -> None:
    torch.manual_seed(0)
    network = vsr.build_network(
        {"type": "RRDBNet", "num_feat": 8, "num_block": 1, "num_grow_ch": 4, **arguments}
    ).eval()
    torch.save(esrgan_2018(network.state_dict(), doublings), tmp_path / "4x_Anime.pth")
    x = torch.rand(1, network.num_in_ch, 8, 12)
    loaded = vsr.load_network(tmp_path / "4x_Anime.pth")
    assert loaded.scale == network.scale
    assert torch.equal(loaded(x), network(x))


@pytest.mark.parametrize(("name", "scale"), [("3x_Anime", 3), ("RRDB_x3", 3), ("2x_Anime_3x3", 2), ("Anime", 2)])
def test_esrgan_of_2018_is_for_x3_if_its_name_or_the_options_say_so(tmp_path: Path, name: str, scale: int) -> None:
    option = {"type": "RRDBNet", "num_feat": 8, "num_block": 1, "num_grow_ch": 4, "scale": 3}
    network = vsr.build_network(option).eval()
    file = tmp_path / f"{name}.pth"
    torch.save(esrgan_2018(network.state_dict(), 1), file)
    x = torch.rand(1, 3, 5, 6)
    assert vsr.load_network(file).scale == scale
    loaded = vsr.load_network(file, None if scale == 3 else option)
    assert loaded(x).shape == (1, 3, 15, 18)
    assert torch.equal(loaded(x), network(x))


@pytest.mark.parametrize(
    ("name", "network"),
    [
        ("block_1.esa.conv1.weight", "RLFN"),
        ("layers.0.residual_group.blocks.0.attn.kv.weight", "SRFormer"),
        ("generator.upsample.0.upsample_conv.weight", "OpenMMLab, whose EDSR"),
    ],
)
def test_networks_that_would_pass_for_one_of_vsr_are_refused(name: str, network: str, tmp_path: Path) -> None:
    torch.save({"params": {name: torch.zeros(1), "model.0.weight": torch.zeros(1)}}, tmp_path / "net.pth")
    with pytest.raises(ValueError, match=f"got those of {network}"):
        vsr.load_network(tmp_path / "net.pth")
