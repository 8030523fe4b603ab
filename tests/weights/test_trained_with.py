"""The range and the bands of a training travel with its weights, through every command."""

import json
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest
import tifffile
import torch
import yaml

import vsr
from vsr.cli.main import main
from vsr.runs.weights.describe import describe_use
from vsr.runs.weights.load import convert

pytestmark = pytest.mark.slow

CHECKPOINT = "experiments/run/models/net_g_2.pth"
DATA = {"type": "PairedImageDataset", "num_worker_per_gpu": 0}
OPTIONS = {
    "name": "run", "model_type": "ImageModel", "scale": 2, "color": "gray", "arrays": {"range": [0, 4095]},
    "datasets": {
        "train": {**DATA, "dataroot_gt": "train", "gt_size": 8, "batch_size_per_gpu": 1},
        "val": {**DATA, "dataroot_gt": "val"},
    },
    "network_g": {"type": "EDSR", "num_in_ch": 1, "num_out_ch": 1, "num_feat": 4, "num_block": 1, "upscale": 2},
    "train": {"total_iter": 2, "optim_g": {"type": "Adam", "lr": 1e-3}, "losses": {"pixel": {"type": "L1Loss"}}},
    "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}},
    "logger": {"use_tb_logger": False},
}  # fmt: skip
VALUES = np.random.default_rng(0).integers(4096, size=(16, 16), dtype=np.uint16)


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    root = tmp_path_factory.mktemp("trained")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        for part, values in (("train", VALUES.T), ("val", VALUES)):
            Path(part).mkdir()
            tifffile.imwrite(f"{part}/a.tif", values)
        Path("run.yml").write_text(yaml.safe_dump(OPTIONS))
        vsr.train("run.yml")
    return root


@pytest.fixture(autouse=True)
def _in_a_copy(trained, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(trained, tmp_path / "copy"))
    Path("sent/away").mkdir(parents=True)


def as_an_earlier_version(path):
    torch.save({"params": torch.load(path, weights_only=True)["params"]}, path)


def test_a_copy_a_conversion_and_a_state_restore_like_the_run_folder():
    expected = vsr.restore("experiments/run", VALUES)
    assert expected.max() <= 4095
    shutil.copy(CHECKPOINT, "sent/away/copy.pth")
    shutil.copy("experiments/run/training_states/2.state", "sent/away/state.pth")
    convert("sent/away/copy.pth", "sent/away/once.safetensors")
    convert("sent/away/once.safetensors", "sent/away/twice.pth")
    convert("sent/away/once.safetensors", "sent/away/twice.pth", overwrite=False)  # it holds the same
    as_an_earlier_version(CHECKPOINT)
    convert(CHECKPOINT, "sent/away/earlier.pth")
    for file in Path("sent/away").iterdir():
        assert np.array_equal(vsr.restore(file, VALUES), expected), file
        assert "the range [0, 4095]" in " ".join(describe_use(file)) or file.name == "state.pth"


def test_basicsr_loads_the_checkpoint_whose_keys_are_all_networks():
    content = torch.load(CHECKPOINT, weights_only=True)
    assert list(content) == ["params"]
    vsr.build_network(OPTIONS["network_g"]).load_state_dict(content["params"], strict=True)  # as BasicSR does
    torch.save(content, "sent/away/again.pth")
    assert vsr.load_network("sent/away/again.pth").array_settings.range == (0, 4095)


def test_a_test_takes_the_range_of_its_checkpoint_and_warns_of_another(caplog):
    caplog.set_level("INFO", "vsr")
    expected = vsr.test("run.yml").metrics
    shutil.copy(CHECKPOINT, "sent/away/copy.pth")
    options = {key: value for key, value in OPTIONS.items() if key not in ("train", "arrays")}
    options |= {"name": "other", "datasets": {"val": OPTIONS["datasets"]["val"]}}
    options["path"] = {"pretrain_network_g": "sent/away/copy.pth"}
    assert vsr.test(options).metrics == expected
    assert "was trained with arrays.range" not in caplog.text
    vsr.test({**options, "arrays": {"range": [0, 8191]}})
    assert "was trained with arrays.range [0, 4095], not [0, 8191]" in caplog.text


