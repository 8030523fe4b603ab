"""Compile the repeated blocks of a network with torch.compile, for training and for inference.

Blocks of one class and size share their code. So a network compiles in the time of a few blocks, for nearly the gain
of compiling it as a whole.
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
MOST_GRAPHS = 256  # of all blocks: for each class, size and frozen set
CONTAINERS = (nn.Sequential, nn.ModuleList, nn.ModuleDict)
# The modes that would let Inductor record CUDA graphs of each block, and what they do apart from that.
WITHOUT_GRAPHS = {"reduce-overhead": "default", "max-autotune": "max-autotune-no-cudagraphs"}


def blocks_of(network: nn.Module) -> list[nn.Module]:
    """Return the outermost modules of the classes in ``checkpointed``; else of those that repeat; else the network."""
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
    """Compile the blocks of a network's twin at their first call; return their number.

    Args:
        network: It stays as it is, and so do the modules that the twin shares with it, such as those with hooks.
            None: ``twin`` is the network itself, which may be changed.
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
    """The compiler begins only in a function that is not PyTorch's own, which that of ``nn.Sequential`` is."""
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
    """Keep compiled code in vsr's cache, unless the user names a place: PyTorch's own one is emptied at a reboot."""
    place = os.environ.get(CACHE_VARIABLE)
    if place is None or Path(place).name.startswith("torchinductor_"):  # importing the compiler sets its default
        os.environ[CACHE_VARIABLE] = str(cache_root() / "compiled" / __version__)
