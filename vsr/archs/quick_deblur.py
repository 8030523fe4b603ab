"""QuickDeblur: a small network for single pictures that learns to undo motion blur within minutes.

Blur is hard to learn because each direction needs other filters, and because its traces are faint and far apart. So:

- Every layer is symmetric, and each sample also teaches its seven flips and rotations.
- The layers get the fine detail of the brightness, strongly amplified.
- Most layers work on squares of 4 x 4 pixels, where they see far and cost little.

examples/studies/default compares it with NAFNet. Shapes: b batch, c channels, h w size of a picture.
"""

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.archs.blocks import check_counts, check_images, check_positive
from vsr.archs.gated_lkvsr import last_layer
from vsr.archs.recurrent_lkvsr import trunk
from vsr.archs.symmetry import Places, keep_symmetric, make_symmetric
from vsr.interfaces import Network
from vsr.registry import NETWORKS

COARSE, FINE = 4, 2  # sides of the squares of pixels on which the two trunks work
FINE_FEAT, FINE_BLOCKS = 32, 1
DETAIL_GAIN = 24  # brings the detail of a blurred picture near 1
BRIGHTNESS_STEP = 1 / 8  # size of a change of the brightness
COLOUR_STEP = 1 / 32  # colours have less detail to restore


def fine_detail(x: Tensor) -> Tensor:
    """Return how much brighter each pixel is than its square of 3 x 3, as (b, 1, h, w)."""
    grey = x.mean(1, keepdim=True)
    return grey - F.avg_pool2d(F.pad(grey, (1, 1, 1, 1), mode="replicate"), 3, stride=1)


@NETWORKS.register
class QuickDeblur(Network):
    """Small deblurring network for single pictures, for short trainings. It treats all directions alike.

    Args:
        num_feat: Number of feature channels at a quarter of the size: a multiple of 16.
        num_block: Number of residual blocks at that size.
        num_in_ch: Number of channels of a picture, and of the output: 1 for grey.
    """

    scale = 1
    size_multiple = COARSE
    channels_last = True

    def __init__(self, *, num_feat: int = 80, num_block: int = 4, num_in_ch: int = 3) -> None:
        super().__init__()
        check_positive(num_feat=num_feat, num_in_ch=num_in_ch)
        check_counts(num_block=num_block)
        if num_feat % COARSE**2:
            raise ValueError(f"num_feat: expected a multiple of {COARSE**2}, such as 64 or 80, got {num_feat}.")
        self.num_in_ch = num_in_ch
        planes = 1 + num_in_ch  # the brightness and each colour
        coarse_in = Places(planes * COARSE**2, COARSE)
        fine_in = Places((planes + num_feat // COARSE**2) * FINE**2, FINE)
        fine_out = Places(planes * FINE**2, FINE)

        self.coarse_trunk = trunk(coarse_in.channels, num_feat, num_block)
        self.fine_trunk = trunk(fine_in.channels, FINE_FEAT, FINE_BLOCKS)
        self.changes = last_layer(FINE_FEAT, fine_out.channels)
        make_symmetric(self.coarse_trunk, [coarse_in], [Places(num_feat, COARSE)])
        make_symmetric(self.fine_trunk, [fine_in], [Places(FINE_FEAT, COARSE)])
        make_symmetric(self.changes, [Places(FINE_FEAT, COARSE)], [fine_out])

    def forward(self, x: Tensor) -> Tensor:
        """Map pictures (b, c, h, w), whose sides are multiples of 4, to the same shape."""
        check_images(x, self.num_in_ch)
        if any(side % COARSE for side in x.shape[2:]):
            raise ValueError(f"x: expected sides that are multiples of {COARSE}, got {tuple(x.shape)}. Pad it.")
        keep_symmetric(self)
        planes = torch.cat((DETAIL_GAIN * fine_detail(x), (x - 0.5) / 2), 1)
        coarse = F.pixel_shuffle(self.coarse_trunk(F.pixel_unshuffle(planes, COARSE)), COARSE)
        fine = self.fine_trunk(F.pixel_unshuffle(torch.cat((planes, coarse), 1), FINE))
        changes = F.pixel_shuffle(self.changes(fine), FINE)
        return x + BRIGHTNESS_STEP * changes[:, :1] + COLOUR_STEP * changes[:, 1:]
