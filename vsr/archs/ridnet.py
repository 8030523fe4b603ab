"""RIDNet: denoising of real images with feature attention (Anwar and Barnes, ICCV 2019, arXiv:1904.07396)."""

from collections.abc import Sequence

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import ResidualBlockNoBN, check_images, check_positive, for_bands, grey_value
from vsr.archs.edsr import check_range
from vsr.archs.rcan import ChannelAttention
from vsr.interfaces import Network
from vsr.registry import NETWORKS


class MergeRun(nn.Module):
    """Two branches of dilated convolutions, concatenated, with a residual connection."""

    def __init__(self, channels: int) -> None:
        super().__init__()
        self.dilation1, self.dilation2 = _branch(channels, 1, 2), _branch(channels, 3, 4)
        self.aggregation = nn.Sequential(nn.Conv2d(2 * channels, channels, 3, padding=1), nn.ReLU())

    def forward(self, x: Tensor) -> Tensor:
        return x + self.aggregation(torch.cat((self.dilation1(x), self.dilation2(x)), 1))


class EResidualBlockNoBN(nn.Module):
    """Residual block of three convolutions."""

    def __init__(self, channels: int) -> None:
        super().__init__()
        self.body = nn.Sequential(
            nn.Conv2d(channels, channels, 3, padding=1),
            nn.ReLU(),
            nn.Conv2d(channels, channels, 3, padding=1),
            nn.ReLU(),
            nn.Conv2d(channels, channels, 1),
        )

    def forward(self, x: Tensor) -> Tensor:
        return F.relu(x + self.body(x))


class EAM(nn.Module):
    """Enhancement attention module; keeps the shape (b, channels, h, w)."""

    def __init__(self, channels: int) -> None:
        super().__init__()
        self.merge = MergeRun(channels)
        self.block1 = ResidualBlockNoBN(channels)
        self.block2 = EResidualBlockNoBN(channels)
        self.ca = ChannelAttention(channels, 16)

    def forward(self, x: Tensor) -> Tensor:
        return self.ca(self.block2(F.relu(self.block1(self.merge(x)))))


@NETWORKS.register
class RIDNet(Network):
    """Image denoising by residual blocks with channel attention.

    The channel attention pools globally, so tiled inference differs a little from whole-image inference.

    Args:
        in_channels, out_channels: Channels of the input and of the output, the same number.
        mid_channels: Feature channels, 16 or more.
        num_block: Attention modules.
        img_range: The network calculates with pixels in [0, img_range]; its input and output are in [0, 1].
        rgb_mean, rgb_std: Mean and standard deviation of colours in [0, 1], the initial values of the first and the
            last layer.
    """

    scale = 1
    checkpointed = (EAM,)
    channels_last = True

    def __init__(
        self,
        *,
        in_channels: int = 3,
        mid_channels: int = 64,
        out_channels: int = 3,
        num_block: int = 4,
        img_range: float = 255.0,
        rgb_mean: Sequence[float] = (0.4488, 0.4371, 0.4040),
        rgb_std: Sequence[float] = (1.0, 1.0, 1.0),
    ) -> None:
        super().__init__()
        check_positive(num_block=num_block)
        check_range(img_range)
        if in_channels < 1 or out_channels != in_channels or mid_channels < 16:
            raise ValueError(
                "in_channels, mid_channels, out_channels: expected 1 or more, 16 or more, and the first again, "
                f"got {in_channels}, {mid_channels}, {out_channels}."
            )
        self.img_range = img_range
        self.num_in_ch = in_channels
        if in_channels == 1:
            rgb_mean, rgb_std = (grey_value(values) for values in (rgb_mean, rgb_std))
        rgb_mean, rgb_std = for_bands(rgb_mean, in_channels, 0.0), for_bands(rgb_std, in_channels, 1.0)
        self.sub_mean = _shift([-img_range * mean for mean in rgb_mean], rgb_std)
        self.add_mean = _shift([img_range * mean for mean in rgb_mean], rgb_std)
        self.head = nn.Conv2d(in_channels, mid_channels, 3, padding=1)
        self.body = nn.Sequential(*(EAM(mid_channels) for _ in range(num_block)))
        self.tail = nn.Conv2d(mid_channels, out_channels, 3, padding=1)

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, 3, h, w), RGB in [0, 1], to the same shape."""
        check_images(x, self.num_in_ch)
        x = x * self.img_range
        features = F.relu(self.head(self.sub_mean(x)))
        return (x + self.add_mean(self.tail(self.body(features)))) / self.img_range


def _branch(channels: int, first: int, second: int) -> nn.Sequential:
    """Return two convolutions with these dilations."""
    convs = [nn.Conv2d(channels, channels, 3, padding=dilation, dilation=dilation) for dilation in (first, second)]
    return nn.Sequential(convs[0], nn.ReLU(), convs[1], nn.ReLU())


def _shift(shift: Sequence[float], std: Sequence[float]) -> nn.Conv2d:
    """Return a 1x1 convolution that is initialised as (x + shift) / std."""
    conv = nn.Conv2d(len(shift), len(shift), 1)
    deviation = torch.tensor(std)
    with torch.no_grad():
        conv.weight.copy_((torch.eye(len(shift)) / deviation[:, None])[..., None, None])
        conv.bias.copy_(torch.tensor(shift) / deviation)  # type: ignore[union-attr]
    return conv
