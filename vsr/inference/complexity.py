"""Measure the cost of a network: parameters, multiply-adds, activations, peak memory; and its valid input sizes.

Multiply-adds and activations are counted on the meta device, without computation or memory. A real forward pass is used
for vsr's small networks, and for networks that read tensor values.
"""

import functools
import math
import os
import weakref
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor, nn

from vsr.inference.inputs import evaluating, trial_frames
from vsr.interfaces import example_extras, spec_of
from vsr.ops import accelerated, library
from vsr.ops.folding import folded
from vsr.registry import NETWORKS
from vsr.utils.breakpoints import skipping_breakpoints
from vsr.utils.memory import on_meta
from vsr.utils.seeds import seeded
from vsr.utils.torch_private import SEES_OPERATORS, TorchDispatchMode, tree_leaves, tree_map_only

CLIP = 5  # frames per input of a clip network
QUICK = 2e10  # a real pass counts as quick if parameters * input elements is below this
TRIAL_SIDE = 32


@dataclass(frozen=True, kw_only=True)
class Complexity:
    """The cost of one forward pass in inference.

    Args:
        inputs: Shape of each input.
        output: Shape of the output.
        parameters: All parameters, trainable or not; without buffers.
        macs: Multiply-adds of the parts in ``macs_of``: convolutions (ordinary, transposed, deformable), linear layers,
            matrix products of attention, and filters with computed kernels. Biases, norms, activations, interpolation
            and warping are negligible and not counted.
        macs_of: Multiply-adds of 'convolution', 'deformable', 'linear', 'attention', 'dynamic filter'.
        activations: Number of elements in the outputs of convolutions and linear layers, as in efficiency challenges.
        frames: Output frames: 1, except for clip networks and networks that predict several at once.
        memory: Peak memory in bytes that a real forward pass allocates, including its output but not weights and input;
            None: not measured. On a CPU it is summed from the events of PyTorch's allocator (without scratch memory
            that oneDNN allocates itself); on a GPU it is ``torch.cuda.max_memory_allocated``.
        size_multiple, min_size: An input's sides must be multiples of ``size_multiple``, and at least ``min_size``.
        channels_last: Whether the network is faster in this memory format on a CPU, according to its class.
        checkpointing: Whether ``checkpoint_activations`` has an effect.
    """

    inputs: tuple[tuple[int, ...], ...]
    output: tuple[int, ...]
    parameters: int
    macs: int
    macs_of: Mapping[str, int]
    activations: int
    frames: int
    memory: int | None
    size_multiple: int
    min_size: int
    channels_last: bool
    checkpointing: bool


def complexity(
    network: nn.Module | Mapping[str, Any] | str,
    size: Sequence[int] | None = None,
    *,
    num_frame: int = CLIP,
    memory: bool = False,
    like: nn.Module | None = None,
) -> Complexity:
    """Return the cost of a forward pass for one sample.

    Args:
        network: A module, a registered name, or ``{"type": name, **arguments}``.
        size: Height and width of the input; None: see ``usual_size``.
        num_frame: Frames of the input for a clip network; a window network has a fixed number.
        memory: Also measure the peak memory by a real forward pass on the module's device (CPU for a name).
        like: An instance built from the same name or options. It shows whether a network without ``temporal`` takes
            clips or windows. If it is small, the meta device is not used.

    Raises:
        ValueError: The network does not accept this size, the name is unknown, or PyTorch lacks TorchDispatchMode.
    """
    if not SEES_OPERATORS:
        raise ValueError(
            f"multiply-adds: expected a PyTorch with TorchDispatchMode, got {torch.__version__}. "
            "Install a newer vsr or an older PyTorch."
        )
    if isinstance(network, nn.Module):
        built = network
    else:
        option = {"type": network} if isinstance(network, str) else network
        with seeded(0) if like is not None and _is_quick(like, size, num_frame) else on_meta():
            built = _build_like(option, like)
    shapes = input_shapes(built, size or usual_size(built), num_frame)

    @functools.cache
    def real() -> nn.Module:
        with seeded(0):  # the work may depend on the weights
            return built if isinstance(network, nn.Module) else _build_like(option, like)

    parameters = sum(parameter.numel() for parameter in built.parameters())
    is_quick = built is not network and _is_quick(built, size, num_frame)
    try:
        output, counter = _count(real() if is_quick else built, shapes, on_meta=not is_quick)
    # The network reads tensor values, or uses tensors that are neither parameters nor buffers.
    except (RuntimeError, TypeError):
        output, counter = _count(real(), shapes, on_meta=False)
    spec = spec_of(built)
    predicts_several = spec.kind == "prediction" and output.dim() == 5
    return Complexity(
        inputs=shapes,
        output=tuple(output.shape),
        parameters=parameters,
        macs=sum(counter.macs.values()),
        macs_of=dict(counter.macs),
        activations=counter.activations,
        frames=output.shape[1] if spec.temporal == "clip" or predicts_several else 1,
        memory=peak_memory(real(), shapes) if memory else None,
        size_multiple=spec.size_multiple,
        min_size=spec.min_size,
        channels_last=spec.channels_last,
        checkpointing=bool(spec.checkpointed),
    )


