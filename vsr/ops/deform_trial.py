"""The implementations of the deformable convolution on GPUs, and the trial that compares and times them.

``deform_choice`` runs ``main`` in a child process, which a kernel may crash without harm.
"""

import functools
import importlib
import json
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.ops import deform_columns
from vsr.ops.deform_definition import BACKWARD, FORWARD, Gradients, Settings, definition, definition_backward, format_of
from vsr.utils.precision import set_tf32

# For each precision: the dtype of x, and the largest accepted error relative to the largest value.
PRECISIONS = {
    "float32": (torch.float32, 1e-4),
    "tf32": (torch.float32, 5e-3),
    "float16": (torch.float16, 5e-3),
    "bfloat16": (torch.bfloat16, 3e-2),
}
PASSES = ("forward", "backward")
ROUNDS = 10
SMOOTHNESS = 16  # the offsets of the timed samples vary smoothly over this many pixels, like real motion

Result = dict[str, float] | str  # the milliseconds of each pass, or an error message

# csrc/deform_conv_cuda.cu implements these.
torch.library.define("vsr::modulated_deform_conv2d_cuda", f"({FORWARD}, bool compact) -> Tensor")
torch.library.define("vsr::modulated_deform_conv2d_backward_cuda", f"({BACKWARD}) -> (Tensor, Tensor, Tensor, Tensor)")


class Implementation(NamedTuple):
    """Functions with the arguments and results of ``definition`` and ``definition_backward``."""

    forward: Callable[..., Tensor]
    backward: Callable[..., Gradients]


def _for_torchvision(x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, *settings: Any) -> list[Any]:
    """Return the arguments of torchvision's operators, which compute in float32, without a bias."""
    importlib.import_module("torchvision")
    stride, padding, dilation, groups, deform_groups = settings
    tensors = (x, weight, offset, x.new_zeros(len(x), 1) if mask is None else mask, x.new_zeros(len(weight)))
    return [
        *(tensor.float() for tensor in tensors),
        *stride,
        *padding,
        *dilation,
        groups,
        deform_groups,
        mask is not None,
    ]


def _torchvision(
    x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, bias: Tensor | None, *settings: Any
) -> Tensor:
    arguments = _for_torchvision(x, offset, mask, weight, *settings)
    out = torch.ops.torchvision.deform_conv2d(*arguments)
    if bias is not None:
        out += bias.view(-1, 1, 1)
    return out.to(x.dtype).contiguous(memory_format=format_of(x))


def _torchvision_backward(
    grad: Tensor, x: Tensor, offset: Tensor, mask: Tensor | None, weight: Tensor, *settings: Any
) -> Gradients:
    arguments = _for_torchvision(x, offset, mask, weight, *settings)
    try:
        gradients = torch.ops.torchvision._deform_conv2d_backward(grad.float(), *arguments)
    except (NotImplementedError, AttributeError):  # Apple's GPUs have only the forward pass, and the name is private
        return definition_backward(grad, x, offset, mask, weight, *settings)
    of_x, of_weight, of_offset, of_mask, _ = gradients
    of_x = of_x.to(x.dtype).contiguous(memory_format=format_of(x))
    of_mask = x.new_empty(0) if mask is None else of_mask.to(mask.dtype)
    return of_x, of_offset.to(offset.dtype), of_mask, of_weight.to(weight.dtype)


_KERNEL, _KERNEL_BACKWARD = (
    torch.ops.vsr.modulated_deform_conv2d_cuda,
    torch.ops.vsr.modulated_deform_conv2d_backward_cuda,
)
IMPLEMENTATIONS = {
    "definition": Implementation(definition, definition_backward),
    "torchvision": Implementation(_torchvision, _torchvision_backward),
    "kernel": Implementation(functools.partial(_KERNEL, compact=False), _KERNEL_BACKWARD),
    "compact kernel": Implementation(functools.partial(_KERNEL, compact=True), _KERNEL_BACKWARD),  # for float32
    "column kernel": Implementation(deform_columns.forward, deform_columns.backward),
}


class Sample(NamedTuple):
    """Arguments of a 3x3 convolution, and a gradient of its output."""

    tensors: Sequence[Any]  # x, offset, mask, weight
    bias: Tensor
    grad: Tensor
    settings: Settings

    def forward(self, implementation: Implementation) -> list[Tensor]:
        """Return the output, alone in a list."""
        return [implementation.forward(*self.tensors, self.bias, *self.settings)]

    def backward(self, implementation: Implementation) -> list[Tensor]:
        """Return the gradients."""
        return list(implementation.backward(self.grad, *self.tensors, *self.settings))

    def through(self, implementation: Implementation) -> list[Tensor]:
        """Return the output and the gradients."""
        return [*self.forward(implementation), *self.backward(implementation)]

    def smooth(self) -> "Sample":
        """Return a copy with smooth, realistic offsets for timing. Random ones find more bugs, but scatter reads."""
        x, offset, mask, weight = self.tensors
        coarse = offset[..., ::SMOOTHNESS, ::SMOOTHNESS]
        smooth = F.interpolate(coarse, offset.shape[2:], mode="bilinear").contiguous()
        return self._replace(tensors=(x, smooth, mask, weight))

    def cast(self, dtype: torch.dtype) -> "Sample":
        """Return a copy with the dtypes of autocast: offsets and mask stay float32."""
        x, offset, mask, weight = self.tensors
        tensors = (x.to(dtype), offset, mask, weight.to(dtype))
        return Sample(tensors, self.bias.to(dtype), self.grad.to(dtype), self.settings)


