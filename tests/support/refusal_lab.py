"""A user's classes for tests of refusals: each faulty one has a healthy twin."""

import copy

import torch
import torch.nn.functional as F
from torch import nn

from vsr.models import ImageModel, VideoModel
from vsr.registry import DATASETS, LOSSES, METRICS, MODELS


def enlarged(lq):
    return F.interpolate(lq, scale_factor=2)


@MODELS.register
class HalvesInTraining(ImageModel):
    def forward(self, batch):
        return {"restored": self.network_g(batch["lq"]) / 2}


@MODELS.register
class HalvesAlways(HalvesInTraining):
    def restore(self, batch):
        return self.network_g(batch["lq"]) / 2 + super().restore(batch) / 4


@MODELS.register
class AddsAnOutput(ImageModel):
    def forward(self, batch):
        restored = self.network_g(batch["lq"])
        return {"restored": restored.clamp(0, 1), "detail": restored - enlarged(batch["lq"])}


@MODELS.register
class LooksAtTruth(ImageModel):
    def restore(self, batch):
        return (super().restore(batch) + batch["gt"]) / 2


@MODELS.register
class RemembersFrames(ImageModel):
    last = 0

    def restore(self, batch):
        self.last = (super().restore(batch) + self.last) / 2
        return self.last


@MODELS.register
class InvertsVideo(VideoModel):
    def restore(self, batch):
        return 1 - super().restore(batch)


@MODELS.register
class CopiesEarly(ImageModel):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.past = copy.deepcopy(self.network_g).requires_grad_(False)


@MODELS.register
class FillsItsCopy(CopiesEarly):
    def load_pretrained(self, source):
        loaded = super().load_pretrained(source)
        self.past.load_state_dict(self.network_g.state_dict())
        return loaded


@MODELS.register
class StepsAlone(ImageModel):
    def accumulate(self, batches, step):
        batch = self.prepare(batches[0])
        self.optimizer.zero_grad()
        loss = F.l1_loss(self.network_g(batch["lq"]), batch["gt"])
        loss.backward()
        return {"total": loss.detach()}


@MODELS.register
class TrainsAGain(ImageModel):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.gain = nn.Parameter(torch.ones(()))
        self.gain_optimizer = torch.optim.SGD([self.gain], 0.1)

    def losses(self, outputs, batch, step):
        return super().losses(outputs, batch, step) | {"gain": (self.gain * outputs["restored"]).mean()}


@MODELS.register
class SavesItsGain(TrainsAGain):
    def state_dict(self):
        return {**super().state_dict(), "gain": self.gain.detach()}


@LOSSES.register
class WeightedError(nn.Module):
    def __init__(self, *, trainable: bool = False, detached: bool = False):
        super().__init__()
        self.weight = nn.Parameter(torch.ones(()), requires_grad=trainable)
        self.detached = detached

    def forward(self, pred, target):
        return self.weight * F.l1_loss(pred.detach() if self.detached else pred, target)


@METRICS.register
def mean_error(img, img2):
    return float(abs(img.astype(float) - img2).mean())


@DATASETS.register
class Levels(torch.utils.data.Dataset):
    def __init__(self, *, white: float = 1.0):
        self.white = white

    def __len__(self):
        return 2

    def __getitem__(self, index):
        gt = self.white * torch.rand(3, 16, 16, generator=torch.Generator().manual_seed(index))
        return {"lq": F.avg_pool2d(gt, 2), "gt": gt, "key": str(index)}
