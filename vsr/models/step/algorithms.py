"""Choose the algorithms of a training step, mostly on a GPU.

train.fast sets each option that is 'auto' to the fastest value that the device and the network allow. The rest of the
file handles cuDNN's benchmark, deterministic algorithms, and checks for kernels with known bugs.
"""

import contextlib
import functools
import importlib.util
import logging
import os
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.attention import SDPBackend, sdpa_kernel

from vsr.config import Options, TrainOptions
from vsr.config.findings import found
from vsr.ops.build import BuildError, find_compiler
from vsr.ops.compiling import WITHOUT_GRAPHS
from vsr.ops.deform_conv import ModulatedDeformConv2d
from vsr.ops.graph_rules import unknown_module
from vsr.ops.pooling import on_wrong_gradient
from vsr.ops.replaceable import written_class
from vsr.utils.precision import half_precision
from vsr.weights.model_class import steps_itself

log = logging.getLogger(__name__)

AUTO = "auto"

MOST_SIZES = 16  # cudnn.benchmark is turned off beyond this many batch shapes; progressive schedules have only a few


def with_chosen_precision(options: Options, device: torch.device) -> Options:
    """Resolve train.precision 'auto' to bfloat16 or float32. float16 is never chosen, because networks may overflow."""
    if options.train is None or options.train.precision != AUTO:
        return options
    has_bfloat16 = device.type == "cuda" and half_precision(device) == "bfloat16"
    # A model class with its own training step also has its own autocast.
    precision = "bfloat16" if has_bfloat16 and not steps_itself(options) else "float32"
    return replace(options, train=replace(options.train, precision=precision))  # type: ignore[arg-type]


def with_chosen_speed(options: Options, network: nn.Module, device: torch.device) -> Options:
    """Return the options with true or false for 'auto' in channels_last and compile."""
    train = options.train
    if train is None or AUTO not in (train.channels_last, train.compile):
        return options
    on_gpu = device.type == "cuda"
    is_known = on_gpu and unknown_module(network) is None
    if train.channels_last == AUTO:
        # channels_last breaks ``view``, so a user's class must opt in. In float32 the format gains nothing.
        kind = written_class(network)
        takes_format = vars(kind).get("channels_last") or (is_known and "replayable" not in vars(kind))
        train = replace(train, channels_last=bool(on_gpu and takes_format and train.precision != "float32"))
    # Unknown code may count its calls, which recompiles, or draw random numbers on the host, which changes results.
    if train.compile == AUTO:
        train = replace(train, compile=is_known and _can_compile(device))
    return replace(options, train=train)


def _can_compile(device: torch.device) -> bool:
    try:
        find_compiler("cpu")  # Triton builds its launchers with it
    except BuildError:
        return False
    return importlib.util.find_spec("triton") is not None and torch.cuda.get_device_capability(device) >= (7, 0)


def set_memory_format(network: nn.Module, train: TrainOptions) -> None:
    """Apply train.channels_last to the parameters of a network."""
    if not train.channels_last:
        return
    for parameter in network.parameters():
        if parameter.dim() == 4:
            parameter.data = parameter.data.contiguous(memory_format=torch.channels_last)
        elif parameter.dim() == 5 and parameter.is_cuda:  # 3-D convolutions, as in FMA-Net
            parameter.data = parameter.data.contiguous(memory_format=torch.channels_last_3d)


def asks_for_graphs(train: TrainOptions) -> bool:
    """Return whether train.cuda_graph, train.fast or the mode of train.compile asks for CUDA graphs."""
    if train.cuda_graph is not None:
        return train.cuda_graph
    return train.fast or train.compile in WITHOUT_GRAPHS


def describe_speed(train: TrainOptions, obstacle: str | None) -> str:
    """Return the log line that lists a run's speed-ups. ``obstacle`` is why a requested CUDA graph is not used."""
    offered = {
        "a CUDA graph": asks_for_graphs(train) and obstacle is None,
        "compiled blocks": bool(train.compile),
        "channels-last": bool(train.channels_last),
        train.precision: True,
    }
    taken = ", ".join(name for name, is_taken in offered.items() if is_taken)
    option = "train.fast" if train.fast else "train.cuda_graph"
    return f"{option}: takes {taken}" + (f"; no CUDA graph, because {obstacle}" if obstacle else "")


