"""The output layers that EDVR and the recurrent networks share: features to the detail of a larger picture."""

from typing import Any

import torch.nn.functional as F
from torch import Tensor, nn


def last_step(scale: int) -> int:
    """Return what ``upconv2`` enlarges by: 4 is two steps of 2; for 2 and 3 there is no ``upconv1``.

    So a network for x2 can take all weights of one for x4, but those of the step that it lacks.
    """
    return 3 if scale == 3 else 2


class OutputLayers(nn.Module):
    """A base class, because official checkpoints have these convolutions at the top level of the network."""

    def add_output_layers(self, num_feat: int, enlarges_by: int = 4, num_out_ch: int = 3) -> None:
        """Create the layers, for a factor of 2, 3 or 4."""
        self.enlarges_by = enlarges_by
        if enlarges_by == 4:
            self.upconv1 = nn.Conv2d(num_feat, num_feat * 4, 3, padding=1)
        self.upconv2 = nn.Conv2d(num_feat, 64 * last_step(enlarges_by) ** 2, 3, padding=1)
        self.conv_hr = nn.Conv2d(64, 64, 3, padding=1)
        self.conv_last = nn.Conv2d(64, num_out_ch, 3, padding=1)

    def upsample(self, x: Tensor) -> Tensor:
        """Map features (b, num_feat, h, w) to detail (b, num_out_ch, s*h, s*w), where s is ``enlarges_by``."""
        if self.enlarges_by == 4:
            x = F.leaky_relu(F.pixel_shuffle(self.upconv1(x), 2), 0.1)
        x = F.leaky_relu(F.pixel_shuffle(self.upconv2(x), last_step(self.enlarges_by)), 0.1)
        detail: Tensor = self.conv_last(F.leaky_relu(self.conv_hr(x), 0.1))
        return detail


def enlarged_detail(network: Any, feature: Tensor) -> Tensor:
    """Run ``OutputLayers.upsample`` for any network that has its layers."""
    return OutputLayers.upsample(network, feature)
