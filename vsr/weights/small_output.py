"""Read the output of a network for one small input, to detect an edit that changes what it computes."""

import math
import zlib
from collections.abc import Callable, Mapping
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves

from vsr.inference.complexity import input_shapes
from vsr.inference.inputs import frames_first
from vsr.interfaces import example_extras, outputs_of, spec_of
from vsr.ops.twins import with_weights
from vsr.runs.probe import FORWARD, Reading, noise, sketch
from vsr.utils.seeds import keeping_random_state
from vsr.weights.network_probe import unnoticed

SIDE = 16  # pixels of the input, unless the network needs more
FRAMES = 3  # of a clip


def small_output(network: nn.Module) -> Reading:
    """Return the output of a network for noise, in float32. The network and the random numbers stay as they are.

    Raises:
        Exception: Whatever the network raises for this input; ValueError if its output is not finite.
    """
    with keeping_random_state(), unnoticed(), torch.inference_mode(False), torch.no_grad():
        copy = _plain_copy(network)
        if not hasattr(copy, "input_shapes"):
            copy = frames_first(copy)
        device = next(copy.parameters(), torch.empty(0)).device
        if device.type == "cuda":
            torch.cuda.manual_seed(0)

        spec = spec_of(copy)
        side = spec.valid_side(SIDE)
        shapes = input_shapes(copy, spec.fixed_size or (side, side), FRAMES)
        inputs = [torch.from_numpy(noise(shape, seed)).to(device) / 2 + 0.5 for seed, shape in enumerate(shapes)]
        with torch.autocast(device.type, enabled=False):
            result = copy(*inputs, **example_extras(copy, inputs[0]))
    try:
        return sketch([outputs_of(result)["restored"]], FORWARD)
    except ValueError:  # only its model class knows which output is the picture
        return sketch([each for each in tree_leaves(result) if isinstance(each, Tensor)], FORWARD)


def example_output(kind: Callable[..., nn.Module], arguments: Mapping[str, Any]) -> Reading:
    """Return the ``small_output`` of a new network, with weights that depend only on their names and shapes."""
    with unnoticed(), torch.inference_mode(False), torch.no_grad():
        network = kind(**arguments)
        for name, weight in network.named_parameters():
            weight.copy_(_example_weight(name, weight.shape))
        for name, buffer in network.named_buffers():
            if name.endswith(("_u", "_v")):  # the random vectors of spectral normalisation
                buffer.copy_(_example_weight(name, buffer.shape))
    return small_output(network)


def _example_weight(name: str, shape: torch.Size) -> Tensor:
    """Return noise that keeps the size of the features, so that every layer has an effect on the output."""
    values = torch.from_numpy(noise(shape, zlib.crc32(name.encode())))
    if len(shape) > 1:
        return values * math.sqrt(4 / shape[1:].numel())  # with more, deep networks amplify rounding errors
    is_factor = name.endswith("weight")  # of a normalisation or a PReLU
    return values / 5 + (0.7 if is_factor else 0)


def _plain_copy(network: nn.Module) -> nn.Module:
    """Return a copy in eval mode, without a user's hooks: these may count the calls, or run the original."""
    network = getattr(network, "_orig_mod", network)  # of torch.compile
    copy = with_weights(network, _in_float32).eval()
    for layer in copy.modules():
        vars(layer).pop("forward", None)
        for hooks in (layer._forward_pre_hooks, layer._forward_hooks):
            for key, hook in list(hooks.items()):
                if not type(hook).__module__.startswith("torch."):  # those of PyTorch compute weights
                    del hooks[key]
    return copy


def _in_float32(weight: Tensor) -> Tensor:
    """Share a parameter if it is in float32. Copy a buffer, which ``forward`` may change."""
    dtype = torch.float32 if weight.is_floating_point() else weight.dtype
    return weight.detach().to(dtype, copy=not isinstance(weight, nn.Parameter))
