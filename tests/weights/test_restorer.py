"""A checkpoint names its network, so that a copy of it restores like its run."""

import json
import shutil
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

import vsr
from vsr import registry
from vsr.cli.main import main
from vsr.config.dump import to_data
from vsr.weights.files import ENTRY, read_entries
from vsr.weights.trained_with import Restorer

LAB = {
    "handed_net.py": """
import torch.nn.functional as F
from torch import nn
from vsr.registry import NETWORKS

@NETWORKS.register
class HandedNet(nn.Module):
    def __init__(self, gain=1.0, pretrained=None, table=None, login=None):
        super().__init__()
        self.gain = gain
        self.conv = nn.Conv2d(3, 12, 3, padding=1)

    def forward(self, x):
        return self.gain * F.pixel_shuffle(self.conv(x), 2) + F.interpolate(x, scale_factor=2.0)
""",
    "handed_loss.py": """
from torch import nn
from vsr.registry import LOSSES

@LOSSES.register
class HandedLoss(nn.Module):
    def forward(self, restored, target):
        return (restored - target).abs().mean()
""",
    "handed_model.py": """
from vsr.models import ImageModel
from vsr.registry import MODELS

@MODELS.register
class HandedModel(ImageModel):
    option_sections = ("handed",)

    def restore(self, batch):
        return super().restore(batch) * self.options.extra["handed"]["factor"]
""",
}
CLASSES = {"HandedNet": registry.NETWORKS, "HandedLoss": registry.LOSSES, "HandedModel": registry.MODELS}
DATA = {"type": "PairedImageDataset", "num_worker_per_gpu": 0}
OPTIONS = {
    "name": "run", "model_type": "ImageModel", "scale": 2, "imports": ["handed_net", "handed_loss"],
    "datasets": {
        "train": {**DATA, "dataroot_gt": "train", "gt_size": 8, "batch_size_per_gpu": 1},
        "val": {**DATA, "dataroot_gt": "val"},
    },
    "network_g": {"type": "HandedNet", "gain": 0.25, "pretrained": "/home/anna/start.pth"},
    "train": {"total_iter": 2, "optim_g": {"type": "Adam", "lr": 1e-3}, "losses": {"pixel": {"type": "HandedLoss"}}},
    "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}},
    "logger": {"use_tb_logger": False},
}  # fmt: skip
PHOTO = np.random.default_rng(0).integers(256, size=(16, 16, 3), dtype=np.uint8)


def forget_the_lab():
    for file in LAB:
        sys.modules.pop(file.removesuffix(".py"), None)
    for name, table in CLASSES.items():
        if name in table:
            table.remove(name)


@pytest.fixture(autouse=True)
def _lab(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder in ("lab", "train", "val", "sent"):
        Path(folder).mkdir()
    for file, text in LAB.items():
        Path("lab", file).write_text(text)
    cv2.imwrite("train/a.png", PHOTO[::-1])
    cv2.imwrite("val/a.png", PHOTO)
    monkeypatch.syspath_prepend(tmp_path / "lab")
    yield
    forget_the_lab()


def restored(weights, *flags):
    """Return the picture of `vsr restore`; None if the command fails."""
    Path("out.png").unlink(missing_ok=True)
    main(["restore", "val/a.png", "out.png", "--weights", str(weights), *flags])
    return cv2.imread("out.png") if Path("out.png").exists() else None


@pytest.mark.slow
def test_a_copied_checkpoint_works_once_its_class_is_imported(capsys):
    measured = vsr.test(vsr.train(OPTIONS)).metrics
    expected = restored("experiments/run")
    shutil.copy("experiments/run/models/net_g_best.pth", "sent/best.pth")
    shutil.copy("experiments/run/models/net_g_2.pth", "sent/step.pth")
    assert main(["weights", "convert", "sent/best.pth", "sent/best.safetensors"]) == 0
    forget_the_lab()

    assert restored("sent/best.pth") is None
    assert "add --import handed_net;" in capsys.readouterr().err
    assert "handed_net" not in sys.modules
    for file in list(Path("sent").iterdir()):
        assert np.array_equal(restored(file, "--import", "handed_net"), expected), file
        assert b"anna" not in file.read_bytes()
    assert main(["export", "sent/best.pth", "net.pt2", "--size", "8", "8"]) == 0
    test = {"name": "test", "model_type": "ImageModel", "scale": 2, "network_g": {"type": "EDSR", "upscale": 2}}
    test |= {"datasets": {"val": OPTIONS["datasets"]["val"]}, "val": OPTIONS["val"]}
    assert vsr.test(test, weights="sent/best.pth").metrics == measured
    assert np.array_equal(restored("experiments/run"), expected)
    assert "handed_loss" not in sys.modules


@pytest.mark.slow
def test_a_copied_checkpoint_needs_the_model_class_that_restores_in_its_own_way(capsys):
    own = {"model_type": "HandedModel", "imports": [*OPTIONS["imports"], "handed_model"], "handed": {"factor": 0.5}}
    vsr.train(OPTIONS | own)
    expected = restored("experiments/run")
    shutil.copy("experiments/run/models/net_g_2.pth", "sent/copy.pth")
    forget_the_lab()

    assert restored("sent/copy.pth", "--import", "handed_net") is None
    assert "HandedModel is not imported" in capsys.readouterr().err
    assert restored("sent/copy.pth", "--bare").mean() == pytest.approx(2 * expected.mean(), rel=0.05)
    assert vsr.load_network("sent/copy.pth").gain == 0.25
    assert np.array_equal(restored("sent/copy.pth", "--import", "handed_model"), expected)


@pytest.mark.slow
def test_a_copy_keeps_what_the_tensors_do_not_show_and_a_forged_record_imports_nothing():
    network = {"type": "EDSR", "num_feat": 4, "num_block": 1, "upscale": 2, "res_scale": 0.3}
    train = OPTIONS["train"] | {"ema_decay": 0.5}
    vsr.train(OPTIONS | {"network_g": network, "train": train, "val": OPTIONS["val"] | {"weights": "raw"}})
    expected = vsr.load_network("experiments/run/models/net_g_2.pth")
    forget_the_lab()

    content = torch.load("experiments/run/models/net_g_2.pth", weights_only=True)
    record = json.loads(read_entries(Path("experiments/run/models/net_g_2.pth"))[ENTRY])
    record["restorer"]["imports"] = record["restorer"]["settings"]["imports"] = ["handed_loss"]
    setattr(content, ENTRY, json.dumps(record))
    torch.save(content, "sent/copy.pth")
    x = torch.rand(1, 3, 8, 8)
    assert torch.equal(vsr.load_network("sent/copy.pth")(x), expected(x))
    assert "handed_loss" not in sys.modules


@pytest.mark.parametrize(
    "argument",
    [{"table": "/home/anna/gamma"}, {"table": ["anna.npy"]}, {"login": {"api_key": "anna"}}],
    ids=["path", "file", "secret"],
)
def test_a_path_or_a_secret_is_not_stored_and_no_default_takes_its_place(argument):
    options = vsr.load_options(OPTIONS | {"network_g": {"type": "HandedNet", **argument}})
    restorer = Restorer.of(to_data(options))
    assert "anna" not in repr(restorer)
    with pytest.raises(ValueError, match=f"lacks network_g.{next(iter(argument))}. Name an option file"):
        restorer.network_option(Path("copy.pth"))
