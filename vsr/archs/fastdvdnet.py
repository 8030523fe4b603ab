"""FastDVDnet: video denoising without optical flow (Tassano et al., CVPR 2020, arXiv:1907.01361).

It is also the example of a network with an extra input. It declares ``extra_inputs``, and needs no model class.

Shapes: b batch, c channels of a frame, h w size of a frame.
"""

from collections import OrderedDict

import torch
from torch import Tensor, nn

from vsr.archs.blocks import check_positive
from vsr.interfaces import Network
from vsr.registry import NETWORKS

FRAMES = 5


def conv(channels_in: int, channels_out: int, *, stride: int = 1, groups: int = 1) -> nn.Conv2d:
    layer = nn.Conv2d(channels_in, channels_out, 3, stride, padding=1, groups=groups, bias=False)
    nn.init.kaiming_normal_(layer.weight, nonlinearity="relu")
    return layer


def conv_norm_relu(channels_in: int, channels_out: int, *, stride: int = 1, groups: int = 1) -> list[nn.Module]:
    layer = conv(channels_in, channels_out, stride=stride, groups=groups)
    return [layer, nn.BatchNorm2d(channels_out), nn.ReLU(inplace=True)]


def block(*layers: nn.Module) -> nn.Sequential:
    """Return layers in a row, under the name that they have in official checkpoints."""
    return nn.Sequential(OrderedDict(convblock=nn.Sequential(*layers)))


def two_convs(channels: int) -> nn.Sequential:
    return block(*conv_norm_relu(channels, channels), *conv_norm_relu(channels, channels))


def down(channels: int) -> nn.Sequential:
    """Halve the size, and double the channels."""
    return block(*conv_norm_relu(channels, 2 * channels, stride=2), two_convs(2 * channels))


def up(channels: int) -> nn.Sequential:
    """Double the size, and halve the channels."""
    return block(two_convs(channels), conv(channels, 2 * channels), nn.PixelShuffle(2))


class DenoisingBlock(nn.Module):
    """A U-Net that estimates the noise in the middle one of three frames, and subtracts it."""

    def __init__(self, channels: int, num_feat: int, num_frame_feat: int, init_scale: float) -> None:
        super().__init__()
        each_frame = conv_norm_relu(3 * (channels + 1), 3 * num_frame_feat, groups=3)
        self.inc = block(*each_frame, *conv_norm_relu(3 * num_frame_feat, num_feat))
        self.downc0 = down(num_feat)
        self.downc1 = down(2 * num_feat)
        self.upc2 = up(4 * num_feat)
        self.upc1 = up(2 * num_feat)
        last = conv(num_feat, channels)
        last.weight.data *= init_scale
        self.outc = block(*conv_norm_relu(num_feat, num_feat), last)

    def forward(self, before: Tensor, frame: Tensor, after: Tensor, noise_map: Tensor) -> Tensor:
        """Map three frames (b, c, h, w) and a noise map (b, 1, h, w) to the denoised middle frame."""
        full = self.inc(torch.cat((before, noise_map, frame, noise_map, after, noise_map), 1))
        half = self.downc0(full)
        quarter = self.downc1(half)
        half = half + self.upc2(quarter)
        full = full + self.upc1(half)
        noise: Tensor = self.outc(full)
        return frame - noise


@NETWORKS.register
class FastDVDnet(Network):
    """Video denoising of the centre of five frames, in two steps of three frames; it takes the noise level.

    Args:
        num_in_ch: Channels of a frame, and of the output.
        num_feat: Feature channels at the full size; they double at each of the two smaller ones.
        num_frame_feat: Feature channels of each frame, before the frames are merged.
        default_noise: Standard deviation of the noise, on a scale of 0 to 255. It is used without a ``noise_map``: in
            `vsr restore`, and in training and tests on samples that have none.
        init_scale: Factor on the initial weights of the layers that predict the noise. The authors use 1. With a small
            factor the untrained network returns almost its input, which suits short runs.
    """

    temporal = "window"
    num_frame = FRAMES
    extra_inputs = ("noise_map",)
    scale = 1
    size_multiple = 4
    min_size = 4
    channels_last = True
    checkpointed = (DenoisingBlock,)

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        num_feat: int = 32,
        num_frame_feat: int = 30,
        default_noise: float = 25.0,
        init_scale: float = 1.0,
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, num_feat=num_feat, num_frame_feat=num_frame_feat)
        if not 0 <= default_noise <= 255:
            raise ValueError(f"default_noise: expected a standard deviation from 0 to 255, got {default_noise}.")
        self.num_in_ch = num_in_ch
        self.default_noise = default_noise
        self.temp1 = DenoisingBlock(num_in_ch, num_feat, num_frame_feat, init_scale)
        self.temp2 = DenoisingBlock(num_in_ch, num_feat, num_frame_feat, init_scale)

    def forward(self, x: Tensor, noise_map: Tensor | float | None = None) -> Tensor:
        """Map windows (b, 5, c, h, w) in [0, 1] to their denoised centre frames (b, c, h, w).

        Args:
            x: The noisy frames; h and w are multiples of 4.
            noise_map: Standard deviation of the noise, on the scale of x. A number, one for each sample (b,), a map
                (b, 1, h, w), or a map for each frame (b, 5, 1, h, w), of which the centre counts.

        Raises:
            ValueError: A shape is wrong.
        """
        if x.dim() != 5 or x.shape[1:3] != (FRAMES, self.num_in_ch) or x.shape[3] % 4 or x.shape[4] % 4:
            raise ValueError(
                f"x: expected (b, {FRAMES}, {self.num_in_ch}, h, w) with multiples of 4 as sides, got {tuple(x.shape)}."
            )
        frames = x.unbind(1)
        level = _map_of(self.default_noise / 255 if noise_map is None else noise_map, frames[0])
        first_step = [self.temp1(*frames[i : i + 3], level) for i in range(3)]
        restored: Tensor = self.temp2(*first_step, level)
        return restored.contiguous()


def _map_of(noise: Tensor | float, frame: Tensor) -> Tensor:
    """Return any form of the noise level as a map (b, 1, h, w) for frames (b, c, h, w)."""
    b, _, h, w = frame.shape
    if not isinstance(noise, Tensor):
        return frame.new_full((b, 1, h, w), noise)
    level = noise.to(frame.dtype)
    if level.dim() == 5:
        level = level[:, level.shape[1] // 2]
    elif level.dim() < 2:
        level = level.reshape(-1, 1, 1, 1)
    if level.dim() != 4 or level.shape[1:] not in ((1, 1, 1), (1, h, w)):
        raise ValueError(f"noise_map: expected a number or maps (b, 1, {h}, {w}), got {tuple(noise.shape)}.")
    return level.expand(b, 1, h, w)
