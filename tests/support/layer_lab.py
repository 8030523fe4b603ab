"""Model classes of a user that add layers; ``imports: [layer_lab]``."""

import torch
from torch import nn

from vsr.models.video import VideoModel
from vsr.registry import MODELS


@MODELS.register
class HeadInNetwork(VideoModel):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.network_g.added = nn.Conv2d(3, 3, 1)
        nn.init.zeros_(self.network_g.added.weight)

    def forward(self, batch):
        restored = self.network_g(batch["lq"])
        return {"restored": restored + self.network_g.added(restored)}

    def restore(self, batch):
        restored = super().restore(batch)
        return restored + self.inference_network.added(restored)


@MODELS.register
class HeadBeside(VideoModel):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.heads = [nn.Conv2d(3, 3, 1)]

    def losses(self, outputs, batch, step):
        return super().losses({"restored": self.heads[0](outputs["restored"])}, batch, step)


@MODELS.register
class FixedHead(HeadBeside):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.heads[0].requires_grad_(False)


@MODELS.register
class LateGain(VideoModel):
    def losses(self, outputs, batch, step):
        if step == 3:
            self.network_g.gain = nn.Parameter(torch.ones(()))
        return super().losses({"restored": outputs["restored"] * getattr(self.network_g, "gain", 1)}, batch, step)
