"""Find out what a network of the user's takes if it does not state it: images, windows or clips."""

import logging
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor, nn

from vsr.interfaces import example_extras, outputs_of, spec_of
from vsr.registry import NETWORKS, parameters_of

log = logging.getLogger(__name__)

_SIDE = 64  # of the frames to try, pixels; BasicVSR and others need as many
_LENGTHS = (5, 7, 3, 4)  # of the windows to try; some networks of clips take frames in pairs
_UNDECIDED = "_failed_trials"  # marks a network that took neither images nor clips on the CPU


def state_temporal(network: nn.Module, option: Mapping[str, Any]) -> None:
    """Set ``temporal``, and ``num_frame`` of a window network, by what the network does with black frames.

    It was built from ``option``. Networks that state one of them, or that take images, stay as they are.
    """
    spec = spec_of(network)
    first = next(network.parameters(), None)
    is_stated = getattr(network, "temporal", None) is not None or spec.num_frame is not None
    if is_stated or spec.kind != "restoration" or first is None or first.device.type != "cpu":
        return
    shape = (spec.input_channels, _SIDE, _SIDE)
    if _output(network, first.new_zeros(1, *shape)) is not None:
        return
    argument = parameters_of(NETWORKS.get(option["type"])).get("num_frame")
    length = option.get("num_frame", argument.default if argument is not None else None)
    for count in (length,) if isinstance(length, int) and length > 0 else _LENGTHS:
        if _takes(network, first.new_zeros(1, count, *shape)):
            return
    vars(network)[_UNDECIDED] = True


def state_temporal_by_sample(network: nn.Module, frames: Tensor) -> None:
    """Try a network that has failed all trials of ``state_temporal`` with real frames (t, c, h, w), on its device."""
    if vars(network).pop(_UNDECIDED, False):
        _takes(network, frames[None].to(next(network.parameters())))


def _takes(network: nn.Module, frames: Tensor) -> bool:
    """Return whether a network takes these frames (1, t, c, h, w); if so, set what it makes of them."""
    output = _output(network, frames)
    if output is None or output.dim() not in (4, 5):
        return False
    if output.dim() == 5:
        vars(network).update(temporal="clip")
        kind = "clips"
    else:
        vars(network).update(temporal="window", num_frame=frames.shape[1])
        kind = f"windows of {frames.shape[1]} frames"
    log.info("network_g: %s does not state temporal; it takes %s", type(network).__name__, kind)
    return True


def state_size_multiple(network: nn.Module, option: Mapping[str, Any]) -> None:
    """Set ``size_multiple`` of an image network that fails with other sizes: BasicSR's model classes pad for it."""
    spec = spec_of(network)
    is_stated = getattr(network, "size_multiple", None) is not None
    if is_stated or spec.kind != "restoration" or spec.temporal != "image":
        return
    window = option.get("window_size")
    for multiple in sorted({1, 2, 4, 8, 16, 32, 64, window if type(window) is int and window > 0 else 1}):
        count = (_SIDE // multiple) | 1  # odd, so that no larger power of two divides the sides
        output = _output(network, torch.zeros(1, spec.input_channels, multiple * count, multiple * (count + 2)))
        if output is not None and output.shape[-2] % (multiple * count) == 0:
            network.size_multiple = multiple  # type: ignore[assignment]
            log.info("network_g: %s does not state size_multiple; it takes multiples of %d", option["type"], multiple)
            return


def _output(network: nn.Module, frames: Tensor) -> Tensor | None:
    """Return the output for these frames; None if the network does not take them."""
    training = network.training
    try:
        with torch.no_grad():
            return outputs_of(network.eval()(frames, **example_extras(network, frames)))["restored"]
    except Exception:  # whatever code of the user's raises
        return None
    finally:
        network.train(training)
