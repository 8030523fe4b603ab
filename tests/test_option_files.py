"""Tests of all recipes: each loads and builds at full size; reduced copies train, validate, resume and test.

The reduced copies run in a folder with ``datasets/``, ``experiments/`` and ``options/``, so that the paths in the files
are valid: only sizes and numbers of steps are changed.
"""

import dataclasses
import functools
import json
import re
from pathlib import Path
from typing import Any

import pytest
import torch
from kit import build_on_meta, history, save_as_vsr, validations
from parameter_counts import COUNTS, memory_edvr
from recipe_data import COUNTS as IMAGES
from recipe_data import make_tree
from torch import Tensor

from vsr.config import Component, Options, StageOptions, dump_options, load_options
from vsr.data import build_dataset
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.registry import MODELS
from vsr.runs.weights.load import build_network

ROOT = Path(__file__).parent.parent
FILES = sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "options").rglob("*.yml"))
FILES = [file for file in FILES if not file.startswith("options/builtin/")]  # see test_builtin_weights.py

# {file that is trained and tested: pattern of the similar files that it covers}
FAMILIES = {
    # Windows of REDS; stage 2, which loads and freezes the fitting weights of stage 1. Covers its stage 1, its size L,
    # and tests with the same metrics.
    "train/EDVR/edvr_m_x4_reds": r"(train|test)/EDVR/edvr_[ml]_(wotsa_)?x4_(reds4?(_wotsa|_fast|_muon)?|vid4)",
    "train/EDVR/edvr_m_x4_reds_guided": "",  # a flow within the network
    # Scale 1 and the predeblurring module. The others have another type of LQ.
    "train/EDVR/edvr_l_deblur_reds": r"(train|test)/EDVR/edvr_l_(deblur|deblurcomp|srblur)_reds4?",
    "train/EDVR/edvr_m_x4_vimeo90k_wotsa": r"train/EDVR/edvr_[ml]_x4_vimeo90k(_wotsa)?",  # septuplets
    "test/EDVR/edvr_l_x4_vimeo90k": "",  # the middle frame of septuplets, by windows
    # Clips. basicvsrpp_vimeo90k_bi has reversed septuplets, and a previous stage whose weights all fit.
    "train/BasicVSR/basicvsr_reds": r"(train|test)/BasicVSR/basicvsr_(vimeo90k_b[di]|reds(4|_\w+)|vid4(_udm10_bd)?)",
    "train/BasicVSR/iconvsr_reds": r"(train|test)/BasicVSR/iconvsr_(vimeo90k_b[di]|reds4|vid4|vid4_udm10_bd)",
    "train/BasicVSR/basicvsrpp_vimeo90k_bi": r"(train|test)/BasicVSR/basicvsrpp_(vimeo90k_bd|reds4?|vid4(_udm10_bd)?)",
    # Scale 1. The others read LQ from files.
    "train/BasicVSR/basicvsrpp_denoise_davis": r"(train|test)/BasicVSR/basicvsrpp_de(noise|blur|compress)_\w+",
    "test/BasicVSR/basicvsr_vimeo90k_t_bi": r"test/(BasicVSR|IART)/\w+_vimeo90k_t_b[di]",  # the middle frame, mirrored
    # Another scale, from the weights of x4 without one upsampling layer; LQ made from GT.
    "train/EDVR/edvr_m_x2_reds": r"train/BasicVSR/\w+_x2_reds",
    "train/IART/iart_n16_reds": r"(train|test)/IART/iart_(n6_reds|reds4|vid4|vid4_udm10_bd|vimeo90k_b[di]|x2_\w+)",
    "train/MIAVSR/miavsr_reds": r"(train|test)/MIAVSR/miavsr_(nomask_reds|reds4)",  # with a loss of its masks
    "train/NanoVSR/nanovsr_vimeo90k": r"(train|test)/NanoVSR/\w+",  # batch norms
    "train/RecurrentLKVSR/recurrent_lkvsr_x4": "",  # a mixture of sets, and phases
    "train/GatedLKVSR/gated_lkvsr_x4": r"test/(Gated|Relay)LKVSR/\w+",  # hooks on the gradients
    "train/RecurrentLKVSR/recurrent_lkvsr_x4_one_frame": "",  # a clip network on windows of one frame
    "train/FastDVDnet/fastdvdnet_davis": r"test/FastDVDnet/\w+|demo/fastdvdnet_bunny",  # an extra input
    "train/TSPANv2/tspanv2_x1_reds": r"train/TSPANv2/\w+",
    # A clip network with a discriminator, and LQ made by degradations; stage 1 has no discriminator.
    "train/RealBasicVSR/realbasicvsr_reds": (
        r"train/RealBasicVSR/realbasicvsr_(wogan_)?(x2_)?reds|demo/realbasicvsr_bunny"
    ),
    "train/RealViformer/realviformer_x2_reds": r"train/RealViformer/realviformer_(wogan_)?(x2_)?reds",
    "test/RealBasicVSR/realbasicvsr_videolq": r"test/Real(BasicVSR|Viformer)/\w+",  # no ground truth
    # Only the memory is trained. Training without freezing is covered by EDVR's stage 1.
    "train/MemoryEDVR/train1/pixwise": r"(train|test)/MemoryEDVR/.+",
    # Single images and pairs. The others differ in scale, size and data set.
    "train/NAFNet/nafnet_w64_gopro": r"(train|test)/NAFNet/\w+",
    "train/NAFSSR/nafssr_t_x4": r"((train|test)/NAFSSR/|demo/naf(net)?s?sr_motorcycle_)\w+",
    "train/GuidedNAFSSR/guided_nafssr_x4": "",  # a mixture of real pairs and pairs of photos
    "train/EDSR/edsr_m_x3_div2k": r"(train|test)/(EDSR|MSRResNet)/\w+",  # two orders of the same layers
    "train/RCAN/rcan_x2_div2k": r"(train|test)/RCAN/\w+",
    "train/RRDBNet/esrgan_x4_div2k": r"(train|test)/RRDBNet/\w+|demo/esrgan_bunny",
    "train/RealESRGAN/realesrgan_x4_df2k_ost": r"(train|test)/RealESRGAN/\w+",
    "train/DnCNN/dncnn_25_train400": r"test/DnCNN/\w+",  # grey images
    "train/FSRCNN/fsrcnn_x3_t91": r"train/ESPCN/\w+",  # luma, and Muon
    "train/SwinIR/swinir_light_x2_div2k": r"(train|test)/SwinIR/\w+",
    "train/HAT/hat_x4_df2k": r"(train|test)/HAT/\w+",
    "train/SPAN/span_x2_df2k": r"(train|test)/SPAN/\w+",
    # Prediction of frames and of optical flow, and with supervised memory weights; by U-Net and ResNet. The other
    # networks run one training step, see STEPS.
    "train/MemoryPrediction/unet_spatial_weight_pixsim_charades": (
        r"(train|test)/MemoryPrediction/unet_(?!opticalflow|wsupervised)\w+|demo/prediction_bunny"
    ),
    "train/MemoryPrediction/resnet_pixsim_1by1_flat2d_stride2_humaneva": r"(train|test)/MemoryPrediction/resnet_\w+",
    "train/MemoryPrediction/unet_opticalflow_humaneva": r"(train|test)/MemoryPrediction/unet_opticalflow_\w+",
    "train/MemoryPrediction/unet_wsupervised_humaneva": r"(train|test)/MemoryPrediction/unet_wsupervised_\w+",
    # Several frames ahead: by a recurrent network with scheduled sampling, and all at once.
    "train/ConvLSTM/convlstm_moving_mnist": r"(train|test)/ConvLSTM/\w+",
    "train/SimVP/simvp_moving_mnist": r"(train|test)/SimVP/\w+",
    "train/FMANet/stage2_reds_x4": r"((train|test)/FMANet/|demo/fmanet_bunny_)\w+",
    "demo/edvr_bunny_x4": r"demo/(memory_)?edvr_bunny_\w+",  # frames of a video
}
RUNS = [f"options/{name}.yml" for name in FAMILIES]
SLOW_RUNS = {  # seconds each
    "options/demo/edvr_bunny_x4.yml",
    "options/train/BasicVSR/basicvsr_reds.yml",
    "options/train/BasicVSR/basicvsrpp_denoise_davis.yml",
    "options/train/BasicVSR/basicvsrpp_vimeo90k_bi.yml",
    "options/train/BasicVSR/iconvsr_reds.yml",
    "options/train/ConvLSTM/convlstm_moving_mnist.yml",
    "options/train/EDVR/edvr_l_deblur_reds.yml",
    "options/train/EDVR/edvr_m_x2_reds.yml",
    "options/train/EDVR/edvr_m_x4_reds_guided.yml",
    "options/train/EDVR/edvr_m_x4_vimeo90k_wotsa.yml",
    "options/train/FMANet/stage2_reds_x4.yml",
    "options/train/FastDVDnet/fastdvdnet_davis.yml",
    "options/train/GuidedNAFSSR/guided_nafssr_x4.yml",
    "options/train/HAT/hat_x4_df2k.yml",
    "options/train/IART/iart_n16_reds.yml",
    "options/train/GatedLKVSR/gated_lkvsr_x4.yml",
    "options/train/MIAVSR/miavsr_reds.yml",
    "options/train/MemoryEDVR/train1/pixwise.yml",
    "options/train/MemoryPrediction/resnet_pixsim_1by1_flat2d_stride2_humaneva.yml",
    "options/train/MemoryPrediction/unet_opticalflow_humaneva.yml",
    "options/train/MemoryPrediction/unet_wsupervised_humaneva.yml",
    "options/train/NanoVSR/nanovsr_vimeo90k.yml",
    "options/train/RealBasicVSR/realbasicvsr_reds.yml",
    "options/train/RealViformer/realviformer_x2_reds.yml",
    "options/train/RecurrentLKVSR/recurrent_lkvsr_x4.yml",
    "options/train/RecurrentLKVSR/recurrent_lkvsr_x4_one_frame.yml",
    "options/train/SPAN/span_x2_df2k.yml",
    "options/train/SimVP/simvp_moving_mnist.yml",
    "options/train/TSPANv2/tspanv2_x1_reds.yml",
}
# Recipes for frame prediction differ in a few arguments, and exist for two data sets.
PREDICTIONS = [file for file in FILES if "/MemoryPrediction/" in file]
STEPS = [
    file for file in PREDICTIONS
    if file.startswith("options/train/") and file.endswith("_humaneva.yml") and file not in RUNS
]  # fmt: skip

