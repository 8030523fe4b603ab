"""Convolutions that treat the eight flips and rotations of a picture alike.

An ordinary network must learn an edge in each direction anew. If mirroring the input only mirrors and reorders the
features, each sample teaches all eight directions at once (Cohen and Welling, Group Equivariant Convolutional Networks,
ICML 2016).

The layers stay plain ``nn.Conv2d``. Their weights start symmetric, and so is each gradient, so training keeps them
symmetric. Inference and export need nothing from this file.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Literal

import torch
from torch import Tensor, nn
from torch.utils.hooks import unserializable_hook
from torch.utils.weak import WeakIdKeyDictionary

Mirror = Literal["columns", "rows", "diagonal"]
MIRRORS: tuple[Mirror, ...] = ("columns", "rows", "diagonal")  # their combinations are the eight flips and rotations
_HOOKED = WeakIdKeyDictionary()  # the parameters whose gradients are made symmetric


def mirrored_square(x: Tensor, mirror: Mirror, rows: int, columns: int) -> Tensor:
    """Mirror the square that two axes of x form."""
    if mirror == "diagonal":
        return x.transpose(rows, columns)
    return x.flip(columns if mirror == "columns" else rows)


@dataclass(frozen=True)
class Places:
    """Channels that represent squares of side x side places within a pixel, in the order of ``F.pixel_shuffle``.

    With a side of 1 they are plain values, such as colours.
    """

    channels: int
    side: int = 1

    def mirrored(self, x: Tensor, mirror: Mirror) -> Tensor:
        squares = x.unflatten(0, (-1, self.side, self.side))
        return mirrored_square(squares, mirror, 1, 2).flatten(0, 2)


@dataclass(frozen=True)
class Vectors:
    """Channels that are pairs dx, dy, such as a flow."""

    channels: int

    def mirrored(self, x: Tensor, mirror: Mirror) -> Tensor:
        dx, dy = x[0::2], x[1::2]
        pair = {"columns": (-dx, dy), "rows": (dx, -dy), "diagonal": (dy, dx)}[mirror]
        return torch.stack(pair, 1).flatten(0, 1)


Layout = Sequence[Places | Vectors]  # what the channels of a layer's input or output mean, in their order


def mirrored_channels(x: Tensor, layout: Layout, mirror: Mirror) -> Tensor:
    """Return what the channels x (c, ...) become in a mirrored picture."""
    if len(layout) == 1:  # saves a copy
        return layout[0].mirrored(x, mirror)
    pieces = x.split([part.channels for part in layout])
    return torch.cat([part.mirrored(piece, mirror) for part, piece in zip(layout, pieces, strict=True)])


def symmetric_part(x: Tensor, inputs: Layout, outputs: Layout) -> Tensor:
    """Return the mean of a weight (outputs, inputs, k, k), or of a bias (outputs,), over all flips and rotations."""
    for mirror in MIRRORS:
        other = mirrored_channels(x, outputs, mirror)
        if x.dim() == 4:
            other = mirrored_channels(other.transpose(0, 1), inputs, mirror).transpose(0, 1)
            other = mirrored_square(other, mirror, 2, 3)
        x = torch.lerp(x, other, 0.5)
    return x


def check_layouts(layer: nn.Conv2d, inputs: Layout, outputs: Layout) -> None:
    channels_in, channels_out = (sum(part.channels for part in layout) for layout in (inputs, outputs))
    if layer.weight.shape[:2] != (channels_out, channels_in):
        raise ValueError(
            f"make_symmetric: expected a convolution from {channels_in} to {channels_out} channels without groups, "
            f"got {layer}. Pass layouts that describe its channels."
        )


def make_symmetric(layers: nn.Module, inputs: Layout, outputs: Layout) -> None:
    """Give new convolutions symmetric weights and symmetric gradients.

    Args:
        layers: A convolution, or a module that runs several one after another.
        inputs: The channels that the first convolution gets.
        outputs: The channels that each convolution returns.

    Raises:
        ValueError: A convolution has other channels.
    """
    for layer in layers.modules():
        if isinstance(layer, nn.Conv2d):
            check_layouts(layer, inputs, outputs)
            vars(layer)["layouts"] = inputs, outputs
            for parameter in layer.parameters():
                # The mean of eight random values is smaller than they are, by this factor.
                parameter.data.copy_(math.sqrt(8) * symmetric_part(parameter.data, inputs, outputs))
            inputs = outputs
    keep_symmetric(layers)


def keep_symmetric(network: nn.Module) -> None:
    """Replace each future gradient of the symmetric layers by its symmetric part.

    Call it before each pass, because a copy of a parameter has no hooks. It gives no parameter a second hook.
    """
    if torch.compiler.is_compiling():  # a graph cannot register hooks; those of ``make_symmetric`` still run
        return
    for layer in network.modules():
        if layouts := vars(layer).get("layouts"):
            inputs, outputs = layouts
            hook = partial(symmetric_part, inputs=inputs, outputs=outputs)
            unserializable_hook(hook)  # or torch.save would warn that it drops the hook
            for parameter in layer.parameters():
                if parameter.requires_grad and parameter not in _HOOKED:
                    _HOOKED[parameter] = parameter.register_hook(hook)
