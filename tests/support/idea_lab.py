"""Networks with extra inputs and further outputs, their data, and model classes of a user; ``imports: [idea_lab]``.

LQ is GT with holes, and the networks get the content of the holes as ``patch``. So they restore exactly if, and only
if, every extra input reaches them in its place. They have one parameter, which starts at its optimum.
"""

import torch
import torch.nn.functional as F
from torch import nn

from vsr.interfaces import EvaluationSet, Loss, Network, TrainingSet
from vsr.models.image import ImageModel
from vsr.registry import DATASETS, LOSSES, MODELS, NETWORKS

FRAMES = 5
OPTIONS = """
name: run
model_type: ImageModel
imports: [idea_lab]
datasets:
  train: {{type: HolesTrain, batch_size_per_gpu: 2, num_worker_per_gpu: 0}}
  val: {{type: HolesTest, num_worker_per_gpu: 0}}
network_g: {{type: Filler}}
path: {{experiments_root: {root}, results_root: {root}/results}}
train: {{total_iter: 2, optim_g: {{type: SGD, lr: 0.1}}, losses: {{pixel: {{type: MSELoss}}}}}}
val: {{metrics: {{l1: {{type: calculate_l1}}}}}}
logger: {{print_freq: 1, use_tb_logger: false}}
"""


def make_sample(index, layout, side=16, without=None):
    """``layout``: image, stereo, window (of three frames), clip, or fourth (an image with a mask as fourth channel)."""
    generator = torch.Generator().manual_seed(index)
    frames = {"window": (3,), "clip": (FRAMES,)}.get(layout, ())
    channels = 6 if layout == "stereo" else 3
    gt = torch.randint(1, 256, (*frames, channels, side, side), generator=generator, dtype=torch.uint8)
    holes = torch.rand(*frames, 1, side, side, generator=generator) < 0.5
    sample = {"lq": gt * ~holes, "gt": gt, "patch": gt * holes, "gain": 1.0, "key": str(index)}
    if layout == "window":
        sample["gt"] = gt[1]
    if layout == "fourth":
        sample["lq"] = torch.cat((sample["lq"], holes.to(torch.uint8) * 255))
    return {name: entry for name, entry in sample.items() if name != without}


@DATASETS.register
class HolesTrain(TrainingSet):
    def __init__(self, *, layout: str = "image", without: str | None = None):
        self.layout, self.without = layout, without

    def __len__(self):
        return 8

    def __getitem__(self, item):
        return make_sample(item[0], self.layout, without=self.without)


@DATASETS.register
class HolesTest(EvaluationSet):
    keys = ("10", "11", "12")

    def __init__(self, *, layout: str = "image", without: str | None = None, last_side: int = 16):
        self.layout, self.without, self.last_side = layout, without, last_side

    def __len__(self):
        return len(self.keys)

    def __getitem__(self, item):
        sample = make_sample(10 + item, self.layout, self.last_side if item == 2 else 16, self.without)
        if self.layout == "clip":
            sample["frames"] = [str(frame) for frame in range(FRAMES)]
        return sample


@NETWORKS.register
class Filler(Network):
    extra_inputs = ("patch", "gain")
    scale, size_multiple = 1, 2

    def __init__(self, *, temporal: str = "image", kind: str = "restoration", start: float = 1.0):
        super().__init__()
        self.temporal, self.kind = temporal, kind
        if temporal == "window":
            self.num_frame = 3
        self.weight = nn.Parameter(torch.tensor(start))

    def forward(self, x, patch, gain):
        assert gain.dtype == torch.float32
        filled = x + self.weight * gain.view(-1, *[1] * (x.dim() - 1)) * patch
        if self.temporal == "window":
            filled, patch = filled[:, 1], patch[:, 1]
        half = F.avg_pool2d(filled.flatten(0, -4), 2).unflatten(0, filled.shape[:-3])
        return {"restored": filled, "half": half, "filling": self.weight * patch}


@NETWORKS.register
class Stages(Network):
    """Returns a list, and has a batch norm."""

    def __init__(self, *, channels: int = 3):
        super().__init__()
        self.first = nn.Sequential(nn.Conv2d(channels, 3, 1), nn.BatchNorm2d(3))
        self.second = nn.Conv2d(3, 3, 1)

    def forward(self, x):
        rough = x[:, :3] + 0.1 * self.first(x)
        return [rough, rough + 0.1 * self.second(rough)]


@LOSSES.register
class Detached(Loss):
    """Has no gradient, although its result claims to."""

    def forward(self, restored, target):
        return (restored - target).abs().mean().detach().requires_grad_(True)


@LOSSES.register
class Learned(Loss):
    def __init__(self):
        super().__init__()
        self.factor = nn.Parameter(torch.ones(2))

    def forward(self, restored, target):
        return self.factor.mean() * (restored - target).abs().mean()


@MODELS.register
class OwnForward(ImageModel):
    def forward(self, batch):
        return {"restored": self.network_g(batch["lq"])[-1]}


@MODELS.register
class OwnRestore(ImageModel):
    def restore(self, batch):
        return self.network_g(batch["lq"])[-1]


@MODELS.register
class OwnStep(ImageModel):
    """Bypasses the exchange of gradients."""

    def train_step(self, batches, step):
        batch = self.prepare(batches[0])
        self.optimizer.zero_grad()
        loss = F.l1_loss(self.network_g(batch["lq"])[-1], batch["gt"])
        loss.backward()
        self.optimizer.step()
        return {"total": loss.detach(), "grad_norm": torch.zeros(())}
