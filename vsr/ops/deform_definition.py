"""The modulated deformable convolution and its gradients in plain PyTorch, for any device. Shapes: see deform_conv."""

import math
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.ops.warp import sampling_device

# Bytes of im2col columns that ``definition`` holds at a time. On a CPU they should fit into the cache (larger blocks
# take twice the time). On a GPU every block costs kernel launches.
BLOCK_BYTES = {"cpu": 2**24, "cuda": 2**29}
ARGUMENTS = "int[] stride, int[] padding, int[] dilation, int groups, int deform_groups"
FORWARD = f"Tensor x, Tensor offset, Tensor? mask, Tensor weight, Tensor? bias, {ARGUMENTS}"
BACKWARD = f"Tensor grad, Tensor x, Tensor offset, Tensor? mask, Tensor weight, {ARGUMENTS}"

Gradients = tuple[Tensor, Tensor, Tensor, Tensor]  # gradients of x, offset, mask and weight


class Settings(NamedTuple):
    """The operator's arguments that are not tensors, in their order."""

    stride: Sequence[int]
    padding: Sequence[int]
    dilation: Sequence[int]
    groups: int
    deform_groups: int

    def output_size(self, size: Sequence[int], kernel: Sequence[int]) -> tuple[int, int]:
        """Return (y, x) for an input size (h, w) and a kernel size (kh, kw)."""
        y, x = (
            (n + 2 * p - d * (k - 1) - 1) // s + 1
            for n, k, s, p, d in zip(size, kernel, self.stride, self.padding, self.dilation, strict=True)
        )
        return y, x


