"""Build a network from its option.

If a user's network does not declare whether it takes images, windows or clips, trial forward passes detect that.
"""

import logging
import traceback
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor, nn

from vsr.data.sample import to_float
from vsr.interfaces import example_extras, outputs_of, spec_of
from vsr.processes.errors import progress_of
from vsr.registry import NETWORKS, Option, parameters_of
from vsr.utils.breakpoints import skipping_breakpoints
from vsr.weights.trained_with import PARTS_FROM

log = logging.getLogger(__name__)

_SIDE = 64  # side of the trial frames in pixels; BasicVSR and others need at least this
_LENGTHS = (5, 7, 3, 4)  # window lengths to try; some clip networks take frames in pairs
_UNDECIDED = "_failed_trials"  # marks a network that took neither images nor clips on the CPU
_WANTS_IMAGES = "4D (batched)"  # in PyTorch's error for a 2-D convolution that gets clips


def build_network(option: Option) -> nn.Module:
    """Build a network from ``{"type": "EDVR", "num_feat": 64, ...}``, or from ``network_g`` of loaded options.

    It consists of PyTorch's own layers. For the speed of ``vsr.restore`` in a loop of your own, call
    ``vsr.ops.accelerate`` on it.
    """
    arguments = _with_downloads(NETWORKS.named(option))
    network: Any = NETWORKS.build(arguments)
    if not isinstance(network, nn.Module):
        raise ValueError(f"{type(network).__name__}: expected a network, a torch.nn.Module, got none. Inherit from it.")
    if arguments["type"] not in NETWORKS.table:
        state_temporal(network, arguments)
    return network


def _with_downloads(option: Mapping[str, Any]) -> dict[str, Any]:
    """Download the pretrained parts that the option gives by name or URL, and return the option with local paths."""
    named = {key: option[key] for key in PARTS_FROM if isinstance(option.get(key), str)}
    if not named or torch.get_default_device().type == "meta":  # nothing is loaded
        return dict(option)
    from vsr.weights.zoo import fetch_named, is_download

    return {**option, **{key: str(fetch_named(name)) for key, name in named.items() if is_download(name)}}


def list_networks() -> list[str]:
    """Return the names that ``network_g.type`` may have."""
    return NETWORKS.names()


def for_inference(network: nn.Module) -> nn.Module:
    """Switch a network to eval mode and to its fastest memory format; return it.

    ``channels_last`` is used only on a CPU, where it was measured to speed up inference. It slows down training.
    """
    if spec_of(network).channels_last and next(network.parameters()).device.type == "cpu":
        network.to(memory_format=torch.channels_last)  # type: ignore[call-overload]
    return network.eval()


def state_temporal(network: nn.Module, option: Mapping[str, Any]) -> None:
    """Detect and set ``temporal``, and ``num_frame`` for a window network, by running the network on black frames.

    ``option`` is the network's option. Networks that declare either attribute, or that take images, are not changed.
    """
    spec = spec_of(network)
    first = next(network.parameters(), None)
    is_stated = getattr(network, "temporal", None) is not None or spec.num_frame is not None
    if is_stated or spec.kind != "restoration" or first is None or first.device.type != "cpu":
        return
    shape = (spec.input_channels, _SIDE, _SIDE)
    if isinstance(_output(network, first.new_zeros(1, *shape)), Tensor):
        return
    argument = parameters_of(NETWORKS.get(option["type"])).get("num_frame")
    length = option.get("num_frame", argument.default if argument is not None else None)
    for count in (length,) if isinstance(length, int) and length > 0 else _LENGTHS:
        output = _output(network, first.new_zeros(1, count, *shape))
        if isinstance(output, Tensor) and output.dim() in (4, 5):
            _state(network, count, is_window=output.dim() == 4)
            return
    vars(network)[_UNDECIDED] = True


def state_temporal_by_sample(network: nn.Module, frames: Tensor, *, is_window: bool, may_guess: bool = True) -> None:
    """Retry a network that failed all trials of ``state_temporal``, with real frames (t, c, h, w) on its device.

    A network with a bug fails again, with both a clip and an image. vsr then assumes the input that got further through
    the code. The traceback then points to the bug, instead of a correct line that was given the wrong kind of input.

    Args:
        is_window: The frames have one GT frame.
        may_guess: False if the job calls the network in another way, so that a failed trial shows no bug.
    """
    if not vars(network).pop(_UNDECIDED, False):
        return
    clip = to_float(frames)[None].to(next(network.parameters()))
    of_clip = _output(network, clip)
    if isinstance(of_clip, Tensor):
        if of_clip.dim() in (4, 5):
            _state(network, len(frames), is_window=of_clip.dim() == 4)
    elif may_guess and _came_further(of_clip, _output(network, clip[:, 0])):
        _state(network, len(frames), is_window=is_window)


def _came_further(of_clip: Exception, of_image: Tensor | Exception) -> bool:
    """Return whether the network got further with a clip than with an image before it failed."""
    if isinstance(of_image, Tensor):
        return False
    if progress_of(of_clip) == progress_of(of_image):
        return str(of_clip) != str(of_image) and _WANTS_IMAGES not in str(of_clip)
    return progress_of(of_clip) > progress_of(of_image)


def _state(network: nn.Module, length: int, *, is_window: bool) -> None:
    vars(network).update({"temporal": "window", "num_frame": length} if is_window else {"temporal": "clip"})
    kind = f"windows of {length} frames" if is_window else "clips"
    log.info("network_g: %s does not state temporal; it takes %s", type(network).__name__, kind)


def state_size_multiple(network: nn.Module, option: Mapping[str, Any]) -> None:
    """Detect and set ``size_multiple`` of an image network. In BasicSR, the model class pads the input instead."""
    if vars(network).get(_UNDECIDED):  # there is no data set here, so use black frames
        frames = torch.zeros(option.get("num_frame") or _LENGTHS[0], spec_of(network).input_channels, _SIDE, _SIDE)
        state_temporal_by_sample(network, frames, is_window="num_frame" in option)
    spec = spec_of(network)
    is_stated = getattr(network, "size_multiple", None) is not None
    if is_stated or spec.kind != "restoration" or spec.temporal != "image":
        return
    window = option.get("window_size")
    for multiple in sorted({1, 2, 4, 8, 16, 32, 64, window if type(window) is int and window > 0 else 1}):
        count = (_SIDE // multiple) | 1  # odd, so that no larger power of two divides the sides
        output = _output(network, torch.zeros(1, spec.input_channels, multiple * count, multiple * (count + 2)))
        if isinstance(output, Tensor) and output.shape[-2] % (multiple * count) == 0:
            network.size_multiple = multiple  # type: ignore[assignment]
            log.info("network_g: %s does not state size_multiple; it takes multiples of %d", option["type"], multiple)
            return


def _output(network: nn.Module, frames: Tensor) -> Tensor | Exception:
    """Return the output for these frames, or the error if the network does not take them."""
    training = network.training
    try:
        with torch.no_grad(), skipping_breakpoints():
            return outputs_of(network.eval()(frames, **example_extras(network, frames)))["restored"]
    except Exception as error:  # the user's code may raise anything
        traceback.clear_frames(error.__traceback__)  # the frames keep tensors alive
        return error
    finally:
        network.train(training)
