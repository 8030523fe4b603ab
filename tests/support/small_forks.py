"""Two small forks of BasicSR, written for the tests: a package that imports it, and a copy without registries."""

from pathlib import Path

SCAN = """
import importlib, os
names = sorted(name[:-3] for name in os.listdir(os.path.dirname(__file__)) if name.endswith(("_arch.py", "_model.py")))
modules = [importlib.import_module(f"{__name__}.{name}") for name in names]
"""
NETWORK = """
class {name}(nn.Module):
    def __init__(self, window_size: int = 4):
        super().__init__()
        self.window_size = window_size
        self.first, self.last, self.spare = nn.Conv2d(3, 4, 3, 1, 1), nn.Conv2d(4, 3, 3, 1, 1), nn.Conv2d(1, 1, 1)

    def forward(self, x):
        assert x.shape[2] % self.window_size == x.shape[3] % self.window_size == 0, "not padded"
        return x + self.last(self.first(x))
"""
VALIDATION = """
    def nondist_validation(self, dataloader, current_iter, tb_logger, save_img):
        assert dataloader.dataset.opt["name"] == "photos"
        for data in dataloader:
            self.feed_data(data)
            (height, width), side = self.lq.shape[2:], self.opt["tile"]["side"]
            padded = torch.nn.functional.pad(self.lq, (0, -width % side, 0, -height % side), "reflect")
            self.output = self.net_g(padded)[..., :height, :width]
            visuals = self.get_current_visuals()
            images = [visuals[name][..., 1:, :] for name in ("result", "gt")]  # it does not measure the first row
            if self.opt["val"].get("use_image", True):
                images = tensor2img(images)
            for option in (self.opt["val"]["metrics"] or {}).values():
                calculate_psnr(*images, crop_border=0)
"""

PACKAGE = {
    "lab/__init__.py": "from .archs import *\nfrom .models import *\nfrom .version import __version__\n",
    "lab/archs/__init__.py": SCAN,
    "lab/archs/a_broken_arch.py": """
from basicsr.utils.registry import ARCH_REGISTRY
from compiled_scan import Scan

@ARCH_REGISTRY.register()
class HAT(Scan):
    pass
""",
    "lab/archs/edsr_arch.py": """
import basicsr.archs.arch_util as util
import plotting_library.pyplot
from basicsr.archs.arch_util import *
from basicsr.utils import registry
from timm.models.layers import to_2tuple
from torch import nn

assert util.make_layer is make_layer and to_2tuple(1) == (1, 1)

@registry.ARCH_REGISTRY.register()"""
    + NETWORK.format(name="EDSR")
    + """
@registry.ARCH_REGISTRY.register()
class Plotting(EDSR):
    def forward(self, x):
        plotting_library.pyplot.show()
""",
    "lab/models/__init__.py": SCAN,
    "lab/models/hat_model.py": """
import torch
from basicsr.metrics import calculate_psnr
from basicsr.models.sr_model import SRModel
from basicsr.utils import tensor2img
from basicsr.utils.registry import MODEL_REGISTRY

@MODEL_REGISTRY.register()
class HATModel(SRModel):"""
    + VALIDATION
    + """
@MODEL_REGISTRY.register()
class ScalingModel(HATModel):
    def optimize_parameters(self, scaler, current_iter):
        scaler = torch.amp.GradScaler("cpu") if self.opt["scaled"] else scaler
        self.optimizer_g.zero_grad()
        loss = self.cri_pix(self.net_g(self.lq), self.gt)
        scaler.scale(loss).backward()
        scaler.step(self.optimizer_g)
        self.log_dict = {"l_pix": loss}
""",
}

COPY = {
    "basicsr/train.py": "raise SystemExit('reads the command line')\n",
    "basicsr/data/pair_dataset.py": """
import torch
from torchvision.transforms.functional import normalize

class PairedImageDataset:
    def __init__(self, opt):
        self.opt = opt

    def __len__(self):
        return 4

    def __getitem__(self, index):
        side = self.opt.get("gt_size", 10)
        gt = normalize(torch.rand(3, side, side), [0.0], [2.0])
        return {"lq": (gt + 0.1).numpy(), "gt": gt}
""",
    "basicsr/metrics/psnr.py": "def calculate_psnr(img1, img2, crop_border=0):\n    return float(img2.max())\n",
    "basicsr/models/archs/__init__.py": SCAN,
    "basicsr/models/archs/edsr_arch.py": "from torch import nn\n" + NETWORK.format(name="EDSR"),
    "basicsr/models/base_model.py": """
import torch

class BaseModel:
    def __init__(self, opt):
        self.opt, self.device, self.optimizers, self.schedulers = opt, "cuda", [], []

    def feed_data(self, data):
        self.lq, self.gt = data["lq"].to(self.device), data["gt"].cuda()

    def setup_schedulers(self):
        gamma = self.opt["train"]["scheduler"]["gamma"]
        self.schedulers.append(torch.optim.lr_scheduler.ExponentialLR(self.optimizer_g, gamma))

    def update_learning_rate(self, current_iter, warmup_iter=-1):
        if current_iter > 1:
            self.schedulers[0].step()
""",
    "basicsr/models/clean_model.py": """
import torch
from basicsr.metrics.psnr import calculate_psnr
from basicsr.models.archs.edsr_arch import EDSR
from basicsr.models.base_model import BaseModel
from basicsr.utils import tensor2img

class HATModel(BaseModel):
    def __init__(self, opt):
        super().__init__(opt)
        self.net_g = self.model_to_device(EDSR())
        if opt["is_train"]:
            settings = opt["train"]["optim_g"]
            self.optimizer_g = getattr(torch.optim, settings.pop("type"))(self.net_g.parameters(), **settings)
            self.optimizers.append(self.optimizer_g)
            self.setup_schedulers()

    def feed_train_data(self, data):
        self.feed_data(data)
        self.mixed = float(self.opt["train"]["mixing_augs"]["mixup"])

    def optimize_parameters(self, current_iter):
        if current_iter in (1, 4):
            self.net_g.get_submodule("module.first" if self.opt["dist"] else "first").requires_grad_(current_iter > 1)
        self.optimizer_g.zero_grad()
        loss = (self.net_g(self.lq) - self.gt).abs().mean()
        (loss * (torch.nan if current_iter == self.opt.get("broken_step") else 1)).backward()
        self.optimizer_g.step()
        self.log_dict = self.reduce_loss_dict({"l_pix": loss, "mixed": self.mixed})
"""
    + VALIDATION,
}

OPTIONS = """
name: lab
model_type: HATModel
tile: {side: 4}
datasets:
  train: {type: PairedImageDataset, dataroot_gt: gt, dataroot_lq: gt, gt_size: 8, num_worker_per_gpu: 0, task: SR}
  val: {name: photos, type: PairedImageDataset, dataroot_gt: val, dataroot_lq: val, num_worker_per_gpu: 0}
network_g: {type: EDSR, window_size: 4}
path: {resume_state: ~, resume_state: ~}
train:
  total_iter: 4
  optim_g: {type: Adam, lr: 1e-2}
  pixel_opt: {type: L1Loss}
val: {val_freq: 2, save_img: no, metrics: {psnr: {type: calculate_psnr}}}
logger: {print_freq: 1, save_checkpoint_freq: 1, use_tb_logger: false}
"""


def write_fork(folder: Path, files: dict[str, str]) -> None:
    """Write the files of a fork."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")
