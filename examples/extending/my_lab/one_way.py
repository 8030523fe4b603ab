import torch
import torch.nn.functional as F
from torch import nn

from vsr.interfaces import RecurrentNetwork
from vsr.registry import NETWORKS


@NETWORKS.register
class OneWaySR(RecurrentNetwork):
    """A small network for x4 that takes features forward through a clip."""

    scale = 4

    def __init__(self, *, width: int = 16) -> None:
        super().__init__()
        self.width = width
        self.cell = nn.Conv2d(3 + width, width, 3, padding=1)
        self.last = nn.Conv2d(width, 3 * self.scale**2, 3, padding=1)

    def update(self, branch, features, state, flow):
        frame = features["frame"]
        if state is None:
            state = frame.new_zeros(len(frame), self.width, *frame.shape[2:])
        state = torch.tanh(self.cell(torch.cat((frame, state), 1)))
        return {"hidden": state}, state

    def decode(self, features):
        enlarged = F.interpolate(features["frame"], scale_factor=self.scale, mode="bilinear")
        return enlarged + F.pixel_shuffle(self.last(features["hidden"]), self.scale)
