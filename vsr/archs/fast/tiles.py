"""Layers with a small receptive field, tile by tile: the result is the same up to rounding, in far less memory."""

import itertools
from collections.abc import Callable, Iterator

import torch
from torch import Tensor

from vsr.ops import comparison

TINY_TILE = 4  # side in pixels while a fast path is compared with the written code
GPU_TILE = 384  # largest side of a tile on a GPU, in pixels; large enough to saturate it


def needs_tiles(images: Tensor, *, cpu_tile: int) -> bool:
    """Whether images (..., h, w) exceed one tile. False with autograd on, which keeps all activations anyway."""
    if torch.is_grad_enabled() or images.is_meta:
        return False
    return images.shape[-2] * images.shape[-1] > _side(images, cpu_tile) ** 2


def _side(images: Tensor, cpu_tile: int) -> int:
    if comparison.is_running():
        return TINY_TILE
    return cpu_tile if images.is_cpu else GPU_TILE


def tiled(run: Callable[..., Tensor], *images: Tensor, cpu_tile: int, reach: int, scale: int) -> Tensor:
    """Apply ``run`` to images (..., h, w) and return (..., scale*h, scale*w). Work in tiles if ``needs_tiles``.

    Args:
        run: Takes one tile of each image, and returns the output tile.
        cpu_tile: Side in pixels of the largest tile on a CPU.
        reach: Radius of the receptive field of ``run``, in input pixels.
    """
    if not needs_tiles(images[0], cpu_tile=cpu_tile):
        return run(*images)
    height, width = images[0].shape[-2:]
    tile = _side(images[0], cpu_tile)

    def spans(size: int) -> Iterator[tuple[slice, slice]]:
        """Cut a side into similar parts; yield the input of each, and the part of its output to keep."""
        count = -(-size // tile)
        for first, stop in itertools.pairwise(i * size // count for i in range(count + 1)):
            begin = max(0, first - reach)
            yield slice(begin, stop + reach), slice(scale * (first - begin), scale * (stop - begin))

    strips = [
        torch.cat([run(*(x[..., rows, seen] for x in images))[..., high, wide] for seen, wide in spans(width)], -1)
        for rows, high in spans(height)
    ]
    return torch.cat(strips, -2)