# Local pooling needs a forward pass to find its windows, which takes seconds in large networks.
BUILDS = [
    pytest.param(file, marks=pytest.mark.slow, id=file) if re.search(r"/nafssr_[sbl]_", file) else file
    for file in FILES
]

WEIGHTS = ("spynet_path", "spynet_pretrained", "edvr_path")  # arguments of networks with paths of weights
# The smallest valid arguments of networks.
SMALL: dict[str, object] = {
    "num_feat": 8, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1, "num_block": 1,
    "width": 8, "num_blks": 1, "enc_blk_nums": [1, 1], "dec_blk_nums": [1, 1], "middle_blk_num": 1,
    "mid_channels": 8, "num_blocks": 1, "num_group": 1, "squeeze_factor": 4, "num_grow_ch": 4,
    "num_propagation_blocks": 1, "num_cleaning_blocks": 1, "nc": 8, "nb": 3,
    "depths": [2], "num_heads": [2], "embed_dim": 8, "window_size": 4, "feature_channels": 8, "dim": 4,
    "num_hidden": [4], "hid_S": 4, "hid_T": 8, "N_T": 2, "fusion_after": [0],
}  # fmt: skip
SMALL_FMANET: dict[str, object] = {
    "dim": 12, "ds_kernel_size": 6, "us_kernel_size": 3, "num_RDB": 1, "growth_rate": 4, "num_dense_layer": 1,
    "num_flow": 2, "num_FRMA": 1, "num_transformer_block": 1, "num_heads": 2,
}  # fmt: skip


