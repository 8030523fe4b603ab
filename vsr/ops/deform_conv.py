"""Modulated deformable convolution, DCNv2 (Zhu et al., CVPR 2019, arXiv:1811.11168).

Shapes: b batch, c and o input and output channels, h w input size, y x output size, g deformable
groups, k = kh * kw kernel taps in row-major order.

``deform_definition`` is plain PyTorch and runs on any device. For CPUs a compiled library registers faster kernels for
the two operators, which PyTorch's dispatcher then prefers; on GPUs ``deform_choice`` selects the code. Callers do not
need to know which code runs. Two environment variables affect the kernels:
``VSR_CPU_ISA=portable|avx2|avx512`` sets the instruction set, and ``VSR_CUDA_TF32=0|1`` decides whether a GPU
multiplies float32 as TensorFloat-32, overriding the options (``vsr.utils.precision``).
"""

import math
from collections.abc import Sequence
from typing import Any

import torch
from torch import Tensor, nn

from vsr.ops import library
from vsr.ops.deform_definition import BACKWARD, FORWARD, Settings, format_of
from vsr.ops.deform_definition import definition as definition
from vsr.ops.deform_definition import definition_backward as definition_backward

TYPES = (torch.float32, torch.float64, torch.bfloat16, torch.float16)


def modulated_deform_conv2d(
    x: Tensor,
    offset: Tensor,
    mask: Tensor | None,
    weight: Tensor,
    bias: Tensor | None = None,
    stride: int | Sequence[int] = 1,
    padding: int | Sequence[int] = 0,
    dilation: int | Sequence[int] = 1,
    groups: int = 1,
    deform_groups: int = 1,
) -> Tensor:
    """Convolve with a kernel whose taps are shifted and weighted separately at every output pixel.

    Tap t of deformable group d reads the input at its regular position plus (dy, dx) =
    offset[:, 2 * (d * k + t) + (0, 1)], with bilinear interpolation; outside the open box (-1, h) x (-1, w) it reads
    zeros. The value is multiplied by mask[:, d * k + t]. At whole-number positions the derivative is the one towards
    larger positions.

    Args:
        x: (b, c, h, w).
        offset: (b, 2 * g * k, y, x), pixels of the input; any floating type.
        mask: (b, g * k, y, x), used as it is (after the sigmoid, if any); None means ones.
        weight: (o, c / groups, kh, kw), same type as x.
        bias: (o,) or None, same type as x.
        stride, padding, dilation: One number, or (vertical, horizontal).
        groups: Groups of the convolution; must divide c and o.
        deform_groups: g, must divide c; the channels of a group share their offsets and mask.

    Returns:
        (b, o, y, x), same type as x. Under autocast x, weight and bias are cast to the autocast type; offset and mask
        to float32, because half precision is too coarse for positions in an image.

    Raises:
        ValueError: the shapes or types do not fit together.
    """
    # the meta device, used to count costs, has no autocast
    if not x.is_meta and torch.is_autocast_enabled(x.device.type) and x.dtype != torch.float64:
        half = torch.get_autocast_dtype(x.device.type)
        x, weight = x.to(half), weight.to(half)
        bias = None if bias is None else bias.to(half)
        offset, mask = offset.float(), None if mask is None else mask.float()
    settings = Settings(
        _pair("stride", stride, 1), _pair("padding", padding, 0), _pair("dilation", dilation, 1), groups, deform_groups
    )
    _check(x, offset, mask, weight, bias, settings)
    return modulated_deform_conv2d_op(x, offset, mask, weight, bias, *settings)


def _pair(name: str, value: int | Sequence[int], least: int) -> tuple[int, int]:
    pair = tuple(value) if isinstance(value, Sequence) else (value, value)
    if len(pair) != 2 or not all(isinstance(n, int) and n >= least for n in pair):
        raise ValueError(f"{name}: expected one or two whole numbers from {least} up, got {value!r}.")
    return pair[0], pair[1]


