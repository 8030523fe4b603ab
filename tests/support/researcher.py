"""A researcher's project, in which every part is the user's own code, and the edits that it goes through."""

import importlib
import sys
from pathlib import Path

import numpy as np

from vsr import registry

FILES = {
    "own_config.py": "NOISE = 0.1\n",
    "own_helpers.py": """
import torch.nn.functional as F

def activate(x):
    return F.relu(x)
""",
    "own_net.py": """
from torch import nn
from own_helpers import activate
from vsr.registry import NETWORKS

@NETWORKS.register
class OwnNet(nn.Module):
    def __init__(self, *, width: int = 4):
        super().__init__()
        self.first = nn.Conv2d(3, width, 3, padding=1)
        self.last = nn.Conv2d(width, 3, 1)
        nn.init.zeros_(self.last.weight)  # which hides all before it

    def forward(self, x):
        features = activate(self.first(x))
        return x + self.last(features)
""",
    "own_loss.py": """
from torch import nn
from vsr.registry import LOSSES

@LOSSES.register
class OwnLoss(nn.Module):
    def forward(self, restored, target):
        error = restored - target
        return (error.square() + 1e-6).sqrt().mean()
""",
    "own_metric.py": """
import numpy as np
from vsr.interfaces import Metric
from vsr.registry import METRICS

@METRICS.register
class OwnError(Metric):
    higher_is_better = False

    def measure(self, restored, target, **_):
        return float(np.abs(restored.astype(float) - target).mean())
""",
    "own_data.py": """
from pathlib import Path
import numpy as np
import torch
from own_config import NOISE
from vsr.registry import DATASETS

@DATASETS.register
class OwnArrays:
    def __init__(self, *, folder: str):
        self.files = sorted(Path(folder).glob("*.npy"))

    def __len__(self):
        return len(self.files)

    def __getitem__(self, index):
        gt = torch.from_numpy(np.load(self.files[index]))
        noise = torch.randn(gt.shape, generator=torch.Generator().manual_seed(index))
        return {"lq": gt + NOISE * noise, "gt": gt}
""",
    "own_model.py": """
from vsr.models.image import ImageModel
from vsr.registry import MODELS, SCHEDULERS

@MODELS.register
class OwnModel(ImageModel):
    def losses(self, outputs, batch, step):
        terms = super().losses(outputs, batch, step)
        return {name: term * (1 if step < 2 else 2) for name, term in terms.items()}

@SCHEDULERS.register
def own_rates(*, base_lr: float):
    return lambda step: base_lr / step
""",
    "x.yml": """
name: run
model_type: OwnModel
scale: 1
imports: [own_net, own_loss, own_metric, own_data, own_model]
datasets:
  train: {type: OwnArrays, folder: train, batch_size_per_gpu: 1, num_worker_per_gpu: 0}
  val: {name: V, type: OwnArrays, folder: val, num_worker_per_gpu: 0}
network_g: {type: OwnNet}
train:
  total_iter: 2
  optim_g: {type: Adam, lr: 1.0e-2}
  scheduler: {type: own_rates}
  losses: {pixel: {type: OwnLoss}}
val: {metrics: {psnr: {type: calculate_psnr, crop_border: 0}, error: {type: OwnError}}}
logger: {use_tb_logger: false}
""",
    "s.yml": "opt: x.yml\nseeds: [0, 1]\nruns:\n  - {name: plain}\n",
}


def create():
    """Write the project into the working folder."""
    for name, text in FILES.items():
        Path(name).write_text(text, encoding="utf-8")
    arrays("train", 0)
    arrays("val", 1)


def arrays(folder, seed):
    Path(folder).mkdir(exist_ok=True)
    for number in range(2):
        values = np.random.default_rng((seed, number)).integers(256, size=(3, 12, 12)) / 255
        np.save(f"{folder}/{number}.npy", values.astype(np.float32))


def forget():
    """Let the next command import the project again, as a new process would."""
    for table in (each for each in vars(registry).values() if isinstance(each, registry.Registry)):
        for name in set(table.names()) - set(table.table):
            if table.get(name).__module__.startswith("own_"):
                table.remove(name)
    for name in [name for name in sys.modules if name.startswith("own_")]:
        del sys.modules[name]
    importlib.invalidate_caches()


def edit(name, old, new):
    text = Path(name).read_text(encoding="utf-8")
    assert old in text, f"{name} lacks {old!r}"
    Path(name).write_text(text.replace(old, new), encoding="utf-8")
    forget()


def add_variant(line):
    edit("s.yml", "  - {name: plain}\n", f"  - {{name: plain}}\n  - {line}\n")


def _rename_file():
    Path("own_loss.py").rename("own_criteria.py")
    edit("x.yml", "own_loss", "own_criteria")


def _rename_class():
    for name in ("own_net.py", "x.yml"):
        edit(name, "OwnNet", "OwnRestorer")


def _new_switch():
    edit("own_net.py", "(self, *, ", "(self, *, gated: bool = False, ")
    edit("own_net.py", "        self.last =", "        self.gated = gated\n        self.last =")
    edit("own_net.py", "        return x +", "        if self.gated:\n            x = x * x\n        return x +")


def _one_more_import():
    Path("own_figures.py").write_text("def draw():\n    pass\n", encoding="utf-8")
    edit("x.yml", "imports: [", "imports: [own_figures, ")


def _move_data():
    Path("train").rename("moved")
    edit("x.yml", "folder: train", "folder: moved")


def _new_network():
    text = Path("own_net.py").read_text(encoding="utf-8")
    edit("own_net.py", text, f"{text}\n@NETWORKS.register\nclass OwnNext(nn.Module):\n    pass\n")


# These are no difference.
UNSEEN = {
    "comment": lambda: edit("own_net.py", "# which hides", "# it hides"),
    "logging": lambda: edit("x.yml", "logger: {", "logger: {print_freq: 7, "),
    "another network": _new_network,
    "renamed file": _rename_file,
    "one more import": _one_more_import,
    "moved data": _move_data,
}
# These change no result, and cost one --keep.
HARMLESS = {
    "new switch": _new_switch,
    "renamed variable": lambda: edit("own_net.py", "features", "hidden"),
    "renamed class": _rename_class,
    "helper in other words": lambda: edit("own_helpers.py", "def activate(x):", "def activate(x):\n    x = x * 1"),
    "data set in other words": lambda: edit("own_data.py", "gt + NOISE * noise", "NOISE * noise + gt"),
}


def _edit_loss():
    edit("own_loss.py" if Path("own_loss.py").exists() else "own_criteria.py", "1e-6", "1e-4")


# Each edit, and what a sweep must say of it.
HARMFUL = {
    "network": (lambda: edit("own_net.py", "padding=1", "padding=1, padding_mode='reflect'"), "code of network_g"),
    "helper": (lambda: edit("own_helpers.py", "F.relu", "F.gelu"), "+     return F.gelu(x)"),
    "loss": (_edit_loss, "OwnLoss was edited"),
    "constant of the data set": (lambda: edit("own_config.py", "0.1", "0.11"), "own_config.NOISE"),
    "schedule": (lambda: edit("own_model.py", "base_lr / step", "base_lr / step**2"), "own_model.own_rates"),
    "model class": (lambda: edit("own_model.py", "else 2", "else 3"), "own_model.OwnModel"),
    "arrays made again": (lambda: arrays("train" if Path("train").exists() else "moved", 7), "datasets.train"),
}
MEASURED = {
    "metric": lambda: edit("own_metric.py", ".mean()", ".max()"),
    "validation arrays made again": lambda: arrays("val", 8),
}
