"""Option files of BasicSR and NAFNet load unchanged: with the keys of the official ones, and the network they name."""

import functools
import logging
import re
from pathlib import Path
from typing import Any

import official_files as official
import pytest
import yaml
from kit import build_on_meta

import vsr
from vsr.config import OptionError, Options
from vsr.config.convert import convert


def load(folder: Path, file: Any, *overrides: str) -> Options:
    path = folder / "x.yml"
    path.write_text(file if isinstance(file, str) else official.text(file), encoding="utf-8")
    return vsr.load_options(path, overrides)


PATHS = {"spynet_path", "edvr_path"}  # of weights, which are read where a network is built


@functools.cache  # many of the files name the same
def scale_of(network: str) -> int:
    return build_on_meta(yaml.safe_load(network)).scale


@pytest.mark.parametrize("name", official.FILES)
def test_it_loads_builds_its_network_and_can_be_converted(name: str, tmp_path: Path) -> None:
    file = official.FILES[name]
    options = load(tmp_path, file)
    assert options.model_type in ("ImageModel", "VideoModel", "StereoModel")
    network = options.network_g.as_option()
    assert scale_of(yaml.safe_dump(network | dict.fromkeys(PATHS & network.keys()))) == file["scale"]
    new = convert(tmp_path / "x.yml").text
    assert load(tmp_path, new) == options


@pytest.mark.parametrize("name", [*official.VIDEO, *official.IMAGE])
def test_the_names_of_basicsrs_earlier_versions_mean_the_same(name: str, tmp_path: Path) -> None:
    now = official.text(official.FILES[name])
    formerly = now
    for new, old in official.FORMERLY.items():
        formerly = re.sub(rf"\b{new}\b", old, formerly)
    assert formerly != now
    assert load(tmp_path, formerly) == load(tmp_path, now)


@pytest.mark.parametrize(
    ("name", "place", "value"),
    [
        ("EDVR_L", "train.ema_decay", 0.999),  # stands among the network's arguments there
        ("EDVR_L", "train.freeze", {"parts": [], "except": ["fusion"], "until": 50000, "pretrained": False}),
        ("EDVR_L", "train.lr_mul", {"dcn": 1.0}),
        ("EDVR_L", "train.reference_batch", 32),  # 8 GPUs, 4 samples each
        ("EDVR_L", "train.losses.pixel.reduction", "sum"),
        ("EDVR_L", "train.scheduler.restart_weights", [1.0, 0.5, 0.5, 0.5, 0.5]),
        ("EDVR_L", "train.scheduler.periods", [50000, 100000, 150000, 150000, 150000]),
        ("EDVR_L", "datasets.val.clips", ["000", "011", "015", "020"]),
        ("EDVR_M_woTSA", "train.freeze", None),
        ("BasicVSR_REDS", "train.freeze", {"parts": ["spynet"], "except": [], "until": 5000, "pretrained": False}),
        (
            "IconVSR_Vimeo",
            "train.freeze",
            {"parts": ["spynet", "edvr"], "except": [], "until": 5000, "pretrained": False},
        ),
        ("BasicVSRPP_REDS", "train.lr_mul", {"spynet": 0.25}),
        ("BasicVSRPP_REDS", "datasets.train.meta_info_file", None),
        ("BasicVSR_GAN", "train.lr_mul", {}),  # lr_flow counts beside fix_flow alone
        ("BasicVSR_GAN", "network_d.input_size", 256),
        ("IconVSR_Vimeo_test", "val.flip_seq", True),
        ("IconVSR_Vimeo_test", "val.center_frame_only", True),
        ("ESRGAN", "train.relativistic", True),
        ("SRGAN", "train.relativistic", False),
        ("SwinIR", "train.reference_batch", None),  # num_gpu: auto
        (
            "MSRResNet",
            "val.metrics",
            {"psnr": {"crop_border": 4, "better": "higher"}, "niqe": {"crop_border": 4, "better": "lower"}},
        ),
        ("HAT_tiles", "val.tile", 320),  # 32 pixels around 256
        ("HAT_tiles", "val.tile_overlap", 64),
        ("HAT_ImageNet", "datasets.train.dataroot_lq", None),  # made from GT
        ("RCAN_x2", "network_g.upscale", 2),  # 4 in the file
        ("RCAN_test", "val.save_img", True),
        ("NAFNet", "train.clip_grad", {"norm": 0.01, "value": None}),
        ("NAFNet", "val.metrics.ssim.ssim3d", True),
        ("NAFNet", "datasets.train.use_hflip", True),
        ("EDSR_test", "val.metrics.ssim.ssim3d", False),
        ("DUF", "datasets.test.degradations", [{"type": "DUFDown", "sigma": None, "kernel_size": 13}]),
        ("NAFSSR", "model_type", "StereoModel"),
        ("NAFSSR", "train.batch_augment", []),
    ],
)
def test_a_key_means_what_it_means_there(name: str, place: str, value: Any, tmp_path: Path) -> None:
    found: Any = yaml.safe_load(vsr.config.dump_options(load(tmp_path, official.FILES[name])))
    for key in place.split("."):
        found = found[key]
    if place == "val.metrics":
        assert list(found) == list(value)
        found = {name: {key: found[name][key] for key in entry} for name, entry in value.items()}
    assert found == value


