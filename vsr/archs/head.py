"""The output layers that EDVR and the recurrent networks share: features to the detail of a larger picture."""

import itertools
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor

from vsr.ops import library
from vsr.ops.winograd import convolve, fuses

TILE = 64  # largest side in pixels of the features; four times enlarged, a tile with 64 channels takes 19 MB
REACH = 2  # pixels of the features that the layers see around each one


def last_step(scale: int) -> int:
    """Return what ``upconv2`` enlarges by: 4 is two steps of 2; for 2 and 3 there is no ``upconv1``.

    So a network for x2 can take all weights of one for x4, but those of the step that it lacks.
    """
    return 3 if scale == 3 else 2


def enlarged_detail(network: Any, feature: Tensor) -> Tensor:
    """Map features (b, c, h, w) to (b, k, s*h, s*w), where s is the network's ``enlarges_by``.

    The layers have 64 channels at the output's size: 2 GB each for a 4K frame. So CPU inference runs them in tiles,
    with the same result up to rounding.

    Args:
        network: Has the layers ``upconv2``, ``conv_hr``, ``conv_last``, and for s = 4 ``upconv1``.
    """
    scale = network.enlarges_by
    steps = [(network.upconv1, 2)] if scale == 4 else []
    steps += [(network.upconv2, last_step(scale)), (network.conv_hr, 1)]

    def run(x: Tensor) -> Tensor:
        for layer, factor in steps:
            x = convolve(layer, x, slope=0.1, shuffle=factor)
        return convolve(network.conv_last, x)

    in_tiles = (
        library.runs_eagerly_on_cpu(feature)
        and not torch.is_grad_enabled()
        and max(feature.shape[2:]) > TILE
        and all(fuses(layer) and layer.kernel_size == (3, 3) for layer, _ in (*steps, (network.conv_last, 1)))
    )
    if not in_tiles:
        return run(feature).contiguous()
    strips = [
        torch.cat([run(feature[..., rows, seen])[..., high, wide] for seen, wide in _spans(feature.shape[3], scale)], 3)
        for rows, high in _spans(feature.shape[2], scale)
    ]
    return torch.cat(strips, 2).contiguous()


def _spans(size: int, scale: int) -> Iterator[tuple[slice, slice]]:
    """Cut a side into similar parts; yield the input of each, and the part of its output to keep."""
    count = -(-size // TILE)
    for first, stop in itertools.pairwise(i * size // count for i in range(count + 1)):
        begin = max(0, first - REACH)
        yield slice(begin, stop + REACH), slice(scale * (first - begin), scale * (stop - begin))
