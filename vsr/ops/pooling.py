"""Work around a bug before torch 2.14: on CUDA, padded average pooling has a wrong gradient in channels-last format.

Source: pytorch/pytorch, issue 188344.
"""

from collections.abc import Callable
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.utils import torch_private

Sides = int | tuple[int, int]

_MENDED = torch.__version__ >= "2.14"  # TorchVersion compares as a version, not as text


def is_affected(device: torch.device) -> bool:
    """Return whether this PyTorch has the bug on a device."""
    return device.type == "cuda" and not _MENDED


def padded_avg_pool(x: Tensor, side: Sides, stride: int, padding: Sides, *, count_include_pad: bool = True) -> Tensor:
    """Return ``F.avg_pool2d`` of (b, c, h, w), with the right gradient in every memory format."""
    if x.requires_grad and is_affected(x.device) and _is_channels_last(x):
        x = x.clone(memory_format=torch.contiguous_format)  # ``contiguous`` would keep the strides of a single channel
    return F.avg_pool2d(x, side, stride, padding, count_include_pad=count_include_pad)


def on_wrong_gradient(loss: Tensor, report: Callable[[], None]) -> None:
    """Make the backward pass of ``loss`` call ``report`` at each pooling that the bug affects."""

    def look(gradients: tuple[Tensor | None, ...], _: object) -> None:
        # The gradient has the format of the input. Reading the saved input would repeat a checkpointed forward pass.
        if gradients[0] is not None and _is_channels_last(gradients[0]):
            report()

    seen = set()
    nodes: list[Any] = [loss.grad_fn] if is_affected(loss.device) else []
    while nodes:
        node = nodes.pop()
        if node is None or node in seen:
            continue
        seen.add(node)
        nodes += [before for before, _ in node.next_functions]
        if node.name() == "AvgPool2DBackward0" and torch_private.knows_padding(node) and any(node._saved_padding):
            node.register_hook(look)


def _is_channels_last(x: Tensor) -> bool:
    return x.dim() == 4 and x.stride(1) < x.stride(2)
