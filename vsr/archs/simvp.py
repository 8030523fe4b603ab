"""SimVP: frame prediction by convolutions alone (Gao et al., CVPR 2022, arXiv:2206.05099).

An encoder reduces each frame, a translator of Inception blocks maps the features of all frames to those of as many
future frames, and a decoder upsamples each. The structure and the parameter names follow OpenSTL (Tan et al.,
arXiv:2306.11249), which calls this network SimVP+IncepU.
"""

from collections import OrderedDict
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs.blocks import check_positive
from vsr.archs.prediction_input import check_sequences
from vsr.interfaces import Network
from vsr.registry import NETWORKS

INCEPTION_KERNELS = (3, 5, 7, 11)
GROUPS = 8  # groups of the translator's convolutions and norms


class SpatialBlock(nn.Sequential):
    """A convolution that keeps, halves or doubles the sides, a group norm, and SiLU."""

    def __init__(self, into: int, out: int, kernel: int, *, down: bool = False, up: bool = False) -> None:
        conv = nn.Conv2d(into, 4 * out if up else out, kernel, stride=2 if down else 1, padding=kernel // 2)
        assert conv.bias is not None
        nn.init.normal_(conv.weight, std=0.02)
        nn.init.zeros_(conv.bias)
        resample = nn.Sequential(conv, nn.PixelShuffle(2)) if up else conv
        layers = nn.Sequential(OrderedDict(conv=resample, norm=nn.GroupNorm(2, out), act=nn.SiLU()))
        super().__init__(OrderedDict(conv=layers))  # nested to match the keys of OpenSTL's checkpoints


class Inception(nn.Module):
    """A 1x1 convolution to ``middle`` channels, then the sum of grouped convolutions with kernels of four sizes."""

    def __init__(self, into: int, middle: int, out: int) -> None:
        super().__init__()
        self.conv1 = nn.Conv2d(into, middle, 1)
        groups = 1 if middle % GROUPS else GROUPS
        self.layers = nn.ModuleList()
        for kernel in INCEPTION_KERNELS:
            conv = nn.Conv2d(middle, out, kernel, padding=kernel // 2, groups=groups)
            layers = OrderedDict(conv=conv, norm=nn.GroupNorm(groups, out), act=nn.LeakyReLU(0.2))
            self.layers.append(nn.Sequential(layers))

    def forward(self, x: Tensor) -> Tensor:
        x = self.conv1(x)
        first, *others = (layer(x) for layer in self.layers)
        total: Tensor = sum(others, first)
        return total


class Encoder(nn.Module):
    """Blocks of which every second one halves the sides; returns the features of the last and of the first."""

    def __init__(self, num_in_ch: int, width: int, depth: int, kernel: int) -> None:
        super().__init__()
        self.enc = nn.ModuleList(
            SpatialBlock(width if index else num_in_ch, width, kernel, down=index % 2 == 1) for index in range(depth)
        )

    def forward(self, frames: Tensor) -> tuple[Tensor, Tensor]:
        first, *others = self.enc
        x = skip = first(frames)
        for block in others:
            x = block(x)
        return x, skip


class Translator(nn.Module):
    """Two rows of ``depth`` Inception blocks, joined by skips as in a U-Net; it keeps the shape of its input."""

    def __init__(self, channels: int, width: int, depth: int) -> None:
        super().__init__()
        self.enc = nn.ModuleList(Inception(width if index else channels, width // 2, width) for index in range(depth))
        self.dec = nn.ModuleList(
            Inception(2 * width if index else width, width // 2, width if index < depth - 1 else channels)
            for index in range(depth)
        )

    def forward(self, x: Tensor) -> Tensor:
        skips = []
        for block in self.enc:
            x = block(x)
            skips.append(x)
        first, *others = self.dec
        x = first(skips.pop())
        for block in others:
            x = block(torch.cat((x, skips.pop()), 1))
        return x


class Decoder(nn.Module):
    """The mirror of ``Encoder``. Its last block also gets the encoder's first features."""

    def __init__(self, width: int, num_out_ch: int, depth: int, kernel: int) -> None:
        super().__init__()
        self.dec = nn.ModuleList(SpatialBlock(width, width, kernel, up=index % 2 == 0) for index in range(depth))
        self.readout = nn.Conv2d(width, num_out_ch, 1)

    def forward(self, x: Tensor, skip: Tensor) -> Tensor:
        *others, last = self.dec
        for block in others:
            x = block(x)
        frames: Tensor = self.readout(last(x + skip))
        return frames


@NETWORKS.register
class SimVP(Network):
    """Frame prediction without recurrence: predicts as many frames as it gets, all at once.

    Args:
        num_in_ch: Channels of a frame.
        input_size: Number of input frames.
        hid_S: Channels of the encoder and the decoder; even.
        hid_T: Channels of the translator.
        N_S: Blocks of the encoder, and of the decoder; even. Every second one halves or doubles the sides.
        N_T: Blocks of each half of the translator; 2 or more.
        spatio_kernel_enc: Side of the encoder's kernels; odd.
        spatio_kernel_dec: Side of the decoder's kernels; odd.
    """

    kind, temporal, scale = "prediction", "window", 1
    checkpointed = (SpatialBlock, Inception)

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        input_size: int = 10,
        hid_S: int = 64,  # noqa: N803 (the published names)
        hid_T: int = 512,  # noqa: N803
        N_S: int = 4,  # noqa: N803
        N_T: int = 8,  # noqa: N803
        spatio_kernel_enc: int = 3,
        spatio_kernel_dec: int = 3,
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, input_size=input_size)
        for name, number in {"hid_S": hid_S, "hid_T": hid_T, "N_S": N_S}.items():
            if number < 2 or number % 2:
                raise ValueError(f"{name}: expected an even number from 2 up, got {number}.")
        for name, kernel in {"spatio_kernel_enc": spatio_kernel_enc, "spatio_kernel_dec": spatio_kernel_dec}.items():
            if kernel < 1 or kernel % 2 == 0:
                raise ValueError(f"{name}: expected an odd number from 1 up, got {kernel}.")
        if N_T < 2:
            raise ValueError(f"N_T: expected a number from 2 up, got {N_T}.")
        if hid_T // 2 % GROUPS == 0 and input_size * hid_S % GROUPS:
            raise ValueError(
                f"hid_S: expected input_size x hid_S to be a multiple of the translator's {GROUPS} groups, got "
                f"{input_size} x {hid_S}. Use a multiple of {GROUPS}."
            )
        self.num_in_ch = self.num_out_ch = num_in_ch
        self.num_frame = input_size
        self.size_multiple = self.min_size = 2 ** (N_S // 2)
        self.enc = Encoder(num_in_ch, hid_S, N_S, spatio_kernel_enc)
        self.dec = Decoder(hid_S, num_in_ch, N_S, spatio_kernel_dec)
        self.hid = Translator(input_size * hid_S, hid_T, N_T)

    def forward(self, x: Tensor, *, with_weights: bool = False, frames_ahead: int | None = None) -> Any:
        """Map sequences (b, input_size, c, h, w) to as many frames that follow.

        Args:
            x: Frames in [0, 1].
            with_weights: Also return an empty dict, where MemoryPrediction returns its attention weights.
            frames_ahead: If fewer frames are needed, only these are decoded.
        """
        check_sequences(self, x)
        features, skip = self.enc(x.flatten(0, 1))
        stacked = features.unflatten(0, x.shape[:2]).flatten(1, 2)  # (b, input_size * hid_S, h', w')
        following = self.hid(stacked).unflatten(1, (self.num_frame, -1))[:, :frames_ahead]
        skip = skip.unflatten(0, x.shape[:2])[:, :frames_ahead]
        out = self.dec(following.flatten(0, 1), skip.flatten(0, 1)).unflatten(0, following.shape[:2])
        return (out, {}) if with_weights else out