def test_every_option_file_is_tested_and_counted(capsys: pytest.CaptureFixture[str]) -> None:
    assert set(FILES) >= set(RUNS)
    others = [file.removeprefix("options/").removesuffix(".yml") for file in FILES if file not in RUNS]
    families = {name: [key for key, members in FAMILIES.items() if re.fullmatch(members, name)] for name in others}
    assert {name: found for name, found in families.items() if len(found) != 1} == {}
    kinds = {kind: sum(file.startswith(f"options/{kind}/") for file in FILES) for kind in ("train", "test", "demo")}
    assert sum(kinds.values()) == len(FILES)
    assert kinds["train"] >= 60
    assert kinds["test"] >= 55
    assert kinds["demo"] >= 1
    with capsys.disabled():
        print(f"\n{len(FILES)} option files: {', '.join(f'{n} in options/{kind}' for kind, n in kinds.items())}")  # noqa: T201


def test_a_base_is_complete_and_in_the_same_folder() -> None:
    """Readers have to open at most two files, and a folder of recipes can be copied."""
    texts = {file: (ROOT / file).read_text(encoding="utf-8") for file in FILES}
    bases = {file: re.findall(r"^base: (.+)$", text, re.MULTILINE) for file, text in texts.items()}
    named = {(Path(file).parent / base).as_posix() for file, found in bases.items() for base in found}
    assert len(named) > 10
    assert [file for file in named if bases[file]] == []
    assert [found for found in bases.values() if any("/" in base for base in found)] == []


