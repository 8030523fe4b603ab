"""How a training step runs on a GPU: cuDNN's benchmark, deterministic algorithms, and the faults of some."""

import contextlib
import functools
import logging
import os
from collections.abc import Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.attention import SDPBackend, sdpa_kernel

from vsr.config import TrainOptions
from vsr.config.findings import found
from vsr.ops.build import BuildError, find_compiler
from vsr.ops.deform_conv import ModulatedDeformConv2d
from vsr.ops.pooling import on_wrong_gradient

log = logging.getLogger(__name__)

MOST_SIZES = 16  # of batches in a run with fixed sizes: progressive schedules have a few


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

    The backward passes of the fused kernels are deterministic only in PyTorch's strict mode, which would stop every
    network that warps.
    """
    is_needed = options.deterministic and device.type == "cuda"
    return sdpa_kernel(SDPBackend.MATH) if is_needed else contextlib.nullcontext()


def check_pooling_gradients(loss: Tensor) -> None:
    """Let the backward pass of ``loss`` refuse the run if it meets PyTorch's fault in a padded average pooling."""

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
    """Warn that deformable convolutions are not deterministic on a GPU, which PyTorch cannot know of vsr's kernel."""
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