def _check(
    x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, bias: Tensor | None, settings: Settings
) -> None:
    """Raise ValueError for the first argument that does not fit the others."""
    for name, tensor in (("x", x), ("weight", weight)):
        if tensor.dim() != 4:
            raise ValueError(f"{name}: expected 4 dimensions, got the shape {tuple(tensor.shape)}.")
        if 0 in tensor.shape[1:] or (tensor is weight and not len(weight)):
            raise ValueError(f"{name}: expected sides above 0, got the shape {tuple(tensor.shape)}.")
    for name, given in (("x", x), ("offset", offset), ("mask", mask)):
        if given is not None and given.dtype not in TYPES:
            raise ValueError(f"{name}: expected float32, float64, bfloat16 or float16, got {given.dtype}.")
    b, c, h, w = x.shape
    o, _, kh, kw = weight.shape
    groups, deform_groups = settings.groups, settings.deform_groups
    if groups < 1 or c % groups or o % groups:
        raise ValueError(f"groups: expected a divisor of {c} input and {o} output channels, got {groups}.")
    if deform_groups < 1 or c % deform_groups:
        raise ValueError(f"deform_groups: expected a divisor of {c} input channels, got {deform_groups}.")
    size = settings.output_size((h, w), (kh, kw))
    if min(size) < 1:
        raise ValueError(f"x: expected at least one output pixel, got {size} from an input of {(h, w)}.")
    expected = {
        "offset": (offset, (b, 2 * deform_groups * kh * kw, *size)),
        "mask": (mask, (b, deform_groups * kh * kw, *size)),
        "weight": (weight, (o, c // groups, kh, kw)),
        "bias": (bias, (o,)),
    }
    for name, (given, shape) in expected.items():
        if given is not None and given.shape != shape:
            raise ValueError(f"{name}: expected the shape {tuple(shape)}, got {tuple(given.shape)}.")
        if given is not None and name in ("weight", "bias") and given.dtype != x.dtype:
            raise ValueError(f"{name}: expected {x.dtype}, the type of x, got {given.dtype}.")


# The dispatcher calls these functions only while no compiled kernel is registered for the device.
@torch.library.custom_op(
    "vsr::modulated_deform_conv2d",
    mutates_args=(),
    schema=f"({FORWARD}) -> Tensor",
)
def modulated_deform_conv2d_op(x: Tensor, *arguments: Any) -> Tensor:
    if x.device.type != "cpu":
        from vsr.ops import deform_choice

        return deform_choice.forward(x, *arguments)
    if library.load("cpu", "modulated_deform_conv2d"):
        return torch.ops.vsr.modulated_deform_conv2d(x, *arguments)
    return definition(x, *arguments)


@torch.library.custom_op(
    "vsr::modulated_deform_conv2d_backward",
    mutates_args=(),
    schema=f"({BACKWARD}) -> (Tensor, Tensor, Tensor, Tensor)",
)
def modulated_deform_conv2d_backward_op(grad: Tensor, *arguments: Any) -> tuple[Tensor, Tensor, Tensor, Tensor]:
    if grad.device.type != "cpu":
        from vsr.ops import deform_choice

        return deform_choice.backward(grad, *arguments)
    if library.load("cpu", "modulated_deform_conv2d_backward"):
        return torch.ops.vsr.modulated_deform_conv2d_backward(grad, *arguments)
    return definition_backward(grad, *arguments)


@modulated_deform_conv2d_op.register_fake
def _(x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, bias: Tensor | None, *settings: Any) -> Tensor:
    size = Settings(*settings).output_size(x.shape[2:], weight.shape[2:])
    return torch.empty((x.shape[0], weight.shape[0], *size), dtype=x.dtype, device=x.device, memory_format=format_of(x))


@modulated_deform_conv2d_backward_op.register_fake
def _(
    grad: Tensor, x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, *settings: Any
) -> tuple[Tensor, Tensor, Tensor, Tensor]:
    grad_mask = x.new_empty(0) if mask is None else mask.new_empty(mask.shape)
    grad_x = torch.empty(x.shape, dtype=x.dtype, device=x.device, memory_format=format_of(x))
    return grad_x, offset.new_empty(offset.shape), grad_mask, weight.new_empty(weight.shape)


def _setup_context(ctx: Any, inputs: tuple[Any, ...], output: Tensor) -> None:
    x, offset, mask, weight, bias, *ctx.settings = inputs
    ctx.has_bias = bias is not None
    ctx.save_for_backward(x, offset, mask, weight)


def _backward(ctx: Any, grad: Tensor) -> tuple[Tensor | None, ...]:
    x, offset, mask, weight = ctx.saved_tensors
    grads = modulated_deform_conv2d_backward_op(grad, x, offset, mask, weight, *ctx.settings)
    grad_x, grad_offset, grad_mask, grad_weight = grads
    grad_bias = grad.sum((0, 2, 3)) if ctx.has_bias else None
    return grad_x, grad_offset, None if mask is None else grad_mask, grad_weight, grad_bias, *[None] * 5


modulated_deform_conv2d_op.register_autograd(_backward, setup_context=_setup_context)


class ModulatedDeformConv2d(nn.Module):
    """``modulated_deform_conv2d`` with its weights; offsets and mask come from the caller.

    Args:
        in_channels, out_channels, kernel_size, stride, padding, dilation, groups, bias: The arguments of nn.Conv2d.
        deform_groups: Number of channel groups with separate offsets.
    """

    # To measure the offsets, set this to ``torch.zeros(2)``. Each call in train mode then adds the mean |offset| in
    # pixels to [0], and 1 to [1]. The tensor stays on the device and is not part of the state_dict.
    offset_sum: Tensor | None = None

    def __init__(
        self,
        in_channels: int,
        out_channels: int,
        kernel_size: int | Sequence[int],
        *,
        stride: int | Sequence[int] = 1,
        padding: int | Sequence[int] = 0,
        dilation: int | Sequence[int] = 1,
        groups: int = 1,
        deform_groups: int = 1,
        bias: bool = True,
    ) -> None:
        super().__init__()
        if min(groups, deform_groups) < 1 or in_channels % groups or out_channels % groups:
            raise ValueError(f"groups: expected a divisor of {in_channels} and {out_channels} channels, got {groups}.")
        if in_channels % deform_groups:
            raise ValueError(f"deform_groups: expected a divisor of {in_channels} channels, got {deform_groups}.")
        self.kernel_size = _pair("kernel_size", kernel_size, 1)
        self.stride, self.padding = _pair("stride", stride, 1), _pair("padding", padding, 0)
        self.dilation = _pair("dilation", dilation, 1)
        self.groups, self.deform_groups = groups, deform_groups
        self.weight = nn.Parameter(torch.empty(out_channels, in_channels // groups, *self.kernel_size))
        self.bias = nn.Parameter(torch.zeros(out_channels)) if bias else None
        bound = 1 / math.sqrt(in_channels * math.prod(self.kernel_size))
        nn.init.uniform_(self.weight, -bound, bound)

    def forward(self, x: Tensor, offset: Tensor, mask: Tensor | None, flow: Tensor | None = None) -> Tensor:
        """Convolve x. ``flow`` (b, 2, y, x), with dx first, is added to all offsets. ``offset_sum`` excludes it."""
        if self.offset_sum is not None and self.training:
            exact = torch.promote_types(offset.dtype, torch.float32)
            mean = torch.linalg.vector_norm(offset.detach(), 1, dtype=exact) / offset.numel()
            self.offset_sum.add_(torch.stack((mean, torch.ones_like(mean))))
        if flow is not None:
            taps = offset.unflatten(1, (-1, 2))  # y then x
            offset = (taps + flow.flip(1).unsqueeze(1)).flatten(1, 2)
        return modulated_deform_conv2d(
            x,
            offset,
            mask,
            self.weight,
            self.bias,
            self.stride,
            self.padding,
            self.dilation,
            self.groups,
            self.deform_groups,
        )


class ModulatedDeformConv2dPack(ModulatedDeformConv2d):
    """A deformable convolution that computes its offsets and mask with another convolution.

    That convolution, ``conv_offset``, starts at zero: offsets 0 and mask 1/2, which is an ordinary convolution at half
    strength. The first two thirds of its channels are the offsets (y and x interleaved), the last third the logits of
    the mask. Keys and order are those of the official DCNv2Pack (BasicSR).
    """

    def __init__(
        self,
        in_channels: int,
        out_channels: int,
        kernel_size: int | Sequence[int],
        *,
        stride: int | Sequence[int] = 1,
        padding: int | Sequence[int] = 0,
        dilation: int | Sequence[int] = 1,
        groups: int = 1,
        deform_groups: int = 1,
        bias: bool = True,
    ) -> None:
        super().__init__(
            in_channels,
            out_channels,
            kernel_size,
            stride=stride,
            padding=padding,
            dilation=dilation,
            groups=groups,
            deform_groups=deform_groups,
            bias=bias,
        )
        self.conv_offset = nn.Conv2d(
            in_channels,
            3 * deform_groups * math.prod(self.kernel_size),
            self.kernel_size,
            stride=self.stride,
            padding=self.padding,
            dilation=self.dilation,
        )
        nn.init.zeros_(self.conv_offset.weight)
        if self.conv_offset.bias is not None:
            nn.init.zeros_(self.conv_offset.bias)

    def forward(  # type: ignore[override]
        self, x: Tensor, feature: Tensor | None = None, flow: Tensor | None = None
    ) -> Tensor:
        """Map x (b, c, h, w) to (b, o, y, x).

        Args:
            feature: Input for the offsets, same shape as x (EDVR compares two frames here); None: x itself.
            flow: (b, 2, y, x), dx then dy, in pixels. It is added to the offsets of all taps.
        """
        found = self.conv_offset(x if feature is None else feature)
        offset, mask = found.split([found.shape[1] // 3 * 2, found.shape[1] // 3], dim=1)
        return super().forward(x, offset, torch.sigmoid(mask), flow)
