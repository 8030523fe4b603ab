"""``vsr restore --pooling`` and ``-opt``: the user chooses the network that the tensors do not show."""

import cv2
import numpy as np
import pytest
import torch
import yaml

from vsr.cli.main import main
from vsr.runs.weights.load import build_network

SIZE = {"width": 4, "enc_blk_nums": [1], "middle_blk_num": 1, "dec_blk_nums": [1]}
PLAIN = {"type": "NAFNet", **SIZE}
LOCAL = {"type": "NAFNetLocal", **SIZE}
SMALL_WINDOW = {**LOCAL, "train_size": [1, 3, 16, 32]}


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    """A photo with a dark and a bright half, wider than the usual window, and weights in and outside a run."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VSR_OPS", "off")
    photo = np.random.default_rng(0).integers(256, size=(8, 800, 3), dtype=np.uint8)
    photo[:, :400] //= 8
    cv2.imwrite("photo.png", photo)
    torch.manual_seed(0)
    network = build_network(PLAIN)
    for name, parameter in network.named_parameters():
        torch.nn.init.normal_(parameter, std=0.01 if "ending" in name else 0.7)
    (tmp_path / "run/models").mkdir(parents=True)
    for file in ("net.pth", "run/models/net_g_1.pth"):
        torch.save({"params": network.state_dict()}, file)
    common = {"name": "mine", "model_type": "ImageModel", "scale": 1}
    test = {**common, "network_g": LOCAL, "path": {"pretrain_network_g": "net.pth"}}
    (tmp_path / "local.yml").write_text(yaml.safe_dump(test))
    datasets = {"train": {"type": "PairedImageDataset", "dataroot_gt": "gt", "gt_size": [16, 32]}}
    (tmp_path / "run/options.yml").write_text(yaml.safe_dump({**common, "network_g": PLAIN, "datasets": datasets}))


def result_of(option):
    network = build_network(option).eval()
    network.load_state_dict(torch.load("net.pth", weights_only=True)["params"])
    x = torch.from_numpy(cv2.imread("photo.png")).flip(2).permute(2, 0, 1)[None] / 255
    with torch.no_grad():
        return 255 * network(x)[0].clamp(0, 1).permute(1, 2, 0).flip(2).numpy()


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("--weights net.pth", PLAIN),
        ("--weights net.pth --pooling local", LOCAL),
        ("--weights run --pooling local", SMALL_WINDOW),
        ("-opt local.yml", LOCAL),
        ("-opt local.yml --weights run --pooling plain", PLAIN),
    ],
)
@pytest.mark.long_cases("--weights net.pth-*", "-opt local.yml-*")
def test_the_result_is_that_of_the_chosen_network(flags, expected):
    assert main(["restore", *flags.split(), "--precision", "float32", "photo.png", "out.png"]) == 0
    for option in (PLAIN, LOCAL, SMALL_WINDOW):
        levels = np.abs(cv2.imread("out.png") - result_of(option)).max()
        assert (levels < 1) == (option is expected)


def test_a_network_without_pooling_is_refused(capsys):
    torch.save(build_network({"type": "MSRResNet", "num_feat": 4, "num_block": 1}).state_dict(), "other.pth")
    assert main(["restore", "photo.png", "--weights", "other.pth", "--pooling", "local"]) == 1
    assert "--pooling: expected a network with average pooling" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["compare", "sweep", "recipes convert"])
def test_opt_is_not_read_as_the_output_pt(command, capsys):
    with pytest.raises(SystemExit):
        main([*command.split(), "-opt", "local.yml"])
    assert "-opt: this command has no such flag" in capsys.readouterr().err
