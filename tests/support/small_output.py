"""Read the output of a network for two small inputs, to detect an edit that changes what it computes."""

import contextlib
from collections.abc import Sequence

import torch
from torch import Tensor, nn

from vsr.archs.local import LocalAvgPool2d
from vsr.inference.complexity import input_shapes
from vsr.inference.inputs import frames_first
from vsr.interfaces import example_extras, outputs_of, spec_of
from vsr.jobs.job_hash import _plain_copy
from vsr.runs.output import Reading
from vsr.runs.weights.noise_output import noise, sketch
from vsr.utils.seeds import keeping_random_state, seeded
from vsr.utils.torch_private import tree_leaves

SIDE = 16  # pixels of the square input, unless the network needs more
# The other input is so much higher and wider. Its sides are odd and differ, so that a network pads it.
LARGER_BY = (3, 19)
FRAMES = 3  # of a clip


def small_output(network: nn.Module) -> Reading:
    """Return the outputs of a network for noise, in float32. The network and the random numbers stay as they are.

    Raises:
        Exception: Whatever the network raises for the square input; ValueError if an output is not finite.
    """
    with keeping_random_state(), seeded(0), torch.inference_mode(False), torch.no_grad():
        copy = _plain_copy(network)
        if not hasattr(copy, "input_shapes"):
            copy = frames_first(copy)
        spec = spec_of(copy)
        side = spec.valid_side(SIDE)
        outputs = _outputs(copy, spec.fixed_size or (side, side))
        if not spec.fixed_size:
            with contextlib.suppress(Exception):  # a user's network may need multiples, and not state them
                outputs += _outputs(copy, [spec.valid_side(side + more) for more in LARGER_BY])
        if any(isinstance(layer, LocalAvgPool2d) for layer in copy.modules()):
            outputs += _local_means()
    return sketch(outputs)


def _outputs(network: nn.Module, size: Sequence[int]) -> list[Tensor]:
    """Return the picture for noise of this height and width, or else all tensors that the network returns."""
    device = next(network.parameters(), torch.empty(0)).device
    if device.type == "cuda":
        torch.cuda.manual_seed(0)
    shapes = input_shapes(network, size, FRAMES)
    inputs = [torch.from_numpy(noise(shape, seed)).to(device) / 2 + 0.5 for seed, shape in enumerate(shapes)]
    with torch.autocast(device.type, enabled=False):
        result = network(*inputs, **example_extras(network, inputs[0]))
    try:
        return [outputs_of(result)["restored"]]
    except ValueError:  # only its model class knows which output is the picture
        return [each for each in tree_leaves(result) if isinstance(each, Tensor)]


def _local_means() -> list[Tensor]:
    """Return what local pooling gives with a small window. A network's own windows cover all of a small input."""
    features = torch.from_numpy(noise((1, 2, 20, 24)))
    return [LocalAvgPool2d(window=(6, 9), max_stride=stride)(features) for stride in (None, (2, 3))]