def test_the_parameter_counts_equal_those_of_the_official_classes() -> None:
    manifests = [json.loads(path.read_text()) for path in (ROOT / "tests" / "golden" / "models").glob("*.json")]
    official = [manifest for manifest in manifests if manifest["arch"] in COUNTS]
    unpublished = {
        "DnCNN",
        "ESPCN",
        "FSRCNN",
        "FMANet",
        "MemoryPrediction",
        "ConvLSTM",
        "SimVP",
        "RecurrentLKVSR",
        "GatedLKVSR",
        "RelayLKVSR",
        "GuidedNAFSSR",
        *(name for name in COUNTS if COUNTS[name] is memory_edvr),
    }
    assert {manifest["arch"] for manifest in official} == set(COUNTS) - unpublished
    published = load_options(ROOT / "options/train/FMANet/stage2_reds_x4.yml").network_g.as_option()
    assert COUNTS["FMANet"](published) == 9_766_503
    assert COUNTS["FMANet"]({**published, "stage": 1}) == 3_225_837
    for manifest in official:
        assert COUNTS[manifest["arch"]](manifest["kwargs"]) == manifest["num_params"], manifest["model_id"]


@functools.cache
def loaded(file: str) -> Options:
    return load_options(ROOT / file)


@functools.cache
def built(option: str) -> tuple[int, int, dict[str, torch.Size]]:
    """Return the number of parameters of a network written in JSON, its scale, and the shapes of its tensors."""
    network = build_on_meta(json.loads(option))
    shapes = {name: value.shape for name, value in network.state_dict().items()}
    return sum(parameter.numel() for parameter in network.parameters()), network.scale, shapes


def full_size(options: Options) -> tuple[int, int, dict[str, torch.Size]]:
    """Build the network of an option file without loading weights."""
    network = {k: v for k, v in options.network_g.as_option().items() if k not in (*WEIGHTS, "drop_path_rate")}
    return built(json.dumps(network))


@pytest.mark.parametrize("file", BUILDS)
@pytest.mark.long_cases(
    "options/train/NAFSSR/nafssr_b*",
    "options/train/NAFSSR/nafssr_l*",
    "options/test/NAFSSR/nafssr_b*",
    "options/test/NAFSSR/nafssr_l*",
)
def test_the_network_has_the_expected_number_of_parameters(file: str) -> None:
    options = loaded(file)
    network = options.network_g
    assert full_size(options)[:2] == (COUNTS[network.type](network.args), options.scale)


def test_weights_of_the_previous_stage_fit() -> None:
    """All of them with strict_load_g, otherwise more than a third."""
    checked = 0
    for file in FILES:
        options = loaded(file)
        if isinstance(named := options.path.pretrain_network_g, StageOptions):
            before, own = full_size(loaded(named.stage))[2], full_size(options)[2]
            common = {name for name, shape in own.items() if before.get(name) == shape}
            checked += 1
            if options.path.strict_load_g:
                assert common == set(own) == set(before), file
            assert len(common) > len(own) / 3, file
    assert checked > 20