@pytest.mark.parametrize(
    ("name", "unused"),
    [
        ("NAFSSR", ["num_gpu", "dist_params", "prefetch_mode", "use_shuffle", "trans_num", "max_minibatch"]),
        ("NAFSSR_test", ["num_gpu", "dist_params"]),
    ],
)
def test_all_other_keys_of_nafssrs_files_are_honoured(
    name: str, unused: list[str], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level(logging.INFO, logger="vsr"):
        load(tmp_path, official.FILES[name])
    assert sorted(re.findall(r"(\w+): [^:\n]* is ignored: ", caplog.text)) == sorted(unused)


def test_real_esrgans_keys_are_stages_in_the_order_of_its_code(tmp_path: Path) -> None:
    options = load(tmp_path, official.FILES["RealESRGAN_x4"])
    train = options.datasets["train"]
    stages = [stage.as_option() for stage in train.degradations]
    assert [stage["type"] for stage in stages] == [
        "USM", "RandomBlur", "RandomResize", "Noise", "JPEG", "RandomBlur", "RandomResize", "Noise", "Shuffle",
    ]  # fmt: skip
    assert (stages[1]["prob"], stages[5]["prob"], stages[5]["blur_sigma"]) == (1.0, 0.8, [0.2, 1.5])
    assert (stages[2]["relative_to"], stages[6]["relative_to"], stages[6]["resize_range"]) == (
        "input",
        "lq",
        [0.3, 1.2],
    )
    assert (stages[3]["noise_range"], stages[7]["noise_range"]) == ([1.0, 30.0], [1.0, 25.0])
    assert stages[8]["groups"] == [
        [{"type": "Resize", "mode": "random"}, {"type": "SincFilter", "prob": 0.8}],
        [{"type": "JPEG", "jpeg_range": [30, 95]}],
    ]
    assert (train.dataset.type, train.dataset.args["dataroot_lq"], train.dataset.args["gt_size"]) == (
        "PairedImageDataset",
        None,
        256,
    )
    assert train.dataset.args["meta_info_file"] == "datasets/DF2K/meta_info/all.txt"


def test_toflow_takes_frames_that_have_been_enlarged(tmp_path: Path) -> None:
    file = official.FILES["DUF"] | {"network_g": {"type": "TOFlow", "adapt_official_weights": True}}
    assert load(tmp_path, file).scale == 1


@pytest.mark.parametrize(
    ("network", "nearest"),
    [
        ({"type": "HiFaceGAN", "num_feat": 48, "use_vae": False}, "RRDBNet"),
        ({"type": "StyleGAN2Generator", "out_size": 256, "lr_mlp": 0.01}, "RRDBNet"),
        ({"type": "DFDNet"}, "RRDBNet"),
    ],
)
def test_an_unknown_network_is_reported_in_one_line(network: dict[str, Any], nearest: str, tmp_path: Path) -> None:
    file = official.FILES["EDSR_test"] | {"model_type": "SomeModel", "network_g": network, "mixing_prob": 0.9}
    with pytest.raises(OptionError) as caught:
        load(tmp_path, file)
    (line,) = caught.value.problems
    assert f"network_g.type: expected a network of vsr, got '{network['type']}'" in line
    assert line.endswith(f"Nearest: {nearest}.")
    replaced = load(tmp_path, official.FILES["EDSR_test"] | {"network_g": network}, f"network_g={official.EDSR}")
    assert replaced.network_g.type == "EDSR"
