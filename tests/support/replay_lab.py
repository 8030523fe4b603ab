"""Users' networks and model classes whose result depends on a state of the host, which a CUDA graph would freeze."""

import itertools
import random

import numpy as np
import torch
import torch.nn.functional as F
from torch import nn

from vsr.archs.edvr import EDVR
from vsr.models import VideoModel
from vsr.registry import LOSSES, MODELS, NETWORKS

LATE = 4  # a step after the comparison of the graph


@NETWORKS.register
class GainNet(nn.Module):
    temporal, scale, num_frame = "window", 2, 3

    def __init__(self):
        super().__init__()
        self.first = nn.Conv2d(9, 4, 3, padding=1, bias=False)
        self.norm = nn.BatchNorm2d(4)
        self.drop = nn.Dropout2d(0.2)
        self.last = nn.Conv2d(4, 12, 3, padding=1)
        self.calls = 0

    def gain(self, x):
        return 1.0

    def forward(self, x):
        features = self.drop(self.norm(self.first(x.flatten(1, 2)))).contiguous()
        detail = F.pixel_shuffle(self.last(features.view(features.shape)), 2)
        return F.interpolate(x[:, 1], scale_factor=2) + (self.gain(x) if self.training else 1) * detail


@NETWORKS.register
class ReplayedNet(GainNet):
    replayable = True


@NETWORKS.register
class RecomputedNet(GainNet):
    replayable = True
    checkpointed = (nn.Dropout2d,)


@NETWORKS.register
class CountingNet(ReplayedNet):  # which does not inherit the promise
    def gain(self, x):
        self.calls += 1
        return 1.0 if self.calls < LATE + 4 else 0.5


@NETWORKS.register
class PythonDrawNet(GainNet):
    def gain(self, x):
        return random.random()


@NETWORKS.register
class NumpyDrawNet(GainNet):
    def gain(self, x):
        return np.random.rand()  # noqa: NPY002


@NETWORKS.register
class HostDrawNet(GainNet):
    def gain(self, x):
        return float(torch.rand(()))


@NETWORKS.register
class ReadingNet(GainNet):
    def gain(self, x):
        return float(x.mean())


@NETWORKS.register
class RememberingNet(GainNet):
    def gain(self, x):
        self.calls = 0.5 * self.calls + x.mean()  # a new tensor in each step
        return self.calls


@NETWORKS.register
class AlternatingEDVR(EDVR):
    def __init__(self):
        super().__init__(num_feat=4, num_frame=3, deformable_groups=1, num_extract_block=1, num_reconstruct_block=1)
        self.signs = itertools.cycle((1, 1, 1, 0.5))

    def reconstruct(self, pyramid, center):
        return super().reconstruct(pyramid, center) * (next(self.signs) if self.training else 1)


@MODELS.register
class LateLossModel(VideoModel):
    def losses(self, outputs, batch, step):
        return {name: term * (1 if step < LATE else 2) for name, term in super().losses(outputs, batch, step).items()}


@MODELS.register
class AnnealingModel(VideoModel):
    def train_step(self, batches, step):
        self.noise_level = 1 / step
        return super().train_step(batches, step)

    def losses(self, outputs, batch, step):
        return {"pixel": self.noise_level * F.l1_loss(outputs["restored"], batch["gt"])}


@LOSSES.register
class GrowingLoss(nn.Module):
    calls = 0

    def forward(self, restored, target):
        self.calls += 1
        return self.calls * F.l1_loss(restored, target)
