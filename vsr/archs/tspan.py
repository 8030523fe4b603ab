"""TSPANv2: SPAN's blocks on windows of three frames (Kim2091, 2025, github.com/Kim2091/TSPANv2).

Shapes: b batch, t frames of a window, c feature channels, h w size of a frame.
"""

from collections.abc import Sequence

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import channel_mean, check_positive
from vsr.archs.edsr import check_range
from vsr.archs.span import SPAB, Conv3XC
from vsr.interfaces import WindowNetwork
from vsr.registry import NETWORKS


class TemporalSPANBlock(nn.Module):
    """A SPAN that merges the features of three neighbouring frames: (b, 3c, h, w) -> (b, c, h, w)."""

    def __init__(self, dim: int, num_blocks: int) -> None:
        super().__init__()
        self.m_head = Conv3XC(3 * dim, dim)
        self.blocks = nn.ModuleList(SPAB(dim) for _ in range(num_blocks))
        self.conv_cat = nn.Conv2d(4 * dim, dim, 1)
        self.conv_post = Conv3XC(dim, dim)
        self.m_tail = nn.Sequential(nn.Conv2d(dim, dim, 3, padding=1, bias=False), nn.LeakyReLU(0.2, inplace=True))

    # Fast path: fused_at_once in fast/span.py
    def forward(self, x: Tensor) -> Tensor:
        shallow = self.m_head(x)
        first, inner = self.blocks[0](shallow)
        features = first
        for block in list(self.blocks)[1:]:
            features, inner = block(features)
        return self.m_tail(self.conv_cat(torch.cat((shallow, self.conv_post(features), first, inner), 1)))


@NETWORKS.register
class TSPANv2(WindowNetwork):
    """Fast video restoration without alignment: each layer merges every three neighbours, until one frame is left.

    Args:
        in_nc: Channels of a frame, and of the output.
        clip_size: Frames of a window: an odd number from 3 up.
        dim: Feature channels.
        num_blocks: SPAN's blocks in each layer, 1 to 6. The author's code runs only with 6.
        upscale: Output size / input size: any whole number from 1 up.
        residual: Add a convolution of the centre frame's features to the merged ones.
        img_range, rgb_mean: Range of the pixels, and the mean colour in [0, 1]: one value per channel, or one for all.
        pad_multiple: Frames are reflect-padded on all sides to multiples of this, as in the author's code. That only
            changes pixels near the border. 1 turns it off, which saves three quarters of the work for 32-pixel crops.
    """

    checkpointed = (SPAB,)
    channels_last = True
    mean: Tensor

    def __init__(
        self,
        *,
        in_nc: int = 3,
        clip_size: int = 5,
        dim: int = 48,
        num_blocks: int = 6,
        upscale: int = 4,
        residual: bool = True,
        img_range: float = 255.0,
        rgb_mean: Sequence[float] = (0.4488, 0.4371, 0.4040),
        pad_multiple: int = 64,
    ) -> None:
        super().__init__()
        check_positive(in_nc=in_nc, dim=dim, upscale=upscale, pad_multiple=pad_multiple)
        check_range(img_range)
        if clip_size < 3 or clip_size % 2 == 0:
            raise ValueError(f"clip_size: expected an odd number from 3 up, got {clip_size}.")
        if not 1 <= num_blocks <= 6:
            raise ValueError(f"num_blocks: expected 1 to 6, got {num_blocks}. The author's code skips further blocks.")
        self.num_in_ch, self.num_frame, self.scale, self.img_range = in_nc, clip_size, upscale, img_range
        self.pad_multiple, self.min_size = pad_multiple, (pad_multiple + 4) // 3  # must exceed the reflect padding
        self.register_buffer("mean", channel_mean(rgb_mean, in_nc), persistent=False)
        self.m_head = nn.Conv2d(in_nc, dim, 3, padding=1, bias=False)
        self.m_layers = nn.ModuleList(TemporalSPANBlock(dim, num_blocks) for _ in range(clip_size // 2))
        self.m_res = nn.Conv2d(dim, dim, 3, padding=1, bias=False) if residual else None
        self.m_upsample = nn.Sequential(nn.Conv2d(dim, upscale**2 * dim, 3, padding=1), nn.PixelShuffle(upscale))
        self.m_tail = nn.Conv2d(dim, in_nc, 3, padding=1, bias=False)

    def margins(self, frames: Tensor) -> tuple[int, int, int, int]:
        """Return the columns that padding adds to frames at the left and right, and the rows at the top and bottom."""
        rows, columns = (-(-side // self.pad_multiple) * self.pad_multiple - side for side in frames.shape[-2:])
        return columns - columns // 2, columns // 2, rows - rows // 2, rows // 2

    def extract(self, frames: Tensor) -> list[Tensor]:
        return [self.m_head(F.pad((frames - self.mean) * self.img_range, self.margins(frames), mode="reflect"))]

    def reconstruct(self, pyramid: Sequence[Tensor], center: Tensor) -> Tensor:
        frames = list(pyramid[0].unbind(1))
        middle = frames[self.num_frame // 2]
        for layer in self.m_layers:
            frames = [layer(torch.cat(frames[i : i + 3], 1)) for i in range(len(frames) - 2)]
        features = frames[0] if self.m_res is None else frames[0] + self.m_res(middle)
        left, _, top, _ = (self.scale * margin for margin in self.margins(center))
        height, width = (self.scale * side for side in center.shape[-2:])
        out = self.m_tail(self.m_upsample(features))[..., top : top + height, left : left + width]
        return (out / self.img_range + self.mean).contiguous()