def _build_like(option: Mapping[str, Any], like: nn.Module | None) -> nn.Module:
    """Build a network, and copy the ``temporal`` and ``num_frame`` that vsr has detected on ``like``."""
    built: nn.Module = NETWORKS.build(option)
    found = spec_of(like)
    if found.temporal != "image" and spec_of(built).temporal != found.temporal:
        vars(built).update(temporal=found.temporal, num_frame=found.num_frame)
    return built


def _is_quick(network: nn.Module, size: Sequence[int] | None, num_frame: int) -> bool:
    """Return whether a real pass takes less time than the import of PyTorch's compiler, which the meta device needs.

    It is False for a user's network: even with few parameters it may exhaust the memory, as with global attention.
    """
    values = math.prod(input_shapes(network, size or usual_size(network), num_frame)[0])
    parameters = sum(parameter.numel() for parameter in network.parameters())
    return type(network).__module__.startswith("vsr.") and parameters * values < QUICK


def macs_per_pixel(network: nn.Module) -> float:
    """Return the multiply-adds per pixel of one input frame, from a real pass on a tiny input; infinite on failure."""
    spec = spec_of(network)
    try:
        height, width = spec.fixed_size or (spec.valid_side(TRIAL_SIDE),) * 2
        with torch.random.fork_rng(devices=[]):
            _, counter = _count(network, input_shapes(network, (height, width)), on_meta=False)
    except Exception:  # a user's network may raise any exception
        return math.inf
    return sum(counter.macs.values()) / (height * width * (CLIP if spec.temporal == "clip" else 1))


def _count(network: nn.Module, shapes: Sequence[Sequence[int]], *, on_meta: bool) -> tuple[Tensor, "CostCounter"]:
    """Run a network in eval mode, on the meta device or its own device; return the restored output and the counts."""
    network = folded(network)
    weights = _tensors(network)
    if on_meta:
        weights = {name: tensor.to("meta") for name, tensor in weights.items()}
        inputs = tuple(torch.empty(tuple(shape), device="meta") for shape in shapes)
    else:
        inputs = _example_inputs(network, shapes)
    extras = tree_map_only(Tensor, lambda tensor: tensor.to(inputs[0].device), example_extras(network, inputs[0]))
    with library.job(), skipping_breakpoints(), torch.no_grad(), evaluating(network), CostCounter() as counter:
        result = torch.func.functional_call(network, weights, inputs, extras)
    return _picture_of(result), counter


def _example_inputs(network: nn.Module, shapes: Sequence[Sequence[int]]) -> tuple[Tensor, ...]:
    like = next(network.parameters(), torch.empty(0))
    return tuple(trial_frames(tuple(shape), like).clamp(0, 1) for shape in shapes)


def _picture_of(result: Any) -> Tensor:
    """Return the restored picture like ``outputs_of``. For a dict without 'restored', take its first entry."""
    if isinstance(result, Mapping):
        result = result.get("restored", next(iter(result.values())))
    if isinstance(result, list | tuple):
        result = result[-1]
    return result  # type: ignore[no-any-return]


def usual_size(network: Any) -> tuple[int, int]:
    """Return the usual size for stating costs: 64x64, or 256x256 for networks that keep the size.

    It is rounded up to a size that the network accepts.
    """
    spec = spec_of(network)
    if spec.fixed_size:
        return spec.fixed_size
    side = spec.valid_side(256 if spec.scale == 1 else 64)
    return side, side


def input_shapes(network: Any, size: Sequence[int], num_frame: int = CLIP) -> tuple[tuple[int, ...], ...]:
    """Return the shape of each input of a network for one sample of this size: two images for a flow network."""
    if len(size) != 2 or min(size) < 1:
        raise ValueError(f"size: expected a height and a width, got {' '.join(map(str, size)) or 'nothing'}.")
    if num_frame < 1:
        raise ValueError(f"num_frame: expected a number from 1 up, got {num_frame}.")
    if own_shapes := getattr(network, "input_shapes", None):
        return own_shapes((size[0], size[1]))  # type: ignore[no-any-return]
    spec = spec_of(network)
    frames = {"image": (), "window": (spec.num_frame or num_frame,), "clip": (num_frame,)}[spec.temporal]
    shape = (1, *frames, spec.input_channels, *size)
    return (shape, shape) if spec.kind == "flow" else (shape,)


def peak_memory(network: nn.Module, shapes: Sequence[Sequence[int]]) -> int:
    """Run a network on inputs of these shapes; return its peak memory in bytes.

    ``Complexity.memory`` defines what is measured. A first pass, which may allocate more, is not counted.
    """
    inputs = _example_inputs(network, shapes)
    extras = example_extras(network, inputs[0])
    with torch.no_grad(), evaluating(network):
        twin = accelerated(network)
        twin(*inputs, **extras)
        return allocated_by(lambda: twin(*inputs, **extras), inputs[0].device)


