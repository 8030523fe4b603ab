"""A command that runs no network imports no PyTorch, which alone would take two seconds."""

import json
import subprocess
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
from kit import ROOT

import vsr
from vsr.cli.main import COMMANDS as ALL_COMMANDS

COMMANDS = [
    "table results/narrow results/wide",
    "table experiments/narrow experiments/wide --format latex",
    "compare experiments/narrow experiments/wide",
    "compare results/narrow results/wide --text",
    "compare results/narrow results/wide -o tests.html",
    "compare results/grey -o grey.html",
    "options",
    "options total_iter EDVR gt_size",
    "recipes list",
    "recipes copy train/FMANet/stage2_reds_x4",
    "weights list",
    *(f"{name} --help" for name in ALL_COMMANDS),
]
DATA_COMMANDS = [
    "data lists train --output list.txt",
    "data lmdb train --output train.lmdb --workers 1",
    "data subimages train --output parts --crop_size 16 --step 16 --workers 0",
    "data flow train --output flow --workers 0",
    "data scan train --workers 0",
]
RUN_ALL = """
import contextlib, importlib, json, sys
from vsr.cli.main import main

for command in json.loads(sys.argv[1]):
    with contextlib.suppress(SystemExit):  # after the help
        assert main(command.split()) == 0, f"vsr {command} has failed"
    assert "torch" not in sys.modules, f"vsr {command} has imported PyTorch"
for name in "reds vimeo90k vid4 gopro_sidd stereo_sets motorcycle charades_humaneva".split():
    importlib.import_module(f"vsr.tools.prepare.{name}")
    assert "torch" not in sys.modules, f"{name}.py has imported PyTorch"
"""


def train_and_test(name: str, width: int, degradation: str, loss: str, color: str = "rgb") -> None:
    sets = {"type": "PairedImageDataset", "num_worker_per_gpu": 0}
    degradations = [{"type": degradation}, {"type": "Resize"}]
    options = {
        "name": name,
        "model_type": "ImageModel",
        "scale": 2,
        "color": color,
        "datasets": {
            "train": {**sets, "dataroot_gt": "train", "gt_size": 32, "degradations": degradations},
            "val": {**sets, "dataroot_gt": "val"},
        },
        "network_g": {"type": "SRVGGNetCompact", "num_feat": width, "num_conv": 1, "upscale": 2},
        "train": {"total_iter": 1, "losses": {"pixel": {"type": loss}}, "optim_g": {"type": "Adam", "lr": 1e-3}},
        "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}, "save_img": True},
    }
    if color == "gray":
        options["network_g"] |= {"num_in_ch": 1, "num_out_ch": 1}
    vsr.train(options)
    vsr.test(options)


@pytest.mark.slow
def test_commands_that_run_no_network_import_no_pytorch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    random = np.random.default_rng(0)
    for folder in ("train", "val"):
        Path(folder).mkdir()
        for number in range(3):
            colours = random.integers(0, 256, (8, 8, 3), np.uint8)
            cv2.imwrite(f"{folder}/{number}.png", cv2.resize(colours, (48, 48), interpolation=cv2.INTER_CUBIC))
    train_and_test("narrow", 4, "JPEG", "L1Loss")
    train_and_test("wide", 6, "Noise", "MSELoss")
    train_and_test("grey", 4, "Noise", "L1Loss", "gray")
    # `vsr compare` spares PyTorch for the rest of its process, which would hide an import by the commands for data.
    for commands in (COMMANDS, DATA_COMMANDS):
        done = subprocess.run([sys.executable, "-c", RUN_ALL, json.dumps(commands)], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr[-2000:]
    for page in ("tests.html", "grey.html"):
        assert '"ground truth"' in Path(page).read_text(encoding="utf-8")


MEASURE_ARRAYS = """
import sys, numpy
from vsr.metrics import calculate_psnr, calculate_skimage_ssim, calculate_ssim

black = numpy.zeros((16, 16, 3), numpy.uint8)
assert calculate_psnr(black, black + 255) == 0
assert calculate_ssim(black, black) == calculate_skimage_ssim(black, black) == 1
assert "torch" not in sys.modules, "a metric of arrays has imported PyTorch"
"""


def test_metrics_of_arrays_import_no_pytorch() -> None:
    done = subprocess.run([sys.executable, "-c", MEASURE_ARRAYS], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-2000:]
