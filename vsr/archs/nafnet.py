"""NAFNet: image restoration without nonlinear activations (Chen et al., ECCV 2022, arXiv:2204.04676).

Shapes: b batch, c channels of a level (width, doubled at each level down), h w sides of a level, halved there.
"""

import math
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Annotated, Any, Literal

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_images, check_positive, option_of
from vsr.archs.local import localized
from vsr.interfaces import Network
from vsr.ops.folding import Reparameterized
from vsr.registry import BLOCKS, NETWORKS, parameters_of


class LayerNorm2d(nn.Module):
    """Layer norm over the channels of each pixel; keeps the shape (b, c, h, w).

    In channels-last format it is a single pass over the data, without copies.
    """

    def __init__(self, channels: int, eps: float = 1e-6) -> None:
        super().__init__()
        self.weight = nn.Parameter(torch.ones(channels))
        self.bias = nn.Parameter(torch.zeros(channels))
        self.eps = eps

    def forward(self, x: Tensor) -> Tensor:
        # Half precision would lose small deviations in the sums: torch's own kernel sums in float32.
        out = F.layer_norm(x.permute(0, 2, 3, 1), self.weight.shape, self.weight, self.bias, self.eps)
        return out.permute(0, 3, 1, 2)


def simple_gate(x: Tensor) -> Tensor:
    """Multiply one half of the channels by the other: (b, 2c, h, w) -> (b, c, h, w)."""
    first, second = x.chunk(2, 1)
    return first * second


