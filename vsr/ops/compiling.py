"""Compile the repeated blocks of a network with torch.compile, for training and for inference.

Blocks of one class and size share their compiled code. So only a few blocks have to be compiled, and the speed-up is
nearly the same as from compiling the whole network.
"""

import os
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import torch
from torch import nn

from vsr import __version__
from vsr.ops.replaceable import written_class
from vsr.utils.files import cache_root
from vsr.utils.torch_private import compiler_settings

CACHE_VARIABLE = "TORCHINDUCTOR_CACHE_DIR"
# Limit for all blocks together. Each class, input size and set of frozen parameters needs its own graph.
MOST_GRAPHS = 256
CONTAINERS = (nn.Sequential, nn.ModuleList, nn.ModuleDict)
# Maps each torch.compile mode that uses CUDA graphs to the same mode without them.
WITHOUT_GRAPHS = {"reduce-overhead": "default", "max-autotune": "max-autotune-no-cudagraphs"}


def blocks_of(network: nn.Module) -> list[nn.Module]:
    """Return the blocks to compile: the outermost modules whose class is in ``network.checkpointed``.

    If that is missing or empty, use the classes that occur more than once. If there is no block, return the network.
    """
    kinds = tuple(getattr(network, "checkpointed", ()))
    if not kinds:
        with_layers = [module for module in network.modules() if any(module.children())]
        counts = Counter(written_class(module) for module in with_layers)
        kinds = tuple(kind for kind, count in counts.items() if count > 1 and kind not in CONTAINERS)
    return list(dict.fromkeys(_outermost(network, kinds))) or [network]


def _outermost(module: nn.Module, kinds: tuple[type, ...]) -> Iterator[nn.Module]:
    for child in module.children():
        if isinstance(child, kinds):
            yield child
        else:
            yield from _outermost(child, kinds)


def compile_blocks(twin: nn.Module, network: nn.Module | None, mode: str = "default", *, may_fail: bool = False) -> int:
    """Compile the blocks of ``twin``, a copy of the network, at their first call. Return the number of blocks.

    Args:
        network: The original. Blocks that ``twin`` shares with it, such as those with hooks, are not compiled. None:
            ``twin`` is the network itself, which may be changed.
        mode: A mode of torch.compile.
        may_fail: A block that cannot be compiled runs eagerly, instead of raising the compiler's error.
    """
    _use_cache()
    # Compile each size separately: dynamic sizes make Inductor fail for some networks.
    compiled = torch.compile(_call, mode=WITHOUT_GRAPHS.get(mode, mode), dynamic=False)
    shared = set() if network is None else set(network.modules())
    blocks = [block for block in blocks_of(twin) if block not in shared]
    for block in blocks:
        vars(block)["forward"] = _CompiledForward(compiled, block.forward, may_fail=may_fail)
    return len(blocks)


def _call(forward: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Call ``forward``. torch.compile does not start tracing in PyTorch's own code, such as ``nn.Sequential``."""
    return forward(*args, **kwargs)


class _CompiledForward:
    def __init__(self, compiled: Callable[..., Any], forward: Callable[..., Any], *, may_fail: bool) -> None:
        self._compiled = compiled
        self._forward = forward
        self._settings = {"recompile_limit": MOST_GRAPHS, "suppress_errors": may_fail}

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        if torch.compiler.is_compiling():  # another block calls this one
            return self._forward(*args, **kwargs)
        with compiler_settings(**self._settings):
            return self._compiled(self._forward, *args, **kwargs)


def _use_cache() -> None:
    """Keep compiled code in vsr's cache, unless the user sets a folder. PyTorch's default is emptied at a reboot."""
    place = os.environ.get(CACHE_VARIABLE)
    if place is None or Path(place).name.startswith("torchinductor_"):  # importing the compiler sets its default
        os.environ[CACHE_VARIABLE] = str(cache_root() / "compiled" / __version__)