class Benchmark:
    """Lets cuDNN time its algorithms in the forward and backward passes of training, whose sizes repeat.

    Validation and degradations run outside of it, since each new size would be timed.
    """

    def __init__(self, options: TrainOptions) -> None:
        self._stated = options.cudnn_benchmark is not None
        self._on = options.cudnn_benchmark is not False and not options.deterministic
        self._sizes: set[tuple[torch.Size, ...]] = set()
        if options.cudnn_benchmark and options.deterministic:
            log.info("ignored: train.cudnn_benchmark, as train.deterministic needs the same algorithms in every run")

    @contextlib.contextmanager
    def of(self, batch: Mapping[str, Any]) -> Iterator[None]:
        """Set ``cudnn.benchmark`` for the passes over this batch."""
        if self._on and not self._stated:
            self._sizes.add(tuple(batch[name].shape for name in ("lq", "gt") if name in batch))
            self._on = len(self._sizes) <= MOST_SIZES
            if not self._on:
                log.info("train.cudnn_benchmark: off from now on, as batches have more than %d sizes", MOST_SIZES)
        before = torch.backends.cudnn.benchmark
        torch.backends.cudnn.benchmark = self._on
        try:
            yield
        finally:
            torch.backends.cudnn.benchmark = before


@contextlib.contextmanager
def deterministic(on: bool) -> Iterator[None]:
    """If ``on``, use PyTorch's deterministic algorithms in this block; an operation without one warns."""
    if not on:
        yield
        return
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")  # read when cuBLAS is first used
    cudnn = torch.backends.cudnn
    before = torch.get_deterministic_debug_mode(), cudnn.deterministic, cudnn.benchmark
    torch.set_deterministic_debug_mode(before[0] or "warn")
    cudnn.deterministic, cudnn.benchmark = True, False
    try:
        yield
    finally:
        torch.set_deterministic_debug_mode(before[0])
        cudnn.deterministic, cudnn.benchmark = before[1:]


def attention_kernels(options: TrainOptions, device: torch.device) -> contextlib.AbstractContextManager[Any]:
    """Compute attention by plain products in this block, if train.deterministic asks for that on a GPU.

    The fused kernels have a deterministic backward pass only in PyTorch's strict mode. That mode raises an error for
    every network that warps.
    """
    is_needed = options.deterministic and device.type == "cuda"
    return sdpa_kernel(SDPBackend.MATH) if is_needed else contextlib.nullcontext()


def check_pooling_gradients(loss: Tensor) -> None:
    """Refuse the run if the backward pass of ``loss`` hits PyTorch's gradient bug in padded average pooling."""

    @functools.cache  # once for all layers
    def refuse() -> None:
        found(
            "wrong_gradient",
            "network_g or a loss has an avg_pool2d with padding on a tensor in channels-last format, whose gradient "
            f"torch {torch.__version__} computes wrongly on CUDA. Call vsr.ops.pooling.padded_avg_pool instead, or set "
            "train.channels_last: false, or install torch 2.14",
        )

    on_wrong_gradient(loss, refuse)


def warn_of_atomics(network: nn.Module, device: torch.device) -> None:
    """Warn that deformable convolutions are not deterministic on a GPU. PyTorch does not warn for vsr's own kernel."""
    if device.type != "cpu" and any(isinstance(module, ModulatedDeformConv2d) for module in network.modules()):
        log.warning(
            "train.deterministic: does not cover the deformable convolutions of network_g, whose gradients a GPU sums "
            "in any order: two runs will differ"
        )


def check_compiler() -> None:
    """Raise ValueError if there is no compiler for train.compile."""
    try:
        find_compiler("cpu")
    except BuildError as error:
        text = f"train.compile: expected a compiler for torch.compile, got none: {error}. Or set it to false."
        raise ValueError(text) from error