class EfficientChannelAttention(nn.Module):
    """Channel weights computed only from neighbouring channels (Wang et al., CVPR 2020, arXiv:1910.03151).

    The pooled channels are convolved along the channel axis with a kernel of k weights; k is odd and grows with
    their number. As in NAFNet's own attention, there is no sigmoid.
    """

    def __init__(self, channels: int) -> None:
        super().__init__()
        near = int(abs((math.log2(channels) + 1) / 2))  # the paper's formula with gamma 2 and b 1
        size = near if near % 2 else near + 1
        self.pool = nn.AdaptiveAvgPool2d(1)
        self.conv = nn.Conv1d(1, 1, size, padding=size // 2, bias=False)

    def forward(self, x: Tensor) -> Tensor:
        """Map (b, c, h, w) to weights (b, c, 1, 1), or with local pooling to (b, c, h, w)."""
        pooled = self.pool(x).permute(0, 2, 3, 1)
        return self.conv(pooled.reshape(-1, 1, pooled.shape[3])).view(pooled.shape).permute(0, 3, 1, 2)


class DepthwiseOverConv2d(Reparameterized):
    """3x3 depthwise convolution, over-parameterised for training (DO-Conv: Cao et al., TIP 2022, arXiv:2006.12030).

    Its kernel is the product of a 9 x 9 matrix D for each channel, initially the identity, and a kernel W.
    """

    def __init__(self, channels: int) -> None:
        super().__init__(groups=channels)
        self.W = nn.Parameter(torch.empty(channels, 1, 9))
        self.D = nn.Parameter(torch.zeros(channels, 9, 9))  # the difference from the identity
        self.bias = nn.Parameter(torch.empty(channels))
        for parameter in (self.W, self.bias):  # like nn.Conv2d with 9 inputs per output
            nn.init.uniform_(parameter, -1 / 3, 1 / 3)

    def kernel(self) -> Tensor:
        """Return the kernel (c, 1, 3, 3)."""
        mixed = self.W + torch.einsum("cms,cos->com", self.D, self.W)
        return mixed.view(-1, 1, 3, 3)

    def fused(self) -> tuple[Tensor, Tensor]:
        return self.kernel(), self.bias


class FFTBlock(nn.Module):
    """Process the spectrum of an image (b, c, h, w) by two 1x1 convolutions, with a residual connection.

    Idea: DeepRFT (Mao et al., arXiv:2111.11745). Spectra are computed at least in float32.
    """

    def __init__(self, channels: int) -> None:
        super().__init__()
        self.conv1 = nn.Conv2d(2 * channels, 2 * channels, 1)
        self.conv2 = nn.Conv2d(2 * channels, 2 * channels, 1)

    def forward(self, x: Tensor) -> Tensor:
        exact = torch.promote_types(x.dtype, torch.float32)
        spectrum = torch.fft.rfft2(x.to(exact), norm="backward")
        parts = torch.cat((spectrum.real, spectrum.imag), 1)  # (b, 2c, h, w // 2 + 1)
        parts = self.conv2(F.relu(self.conv1(parts.to(x.dtype))))
        real, imaginary = parts.to(exact).chunk(2, 1)
        added = torch.fft.irfft2(torch.complex(real.contiguous(), imaginary.contiguous()), s=x.shape[-2:])
        return x + added.to(x.dtype)


@BLOCKS.register
class NAFBlock(nn.Module):
    """Norm, depthwise convolution, gate and channel attention; then norm and a gated pair of 1x1 convolutions.

    Args:
        channels: c.
        drop_out_rate: Dropout probability of the branches.
        attention: See ``NAFNet``.
        depthwise: See ``NAFNet``.
    """

    def __init__(
        self, channels: int, *, drop_out_rate: float = 0.0, attention: str = "sca", depthwise: str = "conv"
    ) -> None:
        super().__init__()
        self.beta = nn.Parameter(torch.zeros(1, channels, 1, 1))
        self.gamma = nn.Parameter(torch.zeros(1, channels, 1, 1))
        self.conv1 = nn.Conv2d(channels, 2 * channels, 1)
        self.conv2 = (
            nn.Conv2d(2 * channels, 2 * channels, 3, padding=1, groups=2 * channels)
            if depthwise == "conv"
            else DepthwiseOverConv2d(2 * channels)
        )
        self.conv3 = nn.Conv2d(channels, channels, 1)
        self.sca: nn.Module | None = None
        if attention == "sca":
            self.sca = nn.Sequential(nn.AdaptiveAvgPool2d(1), nn.Conv2d(channels, channels, 1))
        elif attention == "eca":
            self.sca = EfficientChannelAttention(channels)
        self.conv4 = nn.Conv2d(channels, 2 * channels, 1)
        self.conv5 = nn.Conv2d(channels, channels, 1)
        self.norm1 = LayerNorm2d(channels)
        self.norm2 = LayerNorm2d(channels)
        self.dropout = nn.Dropout(drop_out_rate) if drop_out_rate > 0 else nn.Identity()

    # Fast path: _block in fast/nafnet.py
    def forward(self, x: Tensor) -> Tensor:
        """Map (b, c, h, w) to the same shape."""
        branch = simple_gate(self.conv2(self.conv1(self.norm1(x))))
        if self.sca is not None:
            branch = branch * self.sca(branch)
        x = x + self.dropout(self.conv3(branch)) * self.beta
        branch = self.conv5(simple_gate(self.conv4(self.norm2(x))))
        return x + self.dropout(branch) * self.gamma


class UNet(Network):
    """Common structure of NAFNet and Baseline: encoder, middle, decoder, additive skips, and a global residual."""

    scale = 1
    size_multiple = 1  # padded internally, so any size is valid

    def _build(
        self,
        img_channel: int,
        width: int,
        enc_blk_nums: Sequence[int],
        middle_blk_num: int,
        dec_blk_nums: Sequence[int],
        block: Any,
    ) -> None:
        """Create the modules in the official order; ``block`` creates one for a number of channels."""
        check_positive(img_channel=img_channel, width=width)
        if len(enc_blk_nums) != len(dec_blk_nums):
            raise ValueError(
                f"dec_blk_nums: expected as many levels as in enc_blk_nums ({len(enc_blk_nums)}), "
                f"got {len(dec_blk_nums)}."
            )
        if min(*enc_blk_nums, *dec_blk_nums, middle_blk_num, 0) < 0:
            raise ValueError(
                "enc_blk_nums, middle_blk_num, dec_blk_nums: expected numbers of blocks from 0 up, "
                f"got {list(enc_blk_nums)}, {middle_blk_num} and {list(dec_blk_nums)}."
            )

        def level(blocks: int, depth: int) -> nn.Sequential:
            return nn.Sequential(*(block(width * 2**depth) for _ in range(blocks)))

        widths = [width * 2**depth for depth in range(len(enc_blk_nums))]
        self.img_channel = img_channel
        self.intro = nn.Conv2d(img_channel, width, 3, padding=1)
        self.ending = nn.Conv2d(width, img_channel, 3, padding=1)
        self.encoders = nn.ModuleList(level(blocks, depth) for depth, blocks in enumerate(enc_blk_nums))
        self.decoders = nn.ModuleList(level(blocks, len(widths) - 1 - i) for i, blocks in enumerate(dec_blk_nums))
        self.middle_blks = level(middle_blk_num, len(widths))
        self.ups = nn.ModuleList(
            nn.Sequential(nn.Conv2d(2 * c, 4 * c, 1, bias=False), nn.PixelShuffle(2)) for c in reversed(widths)
        )
        self.downs = nn.ModuleList(nn.Conv2d(c, 2 * c, 2, 2) for c in widths)

    def skip(self, level: int, features: Tensor) -> Tensor:
        """Return the skip connection's output for the features of an encoder level."""
        return features

    # Fast path: _enlarge in fast/nafnet.py
    def enlarge(self, up: nn.Module, features: Tensor, skipped: Tensor) -> Tensor:
        """Go up a level: upsample features (b, 2c, h, w) and add those of the skip connection, (b, c, 2h, 2w)."""
        return up(features) + skipped

    # Fast path: on_a_cpu in fast/nafnet.py
    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, img_channel, h, w) of any size, RGB in [0, 1], to the same shape.

        Raises:
            ValueError: The shape is wrong.
        """
        check_images(x, self.img_channel)
        height, width = x.shape[-2:]
        multiple = 2 ** len(self.downs)
        image = F.pad(x, (0, -width % multiple, 0, -height % multiple))
        features = self.intro(image)
        skips = []
        for encoder, down in zip(self.encoders, self.downs, strict=True):
            features = encoder(features)
            skips.append(features)
            features = down(features)
        features = self.middle_blks(features)
        for decoder, up in zip(self.decoders, self.ups, strict=True):
            level = len(skips) - 1
            features = self.enlarge(up, features, self.skip(level, skips.pop()))
            features = decoder(features)
        return (self.ending(features) + image)[..., :height, :width]


@NETWORKS.register
class NAFNet(UNet):
    """Image restoration without upscaling: deblurring, denoising, removal of artefacts.

    With the defaults of ``attention`` and the arguments after it, it is the official network.

    Args:
        img_channel: Channels of the image.
        width: Channels of the first level.
        middle_blk_num: Blocks between encoder and decoder.
        enc_blk_nums, dec_blk_nums: Blocks per level of the encoder and of the decoder.
        attention: sca: channel weights from all channels' means; eca: from the neighbouring channels'
            (``EfficientChannelAttention``); none.
        skip: Skip connections from encoder to decoder: identity, or an ``FFTBlock``.
        depthwise: Type of the 3x3 convolutions: conv, or doconv (``DepthwiseOverConv2d``), which inference and
            export fold into ordinary ones.
        local: Local pooling at test time (TLC): {train_size: [h, w] of the training crops, ratio: 1.5, fast_imp:
            false}, see ``vsr.archs.local``.
        block: Block of all levels, from (b, c, h, w) to the same shape: its name, or {type: name, and its arguments}.
        skip_block: Block in each skip connection, given in the same way, instead of ``skip``.
    """

    checkpointed: tuple[type[nn.Module], ...] = (NAFBlock,)

    def __init__(
        self,
        *,
        img_channel: int = 3,
        width: int = 16,
        middle_blk_num: int = 1,
        enc_blk_nums: Sequence[int] = (),
        dec_blk_nums: Sequence[int] = (),
        attention: Literal["sca", "eca", "none"] = "sca",
        skip: Literal["identity", "fft"] = "identity",
        depthwise: Literal["conv", "doconv"] = "conv",
        local: Mapping[str, Any] | None = None,
        block: Annotated[str | Mapping[str, Any], "BLOCKS"] = "NAFBlock",
        skip_block: Annotated[str | Mapping[str, Any] | None, "BLOCKS"] = None,
    ) -> None:
        super().__init__()
        for name, value, known in (
            ("attention", attention, ("sca", "eca", "none")),
            ("skip", skip, ("identity", "fft")),
            ("depthwise", depthwise, ("conv", "doconv")),
        ):
            if value not in known:
                raise ValueError(f"{name}: expected one of {', '.join(known)}, got {value!r}.")
        if skip_block is not None and skip != "identity":
            raise ValueError(f"skip: expected identity together with skip_block, got {skip!r}. Remove one of them.")
        option = option_of(block)
        variant = _variant_for(option["type"], attention, depthwise)
        build = partial(_block_of, {**option, **variant})
        self._build(img_channel, width, enc_blk_nums, middle_blk_num, dec_blk_nums, build)
        levels = (*self.encoders, self.middle_blks, *self.decoders)
        self.checkpointed = tuple({type(part) for level in levels for part in level.children()}) or (NAFBlock,)
        self.skips = nn.ModuleList()
        for level in range(len(enc_blk_nums)):
            channels = width * 2**level
            if skip_block is not None:
                self.skips.append(_block_of(option_of(skip_block), channels))
            elif skip == "fft":
                self.skips.append(FFTBlock(channels))
        localized(self, local, img_channel)

    def skip(self, level: int, features: Tensor) -> Tensor:
        return self.skips[level](features) if len(self.skips) else features


def _block_of(option: Mapping[str, Any], channels: int) -> nn.Module:
    context: dict[str, Any] = {"channels": channels}
    rate = parameters_of(BLOCKS.get(option["type"])).get("drop_out_rate")
    if rate is not None and rate.default is rate.empty:  # a block written for NAFSSR may require this argument
        context["drop_out_rate"] = 0.0
    block: nn.Module = BLOCKS.build(option, **context)
    return block


def _variant_for(block: str, attention: str, depthwise: str) -> dict[str, str]:
    """Return the arguments that choose a variant of a block; raise ValueError if it would ignore one of them."""
    known = parameters_of(BLOCKS.get(block))
    variant = {}
    for name, value, default in (("attention", attention, "sca"), ("depthwise", depthwise, "conv")):
        if value == default:
            continue
        if name not in known:
            raise ValueError(f"{name}: expected {default}, as the block {block} has no such argument, got {value!r}.")
        variant[name] = value
    return variant


@NETWORKS.register
class NAFNetLocal(NAFNet):
    """NAFNet with local pooling at test time, as the official option files name it.

    Args:
        train_size: Shape of the training input, [b, c, h, w]; only height and width count.
        fast_imp: Use the official fast approximation of local pooling, see ``vsr.archs.local``.
        img_channel, width, middle_blk_num, enc_blk_nums, dec_blk_nums: See ``NAFNet``.
        attention, skip, depthwise, block, skip_block: See ``NAFNet``.
    """

    def __init__(
        self,
        *,
        train_size: Sequence[int] = (1, 3, 256, 256),
        fast_imp: bool = False,
        img_channel: int = 3,
        width: int = 16,
        middle_blk_num: int = 1,
        enc_blk_nums: Sequence[int] = (),
        dec_blk_nums: Sequence[int] = (),
        attention: Literal["sca", "eca", "none"] = "sca",
        skip: Literal["identity", "fft"] = "identity",
        depthwise: Literal["conv", "doconv"] = "conv",
        block: Annotated[str | Mapping[str, Any], "BLOCKS"] = "NAFBlock",
        skip_block: Annotated[str | Mapping[str, Any] | None, "BLOCKS"] = None,
    ) -> None:
        super().__init__(
            img_channel=img_channel,
            width=width,
            middle_blk_num=middle_blk_num,
            enc_blk_nums=enc_blk_nums,
            dec_blk_nums=dec_blk_nums,
            attention=attention,
            skip=skip,
            depthwise=depthwise,
            block=block,
            skip_block=skip_block,
            local={"train_size": train_size, "fast_imp": fast_imp},
        )
