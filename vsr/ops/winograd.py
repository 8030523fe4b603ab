"""Convolutions for float32 on the CPU with a quarter of the multiplications, by Winograd's minimal filtering.

Results are as exact as those of ``F.conv2d``, and differ from them by rounding. The Python bodies define the ops; the
compiled library registers the kernels. ``usable`` returns whether these are the faster way. ``Conv2d`` and
``Conv3d`` are the layers that call them.
"""

import functools
import platform
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.jit import is_scripting  # type: ignore[attr-defined]

from vsr.ops import library, replaceable
from vsr.utils import torch_private

# Below this many pixels per image, transforming the weights costs more than it saves. The limit ignores the batch size,
# so that an image's result does not depend on its batch.
LEAST_PIXELS = 256
# Below this many input or output channels, converting to channels last and back costs more than it saves.
LEAST_CHANNELS = 48
SIDES = (3, 5, 7)  # kernel sizes for which ``Conv2d`` uses the compiled kernel
_OF_PYTORCH = torch_private.methods_of_convolution(nn.Conv2d)  # to detect a patch

_OF_PYTORCH_3D = torch_private.methods_of_convolution(nn.Conv3d)  # to detect a patch


def usable(x: Tensor, weight: Tensor) -> bool:
    """Whether the compiled kernel is the fastest way to convolve images (b, c, h, w) with a weight (k, c, s, s)."""
    return (
        replaceable.runs_eagerly_on_cpu(x)  # first, so that tracing never reaches a condition on a dynamic size
        and x.dtype == weight.dtype == torch.float32
        and type(weight) in (Tensor, nn.Parameter)
        and x.dim() == 4
        and len(x) > 0
        and x.shape[2] * x.shape[3] >= LEAST_PIXELS
        and not torch.is_autocast_enabled("cpu")
        and not torch_private.may_take_forward_derivatives()  # the op has no forward derivative
        and library.may_load("cpu")
        and _have_kernel()
    )


@functools.cache  # called for each layer of a network
def _have_kernel() -> bool:
    return platform.machine().lower() in ("x86_64", "amd64") and library.load("cpu", "winograd_conv")


def conv2d(x: Tensor, weight: Tensor, bias: Tensor | None, *, slope: float = 1.0, add: Tensor | None = None) -> Tensor:
    """Convolve images with zero padding that keeps their size.

    Args:
        x: (b, c, h, w); fastest with its channels last.
        weight: (k, c, s, s), s odd.
        bias: (k,) or None.
        slope: The slope of a leaky ReLU that follows; 0: a ReLU, 1: none.
        add: (b, k, h, w), added to the result; not together with a ``slope``.

    Returns:
        (b, k, h, w), channels last.
    """
    if add is not None:
        assert slope == 1  # the backward pass finds the signs in the output
        add = add.permute(0, 2, 3, 1)
    out: Tensor = conv_op(x.permute(0, 2, 3, 1), weight, bias, add, slope)
    return out.permute(0, 3, 1, 2)


