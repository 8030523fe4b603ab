"""The extra inputs that a network takes beside LQ, and the outputs that it returns beside the restored picture."""

import inspect
from collections.abc import Callable, Collection, Mapping
from typing import Any

import torch
from torch import Tensor

from vsr.interfaces.network_spec import FLOW, extra_inputs_of, flow_inputs_of, spec_of

Extras = Mapping[str, Any]  # extra inputs by name
Outputs = dict[str, Tensor]  # by name; the picture is 'restored'


def size_factor(entry: Any, lq_size: tuple[int, ...], scale: int | None, *, batched: bool = False) -> int | None:
    """Return 1 if an entry of a sample has the size of LQ, ``scale`` if it has that of GT, and None otherwise.

    Entries with such a size are cropped, flipped, padded and tiled with their images. All others pass through.

    Args:
        entry: Any value; only a tensor or an array (..., h, w) has a size.
        lq_size: The shape of LQ, or its height and width.
        scale: Size of GT / size of LQ; None: unknown, any whole multiple counts.
        batched: The first axis of the entry is that of the batch.
    """
    shape = tuple(getattr(entry, "shape", ()))
    if len(shape) < (3 if batched else 2):
        return None
    height, width = lq_size[-2:]
    factor: int = shape[-1] // width
    if factor < 1 or shape[-2:] != (factor * height, factor * width):
        return None
    if scale is not None and factor not in (1, scale):
        return None
    return factor


def has_frames(entry: Any, lq: Any, *, batched: bool = False) -> bool:
    """Return whether an entry has a value for each frame of LQ, so that it is windowed and chunked with the frames.

    Such an entry has the layout of LQ: (t, c, h, w), or (t, 1, 1, 1) for one number per frame.
    """
    time_axis = 1 if batched else 0
    shape = getattr(entry, "shape", ())
    if len(shape) != time_axis + 4 or len(lq.shape) != time_axis + 4:
        return False
    return bool(shape[time_axis] == lq.shape[time_axis])


def flows_among(entries: Extras, declared: Collection[str]) -> list[str]:
    """Return the names of the entries whose channels are vectors (dx, dy): 'flow', and the ``declared`` ones.

    Raises:
        ValueError: A declared entry has no pairs of channels.
    """
    names = []
    for name, entry in entries.items():
        has_pairs = isinstance(entry, Tensor) and entry.dim() >= 3 and entry.shape[-3] % 2 == 0
        if name in declared and not has_pairs:
            got = tuple(entry.shape) if isinstance(entry, Tensor) else type(entry).__name__
            raise ValueError(
                f"{name}: expected a map (..., 2, h, w) with the channels dx and dy, as flow_inputs of the network "
                f"names it, got {got}. Correct the data, or remove the name from flow_inputs."
            )
        if has_pairs and (name == FLOW or name in declared):
            names.append(name)
    return names


def is_clip_flow(entry: Any, lq: Any) -> bool:
    """Return whether an entry has the shape of a clip's flow, ([b,] 2, t - 1, 2, h, w), for LQ ([b,] t, c, h, w).

    The first 2 is for the two directions in time, and the second for x and y.
    """
    if not isinstance(entry, Tensor) or entry.dim() != len(lq.shape) + 1 or entry.dim() < 5:
        return False
    return bool(entry.shape[-5:] == (2, lq.shape[-4] - 1, 2, *lq.shape[-2:]))


def flow_there_and_back(flow: Tensor) -> Tensor:
    """Return the flow (..., 2, 2t - 1, 2, h, w) of a clip that is followed by its frames in reverse."""
    at_the_turn = flow.new_zeros(*flow.shape[:-4], 1, *flow.shape[-3:])  # the last frame is shown twice
    reversed_flow = flow.flip(-5, -4)  # forward and backward change places
    return torch.cat((flow, at_the_turn, reversed_flow), -4)


def example_extras(network: object, x: Tensor) -> dict[str, Any]:
    """Return dummy extra inputs for a batch x, for calls of the network without a data set.

    The network's ``example_inputs`` take precedence. Otherwise flows are zero, and other inputs are one channel of x.
    """
    names = extra_inputs_of(network)
    if not names:
        return {}
    channel_axis = 1 if hasattr(network, "frames_first") else -3  # its own layout is (b, c, t, h, w)
    channel = x.narrow(channel_axis, 0, 1)
    examples: dict[str, Any] = {name: channel.clone() for name in names}
    for name in {FLOW, *flow_inputs_of(network)}.intersection(names):
        if name == FLOW and x.dim() == 5 and spec_of(network).temporal == "clip":
            examples[name] = x.new_zeros(len(x), 2, x.shape[1] - 1, 2, *x.shape[-2:])
        else:
            examples[name] = torch.zeros_like(torch.cat((channel, channel), channel_axis))
    if own_examples := getattr(network, "example_inputs", None):
        examples.update(own_examples(x))
    return examples


def extras_for(method: Callable[..., Any], extras: Extras, *, after: int) -> dict[str, Any]:
    """Return the extra inputs that a method takes as keyword arguments, after its first ``after`` arguments."""
    if not extras:
        return {}
    parameters = list(inspect.signature(method).parameters.values())
    if any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters):
        return dict(extras)
    return {parameter.name: extras[parameter.name] for parameter in parameters[after:] if parameter.name in extras}


def check_taken(network: object, extras: Extras, steps: Mapping[str, int]) -> None:
    """Raise TypeError if an extra input would be ignored.

    Args:
        steps: The names of the methods that may take extra inputs, each with its number of regular arguments.
    """
    taken = {name for step, usual in steps.items() for name in extras_for(getattr(network, step), extras, after=usual)}
    for name in extras:
        if name not in taken:
            raise TypeError(
                f"{name}: expected an argument of this name in one of {', '.join(steps)} of {type(network).__name__}, "
                "got none. Add it to the method that needs it, after the usual arguments."
            )


def outputs_of(result: Any) -> Outputs:
    """Return the result of a network as a dict with 'restored'.

    A tensor is the picture. A dict keeps its entries. The last entry of a list or tuple is the picture, and the
    entries before it are called 'output_0', 'output_1' and so on.

    Raises:
        ValueError: The result is none of these.
    """
    if isinstance(result, Tensor):
        return {"restored": result}
    if isinstance(result, Mapping):
        if isinstance(result.get("restored"), Tensor):
            return dict(result)
        got = f"a dict with {', '.join(map(repr, result)) or 'no entries'}"
    elif isinstance(result, list | tuple):
        if result and isinstance(result[-1], Tensor):
            earlier = {f"output_{i}": output for i, output in enumerate(result[:-1])}
            return {**earlier, "restored": result[-1]}
        got = f"a {type(result).__name__} that does not end with a tensor"
    else:
        got = type(result).__name__
    raise ValueError(
        "network: expected it to return a tensor, a dict with the tensor 'restored', or a list whose last entry is "
        f"the picture, got {got}. Change what its forward returns."
    )
