"""Parts that two or more networks share."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

LUMA = (0.299, 0.587, 0.114)  # shares of red, green and blue in BT.601, by which `color: gray` converts images


@torch.no_grad()
def scaled_kaiming_(layers: Iterable[nn.Module], scale: float) -> None:
    """Initialise convolutions by He's normal rule times ``scale``, with zero biases.

    Small weights keep a deep stack of residual blocks near the identity (ESRGAN, arXiv:1809.00219, 3.1).
    """
    for layer in layers:
        if isinstance(layer, nn.Conv2d):
            nn.init.kaiming_normal_(layer.weight).mul_(scale)
            if layer.bias is not None:
                nn.init.zeros_(layer.bias)


class ResidualBlockNoBN(nn.Module):
    """Two 3x3 convolutions around a ReLU, added to the input: (b, num_feat, h, w) stays so.

    Source: EDSR (Lim et al., CVPRW 2017), which drops SRResNet's batch norm.

    Args:
        num_feat: Channels.
        res_scale: Factor of what is added.
        pytorch_init: Leave the weights as PyTorch draws them, as EDSR does; else small ones (``scaled_kaiming_``).
    """

    def __init__(self, num_feat: int, *, res_scale: float = 1.0, pytorch_init: bool = False) -> None:
        super().__init__()
        self.res_scale = res_scale
        self.conv1 = nn.Conv2d(num_feat, num_feat, 3, padding=1)
        self.conv2 = nn.Conv2d(num_feat, num_feat, 3, padding=1)
        if not pytorch_init:
            scaled_kaiming_((self.conv1, self.conv2), 0.1)

    # Fast path: _residual_block in fast/blocks.py
    def forward(self, x: Tensor) -> Tensor:
        return torch.add(x, self.conv2(F.relu(self.conv1(x))), alpha=self.res_scale)


def residual_blocks(number: int, num_feat: int) -> nn.Sequential:
    """Return ``number`` ResidualBlockNoBN in a row; none of them: the identity."""
    return nn.Sequential(*(ResidualBlockNoBN(num_feat) for _ in range(number)))


class FeedForward(nn.Module):
    """Restormer's gated feed-forward network: two depthwise branches, one of which gates the other.

    Args:
        dim: Channels of the input and of the output.
        ffn_expansion_factor: Channels of a branch / dim.
        bias: Of the convolutions.
    """

    def __init__(self, dim: int, ffn_expansion_factor: float, bias: bool) -> None:
        super().__init__()
        hidden = int(dim * ffn_expansion_factor)
        self.project_in = nn.Conv2d(dim, 2 * hidden, 1, bias=bias)
        self.dwconv = nn.Conv2d(2 * hidden, 2 * hidden, 3, padding=1, groups=2 * hidden, bias=bias)
        self.project_out = nn.Conv2d(hidden, dim, 1, bias=bias)

    # Fast path: _feed_forward in fast/blocks.py
    def forward(self, x: Tensor) -> Tensor:
        gate, value = self.dwconv(self.project_in(x)).chunk(2, 1)
        out: Tensor = self.project_out(F.gelu(gate) * value)
        return out


class DropPath(nn.Module):
    """Drop a residual branch in training, separately for each sample, and scale up the remaining ones.

    Source: stochastic depth, Huang et al., ECCV 2016.
    """

    def __init__(self, probability: float) -> None:
        super().__init__()
        self.probability = probability

    def forward(self, x: Tensor) -> Tensor:
        if not self.training or self.probability == 0:
            return x
        keep = 1 - self.probability
        return x * (x.new_empty(len(x), *[1] * (x.dim() - 1)).bernoulli_(keep) / keep)


def bilinear_base(image: Tensor, channels: int, scale: int) -> Tensor:
    """Enlarge (b, c, h, w) to the picture (b, channels or 1, scale*h, scale*w) that a network adds its detail to.

    It is made of the first ``channels`` channels of the image; one channel serves for any number.
    """
    base = image[:, :channels]
    return base if scale == 1 else F.interpolate(base, scale_factor=scale, mode="bilinear", align_corners=False)


class Upsample(nn.Sequential):
    """Sub-pixel convolutions: (b, num_feat, h, w) -> (b, num_feat, scale*h, scale*w).

    Args:
        scale: 3, or a power of 2: 4 is two steps of 2, and 1 no step at all.
        num_feat: Channels.
    """

    # Fast path of ``forward``: _upsample in fast/blocks.py
    def __init__(self, scale: int, num_feat: int) -> None:
        if scale != 3 and (scale < 1 or scale & (scale - 1)):
            raise ValueError(f"upscale: expected 3 or a power of 2, got {scale}.")
        steps = [3] if scale == 3 else [2] * (scale.bit_length() - 1)
        layers: list[nn.Module] = []
        for step in steps:
            layers += [nn.Conv2d(num_feat, step**2 * num_feat, 3, padding=1), nn.PixelShuffle(step)]
        super().__init__(*layers)


def grey_value(colour: Sequence[float]) -> Sequence[float]:
    """Return the luma of an RGB colour as a list of one value; any other number of values as it is."""
    if len(colour) != 3:
        return colour
    return [sum(share * value for share, value in zip(LUMA, colour, strict=True))]


def for_bands(values: Sequence[float], channels: int, further: float) -> Sequence[float]:
    """Return values of red, green and blue for any number of channels; those after the third get ``further``."""
    return [*values, *[further] * (channels - len(values))][:channels]


def channel_mean(rgb_mean: Sequence[float], channels: int) -> Tensor:
    """Return the mean colour (1, channels, 1, 1) of the images that a network is made for; one value serves for all.

    Of a mean in RGB, grey images get the luma; other images get its values in order, and zero after the third.
    """
    if channels == 1:
        rgb_mean = grey_value(rgb_mean)
    elif len(rgb_mean) == 3:
        rgb_mean = for_bands(rgb_mean, channels, 0.0)
    if len(rgb_mean) not in (1, channels):
        raise ValueError(
            f"rgb_mean: expected {channels} values, one for each channel of the input, or a single one, "
            f"got {len(rgb_mean)}. Give as many values as num_in_ch."
        )
    return torch.tensor(rgb_mean, dtype=torch.float32).view(1, -1, 1, 1).repeat(1, channels // len(rgb_mean), 1, 1)


def pad_to_multiple(x: Tensor, multiple: int) -> Tensor:
    """Extend images (b, c, h, w) to the right and to the bottom by their mirror image, to multiples of ``multiple``.

    An image smaller than its own padding has no such mirror image: its last row or column is repeated.
    """
    height, width = x.shape[-2:]
    bottom, right = -height % multiple, -width % multiple
    x = F.pad(x, (0, right, 0, 0), mode="reflect" if right < width else "replicate") if right else x
    return F.pad(x, (0, 0, 0, bottom), mode="reflect" if bottom < height else "replicate") if bottom else x


def option_of(block: str | Mapping[str, Any]) -> Mapping[str, Any]:
    """Return {type: name, and its arguments} of a block, which may be given by its name alone."""
    return {"type": block} if isinstance(block, str) else block


def check_images(x: Tensor, channels: int) -> None:
    """Raise ValueError unless ``x`` is a batch of images (b, channels, h, w)."""
    if x.dim() != 4 or x.shape[1] != channels:
        raise ValueError(f"x: expected (b, {channels}, h, w), got {tuple(x.shape)}.")


def check_channels(num_in_ch: int, num_out_ch: int) -> None:
    """Raise ValueError where ``bilinear_base`` could not make ``num_out_ch`` of ``num_in_ch`` channels."""
    if num_in_ch < 1 or num_out_ch < 1 or 1 < num_in_ch < num_out_ch:
        raise ValueError(
            f"num_out_ch: expected 1 to num_in_ch ({num_in_ch}) channels, got {num_out_ch}. "
            "The network adds detail to the first num_out_ch channels of its input; RRDBNet and SPAN do not."
        )


def output_channels(num_in_ch: int, num_out_ch: int | None) -> int:
    """Return ``num_out_ch``, which is ``num_in_ch`` by default, after ``check_channels``."""
    channels = num_in_ch if num_out_ch is None else num_out_ch
    check_channels(num_in_ch, channels)
    return channels


def check_positive(**numbers: int) -> None:
    """Raise ValueError naming the first of the arguments that is less than 1."""
    for name, number in numbers.items():
        if number < 1:
            raise ValueError(f"{name}: expected a number from 1 up, got {number}.")


def check_counts(**numbers: int) -> None:
    """Raise ValueError naming the first of the arguments that is negative."""
    for name, number in numbers.items():
        if number < 0:
            raise ValueError(f"{name}: expected a number from 0 up, got {number}.")
