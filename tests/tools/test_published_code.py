"""``vsr publish --code``: the folder has the files that restoring needs, and no others."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import av
import cv2
import numpy as np
import pytest
import yaml
from videos import counting, write_video

import vsr
from vsr.tools.restoring_code import restoring_code
from vsr.weights.trained_with import Restorer

NETWORK = """
import torch.nn.functional as F
from torch import nn
from vsr.registry import NETWORKS

from . import gated

@NETWORKS.register
class SharedNet(nn.Module):
    def __init__(self, pretrained=None):
        super().__init__()
        assert pretrained is None or open(pretrained).read() == "start"
        self.conv = nn.Conv2d(3, 12, 3, padding=1)

    def forward(self, x):
        return gated(F.pixel_shuffle(self.conv(x), 2)) + F.interpolate(x, scale_factor=2.0)
"""
LOSS = """
from torch import nn
from vsr.registry import LOSSES

@LOSSES.register
class SharedLoss(nn.Module):
    def forward(self, restored, target):
        return (restored - target).abs().mean()
"""
PACKAGE = {
    "shared_lab/__init__.py": "from .blocks import gated\nfrom . import losses, nets\nfrom .plots import draw\n",
    "shared_lab/blocks.py": "def gated(x):\n    return 0.1 * x.tanh()\n",
    "shared_lab/nets.py": NETWORK,
    "shared_lab/losses.py": LOSS,
    "shared_lab/plots.py": "def draw():\n    pass\n",
}
DATA = {"type": "PairedImageDataset", "num_worker_per_gpu": 0}
OPTIONS = {
    "name": "run", "model_type": "ImageModel", "scale": 2, "imports": ["shared_lab"],
    "datasets": {"train": {**DATA, "dataroot_gt": "train", "gt_size": 8, "batch_size_per_gpu": 1}},
    "network_g": {"type": "SharedNet", "pretrained": "start.pth"},
    "train": {"total_iter": 2, "optim_g": {"type": "Adam", "lr": 1e-3}, "losses": {"pixel": {"type": "SharedLoss"}}},
    "logger": {"use_tb_logger": False},
}  # fmt: skip


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def python(folder, *words):
    """Run Python in a folder, with vsr, but without the modules and the cache of any other folder."""
    own = {"PYTHONPATH": str(Path(vsr.__file__).parents[1]), "VSR_CACHE": str(folder / "cache"), "VSR_OPS": "off"}
    command = [sys.executable, *words]
    return subprocess.run(command, cwd=folder, env=os.environ | own, capture_output=True, text=True, timeout=300)


def frames_of(video):
    with av.open(video) as container:
        return np.stack([frame.to_ndarray(format="rgb24") for frame in container.decode(video=0)])


@pytest.mark.slow
def test_vsr_and_the_published_folder_restore_a_video_with_the_code_that_was_trained(tmp_path):
    sender, receiver = tmp_path / "sender", tmp_path / "receiver"
    write(sender, PACKAGE | {"run.yml": yaml.safe_dump(OPTIONS), "start.pth": "start"})
    (sender / "train").mkdir()
    cv2.imwrite(str(sender / "train/a.png"), counting(1)[0])
    write_video(tmp_path / "in.mp4", counting(3))
    done = python(sender, "-c", "import vsr; vsr.restore(vsr.train('run.yml'), '../in.mp4', '../expected.mp4')")
    assert done.returncode == 0, done.stderr
    write(sender, {"shared_lab/blocks.py": "def gated(x):\n    return 5 * x\n"})  # the next idea
    done = python(sender, "-m", "vsr", "publish", "experiments/run", "../receiver/net", "--licence", "mit", "--code")
    assert done.returncode == 0, done.stderr
    shutil.rmtree(sender)

    published = sorted(file.relative_to(receiver / "net").as_posix() for file in receiver.glob("net/*/**/*.py"))
    assert published == [f"source_code/shared_lab/{name}.py" for name in ("__init__", "blocks", "nets")]
    assert all(name in done.stderr for name in published)
    refused = python(receiver, "-m", "vsr", "restore", "../in.mp4", "out.mp4", "--weights", "net")
    assert "--import shared_lab" in refused.stderr
    assert not (receiver / "out.mp4").exists()

    shutil.copy(tmp_path / "in.mp4", receiver)
    [command] = re.findall(r"(?m)^vsr restore .*", (receiver / "net/README.md").read_text())
    done = python(receiver, "-m", *shlex.split(command.replace(".png", ".mp4")))
    assert done.returncode == 0, done.stderr
    assert np.array_equal(frames_of(receiver / "out.mp4"), frames_of(tmp_path / "expected.mp4"))


def code_of(root, files, *, imports, own, step=None):
    write(root / "source_code", files)
    return restoring_code(root, step, Restorer(network={"type": "Net"}, imports=imports, own=own))


def test_a_file_with_a_network_and_a_loss_comes_without_what_only_the_loss_or_its_script_imports(tmp_path):
    both = """
import einops, lab_blocks
@register
class Net:
    def forward(self):
        import lab_late
@register
class Loss:
    def forward(self):
        import lab_masks, lpips
if __name__ == "__main__":
    import lab_plots
"""
    others = dict.fromkeys(["lab_blocks.py", "lab_late.py", "lab_masks.py", "lab_plots.py", "vsr/models/image.py"], "")
    code = code_of(tmp_path, {"lab_both.py": both, **others}, imports=["lab_both"], own={"Net": "lab_both"})
    assert code.files == {"lab_blocks.py": "", "lab_both.py": both, "lab_late.py": ""}
    assert code.packages == {"einops"}


def test_a_module_that_gathers_others_keeps_patches_and_the_model_class(tmp_path):
    files = {
        "lab_all.py": "import lab_loss, lab_model\nimport lab_patch\nimport lab_between\n",
        "lab_between.py": "import lab_net\n",
        "lab_net.py": "@register\nclass Net: pass\n",
        "lab_model.py": "@register\nclass Model: pass\n",
        "lab_loss.py": "import lab_net\nclass Loss: pass\nregister(Loss)\n",
        "lab_patch.py": "import lab_net\nlab_net.Net.gain = 2\n",
    }
    code = code_of(tmp_path, files, imports=["lab_all"], own={"Net": "lab_net", "Model": "lab_model"})
    assert list(code.files) == ["lab_all.py", "lab_model.py", "lab_net.py", "lab_patch.py"]
    assert code.files["lab_all.py"] == "import lab_model\nimport lab_patch\n"


def test_an_earlier_checkpoint_gets_the_code_of_its_step(tmp_path):
    before, after = ({"lab_net.py": f"@register\nclass Net:\n    gain = {gain}\n"} for gain in (1, 2))
    write(tmp_path / "source_code_until_10", before)
    for step, expected in ((10, before), (11, after)):
        assert code_of(tmp_path, after, imports=["lab_net"], own={"Net": "lab_net"}, step=step).files == expected


@pytest.mark.parametrize(("module", "message"), [("__main__", "a script or a notebook"), ("lab_net", "stored no copy")])
def test_a_class_without_a_stored_module_is_refused(tmp_path, module, message):
    with pytest.raises(ValueError, match=message):
        code_of(tmp_path, {"__main__.py": "class Net: pass\n"}, imports=[], own={"Net": module})
