"""ESPCN: the efficient sub-pixel convolutional network (Shi et al., CVPR 2016, arXiv:1609.05158)."""

from typing import Literal

import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_images, check_positive
from vsr.interfaces import Network
from vsr.registry import NETWORKS

ACTIVATIONS = {"tanh": nn.Tanh, "relu": nn.ReLU}
# Initial standard deviation of the first filters. With small weights, tanh and the whole network would be linear.
FIRST_STD = 0.6
MID_GREY = 0.45


@NETWORKS.register
class ESPCN(Network):
    """Image super-resolution by three convolutions at the input's size, and a pixel shuffle.

    Args:
        num_in_ch: Channels of the input and of the output; the paper uses luma.
        num_feat: Channels after the first convolution.
        num_mapped: Channels after the second one.
        upscale: Output size / input size.
        act_type: The paper prefers 'tanh', and also reports 'relu'.
    """

    checkpointed = (nn.Sequential,)
    channels_last = True

    def __init__(
        self,
        *,
        num_in_ch: int = 1,
        num_feat: int = 64,
        num_mapped: int = 32,
        upscale: int = 3,
        act_type: Literal["tanh", "relu"] = "tanh",
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, num_feat=num_feat, num_mapped=num_mapped, upscale=upscale)
        if act_type not in ACTIVATIONS:
            raise ValueError(f"act_type: expected 'tanh' or 'relu', got {act_type!r}.")
        self.num_in_ch = num_in_ch
        self.scale = upscale
        self.extract = nn.Sequential(_first_conv(num_in_ch, num_feat), ACTIVATIONS[act_type]())
        self.mapping = nn.Sequential(nn.Conv2d(num_feat, num_mapped, 3, padding=1), ACTIVATIONS[act_type]())
        self.subpixels = nn.Conv2d(num_mapped, num_in_ch * upscale**2, 3, padding=1)
        nn.init.normal_(self.subpixels.weight, std=0.001)
        nn.init.zeros_(self.subpixels.bias)  # type: ignore[arg-type]

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, num_in_ch, h, w) in [0, 1] to (b, num_in_ch, s*h, s*w)."""
        check_images(x, self.num_in_ch)
        features = self.mapping(self.extract(x))
        return F.pixel_shuffle(self.subpixels(features), self.scale)


def _first_conv(inputs: int, outputs: int) -> nn.Conv2d:
    """Return a 5x5 convolution with large weights. Its bias maps mid grey to 0, where tanh is steepest."""
    conv = nn.Conv2d(inputs, outputs, 5, padding=2)
    nn.init.normal_(conv.weight, std=FIRST_STD)
    conv.bias = nn.Parameter(-MID_GREY * conv.weight.detach().sum((1, 2, 3)))
    return conv
