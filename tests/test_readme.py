"""The commands of README.md, in order and as they stand, on small data and with short trainings.

The first two blocks, an installation with a demo and the tests, are run by CI itself. test_readme_systems.py runs the
third.
"""

import os
import re
import shlex
import subprocess
import sys

import numpy as np
import pytest
import torch
import yaml
from kit import ROOT
from videos import counting, write_video

import vsr
from vsr.cli.main import main
from vsr.media.photo_files import Photo, write_photo

pytestmark = pytest.mark.slow
SHORT = [
    "train.total_iter=4", "datasets.train.frames=[0, 9]", "datasets.val.frames=[20, 24]", "val.val_freq=4",
    "datasets.train.batch_size_per_gpu=1", "logger.use_tb_logger=false", "logger.save_checkpoint_freq=4",
]  # fmt: skip
BASICSR = {
    "name": "theirs", "model_type": "SRModel", "scale": 2, "num_gpu": 1, "manual_seed": 0,
    "datasets": {"train": {
        "name": "photos", "type": "PairedImageDataset", "dataroot_gt": "photos", "dataroot_lq": "small",
        "io_backend": {"type": "disk"}, "gt_size": 16, "use_hflip": True, "use_rot": True, "use_shuffle": True,
        "num_worker_per_gpu": 0, "batch_size_per_gpu": 1, "dataset_enlarge_ratio": 1, "prefetch_mode": None,
    }},
    "network_g": {"type": "MSRResNet", "num_in_ch": 3, "num_out_ch": 3, "num_feat": 8, "num_block": 1, "upscale": 2},
    "path": {"pretrain_network_g": None, "strict_load_g": True, "resume_state": None},
    "train": {
        "optim_g": {"type": "Adam", "lr": 1e-4}, "scheduler": {"type": "MultiStepLR", "milestones": [2], "gamma": 0.5},
        "total_iter": 2, "warmup_iter": -1, "pixel_opt": {"type": "L1Loss", "loss_weight": 1.0, "reduction": "mean"},
    },
    "logger": {"print_freq": 1, "save_checkpoint_freq": 2, "use_tb_logger": False, "wandb": {"project": None}},
    "dist_params": {"backend": "nccl", "port": 29500},
}  # fmt: skip


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / "README.md").read_text(encoding="utf-8"), re.S | re.M)


def commands() -> list[str]:
    """Return the commands after the first two, those of the published systems and those of the idea."""
    return [line for block in blocks("sh")[4:] for line in block.splitlines()]


def save(network: dict, *paths) -> None:
    torch.manual_seed(0)
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        torch.save({"params": vsr.build_network(network).state_dict()}, path)


@pytest.fixture
def _data(tmp_path, monkeypatch):
    """A folder with the files used by the commands; small networks replace the published weights."""
    monkeypatch.chdir(tmp_path)
    write_video(tmp_path / "in.mp4", counting(6))
    for folder, side in (("photos", 32), ("small", 16)):
        (tmp_path / folder).mkdir()
        for name in "ab":
            write_photo(tmp_path / folder / f"{name}.png", Photo(np.full((side, side, 3), 90, np.uint8)))
    published = tmp_path / "experiments" / "pretrained_models"
    save({"type": "BasicVSR", "num_feat": 8, "num_block": 1}, published / "BasicVSR_REDS4.pth")
    image = {"type": "RRDBNet", "num_in_ch": 3, "num_out_ch": 3, "num_feat": 8, "num_block": 1, "num_grow_ch": 4}
    save(
        image, published / "RealESRGAN_x4plus.pth", tmp_path / "experiments" / "my_run" / "models" / "net_g_8.pth",
        tmp_path / "net_g_latest.pth",
    )  # fmt: skip
    (tmp_path / "train_EDVR_M_x4_SR_REDS_woTSA.yml").write_text(yaml.safe_dump(BASICSR), encoding="utf-8")


@pytest.mark.usefixtures("_data")
def test_every_command_of_the_readme_runs(tmp_path):
    assert len(commands()) >= 10
    for line in commands():
        words = shlex.split(line, comments=True)
        short = ["--set", *SHORT] if "mine.yml" in words and {"train", "test", "check"} & set(words) else []
        assert main([*words[1:], *short]) == 0, line
    for name in ("out.mp4", "restored/a.png", "sharp_compared.html", "results/edvr_bunny_x4/report.html"):
        assert (tmp_path / name).is_file()


def test_the_idea_of_the_readme_gives_a_table_in_an_empty_folder(tmp_path):
    (idea,), (sweep,) = blocks("python"), blocks("yaml")
    (tmp_path / "idea.py").write_text(idea, encoding="utf-8")
    (tmp_path / "sweep.yml").write_text(sweep.replace("[0, 1, 2]", "[0]"), encoding="utf-8")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join((".", str(ROOT)))}
    for line in blocks("sh")[3].splitlines():
        variable, *words = shlex.split(line, comments=True)
        assert variable == "PYTHONPATH=."
        short = ["--set", *SHORT] if "sweep" in words else []
        command = [sys.executable, "-m", *words, *short]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
    for variant in ("plain", "gated"):
        assert f"| {variant}_seed=0 | 23.1 | 93.8 |" in done.stdout