def test_networks_have_the_published_number_of_parameters() -> None:
    """In millions, from mmagic (EDVR), NAFNet's page (NAFSSR), SwinIR's paper (without relative position biases)."""
    published = {
        "test/DnCNN/dncnn_25.yml": 0.555137,  # the values in KAIR's file
        "train/EDVR/edvr_l_x4_reds.yml": 20.6,
        "train/ConvLSTM/convlstm_moving_mnist.yml": 11.675648,  # of OpenSTL's class, without layers that never run
        "train/SimVP/simvp_moving_mnist.yml": 58.0,
        "train/NAFSSR/nafssr_t_x4.yml": 0.46,
        "train/NAFSSR/nafssr_s_x2.yml": 1.54,
        "train/NAFSSR/nafssr_s_x4.yml": 1.56,
        "train/NAFSSR/nafssr_b_x4.yml": 6.80,
        "train/NAFSSR/nafssr_l_x2.yml": 23.79,
        "train/NAFSSR/nafssr_l_x4.yml": 23.83,
        "train/SwinIR/swinir_light_x2_div2k.yml": 0.878,
        "train/SwinIR/swinir_light_x3_div2k.yml": 0.886,
        "train/SwinIR/swinir_light_x4_div2k.yml": 0.897,
    }
    for file, millions in published.items():
        network = load_options(ROOT / "options" / file).network_g
        tables = 24 * 6 * (2 * 8 - 1) ** 2 if network.type == "SwinIR" else 0  # blocks, heads, offsets in a window
        assert (COUNTS[network.type](network.args) - tables) / 1e6 == pytest.approx(millions, rel=2e-3), file


