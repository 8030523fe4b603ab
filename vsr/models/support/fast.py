"""train.fast: give the options that are 'auto' the fastest values that this device and this network can use."""

import importlib.util
from dataclasses import replace

import torch
from torch import nn

from vsr.config import Options, TrainOptions
from vsr.ops.build import BuildError, find_compiler
from vsr.ops.compiling import WITHOUT_GRAPHS
from vsr.ops.graph_rules import unknown_module
from vsr.ops.replaceable import written_class
from vsr.utils.precision import half_precision
from vsr.weights.model_class import steps_itself

AUTO = "auto"


def with_chosen_precision(options: Options, device: torch.device) -> Options:
    """Return the options with bfloat16 or float32 for 'auto'; never float16, in which trained networks may overflow."""
    if options.train is None or options.train.precision != AUTO:
        return options
    has_bfloat16 = device.type == "cuda" and half_precision(device) == "bfloat16"
    precision = "bfloat16" if has_bfloat16 and not steps_itself(options) else "float32"  # it has its own autocast
    return replace(options, train=replace(options.train, precision=precision))  # type: ignore[arg-type]


def with_chosen_speed(options: Options, network: nn.Module, device: torch.device) -> Options:
    """Return the options with true or false for 'auto' in channels_last and compile."""
    train = options.train
    if train is None or AUTO not in (train.channels_last, train.compile):
        return options
    on_gpu = device.type == "cuda"
    is_known = on_gpu and unknown_module(network) is None
    if train.channels_last == AUTO:
        # The format breaks ``view``, so a user's class must declare it. In float32 it gains nothing.
        kind = written_class(network)
        takes_format = vars(kind).get("channels_last") or (is_known and "replayable" not in vars(kind))
        train = replace(train, channels_last=bool(on_gpu and takes_format and train.precision != "float32"))
    if train.compile == AUTO:  # a counter or a draw of the host would be compiled again and again, or differently
        train = replace(train, compile=is_known and _can_compile(device))
    return replace(options, train=train)


def _can_compile(device: torch.device) -> bool:
    try:
        find_compiler("cpu")  # Triton builds its launchers with it
    except BuildError:
        return False
    return importlib.util.find_spec("triton") is not None and torch.cuda.get_device_capability(device) >= (7, 0)


def asks_for_graphs(train: TrainOptions) -> bool:
    """Return whether the options ask for CUDA graphs, by any of their three ways."""
    if train.cuda_graph is not None:
        return train.cuda_graph
    return train.fast or train.compile in WITHOUT_GRAPHS


def describe_speed(train: TrainOptions, obstacle: str | None) -> str:
    """Return what a run has taken to be fast; ``obstacle`` is why it has no CUDA graph, although it asks for one."""
    offered = {
        "a CUDA graph": asks_for_graphs(train) and obstacle is None,
        "compiled blocks": bool(train.compile),
        "channels-last": bool(train.channels_last),
        train.precision: True,
    }
    taken = ", ".join(name for name, is_taken in offered.items() if is_taken)
    option = "train.fast" if train.fast else "train.cuda_graph"
    return f"{option}: takes {taken}" + (f"; no CUDA graph, because {obstacle}" if obstacle else "")
