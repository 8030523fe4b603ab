"""Model classes with an objective of their own, and networks for them."""

import copy

import torch
import torch.nn.functional as F
from torch import nn

from vsr.interfaces import OwnMetric, RecurrentNetwork
from vsr.models import ImageModel, VideoModel
from vsr.registry import BATCH_AUGMENTS, LOSSES, MODELS, NETWORKS


@NETWORKS.register
class CachingNet(nn.Module):
    """Keeps a tensor for each size, as VRT keeps its attention mask."""

    def __init__(self):
        super().__init__()
        self.conv = nn.Conv2d(3, 3, 3, padding=1)
        self.masks = {}

    def forward(self, x):
        return x + self.conv(x) * self.masks.setdefault(x.shape[-2:], torch.full(x.shape[-2:], 0.1))


@NETWORKS.register
class ThreeFrames(nn.Module):
    temporal, num_frame, scale = "window", 3, 1

    def __init__(self):
        super().__init__()
        self.conv = nn.Conv2d(9, 3, 3, padding=1)

    def forward(self, x):
        return x[:, 1] + 0.1 * self.conv(x.flatten(1, 2))


@MODELS.register
class SmoothModel(ImageModel):
    own_metrics = {  # noqa: RUF012
        "change": OwnMetric("mean change", higher_is_better=False, of_baselines=True),
        "drawn": OwnMetric("a random number", higher_is_better=True),
    }

    def losses(self, outputs, batch, step):
        return super().losses(outputs, batch, step) | {"smooth": outputs["restored"].diff().abs().mean()}

    def own_values(self, restored, batch):
        return {"change": F.l1_loss(restored, batch["lq"]), "drawn": torch.rand(())}


@MODELS.register
class NextFrameModel(VideoModel):
    """The network gets every second frame of five. Each frame of a clip but the last has a value: its number."""

    own_objective = True
    forward_only_trains = True
    own_metrics = {"number": OwnMetric("number of the frame", higher_is_better=False)}  # noqa: RUF012

    def forward(self, batch):
        return super().forward({**batch, "lq": batch["lq"][:, ::2]})

    def losses(self, outputs, batch, step):
        return {"next": F.l1_loss(outputs["restored"], batch["lq"][:, 3])}

    def own_values(self, restored, batch):
        return {"number": [*range(restored.shape[1] - 1), None]}


@MODELS.register
class GradientModel(ImageModel):
    def restore(self, batch):
        network = copy.deepcopy(self.inference_network).requires_grad_(True)
        with torch.enable_grad():
            F.mse_loss(network(batch["lq"]), batch["lq"]).backward()
            torch.optim.SGD(network.parameters(), 0.1).step()
            return network(batch["lq"])


@LOSSES.register
class VariationLoss(nn.Module):
    def of_step(self, outputs, batch, network):
        return outputs["restored"].diff().abs().mean()


@BATCH_AUGMENTS.register
class BareFlip:
    def apply(self, lq, gt, rng):
        return lq.flip(-1), gt.flip(-1)


@NETWORKS.register
class RunningSum(RecurrentNetwork):
    """Returns the sum of the frames so far, in which each step multiplies the state by one weight."""

    scale = 1

    def __init__(self):
        super().__init__()
        self.keep = nn.Parameter(torch.tensor(0.5))

    def update(self, branch, features, state, flow):
        state = self.keep * (0 if state is None else state) + features["frame"]
        return {"sum": state}, state

    def decode(self, features):
        return features["sum"]


@MODELS.register
class PiecesModel(VideoModel):
    def piece_frames(self, step):
        return 2


@MODELS.register
class ShowingModel(ImageModel):
    def losses(self, outputs, batch, step):
        self.log_picture("inputs", batch["lq"], step)
        self.log_histogram("numbers", torch.tensor([1.0, 2.0, torch.nan, step]), step)
        return {"smooth": outputs["restored"].diff().abs().mean()}


@LOSSES.register
class TwoTermsLoss(nn.Module):
    def forward(self, restored, target):
        return {"l1": F.l1_loss(restored, target), "l2": F.mse_loss(restored, target)}


@MODELS.register
class CountingModel(SmoothModel):
    """Logs further values, and keeps a copy of the network."""

    further = 7

    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.past = [copy.deepcopy(self.network_g).requires_grad_(False)]

    def train_step(self, batches, step):
        return super().train_step(batches, step) | {"further": self.further}


@LOSSES.register
class LabelledLoss(nn.Module):
    def of_step(self, outputs, batch, network):
        errors = (outputs["restored"] - batch["partial_gt"]).abs().flatten(1).mean(1)
        return (errors * (batch["part"] == 0)).mean()
