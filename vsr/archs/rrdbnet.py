"""RRDBNet: the generator of ESRGAN and Real-ESRGAN (Wang et al., arXiv:1809.00219 and arXiv:2107.10833)."""

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_counts, check_images, check_positive, scaled_kaiming_
from vsr.interfaces import Network
from vsr.registry import NETWORKS

SLOPE = 0.2  # of the leaky ReLUs


def lrelu(x: Tensor) -> Tensor:
    return F.leaky_relu(x, SLOPE)


def enlarge(x: Tensor, factor: int = 2) -> Tensor:
    return F.interpolate(x, scale_factor=factor, mode="nearest")


class ResidualDenseBlock(nn.Module):
    """Five densely connected convolutions; the last output is added to the input with factor 0.2.

    Args:
        num_feat: Channels of the input and of the output.
        num_grow_ch: Channels that each of the first four convolutions adds.
    """

    def __init__(self, num_feat: int, num_grow_ch: int) -> None:
        super().__init__()
        self.conv1 = nn.Conv2d(num_feat, num_grow_ch, 3, padding=1)
        self.conv2 = nn.Conv2d(num_feat + num_grow_ch, num_grow_ch, 3, padding=1)
        self.conv3 = nn.Conv2d(num_feat + 2 * num_grow_ch, num_grow_ch, 3, padding=1)
        self.conv4 = nn.Conv2d(num_feat + 3 * num_grow_ch, num_grow_ch, 3, padding=1)
        self.conv5 = nn.Conv2d(num_feat + 4 * num_grow_ch, num_feat, 3, padding=1)
        scaled_kaiming_(self.children(), 0.1)

    def forward(self, x: Tensor) -> Tensor:
        dense = x
        for conv in (self.conv1, self.conv2, self.conv3, self.conv4):
            dense = torch.cat((dense, lrelu(conv(dense))), 1)
        return torch.add(x, self.conv5(dense), alpha=0.2)


class PlusDenseBlock(ResidualDenseBlock):
    """The dense block of ESRGAN+: a 1x1 convolution of the input is added to the second convolution's output, and the
    second output to the fourth."""

    def __init__(self, num_feat: int, num_grow_ch: int) -> None:
        super().__init__(num_feat, num_grow_ch)
        self.conv1x1 = nn.Conv2d(num_feat, num_grow_ch, 1, bias=False)
        scaled_kaiming_([self.conv1x1], 0.1)

    def forward(self, x: Tensor) -> Tensor:
        dense = torch.cat((x, lrelu(self.conv1(x))), 1)
        second = lrelu(self.conv2(dense)) + self.conv1x1(x)
        dense = torch.cat((dense, second), 1)
        dense = torch.cat((dense, lrelu(self.conv3(dense))), 1)
        dense = torch.cat((dense, lrelu(self.conv4(dense)) + second), 1)
        return torch.add(x, self.conv5(dense), alpha=0.2)


class RRDB(nn.Module):
    """Residual in residual: three dense blocks, whose output is added to the input with factor 0.2."""

    def __init__(self, num_feat: int, num_grow_ch: int, plus: bool = False) -> None:
        super().__init__()
        block = PlusDenseBlock if plus else ResidualDenseBlock
        self.rdb1 = block(num_feat, num_grow_ch)
        self.rdb2 = block(num_feat, num_grow_ch)
        self.rdb3 = block(num_feat, num_grow_ch)

    def forward(self, x: Tensor) -> Tensor:
        return torch.add(x, self.rdb3(self.rdb2(self.rdb1(x))), alpha=0.2)


@NETWORKS.register
class RRDBNet(Network):
    """Image super-resolution by residual-in-residual dense blocks, the network of ESRGAN.

    For scales 1 and 2, the input is first pixel-unshuffled by 4 or 2. Its sides must be multiples of that factor.

    Args:
        num_in_ch: Channels of the input.
        num_out_ch: Channels of the output, which may be more or fewer than num_in_ch.
        scale: Output size / input size: 1, 2, 3, 4, 8 or 16.
        num_feat: Feature channels.
        num_block: RRDB blocks in the trunk.
        num_grow_ch: Channels that each convolution of a dense block adds.
        unshuffle: Pixel-unshuffle the input at scale 1 and 2, as Real-ESRGAN does. False: keep its size, with one
            upsampling for each doubling, as in ESRGAN's code of 2018 and in BSRGAN.
        plus: Use the dense blocks of ESRGAN+ (Rakotonirina and Rasoanaivo, arXiv:2001.08073), without the noise that
            its authors add to their outputs in training.
    """

    checkpointed = (ResidualDenseBlock,)
    channels_last = True

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        num_out_ch: int = 3,
        scale: int = 4,
        num_feat: int = 64,
        num_block: int = 23,
        num_grow_ch: int = 32,
        unshuffle: bool = True,
        plus: bool = False,
    ) -> None:
        super().__init__()
        if scale not in (1, 2, 3, 4, 8, 16):
            raise ValueError(f"scale: expected 1, 2, 3, 4, 8 or 16, got {scale}.")
        check_positive(num_in_ch=num_in_ch, num_out_ch=num_out_ch, num_feat=num_feat, num_grow_ch=num_grow_ch)
        check_counts(num_block=num_block)
        self.num_in_ch, self.scale = num_in_ch, scale
        self.size_multiple = self.min_size = 4 // scale if unshuffle and scale < 3 else 1
        self.conv_first = nn.Conv2d(num_in_ch * self.size_multiple**2, num_feat, 3, padding=1)
        self.body = nn.Sequential(*(RRDB(num_feat, num_grow_ch, plus) for _ in range(num_block)))
        self.conv_body = nn.Conv2d(num_feat, num_feat, 3, padding=1)
        self.steps = [3] if scale == 3 else [2] * ((scale * self.size_multiple).bit_length() - 1)
        for i in range(1, len(self.steps) + 1):
            self.add_module(f"conv_up{i}", nn.Conv2d(num_feat, num_feat, 3, padding=1))
        self.conv_hr = nn.Conv2d(num_feat, num_feat, 3, padding=1)
        self.conv_last = nn.Conv2d(num_feat, num_out_ch, 3, padding=1)

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, num_in_ch, h, w), RGB in [0, 1], to (b, num_out_ch, s*h, s*w)."""
        check_images(x, self.num_in_ch)
        multiple = self.size_multiple
        if min(x.shape[2:]) < multiple or x.shape[2] % multiple or x.shape[3] % multiple:
            raise ValueError(
                f"x: expected sides that are multiples of {multiple}, got {tuple(x.shape[2:])}. Pad the images."
            )
        features = self.conv_first(F.pixel_unshuffle(x, multiple) if multiple > 1 else x)
        features = features + self.conv_body(self.body(features))
        for i, step in enumerate(self.steps, 1):
            features = lrelu(self.get_submodule(f"conv_up{i}")(enlarge(features, step)))
        return self.conv_last(lrelu(self.conv_hr(features)))