def test_weights_keep_their_range_when_the_run_resumes_with_another(caplog):
    caplog.set_level("INFO", "vsr")
    vsr.train({**OPTIONS, "arrays": {"range": [0, 8191]}, "train": {**OPTIONS["train"], "total_iter": 3}}, keep=True)
    assert vsr.load_network(CHECKPOINT).array_settings.range == (0, 4095)
    assert vsr.load_network("experiments/run/models/net_g_3.pth").array_settings.range == (0, 8191)
    assert "[0, 4095], not [0, 8191]" in caplog.text


def test_restoring_applies_the_range_to_a_png_of_16_bits_and_logs_another_range(caplog):
    caplog.set_level("INFO", "vsr")
    vsr.restore("experiments/run", "val/a.tif", "right.tif")
    assert "trained with arrays.range [0, 4095]" in caplog.text
    assert "0 to 1" not in caplog.text  # which concerns only a program that calls the network
    vsr.restore("experiments/run", "val/a.tif", "wide.tif", range=(0, 65535))
    assert "[0, 65535] replaces the range of the training, [0, 4095]" in caplog.text
    cv2.imwrite("preview.png", (VALUES // 16).astype(np.uint8))
    vsr.restore("experiments/run", "preview.png", "shown.png")
    assert "preview.png: black and white stand for the ends of the range [0, 4095]" in caplog.text
    cv2.imwrite("a.png", VALUES)
    vsr.restore("experiments/run", "a.png", "right.png")
    assert np.array_equal(cv2.imread("right.png", cv2.IMREAD_UNCHANGED), tifffile.imread("right.tif"))


def test_an_export_states_the_range(capsys):
    onnx = pytest.importorskip("onnx")
    assert main(["export", "experiments/run", "net.onnx", "--size", "8", "8"]) == 0
    assert "net.onnx: it takes the range [0, 4095] of a file as 0 to 1" in capsys.readouterr().out
    stated = {entry.key: entry.value for entry in onnx.load("net.onnx").metadata_props}
    assert json.loads(stated["vsr.trained_with"])["arrays"]["range"] == [0, 4095]


def test_a_published_folder_keeps_the_range_and_its_card_states_it():
    assert main(["publish", "experiments/run", "shared", "--licence", "mit"]) == 0
    assert "4095" in Path("shared/README.md").read_text()
    [weights] = Path("shared").glob("*.safetensors")
    assert vsr.load_network(shutil.copy(weights, "sent/away")).array_settings.range == (0, 4095)


def test_a_damaged_record_is_refused():
    content = torch.load(CHECKPOINT, weights_only=True)
    content.vsr = '{"arrays": {"range": [1]}}'
    torch.save(content, "sent/away/a.pth")
    with pytest.raises(ValueError, match=r"a\.pth: expected the network and the range of its training"):
        vsr.load_network("sent/away/a.pth")


def test_the_data_check_finds_one_hot_pixel_in_many_files_and_a_run_clips_it(capsys):
    for number in range(100):
        values = VALUES.T.copy()
        values[0, 0] = 5000 if number == 37 else number
        tifffile.imwrite(f"train/{number}.tif", values)
    assert main(["data", "check", "-opt", "run.yml"]) == 1
    printed = " ".join(capsys.readouterr().out.split())
    assert "37.tif: expected values in [0, 4095]" in printed
    assert "arrays.clip: true" in printed
    assert main(["data", "check", "-opt", "run.yml", "--set", "arrays.clip=true"]) == 0
    assert "arrays.clip changes 1 value in 1 image" in " ".join(capsys.readouterr().out.split())


def test_a_validation_picture_that_the_memory_cannot_hold_is_refused_by_its_header(monkeypatch):
    tifffile.imwrite("val/scene.tif", shape=(4000, 4000), dtype=np.uint16)
    monkeypatch.setattr("vsr.engine.evaluation.sets.free_memory", lambda device: 100 << 20)
    with pytest.raises(ValueError, match=r"datasets\.val: .*scene\.tif: expected memory for its result of 4000x4000"):
        vsr.test("run.yml")
