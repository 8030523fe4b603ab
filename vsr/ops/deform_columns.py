"""The deformable convolution on NVIDIA GPUs by im2col: compiled kernels sample the columns, cuBLAS multiplies them.

The columns exist for one slice of the output at a time. Shapes: n pixels of a slice, g groups, k taps times input
channels of a group, o output channels of a group.
"""

import math
from collections.abc import Iterator
from typing import Any, NamedTuple

import torch
from torch import Tensor

from vsr.ops.deform_definition import ARGUMENTS, Gradients, Settings, format_of

SLICE_BYTES = 64 << 20
TILE_ROWS = 4  # a slice holds whole tiles of csrc/deform_conv_columns.h

# csrc/deform_conv_cuda.cu implements these.
_SLICE = f"Tensor x, Tensor offset, Tensor? mask, Tensor weight, {ARGUMENTS}, int first_row, Tensor(a!) columns"
_GRADIENTS = "Tensor(b!) grad_x, Tensor(c!) grad_offset, Tensor(d!) grad_mask"
torch.library.define("vsr::deform_gather_cuda", f"({_SLICE}) -> ()")
torch.library.define("vsr::deform_scatter_cuda", f"({_SLICE}, {_GRADIENTS}) -> ()")


class Slice(NamedTuple):
    """Some rows of the output. Rows and pixels are counted through all images of the batch."""

    first_row: int
    pixels: slice
    columns: Tensor  # (n, g * k); the next slice uses the same memory


def slices(x: Tensor, weight: Tensor, height: int, width: int) -> Iterator[Slice]:
    """Split the output into slices with at most about SLICE_BYTES of columns each. Small outputs get two slices."""
    length = x.shape[1] * weight.shape[2] * weight.shape[3]
    bands_of_image = math.ceil(height / TILE_ROWS)
    bands, band_bytes = len(x) * bands_of_image, TILE_ROWS * width * length * x.itemsize
    count = max(2, math.ceil(bands * band_bytes / SLICE_BYTES))
    at_once = max(1, math.ceil(bands / count))
    memory = x.new_empty(at_once * TILE_ROWS * width, length)

    def row_of(band: int) -> int:
        image, band_in_image = divmod(min(band, bands), bands_of_image)
        return image * height + band_in_image * TILE_ROWS

    for band in range(0, bands, at_once):
        first, last = row_of(band), row_of(band + at_once)
        yield Slice(first, slice(first * width, last * width), memory[: (last - first) * width])


def _by_group(matrix: Tensor, groups: int) -> Tensor:
    """View (n, g * m) as (g, n, m)."""
    return matrix.unflatten(1, (groups, -1)).transpose(0, 1)


def _matrices(weight: Tensor, groups: int) -> Tensor:
    """Return the weights as (g, o, k), in the order of the columns."""
    return weight.permute(0, 2, 3, 1).reshape(groups, len(weight) // groups, -1)


def forward(
    x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, bias: Tensor | None, *settings: Any
) -> Tensor:
    """Compute what ``definition`` computes."""
    groups = Settings(*settings).groups
    height, width = Settings(*settings).output_size(x.shape[2:], weight.shape[2:])
    inputs = (x.contiguous(memory_format=torch.channels_last), offset, mask, weight, *settings)
    matrices = _matrices(weight, groups)
    # The result must not be a view: autograd would refuse an activation that changes it in place.
    shape = (len(x), len(weight), height, width)
    out = torch.empty(shape, dtype=x.dtype, device=x.device, memory_format=torch.channels_last)
    by_pixel = out.permute(0, 2, 3, 1).view(-1, len(weight))
    for part in slices(x, weight, height, width):
        torch.ops.vsr.deform_gather_cuda(*inputs, part.first_row, part.columns)
        torch.bmm(_by_group(part.columns, groups), matrices.mT, out=_by_group(by_pixel[part.pixels], groups))
    if bias is not None:
        by_pixel += bias
    return out.contiguous(memory_format=format_of(x))


def backward(grad: Tensor, x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, *settings: Any) -> Gradients:
    """Compute what ``definition_backward`` computes."""
    groups = Settings(*settings).groups
    inputs = (x.contiguous(memory_format=torch.channels_last), offset, mask, weight, *settings)
    matrices = _matrices(weight, groups)
    grad_by_pixel = grad.permute(0, 2, 3, 1).contiguous().flatten(0, 2)
    of_x = torch.empty_like(x, dtype=torch.float32, memory_format=torch.channels_last).zero_()
    of_offset = offset.new_empty(offset.shape)
    of_mask = x.new_empty(0) if mask is None else mask.new_empty(mask.shape)
    of_matrices = matrices.new_zeros(matrices.shape, dtype=torch.float32)
    product = matrices.new_empty(matrices.shape)
    for part in slices(x, weight, *grad.shape[2:]):
        grad_of_slice, columns = _by_group(grad_by_pixel[part.pixels], groups), _by_group(part.columns, groups)
        torch.bmm(grad_of_slice, matrices, out=columns)
        # The kernel reads the gradient from ``columns``, and overwrites it with the sampled columns.
        torch.ops.vsr.deform_scatter_cuda(*inputs, part.first_row, part.columns, of_x, of_offset, of_mask)
        of_matrices += torch.bmm(grad_of_slice.mT, columns, out=product)
    of_weight = of_matrices.view(weight.permute(0, 2, 3, 1).shape).permute(0, 3, 1, 2)
    return _as(of_x, x.dtype, format_of(x)), of_offset, of_mask, _as(of_weight, weight.dtype, torch.contiguous_format)


def _as(tensor: Tensor, dtype: torch.dtype, memory_format: torch.memory_format) -> Tensor:
    """Change type and memory format with one copy at most."""
    return tensor.to(dtype, memory_format=memory_format).contiguous(memory_format=memory_format)
