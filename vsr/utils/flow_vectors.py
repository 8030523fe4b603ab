"""Adjust the vectors of an optical flow when its frames are flipped or transposed, for arrays and tensors."""

from typing import TYPE_CHECKING, Any, TypeVar

import numpy.typing as npt

if TYPE_CHECKING:
    from torch import Tensor

Flow = TypeVar("Flow", npt.NDArray[Any], "Tensor")


def turn_vectors(flow: Flow, *, horizontal: bool, vertical: bool, transposed: bool) -> Flow:
    """Return a copy of a flow (..., 2n, h, w) for frames that were flipped, then transposed.

    Only the signs and the order of dx and dy change. The caller flips and transposes the pixel grid.
    """
    dx, dy = (1, 0) if transposed else (0, 1)  # their new places in each pair of channels
    order = [first + place for first in range(0, flow.shape[-3], 2) for place in (dx, dy)]
    turned = flow[..., order, :, :]
    if horizontal:
        turned[..., dx::2, :, :] *= -1
    if vertical:
        turned[..., dy::2, :, :] *= -1
    return turned