def allocated_by(run: Callable[[], object], device: torch.device) -> int:
    """Return the peak memory in bytes that a function allocates on a device; see ``Complexity.memory``."""
    if device.type == "cuda":
        torch.cuda.synchronize(device)
        before = torch.cuda.memory_allocated(device)
        torch.cuda.reset_peak_memory_stats(device)
        run()
        return torch.cuda.max_memory_allocated(device) - before
    if device.type != "cpu":  # Apple's allocator reports no peak, and sends no events to the profiler
        with LiveTensors(device) as live:
            run()
        return live.peak
    os.environ.setdefault("KINETO_LOG_LEVEL", "99")  # otherwise the profiler prints lines of its own
    with torch.autograd.profiler.profile(profile_memory=True) as profile:
        run()
    events = [event for event in profile.kineto_results.events() if event.name() == "[memory]"]
    total = peak = 0
    for event in sorted(events, key=lambda event: event.start_ns()):
        total += event.nbytes()  # negative when memory is freed
        peak = max(peak, total)
    return peak


class LiveTensors(TorchDispatchMode):
    """Tracks the peak bytes of live operator outputs on a device. The operators' scratch memory is not counted."""

    def __init__(self, device: torch.device) -> None:
        super().__init__()
        self.peak = 0
        self._device = device
        self._bytes: dict[int, int] = {}  # by the id of a storage

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        out = func(*args, **(kwargs or {}))
        given = self._storages([args, kwargs])  # views and operators in place allocate nothing
        for key, storage in self._storages(out).items():
            if key not in given and key not in self._bytes:
                self._bytes[key] = storage.nbytes()
                weakref.finalize(storage, self._bytes.pop, key)
        self.peak = max(self.peak, sum(self._bytes.values()))
        return out

    def _storages(self, values: Any) -> dict[int, torch.UntypedStorage]:
        tensors = [leaf for leaf in tree_leaves(values) if isinstance(leaf, Tensor)]
        storages = [tensor.untyped_storage() for tensor in tensors if tensor.device.type == self._device.type]
        return {id(storage): storage for storage in storages}


def _tensors(network: nn.Module) -> dict[str, Tensor]:
    return {**dict(network.named_parameters()), **dict(network.named_buffers())}


def _convolution(out: Tensor, x: Tensor, weight: Tensor, *arguments: Any) -> int:
    transposed = arguments[4]  # after bias, stride, padding and dilation
    return (x if transposed else out).numel() * weight[0].numel()


def _deformable(out: Tensor, x: Tensor, offset: Tensor, mask: Tensor, weight: Tensor, *_: Any) -> int:
    return out.numel() * weight[0].numel()


def _product(out: Tensor, first: Tensor, *_: Any) -> int:
    return out.numel() * first.shape[-1]


def _sum_and_product(out: Tensor, added: Tensor, first: Tensor, *_: Any) -> int:
    return out.numel() * first.shape[-1]


def _attention(out: Any, query: Tensor, key: Tensor, value: Tensor, *_: Any) -> int:
    return query[..., 0].numel() * key.shape[-2] * (query.shape[-1] + value.shape[-1])


def _down_filter(out: tuple[Tensor, Tensor], stack: Tensor, logits: Tensor, *_: Any) -> int:
    return out[0].numel() * logits.shape[1] * logits.shape[2]  # taps times frames


def _up_filter(out: Tensor, padded: Tensor, kernels: Tensor, kernel_size: int, *_: Any) -> int:
    return out.numel() * kernel_size**2 * kernels.shape[2]


# Operator -> part of ``Complexity.macs_of``, and a function that computes the multiply-adds from output and arguments.
# On the meta device, scaled_dot_product_attention and einsum are decomposed into these operators.
_COUNTED: dict[str, tuple[str, Callable[..., int]]] = {
    "aten::convolution": ("convolution", _convolution),
    "vsr::modulated_deform_conv2d": ("deformable", _deformable),
    "aten::mm": ("linear", _product),
    "aten::addmm": ("linear", _sum_and_product),
    "aten::bmm": ("attention", _product),
    "aten::baddbmm": ("attention", _sum_and_product),
    "aten::_scaled_dot_product_flash_attention_for_cpu": ("attention", _attention),
    "aten::_scaled_dot_product_flash_attention": ("attention", _attention),
    "aten::_scaled_dot_product_efficient_attention": ("attention", _attention),
    "aten::_scaled_dot_product_cudnn_attention": ("attention", _attention),
    "vsr::down_filter": ("dynamic filter", _down_filter),
    "vsr::up_filter": ("dynamic filter", _up_filter),
}


class CostCounter(TorchDispatchMode):
    """Adds up the cost of all operators that run inside."""

    counts_flops = True  # disables vsr's CPU kernels, which would hide the counted operators

    def __init__(self) -> None:
        super().__init__()
        self.macs: Counter[str] = Counter()
        self.activations = 0

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        out = func(*args, **(kwargs or {}))
        name = func.name().partition(".")[0]  # without the overload
        if name in _COUNTED:
            part, count = _COUNTED[name]
            self.macs[part] += count(out, *args)
            if part not in ("attention", "dynamic filter"):
                self.activations += out.numel()
        is_known = name in _COUNTED or name.endswith("_backward") or func.namespace != "vsr"
        assert is_known, f"{name}: add the cost of this operator above"
        return out
