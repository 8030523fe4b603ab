"""FSRCNN: Accelerating the Super-Resolution Convolutional Neural Network (Dong et al., ECCV 2016, arXiv:1608.00367)."""

import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_counts, check_images, check_positive
from vsr.interfaces import Network
from vsr.registry import NETWORKS

DECONVOLUTION = 9  # side of the paper's last filters, in output pixels


@NETWORKS.register
class FSRCNN(Network):
    """Image super-resolution by an hourglass: extract, shrink, map, expand, enlarge.

    The paper's last layer is a 9x9 deconvolution. Here it is a convolution and a pixel shuffle, which is faster and
    at x3 has the same weights in another order. At x2 it reaches 10x10 pixels, at x4 12x12.

    Args:
        num_in_ch: Channels of the input and of the output; the paper uses luma.
        num_feat: Feature channels, d in the paper.
        num_shrunk: Channels of the mapping, s in the paper.
        num_conv: Convolutions of the mapping, m in the paper.
        upscale: Output size / input size.
    """

    checkpointed = (nn.Sequential,)
    channels_last = True

    def __init__(
        self, *, num_in_ch: int = 1, num_feat: int = 56, num_shrunk: int = 12, num_conv: int = 4, upscale: int = 3
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, num_feat=num_feat, num_shrunk=num_shrunk, upscale=upscale)
        check_counts(num_conv=num_conv)
        self.num_in_ch = num_in_ch
        self.scale = upscale
        self.extract = _conv_prelu(num_in_ch, num_feat, 5)
        self.shrink = _conv_prelu(num_feat, num_shrunk, 1)
        self.mapping = nn.Sequential(*(_conv_prelu(num_shrunk, num_shrunk, 3) for _ in range(num_conv)))
        self.expand = _conv_prelu(num_shrunk, num_feat, 1)
        radius = DECONVOLUTION // 2 // upscale  # in input pixels
        self.subpixels = nn.Conv2d(num_feat, num_in_ch * upscale**2, 2 * radius + 1, padding=radius)
        nn.init.normal_(self.subpixels.weight, std=0.001)
        nn.init.zeros_(self.subpixels.bias)  # type: ignore[arg-type]

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, num_in_ch, h, w) in [0, 1] to (b, num_in_ch, s*h, s*w)."""
        check_images(x, self.num_in_ch)
        features = self.shrink(self.extract(x))
        features = self.expand(self.mapping(features))
        return F.pixel_shuffle(self.subpixels(features), self.scale)


def _conv_prelu(inputs: int, outputs: int, side: int) -> nn.Sequential:
    conv = nn.Conv2d(inputs, outputs, side, padding=side // 2)
    nn.init.kaiming_normal_(conv.weight, a=0.25)  # for the initial slope of PReLU
    nn.init.zeros_(conv.bias)  # type: ignore[arg-type]
    return nn.Sequential(conv, nn.PReLU(outputs))
