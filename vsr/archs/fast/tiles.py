"""Layers with a small receptive field, tile by tile: the result is the same up to rounding, in far less memory."""

import itertools
from collections.abc import Callable, Iterator

import torch
from torch import Tensor

GPU_TILE = 384  # side in pixels of the largest tile on other devices than CPUs; it keeps them busy


def tiled(run: Callable[..., Tensor], *images: Tensor, cpu_tile: int, reach: int, scale: int) -> Tensor:
    """Map images (..., h, w) to one (..., scale*h, scale*w); as a whole if gradients keep all features anyway.

    Args:
        run: Does that for a part of each image.
        cpu_tile: Side in pixels of the largest tile on a CPU.
        reach: Pixels of the images that ``run`` sees around each one.
    """
    height, width = images[0].shape[-2:]
    tile = cpu_tile if images[0].device.type == "cpu" else GPU_TILE
    if torch.is_grad_enabled() or images[0].is_meta or height * width <= tile**2:
        return run(*images)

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