def samples(device: torch.device) -> list[Sample]:
    """Return the layer shapes of EDVR-M and BasicVSR++ in training, and unusual ones, to cover every kernel tiling."""
    rng = torch.Generator().manual_seed(0)

    def sample(b: int, c: int, o: int, h: int, w: int, settings: Settings, *, masked: bool = True) -> Sample:
        def random(*shape: int) -> Tensor:
            return torch.randn(shape, generator=rng).to(device)

        size, taps = settings.output_size((h, w), (3, 3)), 9 * settings.deform_groups
        # Avoid integer positions: the derivative jumps there, so rounding would change the gradient.
        offset = random(b, 2 * taps, *size).mul(16).round().add(0.5).div(8)
        x, mask = random(b, c, h, w), random(b, taps, *size).sigmoid() if masked else None
        x = x.contiguous(memory_format=torch.channels_last) if b == 1 else x
        weight = random(o, c // settings.groups, 3, 3) / c**0.5
        return Sample((x, offset, mask, weight), random(o), random(b, o, *size), settings)

    side, one = 4 if device.type == "cpu" else 64, (1, 1)  # only tests run the trial on a CPU
    return [
        sample(8, 64, 64, side, side, Settings(one, one, one, 1, 8)),
        sample(1, 128, 64, side, side, Settings(one, one, one, 1, 16)),
        sample(8, 32, 128, side, side, Settings(one, one, one, 1, 4)),
        sample(2, 12, 10, 9, 19, Settings((2, 1), (1, 2), (1, 2), 2, 2), masked=False),
    ]


def examine(name: str, precision: str, given: list[Sample]) -> Result:
    """Check and time an implementation. Return the milliseconds of each pass, or a message if results are wrong."""
    (dtype, tolerance), implementation = PRECISIONS[precision], IMPLEMENTATIONS[name]
    given = [sample.cast(dtype) for sample in given]
    for sample in given if name != "definition" else ():
        set_tf32(False)
        expected = sample.cast(torch.float32).through(IMPLEMENTATIONS["definition"])
        set_tf32(precision == "tf32")
        for got, right in zip(sample.through(implementation), expected, strict=True):
            error = float((got - right).abs().max() / right.abs().max()) if right.numel() else 0.0
            if not error <= tolerance:  # also NaN
                return f"its results in {precision} are wrong by {error:.2g} of the largest value"
    set_tf32(precision == "tf32")
    smooth = [sample.smooth() for sample in given]
    return {
        "forward": _milliseconds(Sample.forward, implementation, smooth),
        "backward": _milliseconds(Sample.backward, implementation, smooth),
    }


def _examine_or_fault(name: str, precision: str, given: list[Sample]) -> Result:
    """Return ``examine``'s result, or its error as text. A GPU may lack one precision and support the others."""
    try:
        return examine(name, precision, given)
    except Exception as error:
        given[0].bias.sum().item()  # raises if the GPU is unusable now; a new process then tries the other names
        first_line = str(error).strip().partition("\n")[0]
        return f"in {precision} it raised {type(error).__name__}: {first_line}"


def _milliseconds(
    run: Callable[[Sample, Implementation], list[Tensor]], implementation: Implementation, given: list[Sample]
) -> float:
    times = []
    for _ in range(1 if given[0].bias.is_cpu else ROUNDS):
        start = time.perf_counter()
        results = [run(sample, implementation) for sample in given]
        results[-1][-1].sum().item()  # waits for the device
        times.append(time.perf_counter() - start)
    return round(min(times) * 1e3, 3)


def main(device: str, library: str, *names: str) -> None:
    """Print a line ``{precision: result of examine}`` for each name."""
    if device.startswith("cuda"):
        torch.cuda.set_device(device)
    given = samples(torch.device(device))
    for name in names:
        if "kernel" in name and library:
            torch.ops.load_library(library)
        precisions = [p for p, (dtype, _) in PRECISIONS.items() if name != "compact kernel" or dtype == torch.float32]
        with torch.no_grad():
            results = {precision: _examine_or_fault(name, precision, given) for precision in precisions}
        sys.stdout.write(f"\n{json.dumps(results)}\n")
        sys.stdout.flush()