def _blocks(batch: int, rows: int, row_bytes: int, device: torch.device) -> Iterator[tuple[slice, slice]]:
    """Yield (samples, output rows) that cover the whole output, with at most BLOCK_BYTES of columns each."""
    most_rows = max(1, BLOCK_BYTES.get(device.type, 2**29) // max(1, row_bytes))
    samples = max(1, most_rows // rows)
    most_rows = min(most_rows, rows)
    for first in range(0, batch, samples):
        for row in range(0, rows, most_rows):
            yield slice(first, min(first + samples, batch)), slice(row, min(row + most_rows, rows))


class _Sampler:
    """Samples the input at the positions of the taps for a block of outputs.

    grid_sample needs positions in [-1, 1]. The conversion is exact for whole numbers if the sides are powers of two,
    so the image is padded with zeros to such a size: an offset of zero, as at the start of training, then reads
    exactly one pixel instead of a mixture of two.
    """

    def __init__(self, x: Tensor, kernel: Sequence[int], settings: Settings) -> None:
        self.kernel, self.settings, self.size = kernel, settings, (x.shape[2], x.shape[3])
        self.side_y, self.side_x = (2 ** math.ceil(math.log2(n)) for n in self.size)
        dtype = torch.promote_types(x.dtype, torch.float32)
        padding = (0, self.side_x - self.size[1], 0, self.side_y - self.size[0])
        self.image = F.pad(x.to(dtype), padding).contiguous()  # (b, c, side_y, side_x)

    def _groups(self, samples: slice) -> Tensor:
        return self.image[samples].reshape(
            -1, self.image.shape[1] // self.settings.deform_groups, *self.image.shape[2:]
        )

    def grid(self, offset: Tensor, first_row: int) -> Tensor:
        """Convert offsets (n, 2 * g * k, r, x) for r output rows to positions (n * g, k, r * x, 2) in [-1, 1]."""
        (kh, kw), (h, w), taps = self.kernel, self.size, self.kernel[0] * self.kernel[1]
        rows, columns = offset.shape[2:]
        stride, padding, dilation = self.settings[:3]
        tap_y = (torch.arange(kh, device=offset.device) * dilation[0] - padding[0]).repeat_interleave(kw)
        tap_x = (torch.arange(kw, device=offset.device) * dilation[1] - padding[1]).repeat(kh)
        row = torch.arange(first_row, first_row + rows, device=offset.device) * stride[0]
        column = torch.arange(columns, device=offset.device) * stride[1]
        offset = offset.to(self.image.dtype).reshape(-1, taps, 2, rows, columns)
        y = offset[:, :, 0] + (tap_y.view(taps, 1, 1) + row.view(1, rows, 1))
        x = offset[:, :, 1] + (tap_x.view(taps, 1, 1) + column.view(1, 1, columns))
        inside = (y > -1) & (y < h) & (x > -1) & (x < w)
        grid = torch.stack(
            (x * (2 / self.side_x) + (1 / self.side_x - 1), y * (2 / self.side_y) + (1 / self.side_y - 1)), -1
        )
        # -3 is outside at any size; the offset itself may be large enough to overflow an index
        return torch.where(inside.unsqueeze(-1), grid, -3.0).flatten(2, 3)

    def read(self, samples: slice, grid: Tensor) -> Tensor:
        """Return (n * g, c / g, k, r * x)."""
        return torch.ops.aten.grid_sampler_2d(self._groups(samples), grid, 0, 0, False)

    def backward(self, grad: Tensor, samples: slice, grid: Tensor, rows: int) -> tuple[Tensor, Tensor]:
        """Return the gradients of the image (n, c, h, w) and of the offsets (n, 2 * g * k, r, x)."""
        device = sampling_device(grad.device, "bilinear", "zeros", backward=True)
        tensors = (tensor.to(device) for tensor in (grad.contiguous(), self._groups(samples), grid))
        gradients = torch.ops.aten.grid_sampler_2d_backward(*tensors, 0, 0, False, [True, True])
        image, places = (gradient.to(grad.device) for gradient in gradients)
        n = image.shape[0] // self.settings.deform_groups
        image = image.view(n, -1, self.side_y, self.side_x)[:, :, : self.size[0], : self.size[1]]
        offset = torch.stack((places[..., 1] * (2 / self.side_y), places[..., 0] * (2 / self.side_x)), 2)
        return image, offset.view(n, -1, rows, grid.shape[2] // rows)


def _modulate(sampled: Tensor, mask: Tensor | None, samples: slice, rows: slice) -> Tensor:
    if mask is None:
        return sampled
    return sampled * mask[samples, :, rows].to(sampled.dtype).reshape(len(sampled), 1, *sampled.shape[2:])


def format_of(x: Tensor) -> torch.memory_format:
    """Return the memory format for results: channels_last if x has it and is not also contiguous."""
    last = x.is_contiguous(memory_format=torch.channels_last) and not x.is_contiguous()
    return torch.channels_last if last else torch.contiguous_format


def definition(
    x: Tensor,
    offset: Tensor,
    mask: Tensor | None,
    weight: Tensor,
    bias: Tensor | None,
    stride: Sequence[int],
    padding: Sequence[int],
    dilation: Sequence[int],
    groups: int,
    deform_groups: int,
) -> Tensor:
    """Compute ``modulated_deform_conv2d`` after its checks; settings are pairs of numbers."""
    settings = Settings(stride, padding, dilation, groups, deform_groups)
    (b, c), (o, _, kh, kw) = x.shape[:2], weight.shape
    height, width = settings.output_size(x.shape[2:], (kh, kw))
    sampler = _Sampler(x, (kh, kw), settings)
    kernel = weight.reshape(groups, o // groups, -1)  # rows of c / groups * k
    out = torch.empty((b, o, height, width), dtype=x.dtype, device=x.device, memory_format=format_of(x))
    with torch.autocast(x.device.type, enabled=False):
        row_bytes = c * kh * kw * width * sampler.image.element_size()
        for samples, rows in _blocks(b, height, row_bytes, x.device):
            grid = sampler.grid(offset[samples, :, rows], rows.start)
            columns = _modulate(sampler.read(samples, grid), mask, samples, rows).to(x.dtype)
            columns = columns.view(-1, groups, kernel.shape[2], grid.shape[2])
            out[samples, :, rows] = (kernel @ columns).view(-1, o, rows.stop - rows.start, width)
    return out if bias is None else out.add_(bias.view(-1, 1, 1))


def by_grid_sample(x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, bias: Any, *others: Any) -> Tensor:
    """Compute ``definition`` without blocks or branches on the size, for export to runtimes without this operator."""
    stride, padding, dilation, groups, deform_groups = others
    kernel, size, dtype = weight.shape[2:], offset.shape[2:], torch.promote_types(x.dtype, torch.float32)
    taps, places = torch.cartesian_prod(*(torch.arange(side, device=x.device) for side in kernel)), []
    for axis, moved in enumerate(offset.to(dtype).reshape(-1, len(taps), 2, *size).unbind(2)):
        regular = torch.arange(size[axis], device=x.device) * stride[axis] - padding[axis]
        regular = (regular + taps[:, axis, None] * dilation[axis]).unsqueeze(2 - axis)
        places.append((2 * (regular.to(dtype) + moved) + 1) / x.shape[2 + axis] - 1)
    grid = torch.stack(places[::-1], -1).flatten(1, 2)  # (b * g, k * y, x, 2)
    parts = x.to(dtype).reshape(-1, x.shape[1] // deform_groups, *x.shape[2:])
    columns = F.grid_sample(parts, grid, align_corners=False).to(x.dtype)
    if mask is not None:
        columns = columns * mask.to(x.dtype).reshape(-1, 1, *columns.shape[2:])
    columns = columns.reshape(-1, x.shape[1] * len(taps), *size)
    return F.conv2d(columns, weight.flatten(1)[..., None, None], bias, groups=groups)


def definition_backward(
    grad: Tensor,
    x: Tensor,
    offset: Tensor,
    mask: Tensor | None,
    weight: Tensor,
    stride: Sequence[int],
    padding: Sequence[int],
    dilation: Sequence[int],
    groups: int,
    deform_groups: int,
) -> tuple[Tensor, Tensor, Tensor, Tensor]:
    """Return the gradients of x, offset, mask (empty if there is none) and weight for a gradient (b, o, y, x).

    The columns are sampled again: storing them would take k times the memory of the input.
    """
    settings = Settings(stride, padding, dilation, groups, deform_groups)
    (b, c), (o, _, kh, kw), (height, width) = x.shape[:2], weight.shape, grad.shape[2:]
    sampler = _Sampler(x, (kh, kw), settings)
    dtype = sampler.image.dtype
    kernel = weight.reshape(groups, o // groups, -1)
    grad_x = torch.zeros(x.shape, dtype=dtype, device=x.device)
    grad_offset = torch.empty(offset.shape, dtype=offset.dtype, device=x.device)
    grad_mask = x.new_empty(0) if mask is None else torch.empty(mask.shape, dtype=mask.dtype, device=x.device)
    grad_kernel = torch.zeros(kernel.shape, dtype=dtype, device=x.device)
    with torch.autocast(x.device.type, enabled=False):
        for samples, rows in _blocks(b, height, c * kh * kw * width * grad_x.element_size(), x.device):
            grid = sampler.grid(offset[samples, :, rows], rows.start)
            sampled = sampler.read(samples, grid)  # (n * g, c / g, k, r * x)
            columns = _modulate(sampled, mask, samples, rows).to(x.dtype)
            block = grad[samples, :, rows].reshape(-1, groups, o // groups, grid.shape[2])
            grad_kernel += (block @ columns.view(len(block), groups, -1, grid.shape[2]).mT).sum(0)
            grad_columns = (kernel.mT @ block).to(dtype).view(sampled.shape)
            n_rows = rows.stop - rows.start
            if mask is not None:
                grad_mask[samples, :, rows] = (grad_columns * sampled).sum(1).view(len(block), -1, n_rows, width)
            grad_image, grad_offset[samples, :, rows] = sampler.backward(
                _modulate(grad_columns, mask, samples, rows), samples, grid, n_rows
            )
            grad_x[samples] += grad_image
    grad_x = grad_x.to(x.dtype, memory_format=format_of(x))
    return grad_x, grad_offset, grad_mask, grad_kernel.to(weight.dtype).view(weight.shape)