def has_settings(layer: nn.Conv2d, side: int, groups: int = 1, padded: bool = True) -> bool:
    """Whether a layer has a side x side kernel, no stride or dilation, and 'same' zero padding (if ``padded``)."""
    return (
        layer.weight.shape[2:] == (side, side)
        and layer.stride == layer.dilation == (1, 1)
        and layer.padding in (((side // 2, side // 2), "same") if padded else ((0, 0), "valid"))
        and layer.padding_mode == "zeros"
        and layer.groups == groups
        and "_conv_forward" not in vars(layer)
        and torch_private.methods_of_convolution(nn.Conv2d) == _OF_PYTORCH
    )


class Conv2d(nn.Conv2d):
    """``nn.Conv2d`` that uses the compiled kernel wherever that computes the same and is faster.

    ``accelerate`` gives this class to a network's convolutions.
    """

    channels_last = False  # True: the kernel's results stay channels last, whatever the memory format of the input

    def forward(self, x: Tensor, slope: float = 1.0, add: Tensor | None = None, shuffle: int = 1) -> Tensor:
        """Convolve; then optionally a pixel shuffle, a leaky ReLU and a sum, which the kernel does in the same pass."""
        if is_scripting():  # TorchScript compiles only this branch
            return _finish(self._conv_forward(x, self.weight, self.bias), slope, add, shuffle)
        else:  # noqa: RET505
            out = self._by_kernel(x, slope, add, shuffle)
            return _finish(nn.Conv2d.forward(self, x), slope, add, shuffle, inplace=True) if out is None else out

    def _by_kernel(self, x: Tensor, slope: float, add: Tensor | None, shuffle: int) -> Tensor | None:
        if type(x) is not Tensor or not replaceable.runs_eagerly_on_cpu(x) or type(self) is not Conv2d:
            return None  # a subclass may override ``_conv_forward``, or recompute its weight at each access
        weight, bias = self.weight, self.bias
        if not (usable(x, weight) and weight.shape[2] in SIDES and has_settings(self, weight.shape[2])):
            return None
        if x.shape[1] != weight.shape[1] or (bias is not None and bias.dtype != x.dtype):
            return None  # let PyTorch raise its own error
        last = self.channels_last or _is_last(x) or _is_last(weight)
        if not last and min(weight.shape[:2]) < LEAST_CHANNELS:
            return None
        if add is not None and (
            slope != 1 or shuffle > 1 or add.dtype != x.dtype or add.shape != (len(x), len(weight), *x.shape[2:])
        ):
            return None
        if shuffle > 1:
            out = _conv_and_shuffle(x, weight, bias, slope, shuffle)
        else:
            out = conv2d(x, weight, bias, slope=slope, add=add)
        return out if last else out.contiguous()


def _is_last(x: Tensor) -> bool:
    """Whether ``F.conv2d`` returns channels last for such an input or weight."""
    return x.stride(1) == 1 and not x.is_contiguous()


def fuses(layer: nn.Module) -> bool:
    """Whether a layer can fuse the following pixel shuffle, activation and sum into its convolution."""
    return replaceable.is_plain(layer, Conv2d)


def convolve(layer: nn.Module, x: Tensor, slope: float = 1.0, add: Tensor | None = None, shuffle: int = 1) -> Tensor:
    """Apply a layer, then the steps of ``Conv2d.forward``. They are fused if the layer supports that."""
    out: Tensor = layer(x, slope, add, shuffle) if fuses(layer) else _finish(layer(x), slope, add, shuffle)
    return out


def _finish(out: Tensor, slope: float, add: Tensor | None, shuffle: int, inplace: bool = False) -> Tensor:
    if shuffle > 1:
        out = F.pixel_shuffle(out, shuffle)
    if slope != 1:
        out = F.leaky_relu(out, slope, inplace) if slope != 0 else F.relu(out, inplace)
    return out if add is None else add + out


def _conv_and_shuffle(x: Tensor, weight: Tensor, bias: Tensor | None, slope: float, factor: int) -> Tensor:
    """Order the filters by (row, column, channel): the shuffle then moves whole pixels, not single numbers."""
    order = torch.arange(len(weight), device=x.device).view(-1, factor**2).t().flatten()
    out = conv_op(x.permute(0, 2, 3, 1), weight[order], None if bias is None else bias[order], None, 1.0)
    b, h, w, _ = out.shape
    out = out.view(b, h, w, factor, -1).transpose(2, 3).contiguous()
    if slope != 1:
        out = F.leaky_relu_(out, slope)  # after the copy, so that autograd saves only the copy
    return out.view(b, factor * h, factor * w, -1).permute(0, 3, 1, 2)  # type: ignore[no-any-return]


def last_in_eval(x: Tensor, network: nn.Module) -> Tensor:
    """On a CPU in eval mode, convert images to channels last, so that the weights' format cannot affect the result."""
    if network.training or x.device.type != "cpu":
        return x
    return x.clone(memory_format=torch.channels_last)  # contiguous() would leave one channel as it is


def in_layout_of(x: Tensor, out: Tensor) -> Tensor:
    """Make ``out`` contiguous if ``x`` is a contiguous CPU tensor, as ``nn.Conv2d`` does. Callers may ``view`` it."""
    return out.contiguous() if replaceable.runs_eagerly_on_cpu(x) and x.is_contiguous() else out


@torch.library.custom_op(
    "vsr::winograd_conv",
    mutates_args=(),
    schema="(Tensor x, Tensor weight, Tensor? bias, Tensor? add, float slope) -> Tensor",
)
def conv_op(x: Tensor, weight: Tensor, bias: Tensor | None, add: Tensor | None, slope: float) -> Tensor:
    """``conv2d`` of images (b, h, w, c)."""
    out = F.conv2d(x.permute(0, 3, 1, 2), weight, bias, padding=weight.shape[2] // 2).permute(0, 2, 3, 1)
    out = out if slope == 1 else F.leaky_relu(out, slope)
    return (out if add is None else out + add).clone(memory_format=torch.contiguous_format)


@conv_op.register_fake
def _(x: Tensor, weight: Tensor, *_: Any) -> Tensor:
    return x.new_empty(*x.shape[:3], len(weight))


@torch.library.custom_op(
    "vsr::winograd_conv_weight", mutates_args=(), schema="(Tensor x, Tensor grad, int side) -> Tensor"
)
def weight_gradient_op(x: Tensor, grad: Tensor, side: int) -> Tensor:
    """Return the gradient (k, c, side, side) of the weight from the input and the gradient of the output."""
    weight = x.new_empty(grad.shape[3], x.shape[3], side, side)
    images = grad.permute(0, 3, 1, 2), x.permute(0, 3, 1, 2)
    padding, mask = [side // 2] * 2, [False, True, False]
    gradients = torch.ops.aten.convolution_backward(
        *images, weight, None, [1, 1], padding, [1, 1], False, [0, 0], 1, mask
    )
    return gradients[1].contiguous()  # type: ignore[no-any-return]


@weight_gradient_op.register_fake
def _(x: Tensor, grad: Tensor, side: int) -> Tensor:
    return x.new_empty(grad.shape[3], x.shape[3], side, side)


def _context(ctx: Any, inputs: tuple[Any, ...], output: Tensor) -> None:
    x, weight, bias, add, ctx.slope = inputs
    ctx.has_bias, ctx.has_add = bias is not None, add is not None
    ctx.save_for_backward(x, weight, None if ctx.slope == 1 else output)


def _back(grad: Tensor, weight: Tensor) -> Tensor:
    """Return the gradient of the input: the same convolution, with flipped and transposed weights."""
    out: Tensor = conv_op(grad, weight.flip(2, 3).transpose(0, 1), None, None, 1.0)
    return out


def _gradients(ctx: Any, grad: Tensor) -> tuple[Tensor | None, ...]:
    x, weight, out = ctx.saved_tensors
    wanted = ctx.needs_input_grad
    grad_add = grad if ctx.has_add else None
    if out is not None:
        grad = torch.ops.aten.leaky_relu_backward(grad, out, ctx.slope, True)
    grad_x = None
    if wanted[0]:
        grad_x = _back(grad, weight)
    grad_weight = weight_gradient_op(x, grad, weight.shape[2]) if wanted[1] else None
    grad_bias = grad.sum((0, 1, 2)) if ctx.has_bias and wanted[2] else None
    return grad_x, grad_weight, grad_bias, grad_add, None


conv_op.register_autograd(_gradients, setup_context=_context)


def _weight_context(ctx: Any, inputs: tuple[Any, ...], output: Tensor) -> None:
    ctx.save_for_backward(*inputs[:2])


def _weight_gradients(ctx: Any, grad: Tensor) -> tuple[Tensor | None, ...]:
    """Return second derivatives, which gradient penalties need."""
    x, grad_out = ctx.saved_tensors
    of_x, of_grad = ctx.needs_input_grad[:2]
    return (
        _back(grad_out, grad) if of_x else None,
        conv_op(x, grad, None, None, 1.0) if of_grad else None,
        None,
    )


weight_gradient_op.register_autograd(_weight_gradients, setup_context=_weight_context)


class Conv3d(nn.Conv3d):
    """``nn.Conv3d`` that uses 2D convolutions for one-frame clips, and for 3x3x3 kernels on a CPU (channels last).

    ``accelerate`` gives this class to the 3D convolutions within a module that has ``channels_last = True``.
    """

    def forward(self, input: Tensor) -> Tensor:
        if input.dim() != 5 or not self._is_as_in_pytorch():
            return super().forward(input)
        if input.shape[2] == self.weight.shape[2] == 1 and self.padding[0] == 0:
            images = self._one_frame(input.squeeze(2))
            n, c, h, w = images.shape
            # After ``unsqueeze``, an activation in place would cost two copies in the backward pass.
            clips: Tensor = torch_private.unsafe_view(images, (n, c, 1, h, w))
            return clips
        if keeps_size(self, 3, 3, 3) and usable(input[:, :, 0], self.weight):
            return self._frame_by_frame(input)
        return super().forward(input)

    def _is_as_in_pytorch(self) -> bool:
        is_patched = "_conv_forward" in vars(self) or torch_private.methods_of_convolution(nn.Conv3d) != _OF_PYTORCH_3D
        return self.padding_mode == "zeros" and type(self) is Conv3d and not is_patched

    def _one_frame(self, images: Tensor) -> Tensor:
        weight = self.weight.squeeze(2)
        if usable(images, self.weight) and keeps_size(self, 1, 3, 3):
            return conv2d(images, weight, self.bias)
        return F.conv2d(images, weight, self.bias, self.stride[1:], self.padding[1:], self.dilation[1:], self.groups)

    def _frame_by_frame(self, clip: Tensor) -> Tensor:
        """Add up the 2D convolutions of each frame and its two neighbours."""
        frames = [frame.contiguous(memory_format=torch.channels_last) for frame in clip.unbind(2)]
        before, own, after = self.weight.unbind(2)
        outputs = []
        for i, frame in enumerate(frames):
            out = conv2d(frame, own, self.bias)
            for j, weight in ((i - 1, before), (i + 1, after)):
                if 0 <= j < len(frames):
                    out = conv2d(frames[j], weight, None, add=out)
            outputs.append(out.permute(0, 2, 3, 1))
        return torch.stack(outputs, 1).permute(0, 4, 1, 2, 3)


def keeps_size(conv: nn.Conv3d, *sides: int) -> bool:
    """Whether a 3D convolution has this kernel size, 'same' zero padding, and no stride, dilation or groups."""
    return (
        conv.weight.shape[2:] == sides
        and conv.padding == tuple(side // 2 for side in sides)
        and conv.stride == conv.dilation == (1, 1, 1)
        and (conv.padding_mode, conv.groups) == ("zeros", 1)
    )