@pytest.mark.parametrize("file", [file for file in FILES if file.startswith("options/demo/")])
def test_a_demo_starts_without_a_download(file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its networks, losses and metrics are built as the file states them, on a machine with empty caches."""
    for variable in ("VSR_CACHE", "TORCH_HOME"):
        monkeypatch.setenv(variable, str(tmp_path))
    monkeypatch.setattr("urllib.request.urlopen", lambda *_, **__: pytest.fail(f"{file} downloads a file"))
    options = loaded(file)
    assert isinstance(options.path.pretrain_network_g, StageOptions | None)  # only another demo
    from_scratch = dataclasses.replace(options, path=dataclasses.replace(options.path, pretrain_network_g=None))
    model = MODELS.build({"type": options.model_type}, options=from_scratch, device=torch.device("cpu"))
    assert set(model.metrics) >= set(options.val.metrics)


@pytest.fixture(scope="session")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with synthetic data for all runs."""
    root = tmp_path_factory.mktemp("datasets")
    make_tree(root)
    return root


@pytest.fixture
def place(tmp_path: Path, tree: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The current folder of a run, with datasets/ and options/."""
    (tmp_path / "datasets").symlink_to(tree)
    (tmp_path / "options").symlink_to(ROOT / "options")
    monkeypatch.chdir(tmp_path)
    return tmp_path


def small_samples(options: Options) -> dict[str, Any]:
    """Return arguments of the training set for samples that fit into the images of recipe_data."""
    section = options.datasets["train"].dataset
    side = 32 if options.scale == 1 else 8 * options.scale
    if options.model_type == "PredictionModel":
        return {}
    if options.model_type == "StereoModel" and section.type == "MixedDataset":
        return {"datasets": [dict(member) | {"gt_size": [16, 48]} for member in section.args["datasets"]]}
    if options.model_type == "StereoModel":
        return {"gt_size_h": side, "gt_size_w": 2 * side}
    if section.type == "MixedDataset":
        return {"datasets": [dict(member) | {"gt_size": 16, "num_frame": 3} for member in section.args["datasets"]]}
    long = "Recurrent" in section.type and section.args["num_frame"] > 0
    return {"gt_size": side, "num_frame": 3} if long else {"gt_size": side}


def reduced(options: Options) -> list[str]:
    """Return overrides that reduce a run to about a second."""
    small = SMALL_FMANET if options.network_g.type == "FMANet" else SMALL
    overrides = [f"network_g.{name}={value}" for name, value in small.items() if name in options.network_g.args]
    if options.network_g.type in ("IART", "MIAVSR"):
        overrides.append("network_g.window_size=[3, 4, 4]")
    if options.network_g.type == "RealViformer":
        overrides += ["network_g.num_feat=16", "network_g.num_blocks=[1, 1, 1, 1]", "network_g.squeeze_factor=[4]"]
    if options.network_g.type in ("RecurrentLKVSR", "GatedLKVSR"):
        frames = min(2, options.datasets["train"].schedule["long"].num_frame)
        phase = {"from_step": 2, "num_frame": frames, "gt_size": 16, "batch_size_per_gpu": 1}
        overrides += ["network_g.num_feat=16", f"datasets.train.schedule.long={phase}"]
    if options.network_g.type == "GatedLKVSR":
        overrides.append("datasets.train.schedule.longer=null")
    if options.network_g.type.endswith("Local"):
        overrides.append("network_g.train_size=[1, 3, 32, 32]")
    overrides += [f"datasets.{key}.num_worker_per_gpu=0" for key in options.datasets]
    made = [key for key, section in options.datasets.items() if "num_sequence" in section.dataset.args]
    overrides += [f"datasets.{key}.num_sequence=2" for key in made]
    if options.network_g.type == "MemoryPrediction":
        channels = [3, *[4] * (len(options.network_g.args["channels"]) - 2), 8]
        overrides += [f"network_g.channels={channels}", "network_g.embed_size=8"]
        overrides += [f"network_g.{side}=16" for side in "HW" if options.network_g.args[side]]
        sizes = {"W": 16, "H": 16, "frame_interval": 2}
        overrides += [f"datasets.{key}.{name}={value}" for key in options.datasets for name, value in sizes.items()]
        overrides.append("prediction.pictures=1")
    if options.train is None:
        return overrides
    overrides += [f"datasets.train.{name}={json.dumps(value)}" for name, value in small_samples(options).items()]
    overrides += ["datasets.train.batch_size_per_gpu=1", "datasets.train.dataset_enlarge_ratio=1"]
    overrides.append("train.reference_batch_per_gpu=1")  # batch norms would need the recipe's
    if options.network_d is not None:
        overrides.append("network_d={type: UNetDiscriminatorSN, num_in_ch: 3, num_feat: 4}")  # for images of any size
    if options.train.freeze is not None:
        overrides.append("train.freeze.until=null")  # the run ends before that step
    if "perceptual" in options.train.losses:
        overrides.append("train.losses.perceptual=null")  # needs weights of half a gigabyte
    return [
        *overrides, "train.total_iter=2", "val.val_freq=2", "logger.print_freq=1", "logger.save_checkpoint_freq=1",
        "logger.use_tb_logger=false", "val.val_at=[]", "train.precision=float32",
    ]  # fmt: skip


def untrained(network: dict[str, Any], *, seed: int) -> dict[str, Tensor]:
    """Return the random initial weights of a network."""
    torch.manual_seed(seed)
    return build_network({k: v for k, v in network.items() if k not in WEIGHTS}).state_dict()


def save_weights(network: dict[str, Any], path: str) -> dict[str, Tensor]:
    """Save random weights of a network like a training run; return them."""
    weights = untrained(network, seed=99)
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    save_as_vsr({"params": weights}, path)
    return weights


def save_pretrained(options: Options) -> dict[str, Tensor]:
    """Write the pretrained weights that an option file names; return the tensors that a run loads from them."""
    taken: dict[str, Tensor] = {}
    arguments = options.network_g.args
    if arguments.get("spynet_path"):
        weights = save_weights({"type": "SpyNet"}, arguments["spynet_path"])
        taken |= {f"spynet.{name}": value for name, value in weights.items()}
    if arguments.get("edvr_path"):
        edvr = {"type": "EDVR", "num_feat": 8, "num_frame": 2 * arguments["temporal_padding"] + 1}
        weights = save_weights({**edvr, "deformable_groups": 8, "num_extract_block": 5}, arguments["edvr_path"])
        taken |= {f"edvr.{name}": value for name, value in weights.items()}
    named = options.path.pretrain_network_g
    if isinstance(named, StageOptions):
        before = load_options(named.stage)
        assert before.train is not None
        network = load_options(named.stage, reduced(before)).network_g.as_option()
        number = "best" if named.weights == "best" else before.train.total_iter
        taken |= save_weights(network, f"experiments/{before.name}/models/net_g_{number}.pth")
    return taken


@pytest.mark.slow
def test_the_data_sets_of_all_recipes_find_the_prepared_data(place: Path) -> None:
    found = set()  # many recipes have the same data sets
    for file in FILES:
        options = loaded(file)
        for key, section in options.datasets.items():
            arguments = dict(section.dataset.args) | (small_samples(options) if key == "train" else {})
            arguments |= {"W": 16, "H": 16, "frame_interval": 2} if "frame_interval" in arguments else {}
            small = dataclasses.replace(section, dataset=Component(type=section.dataset.type, args=arguments))
            name = f"{options.scale} {small}"
            if name not in found:
                dataset: Any = build_dataset(small, scale=options.scale, seed=0, key=key)
                sample = dataset[(0, 0) if key == "train" else 0]
                assert "gt" not in sample or sample["lq"].shape[-1] * options.scale == sample["gt"].shape[-1], file
                found.add(name)
            assert key == "train" or section.name in IMAGES


@pytest.mark.parametrize(
    "file", [pytest.param(file, marks=pytest.mark.slow if file in SLOW_RUNS else (), id=file) for file in RUNS]
)
@pytest.mark.long_cases("*/IART/*", "*/MIAVSR/*", "*/RealViformer/*", "*/iconvsr_*", "*_one_frame.yml")
@pytest.mark.long_cases("*/GatedLKVSR/*", "*/GuidedNAFSSR/*")  # CI trains them as a new recipe and in a study
@pytest.mark.long_cases("*/MemoryEDVR/train1/pixwise.yml")  # a study trains this network, too
@pytest.mark.long_cases("*/basicvsr_reds.yml", "*_wotsa.yml", "*/stage2_reds_x4.yml")  # and these on the simulated GPU
@pytest.mark.long_cases("*/basicvsrpp_vimeo90k_bi.yml", "*/edvr_m_x2_reds.yml", "*/demo/edvr_bunny_x4.yml")
@pytest.mark.long_cases("*/edvr_l_deblur_reds.yml", "*/edvr_m_x4_reds_guided.yml", "*/unet_opticalflow_*")
@pytest.mark.long_cases("*/basicvsrpp_denoise_davis.yml", "*/RecurrentLKVSR/*", "*/NanoVSR/*", "*/TSPANv2/*")  # clips
@pytest.mark.long_cases("*/SPAN/*", "*/HAT/*", "*/RCAN/*", "*/FSRCNN/*", "*/esrgan_x4_div2k.yml")  # images
@pytest.mark.long_cases("*/ConvLSTM/*", "*/unet_spatial_weight_*", "*/nafssr_t_x4.yml")  # prediction, stereo
@pytest.mark.long_cases("*/FastDVDnet/*", "*/RealESRGAN/*", "*/DnCNN/*", "*/SimVP/*")
def test_a_reduced_copy_trains_validates_resumes_and_tests(file: str, place: Path) -> None:
    complete = load_options(file)
    (place / "copy.yml").write_text(dump_options(complete), encoding="utf-8")
    assert load_options("copy.yml") == complete
    overrides = reduced(complete)
    options = load_options(file, overrides)
    if options.train is None:
        file = options.path.pretrain_network_g or f"experiments/{options.name}/models/net_g_best.pth"
        save_weights(options.network_g.as_option(), str(file))
    else:
        taken = save_pretrained(options)
        train(load_options(file, [*overrides, "train.total_iter=1"]))
        train(options)
        run = place / "experiments" / options.name
        assert sorted(history(run)) == [1, 2]
        assert {step for step, _ in validations(run)} == {1, 2}
        assert_taken(options, taken, run)
    tested = run_test(options)
    sets = {key: section for key, section in options.datasets.items() if key != "train"}
    assert {sets[key].name: len(records) for key, records in tested.items()} == {
        section.name: IMAGES[section.name] for section in sets.values()
    }
    if options.val.metrics:  # else there is no ground truth
        assert all(3 < record.metrics["psnr"] < 60 for records in tested.values() for record in records)
    assert (place / "results" / options.name / "report.html").is_file()


def assert_taken(options: Options, taken: dict[str, Tensor], run: Path) -> None:
    """Check that weights after two steps of Adam are close to the loaded ones: a step changes them by lr at most."""
    named = options.path.pretrain_network_g
    assert options.train is not None
    assert bool(taken) == (named is not None or bool(options.network_g.args.get("spynet_path")))
    weights = torch.load(run / "models" / "net_g_2.pth", weights_only=True)["params"]
    common = {name for name, value in taken.items() if name in weights and weights[name].shape == value.shape}
    if isinstance(named, StageOptions):
        assert common if options.path.strict_load_g else len(common) > len(weights) / 3
        assert not options.path.strict_load_g or common == set(weights)
    near = 2.1 * options.train.optim_g.args["lr"]
    assert [name for name in common if (weights[name] - taken[name]).abs().max() > near] == []
    own = untrained(options.network_g.as_option(), seed=options.manual_seed)
    far = [name for name in common if (own[name] - taken[name]).abs().max() > 2 * near]
    assert len(far) >= len(common) / 3  # fails if the run started from random weights


@pytest.mark.parametrize("file", STEPS)
def test_a_prediction_network_runs_a_training_step(file: str, place: Path) -> None:
    options = load_options(file, reduced(load_options(file)))
    model = MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu"))
    for key, item in (("train", (0, 0)), ("val", 0)):
        dataset = build_dataset(options.datasets[key], scale=options.scale, seed=0, key=key)
        model.check_sample(dataset[item], f"datasets.{key}", train=key == "train")
        if key == "train":
            batch = torch.utils.data.default_collate([dataset[item]])
    before = {name: value.detach().clone() for name, value in model.network_g.named_parameters()}
    assert model.train_step([batch], 1)["total"].isfinite()
    still = [name for name, value in model.network_g.named_parameters() if torch.equal(value, before[name])]
    assert [name for name in still if name.endswith("weight")] == []


def test_prediction_recipes_exist_for_two_data_sets() -> None:
    def text_of(pair: str, name: str) -> str:
        text = dump_options(loaded(f"{pair}_{name.lower()}.yml")).replace(name, "SET")
        return re.sub(r"(samples_per_clip|val_freq): \d+", r"\1: some", text)  # Charades has many more clips

    pairs = {re.sub("_(humaneva|charades).yml", "", file) for file in PREDICTIONS}
    assert len(PREDICTIONS) == 2 * len(pairs)
    assert [pair for pair in sorted(pairs) if text_of(pair, "HumanEva") != text_of(pair, "Charades")] == []


def test_each_prediction_recipe_has_a_test_file() -> None:
    trained = {file for file in PREDICTIONS if file.startswith("options/train/")}
    assert {file.replace("/train/", "/test/") for file in trained} == set(PREDICTIONS) - trained
    for file in trained:
        before, after = loaded(file), loaded(file.replace("/train/", "/test/"))
        assert after.name == before.name  # the test loads the best weights of the run with this name
        assert after.network_g == before.network_g
        assert after.val.metrics == before.val.metrics
        assert after.prediction is not None
        assert before.prediction is not None
        assert after.prediction.test_type == before.prediction.test_type
        val, test = before.datasets["val"].dataset, after.datasets["test"].dataset
        other = {"partition": "test", "samples_per_clip": test.args["samples_per_clip"]}
        assert (test.type, test.args) == (val.type, {**val.args, **other})


@pytest.mark.slow
def test_edvrs_second_stage_first_trains_only_tsa(place: Path) -> None:
    file = "options/train/EDVR/edvr_m_x4_reds.yml"
    options = load_options(file, reduced(load_options(file)))
    taken = save_pretrained(options)
    train(options)
    weights = torch.load(place / "experiments" / options.name / "models" / "net_g_2.pth", weights_only=True)["params"]
    changed = {name for name in weights if name not in taken or not torch.equal(weights[name], taken[name])}
    assert changed == {name for name in weights if name.startswith("fusion.")}


@pytest.mark.parametrize("size", ["m", "l"])
@pytest.mark.parametrize("data", ["reds", "vimeo90k"])
def test_the_two_stages_of_edvr_fit_together(size: str, data: str) -> None:
    first, second = (
        load_options(ROOT / f"options/train/EDVR/edvr_{size}_x4_{data}{end}.yml") for end in ("_wotsa", "")
    )
    assert second.path.pretrain_network_g == StageOptions(stage=f"options/train/EDVR/edvr_{size}_x4_{data}_wotsa.yml")
    assert first.network_g.args == {**second.network_g.args, "with_tsa": False}
    assert first.datasets == second.datasets
    assert first.train is not None
    assert second.train is not None
    assert first.train.freeze is None
    assert second.train.freeze is not None
    assert second.train.freeze.until == 50000
